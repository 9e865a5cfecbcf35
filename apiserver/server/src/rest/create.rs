//! POST: creates an object.

use api::status::Status;
use serde_json::Value;

use super::attempts::Attempts;
use super::commit::{self, Committed, With, Write};
use super::write_options::{self, WriteOptions};
use super::{Answer, Call, admission, before, input};
use crate::admission::Operation;
use crate::document;
use crate::fields;
use crate::managers;
use crate::strategy::Ctx;

const MANAGED_FIELDS: &str = "/metadata/managedFields";

/// Origin of a new object.
pub(crate) enum Source {
    /// The body of a POST.
    Body,
    /// The decoded body of a PUT.
    Replacement(Value),
    /// Server-side apply, which has set the managed fields.
    Applied(Value),
}

pub(crate) async fn create(call: &Call) -> Result<Answer, Status> {
    input::encoding(call)?;
    let options = WriteOptions::parse(&call.info.query, write_options::Write::Create)?;
    run(call, Source::Body, &options).await
}

/// Creates an object: decodes it and sets defaults, admits it, validates it, converts it to the stored version and
/// commits it.
pub(crate) async fn run(
    call: &Call,
    source: Source,
    options: &WriteOptions,
) -> Result<Answer, Status> {
    let ctx = call.ctx(options.dry_run);
    let manager =
        (!matches!(source, Source::Applied(_))).then(|| options.manager_or(call.user_agent()));
    let is_repeatable = matches!(source, Source::Body) && !admission::has_extensions(call);
    let mut object = match source {
        Source::Body => decode(call, options)?,
        Source::Replacement(object) | Source::Applied(object) => object,
    };
    let is_generated = before::generate_name(&mut object);
    let entries = admit(call, &ctx, &mut object, manager.as_deref()).await?;
    // Further attempts start from the body again, unless that would call webhooks twice.
    let admitted = (!is_repeatable).then(|| encode_unmanaged(&mut object)).transpose()?;
    let mut last = None;
    let review = admission::review(call, Operation::Create, None, ctx.dry_run);
    let mut attempts = Attempts::of(call);
    while attempts.next().await {
        if attempts.is_retry() {
            let again = match &admitted {
                Some(text) => serde_json::from_slice(text).map_err(internal)?,
                None => Box::pin(admit_again(call, &ctx, options)).await?,
            };
            let tried = std::mem::replace(&mut object, again);
            for path in [MANAGED_FIELDS, "/metadata/creationTimestamp"] {
                fields::copy(&mut object, &tried, path);
            }
            if is_generated {
                fields::remove(&mut object, "/metadata/name");
                before::generate_name(&mut object);
            }
        }
        validate(call, &ctx, &mut object).await?;
        let key = call.key(call.namespace(), fields::text(&object, "/metadata/name"));
        let (new, entries) = (Some(&mut object), entries.as_deref());
        let write =
            Write { key: key.clone(), new, entries, old: None, with: With::Quotas(&review) };
        match commit::commit(call, &ctx, write).await? {
            Committed::Stored { revision, value: Some(value) } => {
                return Ok(Answer::stored(value, revision).code(201));
            }
            Committed::Stored { revision, value: None } => {
                document::set_revision(&mut object, revision);
                return Ok(Answer::object(object).code(201));
            }
            Committed::Skipped => return Ok(Answer::object(object).code(201)),
            Committed::Moved if is_generated => last = Some(exists(call, &object, None)),
            Committed::Moved => {
                let current = call.server.storage.get_local(&key).await?.item;
                let current = current.and_then(|i| document::decode(&i.value, i.revision).ok());
                return Err(exists(call, &object, current.as_ref()));
            }
            Committed::Busy => {
                call.server.storage.barrier().await?;
            }
        }
    }
    Err(last.unwrap_or_else(|| Status::internal("too much contention, try again")))
}

/// Encodes an object without its managed fields, which are about half of it and which no attempt changes.
fn encode_unmanaged(object: &mut Value) -> Result<Vec<u8>, Status> {
    let managed = fields::remove(object, MANAGED_FIELDS);
    let mut text = Vec::with_capacity(4096);
    serde_json::to_writer(&mut text, object).map_err(internal)?;
    if let Some(managed) = managed {
        fields::set(object, MANAGED_FIELDS, managed);
    }
    Ok(text)
}

fn internal(error: serde_json::Error) -> Status {
    Status::internal(&error.to_string())
}

/// Decodes the body and sets defaults.
fn decode(call: &Call, options: &WriteOptions) -> Result<Value, Status> {
    let mut object = input::object(call, options.strictness)?;
    input::check_namespace(call, &mut object)?;
    if !options.dry_run {
        check_revision(&object)?;
    }
    Ok(object)
}

/// Rejects a resourceVersion in a new object.
fn check_revision(object: &Value) -> Result<(), Status> {
    match fields::text(object, "/metadata/resourceVersion") {
        "" | "0" => Ok(()),
        text if text.parse::<u64>().is_err() => Ok(()),
        _ => {
            Err(Status::new(500, "", "resourceVersion should not be set on objects to be created"))
        }
    }
}

/// Sets the server's metadata and runs mutating admission. The client's fields are assigned to `manager`; returns
/// the managed fields if they are [apart](managers) from the object.
async fn admit(
    call: &Call,
    ctx: &Ctx<'_>,
    object: &mut Value,
    manager: Option<&str>,
) -> Result<Option<String>, Status> {
    if call.kind.custom.as_ref().is_some_and(|custom| custom.terminating) {
        let resource = &call.kind.resource;
        let name = fields::text(object, "/metadata/name");
        let why = "create not allowed while custom resource definition is terminating";
        return Err(Status::forbidden(resource.group, resource.plural, name, why));
    }
    before::drop_system_metadata(object);
    before::unique_owners(call, object, false);
    // Fields that plugins and the strategy add have no owner: only the client's fields do.
    let mut entries = None;
    match manager {
        Some(manager)
            if before::may_be_apart(call, ctx.dry_run) && !managers::has_managed_fields(object) =>
        {
            entries = managers::of_created(&call.kind, ctx.subresource, object, manager);
        }
        Some(manager) => {
            managers::updated(&call.kind, ctx.subresource, None, object, manager).await
        }
        None => {}
    }
    admission::mutate(call, Operation::Create, Some(object), None, ctx.dry_run).await?;
    // After admission, so that no webhook or policy chooses the uid.
    before::fill_metadata(object);
    call.kind.strategy.warnings_before_create(object).into_iter().for_each(|text| call.warn(text));
    Ok(entries)
}

/// Decodes and admits the body for another attempt, which keeps the managed fields of the first.
async fn admit_again(call: &Call, ctx: &Ctx<'_>, options: &WriteOptions) -> Result<Value, Status> {
    let mut object = decode(call, options)?;
    before::generate_name(&mut object);
    admit(call, ctx, &mut object, None).await?;
    Ok(object)
}

/// Runs the kind's strategy, validation and validating admission.
async fn validate(call: &Call, ctx: &Ctx<'_>, object: &mut Value) -> Result<(), Status> {
    before::create(&call.kind, ctx, object)?;
    before::validate(call, ctx, object, None).await?;
    call.kind.strategy.complete(object);
    admission::validate(call, Operation::Create, Some(object), None, ctx.dry_run).await
}

/// 409 AlreadyExists; the message tells if the existing object is being deleted.
fn exists(call: &Call, object: &Value, current: Option<&Value>) -> Status {
    let resource = &call.kind.resource;
    let name = fields::text(object, "/metadata/name");
    let mut status = Status::already_exists(resource.group, resource.plural, name);
    if !fields::text(object, "/metadata/generateName").is_empty() {
        let why = ", the server was not able to generate a unique name for the object";
        status.message.push_str(why);
        status.set_retry_after(1);
    }
    let leaving = current.is_some_and(|object| fields::has(object, "/metadata/deletionTimestamp"));
    if leaving {
        status.message = format!("object is being deleted: {}", status.message);
    }
    status
}
