//! POST: creates an object.

use api::status::Status;
use serde_json::Value;

use super::commit::{self, Committed, Write};
use super::write_options::{self, WriteOptions};
use super::{Answer, Call, before, input};
use crate::admission::{self, Operation, Review};
use crate::document;
use crate::fields;
use crate::managers;

/// Attempts after conflicts about generated names, addresses and quotas.
const ATTEMPTS: usize = 16;

pub(crate) async fn create(call: &Call) -> Result<Answer, Status> {
    input::encoding(call)?;
    let options = WriteOptions::parse(&call.info.query, write_options::Write::Create)?;
    let mut object = input::object(call, options.strictness)?;
    input::check_namespace(call, &mut object)?;

    if !options.dry_run {
        check_revision(&object)?;
    }
    let (object, revision) = store(call, object, &options).await?;
    Ok(created(object, revision, options.dry_run))
}

pub(crate) fn created(mut object: Value, revision: i64, dry_run: bool) -> Answer {
    if !dry_run {
        document::set_revision(&mut object, revision);
    }
    Answer::object(object).code(201)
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

/// Creates a decoded object.
pub(crate) async fn store(
    call: &Call,
    object: Value,
    options: &WriteOptions,
) -> Result<(Value, i64), Status> {
    make(call, object, options, Some(options.manager_or(call.user_agent()))).await
}

/// Creates an object whose managed fields are complete, after server-side apply.
pub(crate) async fn store_owned(
    call: &Call,
    object: Value,
    options: &WriteOptions,
) -> Result<(Value, i64), Status> {
    make(call, object, options, None).await
}

async fn make(
    call: &Call,
    object: Value,
    options: &WriteOptions,
    manager: Option<String>,
) -> Result<(Value, i64), Status> {
    let ctx = call.ctx(options.dry_run);
    let dry_run = options.dry_run;
    let mut mutated = object;
    let generated = before::generate_name(&mut mutated);
    if call.kind.custom.as_ref().is_some_and(|custom| custom.terminating) {
        let resource = &call.kind.resource;
        let name = fields::text(&mutated, "/metadata/name");
        let why = "create not allowed while custom resource definition is terminating";
        return Err(Status::forbidden(resource.group, resource.plural, name, why));
    }
    before::fill_metadata(&mut mutated);
    before::unique_owners(call, &mut mutated, false);
    // Fields that plugins and the strategy add have no owner: only the client's fields do.
    if let Some(manager) = &manager {
        managers::updated(&ctx, None, &mut mutated, manager).await;
    }
    admission::mutate(call, Operation::Create, Some(&mut mutated), None, dry_run).await?;
    ctx.kind.strategy.warnings_before_create(&mutated).into_iter().for_each(|text| call.warn(text));
    let mut last = None;
    for attempt in 0..ATTEMPTS {
        if attempt > 0 && generated {
            fields::remove(&mut mutated, "/metadata/name");
            before::generate_name(&mut mutated);
        }
        let mut object = mutated.clone();
        before::create(&ctx, &mut object)?;
        before::validate(call, &ctx, &object, None).await?;
        ctx.kind.strategy.complete(&mut object);
        admission::validate(call, Operation::Create, Some(&object), None, dry_run).await?;
        let review = Review::new(call, Operation::Create, None, dry_run);
        let charged = admission::charge(&review, Some(&object)).await?;
        let name = fields::text(&object, "/metadata/name").to_owned();
        let key = call.key(call.namespace(), &name);
        let write = Write {
            key: key.clone(),
            new: Some(&mut object),
            old: None,
            revision: 0,
            lease: 0,
            with: charged,
        };
        if dry_run && call.server.storage.get_local(&key).await?.item.is_some() {
            return Err(exists(call, &object, None));
        }
        match commit::commit(call, &ctx, write).await? {
            Committed::Stored { revision } => return Ok((object, revision)),
            Committed::Moved if !generated => {
                let current = call.server.storage.get_local(&key).await?.item;
                let current = current.and_then(|i| document::decode(&i.value, i.revision).ok());
                return Err(exists(call, &object, current.as_ref()));
            }
            Committed::Moved => last = Some(exists(call, &object, None)),
            Committed::Busy => {
                call.server.storage.barrier().await?;
            }
        }
    }
    Err(last.unwrap_or_else(|| Status::internal("too much contention, try again")))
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
