//! PUT: replaces an object. Patches share its read-modify-write loop.

use api::status::Status;
use bytes::Bytes;
use serde_json::Value;

use super::attempts::Attempts;
use super::commit::{self, Committed, With, Write};
use super::write_options::{self, WriteOptions};
use super::{Answer, Call, admission, before, create, input, scaled};
use crate::admission::Operation;
use crate::attributes::Attributes;
use crate::conversion::Versions;
use crate::document;
use crate::fields;
use crate::kind::Kind;
use crate::managers;
use crate::request_info::Subresource;
use crate::storage::Item;
use crate::strategy::Ctx;

/// Attempts to create or update an object that other clients create and delete in turns.
pub(super) const ATTEMPTS: usize = 16;

/// Entries of managed fields up to which all pairs are compared.
const MAX_REORDERED: usize = 64;

/// Change of the current object by an update or patch.
pub(crate) trait Transform: Send + Sync {
    /// Returns the new object.
    fn apply(&self, current: &Value, versions: &Versions<'_>) -> Result<Value, Status>;

    /// Whether the client has named a resourceVersion, so that a conflict is returned instead of retried.
    fn pinned(&self) -> bool;

    /// Manager of the changed fields; `None` if the transform has set the managed fields.
    fn manager(&self) -> Option<&str>;

    /// Whether the transform neither reads nor sets managed fields, so that they can stay [apart](managers).
    fn leaves_managed_fields(&self, _: &Subresource) -> bool {
        false
    }

    /// The whole object, if the client sent it; its uid is then a precondition.
    fn replacement(&self) -> Option<&Value> {
        None
    }
}

struct Replace {
    object: Value,
    manager: String,
}

impl Transform for Replace {
    fn apply(&self, _current: &Value, _: &Versions<'_>) -> Result<Value, Status> {
        Ok(self.object.clone())
    }

    fn pinned(&self) -> bool {
        !self.revision().is_empty()
    }

    fn manager(&self) -> Option<&str> {
        Some(&self.manager)
    }

    fn leaves_managed_fields(&self, subresource: &Subresource) -> bool {
        !subresource.is_none() || !managers::has_managed_fields(&self.object)
    }

    fn replacement(&self) -> Option<&Value> {
        Some(&self.object)
    }
}

impl Replace {
    fn revision(&self) -> &str {
        fields::text(&self.object, "/metadata/resourceVersion")
    }
}

pub(crate) async fn update(call: &Call) -> Result<Answer, Status> {
    let options = WriteOptions::parse(&call.info.query, write_options::Write::Update)?;
    let mut object = input::object(call, options.strictness)?;
    input::check_namespace(call, &mut object)?;
    input::check_given_name(call, &object)?;
    input::check_name(call, &mut object)?;
    replace(call, object, &options).await
}

/// Replaces an object by a decoded one.
pub(crate) async fn replace(
    call: &Call,
    object: Value,
    options: &WriteOptions,
) -> Result<Answer, Status> {
    let rules = call.kind.strategy.rules();
    let manager = options.manager_or(call.user_agent());
    let upsert = rules.create_on_update && call.info.subresource.is_none();
    let replace = Replace { object, manager };
    for _ in 0..ATTEMPTS {
        match run(call, &replace, options).await? {
            Some(answer) => return Ok(answer),
            None if upsert => {}
            None => return Err(call.not_found()),
        }
        check_precondition(call, &replace.object, &Value::Null, "uid", options.dry_run)?;
        let mut object = replace.object.clone();
        fields::remove(&mut object, "/metadata/resourceVersion");
        let wanted = Attributes { verb: "create", ..Attributes::of(&call.info) };
        call.server.access.check(&call.user, &wanted).await?;
        match create::run(call, create::Source::Replacement(object), options).await {
            // Another client has created the object since: replace it.
            Err(status) if status.reason == "AlreadyExists" => {}
            other => return other,
        }
    }
    Err(conflict(call))
}

/// Reads, changes and writes an object; retries on conflict. `None` if the object doesn't exist.
pub(crate) async fn run(
    call: &Call,
    transform: &dyn Transform,
    options: &WriteOptions,
) -> Result<Option<Answer>, Status> {
    let ctx = call.ctx(options.dry_run);
    let key = call.key(call.namespace(), &call.info.name);
    let mut attempts = Attempts::of(call);
    while attempts.next().await {
        let item = call.read(&key, attempts.is_retry()).await?;
        let Some(item) = item else { return Ok(None) };
        let is_apart = transform.leaves_managed_fields(ctx.subresource)
            && *ctx.subresource != Subresource::Scale
            && before::may_be_apart(call, ctx.dry_run);
        let (object, entries) = match is_apart {
            true => {
                call.decode_unmanaged(&item).map(|(object, text)| (object, Entries::Apart(text)))?
            }
            false => (call.decode(&item).await?, Entries::InObject),
        };
        let current = Current { item: &item, object, entries };
        if let Some(answer) = once(call, &ctx, &key, &current, transform).await? {
            return Ok(Some(answer));
        }
    }
    Err(conflict(call))
}

/// The stored object of an attempt.
struct Current<'a> {
    item: &'a Item,
    object: Value,
    entries: Entries<'a>,
}

/// Place of the managed fields of a stored object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Entries<'a> {
    InObject,
    /// [Apart](managers) from it, if it has any.
    Apart(Option<&'a str>),
}

/// Applies the transform, and assigns the changed fields to its manager. Returns the new object, and its managed fields
/// if they are apart; `None` if the client's resourceVersion is not the current one.
async fn change(
    call: &Call,
    ctx: &Ctx<'_>,
    current: &Current<'_>,
    transform: &dyn Transform,
) -> Result<Option<(Value, Option<String>)>, Status> {
    let old = &current.object;
    if let Some(replacement) = transform.replacement() {
        check_precondition(call, replacement, old, "uid", ctx.dry_run)?;
    }
    if *ctx.subresource == Subresource::Scale {
        let new = Box::pin(rescale(call, ctx, old, transform)).await?;
        let is_fresh = matches!(check_revision(&new, old, transform)?, Fresh::Yes);
        return Ok(is_fresh.then_some((new, None)));
    }
    let mut new = match Versions::run(&call.kind, |versions| transform.apply(old, versions)).await?
    {
        // An error may quote the whole object.
        Err(_) if current.entries != Entries::InObject => {
            transform.apply(&call.decode(current.item).await?, &Versions::new(&call.kind))?
        }
        new => new?,
    };
    require_revision(call, &new)?;
    if let Fresh::No = check_revision(&new, old, transform)? {
        return Ok(None);
    }
    if transform.replacement().is_some() {
        before::unique_owners(call, &mut new, false);
    }
    let mut entries = None;
    match (transform.manager(), current.entries) {
        (Some(manager), Entries::Apart(before)) => {
            entries =
                managers::of_changed(&call.kind, ctx.subresource, (old, before), &mut new, manager);
        }
        (Some(manager), Entries::InObject) => {
            managers::updated(&call.kind, ctx.subresource, Some(old), &mut new, manager).await;
        }
        (None, _) => managers::keep_times(&mut new, old),
    }
    Ok(Some((new, entries)))
}

/// Applies the transform and mutating admission to the Scale of an object; returns the object.
async fn rescale(
    call: &Call,
    ctx: &Ctx<'_>,
    old: &Value,
    transform: &dyn Transform,
) -> Result<Value, Status> {
    let before = scaled::before_update(call, old)?;
    let mut scale = transform.apply(&before, &Versions::new(Kind::scale()))?;
    if let Some(manager) = transform.manager() {
        managers::record(Kind::scale(), ctx.subresource, Some(&before), &mut scale, manager);
    }
    admission::mutate(call, Operation::Update, Some(&mut scale), Some(&before), ctx.dry_run)
        .await?;
    before::unique_owners(call, &mut scale, transform.replacement().is_none());
    scaled::updated(call, old, &scale)
}

/// Runs validating admission, which sees the Scales in a write to `scale`.
async fn admit(call: &Call, new: &Value, old: &Value, dry_run: bool) -> Result<(), Status> {
    let scales = match call.info.subresource {
        Subresource::Scale => Some((scaled::reviewed(call, new)?, scaled::reviewed(call, old)?)),
        _ => None,
    };
    let (new, old) = scales.as_ref().map_or((new, old), |(new, old)| (new, old));
    admission::validate(call, Operation::Update, Some(new), Some(old), dry_run).await
}

/// One attempt; `None` after a conflict that may be retried.
async fn once(
    call: &Call,
    ctx: &Ctx<'_>,
    key: &Bytes,
    current: &Current<'_>,
    transform: &dyn Transform,
) -> Result<Option<Answer>, Status> {
    let (item, old) = (current.item, &current.object);
    let Some((mut new, entries)) = change(call, ctx, current, transform).await? else {
        return stale(call, item).await;
    };
    let entries = entries.as_deref();
    let dry_run = ctx.dry_run;
    if *ctx.subresource != Subresource::Scale {
        admission::mutate(call, Operation::Update, Some(&mut new), Some(old), dry_run).await?;
    }
    before::unique_owners(call, &mut new, true);
    before::update(&call.kind, ctx, &mut new, old)?;
    before::validate(call, ctx, &new, Some(old)).await?;
    call.kind.strategy.complete(&mut new);
    if !dry_run {
        // Only responses to dry runs have it.
        fields::remove(&mut new, "/metadata/selfLink");
    }
    document::set_revision(&mut new, item.revision);
    admit(call, &new, old, dry_run).await?;
    let review = admission::review(call, Operation::Update, Some(old), dry_run);

    let gone = goes(&call.kind, &new);
    let is_same = !gone && same(&new, old) && same_texts(entries, current.entries);
    if is_same && !call.kind.is_built_in() {
        // The stored bytes decide: they may be in an earlier storage version, or lack defaults.
        fields::copy(&mut new, old, "/metadata/managedFields");
    } else if is_same && !call.server.storage.is_stale(key).await? {
        managers::attach(&mut new, entries);
        return Ok(Some(Answer::object(new)));
    }
    let write = Write {
        key: key.clone(),
        new: (!gone).then_some(&mut new),
        entries,
        old: Some((item, old)),
        with: With::Quotas(&review),
    };
    let revision = match commit::commit(call, ctx, write).await? {
        Committed::Stored { revision, value: Some(value) } => {
            return Ok(Some(Answer::stored(value, revision)));
        }
        Committed::Stored { revision, value: None } => revision,
        Committed::Skipped => item.revision,
        Committed::Moved if transform.pinned() => return Err(conflict(call)),
        Committed::Moved | Committed::Busy => return Ok(None),
    };
    managers::attach(&mut new, entries);
    document::set_revision(&mut new, revision);
    Ok(Some(Answer::object(new)))
}

/// Whether this write removes the object, because it was marked for deletion and nothing holds it any more.
pub(crate) fn goes(kind: &Kind, object: &Value) -> bool {
    let grace = fields::integer(object, "/metadata/deletionGracePeriodSeconds").unwrap_or(0);
    fields::has(object, "/metadata/deletionTimestamp")
        && fields::list(object, "/metadata/finalizers").is_empty()
        && grace == 0
        && kind.strategy.can_be_removed(object)
}

/// Whether objects are equal except for times in managed fields; such an update is not stored.
fn same(new: &Value, old: &Value) -> bool {
    let (meta, old_meta) = (&new["metadata"], &old["metadata"]);
    same_except(meta, old_meta, "managedFields")
        && same_except(new, old, "metadata")
        && same_entries(&meta["managedFields"], &old_meta["managedFields"])
}

/// Whether managed fields are equal except for their times, and for the order that follows from these.
fn same_entries(new: &Value, old: &Value) -> bool {
    match (new.as_array(), old.as_array()) {
        (Some(new), Some(old)) => {
            let is_in = |all: &[Value], one: &Value| {
                all.iter().any(|other| same_except(one, other, "time"))
            };
            let in_order = new.iter().zip(old).all(|(new, old)| same_except(new, old, "time"));
            new.len() == old.len()
                && (in_order || new.len() <= MAX_REORDERED && new.iter().all(|one| is_in(old, one)))
        }
        _ => new == old,
    }
}

/// [`same_entries`] for managed fields that are apart.
fn same_texts(new: Option<&str>, old: Entries<'_>) -> bool {
    let Entries::Apart(old) = old else { return true };
    let parse = |text: Option<&str>| text.and_then(|text| serde_json::from_str(text).ok());
    new == old || parse(new).zip(parse(old)).is_some_and(|(new, old)| same_entries(&new, &old))
}

/// Whether objects are equal except for one field.
fn same_except(new: &Value, old: &Value, ignored: &str) -> bool {
    let [new, old] = [new, old].map(|one| fields::entries(one, "").filter(|(k, _)| *k != ignored));
    new.eq(old)
}

enum Fresh {
    Yes,
    No,
}

/// Checks the client's resourceVersion.
fn check_revision(new: &Value, old: &Value, transform: &dyn Transform) -> Result<Fresh, Status> {
    let given = fields::text(new, "/metadata/resourceVersion");
    if !transform.pinned() || given.is_empty() || given == "0" {
        return Ok(Fresh::Yes);
    }
    super::list_options::parse_revision(given).map_err(|why| Status::new(500, "", &why))?;
    if given == fields::text(old, "/metadata/resourceVersion") {
        Ok(Fresh::Yes)
    } else {
        Ok(Fresh::No)
    }
}

/// Decides whether another resourceVersion of the client is outdated (409) or newer than the object that this replica
/// has read.
async fn stale(call: &Call, item: &Item) -> Result<Option<Answer>, Status> {
    let now = call.server.storage.get_latest(&item.key).await?.item;
    match now {
        Some(now) if now.revision != item.revision => Ok(None),
        _ => Err(conflict(call)),
    }
}

/// Checks that `uid` or `resourceVersion`, if the body has it, is that of the object.
pub(crate) fn check_precondition(
    call: &Call,
    new: &Value,
    old: &Value,
    field: &str,
    dry_run: bool,
) -> Result<(), Status> {
    let (given, wanted) =
        (fields::text(&new["metadata"], field), fields::text(&old["metadata"], field));
    if given.is_empty() || given == wanted {
        return Ok(());
    }
    let key = call.key(call.namespace(), &call.info.name);
    let key = String::from_utf8_lossy(&key);
    let key = key.strip_prefix(crate::storage::keys::ROOT).filter(|_| dry_run).unwrap_or(&key);
    let name = if field == "uid" { "UID" } else { "ResourceVersion" };
    let resource = &call.kind.resource;
    let text = format!(
        "StorageError: invalid object, Code: 4, Key: {key}, ResourceVersion: 0, AdditionalErrorMsg: \
         Precondition failed: {name} in precondition: {given}, {name} in object meta: {wanted}"
    );
    Err(Status::conflict(resource.group, resource.plural, &call.info.name, &text))
}

/// Rejects an object without a resourceVersion if its kind needs one.
fn require_revision(call: &Call, new: &Value) -> Result<(), Status> {
    let is_optional = call.kind.strategy.rules().unconditional_update;
    if is_optional || !matches!(fields::text(new, "/metadata/resourceVersion"), "" | "0") {
        return Ok(());
    }
    let error = api::status::FieldError::invalid(
        "metadata.resourceVersion",
        0,
        "must be specified for an update",
    );
    let resource = &call.kind.resource;
    Err(Status::invalid(resource.group, resource.plural, &call.info.name, vec![error]))
}

/// 409 in the wording that clients match.
pub(crate) fn conflict(call: &Call) -> Status {
    let resource = &call.kind.resource;
    let text = "the object has been modified; please apply your changes to the latest version and try \
                again";
    Status::conflict(resource.group, resource.plural, &call.info.name, text)
}
