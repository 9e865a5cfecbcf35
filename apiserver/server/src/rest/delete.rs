//! DELETE: removes an object at once, or marks it and removes it when its grace period and finalizers are over.

use api::codec::{ContentType, Strictness, TypeMeta};
use api::facts::{Gvk, registry};
use api::status::Status;
use serde_json::Value;

use super::attempts::Attempts;
use super::commit::{self, Committed, With, Write};
use super::delete_options::DeleteOptions;
use super::update::conflict;
use super::{Answer, Call, Payload, admission, input};
use crate::document;
use crate::fields;
use crate::kind::Kind;
use crate::negotiate::content_type;
use crate::storage::{Item, Txn};
use crate::strategy::{Ctx, Propagation};

/// Finalizer for `propagationPolicy: Orphan`.
const ORPHAN: &str = "orphan";
/// Finalizer for `propagationPolicy: Foreground`.
const FOREGROUND: &str = "foregroundDeletion";

/// Result of a deletion.
pub(crate) struct Deleted {
    /// Last state of the object.
    pub object: Value,
    /// The object was removed, not only marked.
    pub gone: bool,
}

pub(crate) async fn delete(call: &Call) -> Result<Answer, Status> {
    let options = options(call)?;
    warn_of_orphans(call, &options);
    let name = call.info.name.clone();
    let rules = call.kind.strategy.rules();
    if options.ignore_read_errors && !rules.has_unsafe_deletion {
        let why = "no unsafe deleter provided, can not honor ignoreStoreReadErrorWithClusterBreakingPotential";
        return Err(Status::internal(why));
    }
    let deleted = remove(call, &name, &options).await?;
    if !deleted.gone || rules.returns_deleted {
        // Only the deprecated option gets a 202, so that other clients keep their 200.
        let is_accepted = !deleted.gone && options.orphan == Some(false);
        return Ok(Answer::object(deleted.object).code(if is_accepted { 202 } else { 200 }));
    }
    let resource = &call.kind.resource;
    let uid = fields::text(&deleted.object, "/metadata/uid");
    let status = Status::deleted(resource.group, resource.plural, &name, uid);
    Ok(Answer { code: 200, payload: Payload::Status(Box::new(status)) })
}

/// Warns about dependents that are left behind because the deletion has no policy.
pub(crate) fn warn_of_orphans(call: &Call, options: &DeleteOptions) {
    if options.policy.is_none()
        && options.orphan.is_none()
        && !options.ignore_read_errors
        && let Some(warning) = call.kind.strategy.orphan_warning()
    {
        call.warn(warning);
    }
}

/// Reads and validates the options of a deletion.
pub(crate) fn options(call: &Call) -> Result<DeleteOptions, Status> {
    let options = read_options(call)?;
    if !call.body.is_empty() {
        crate::audit::request(&options.to_value());
    }
    options.check()?;
    Ok(options)
}

/// Reads DeleteOptions from the body, or from the query if there is none.
fn read_options(call: &Call) -> Result<DeleteOptions, Status> {
    if call.body.is_empty() {
        DeleteOptions::from_query(&call.info.query)
    } else {
        DeleteOptions::from_body(&decode(call)?)
    }
}

/// Decodes DeleteOptions; unknown fields and versions are ignored.
fn decode(call: &Call) -> Result<Value, Status> {
    let media = content_type(&call.headers);
    let content = ContentType::from_media_type(&media).ok_or_else(input::unsupported)?;
    let gvk = Gvk { group: "meta.k8s.io", version: "v1", kind: "DeleteOptions" };
    let ty = registry().kind(gvk.group, gvk.version, gvk.kind);
    let ty = ty.or_else(|| registry().find("io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions"));
    let ty = ty.ok_or_else(|| Status::internal("no type for DeleteOptions"))?;
    let unreadable = |error: api::codec::Error| Status::bad_request(&error.to_string());
    if content == ContentType::Protobuf {
        let decoded = api::codec::decode(ty, &call.body, content, Strictness::Ignore);
        return decoded.map(|decoded| decoded.value).map_err(unreadable);
    }
    let meta = api::codec::peek(&call.body, content).map_err(unreadable)?;
    // Upstream knows a Status in every version.
    if meta.kind == "Status" {
        return Err(Status::bad_request(
            "converting (v1.Status) to (v1.DeleteOptions): unknown conversion",
        ));
    }
    if !matches!(meta.kind.as_str(), "" | "DeleteOptions") {
        let TypeMeta { mut api_version, kind } = meta;
        if api_version.is_empty() {
            api_version = gvk.api_version();
        }
        let text = format!("no kind {kind:?} is registered for version {api_version:?} in scheme");
        return Err(Status::bad_request(&format!("{text} \"pkg/runtime/scheme.go:111\"")));
    }
    let decoded = api::codec::decode(ty, &call.body, content, Strictness::Ignore);
    decoded.map(|decoded| decoded.value).map_err(unreadable)
}

pub(crate) async fn remove(
    call: &Call,
    name: &str,
    options: &DeleteOptions,
) -> Result<Deleted, Status> {
    let ctx = call.ctx(options.is_dry_run());
    let key = call.key(call.namespace(), name);
    let mut options = options.clone();
    let mut marked: Option<Value> = None;
    let mut attempts = Attempts::of(call);
    while attempts.next().await {
        let item = call.read(&key, attempts.is_retry()).await?;
        let found = call.decode_found(item.as_ref()).await?;
        if let Some(object) = marked.take_if(|marked| has_gone(marked, found.as_ref())) {
            return Ok(Deleted { object, gone: true });
        }
        let resource = &call.kind.resource;
        let missing = || Status::not_found(resource.group, resource.plural, name);
        let (item, old) = item.zip(found).ok_or_else(missing)?;
        check_preconditions(call, name, &old, &options)?;
        if options.ignore_read_errors {
            return Err(readable(call, name, &item));
        }
        // Again after a conflict: the other write may have protected the object.
        if marked.is_none() {
            admission::delete(call, &old, &options).await?;
        }
        call.kind.strategy.check_delete(&ctx, &old)?;
        let attempt = Attempt { item: &item, old: &old, base: &old, options: &options, with: None };
        match self::attempt(call, &ctx, attempt).await? {
            Attempted::Deleted(deleted) => return Ok(deleted),
            Attempted::Marked(object) => {
                // The client's precondition holds for the revision before this request marked the object.
                options.revision = None;
                marked = Some(object);
            }
            Attempted::Moved => {}
        }
    }
    Err(conflict(call))
}

/// Whether an object that this request has marked was removed since, by its node or another client. A new object of
/// the same name does not count.
pub(crate) fn has_gone(marked: &Value, found: Option<&Value>) -> bool {
    found.is_none_or(|found| {
        fields::text(found, "/metadata/uid") != fields::text(marked, "/metadata/uid")
    })
}

/// 409: `ignoreStoreReadErrorWithClusterBreakingPotential` only deletes undecodable objects.
fn readable(call: &Call, name: &str, item: &Item) -> Status {
    let key = String::from_utf8_lossy(&item.key);
    let resource = &call.kind.resource;
    let text = format!(
        "StorageError: invalid object, Code: 4, Key: {key}, ResourceVersion: 0, AdditionalErrorMsg: \
         unsafe deletion is not allowed because the object is decodable from storage"
    );
    Status::conflict(resource.group, resource.plural, name, &text)
}

/// Attempt of a deletion.
pub(crate) struct Attempt<'a> {
    /// Stored object.
    pub item: &'a Item,
    /// Decoded object.
    pub old: &'a Value,
    /// Object to mark: the stored one, possibly with a condition that gives the reason.
    pub base: &'a Value,
    pub options: &'a DeleteOptions,
    /// Further parts of the transaction.
    pub with: Option<Txn>,
}

/// Outcome of an attempt.
pub(crate) enum Attempted {
    Deleted(Deleted),
    /// The object was marked and must be removed by another attempt, unless it has [gone](has_gone) since.
    Marked(Value),
    /// Another client has changed the object.
    Moved,
}

pub(crate) async fn attempt(
    call: &Call,
    ctx: &Ctx<'_>,
    attempt: Attempt<'_>,
) -> Result<Attempted, Status> {
    let Attempt { item, old, base, options, with } = attempt;
    let (mut new, mut changed) = mark(&call.kind, base, options);
    changed |= base != old;
    let goes = goes_now(&call.kind, &new, old);
    // Objects with a grace period are marked before they are removed, so that watchers see both.
    let graceful = call.kind.strategy.grace(old, options.grace).is_some();
    let cut = goes && graceful && changed && !ctx.dry_run;
    let gone = goes && !cut;
    if !gone && !changed {
        return Ok(Attempted::Deleted(Deleted { object: new, gone }));
    }
    let (key, with) = (item.key.clone(), with.map_or(With::Nothing, With::Txn));
    let target = (!gone).then_some(&mut new);
    let write = Write { key, new: target, entries: None, old: Some((item, old)), with };
    match commit::commit(call, ctx, write).await? {
        Committed::Stored { revision, .. } => document::set_revision(&mut new, revision),
        Committed::Skipped => {}
        Committed::Moved | Committed::Busy => return Ok(Attempted::Moved),
    }
    Ok(if cut { Attempted::Marked(new) } else { Attempted::Deleted(Deleted { object: new, gone }) })
}

/// Marks an object for deletion. Returns it and whether it has changed.
fn mark(kind: &Kind, old: &Value, options: &DeleteOptions) -> (Value, bool) {
    let strategy = kind.strategy;
    let mut new = old.clone();
    // During a grace period only a shorter one changes anything (`rest.BeforeDelete`).
    let running = fields::integer(old, "/metadata/deletionGracePeriodSeconds").unwrap_or(0);
    let shorter = options
        .grace
        .map(|grace| if grace < 0 { 1 } else { grace })
        .filter(|grace| *grace < running);
    if running > 0 && shorter.is_none() {
        return (new, false);
    }
    set_policy(kind, &mut new, options);
    let grace = strategy.grace(old, options.grace);
    let marked = fields::has(old, "/metadata/deletionTimestamp");
    if marked {
        if let Some(grace) = shorter {
            shorten(&mut new, running, grace);
        } else if !fields::list(&new, "/metadata/finalizers").is_empty()
            && strategy.can_be_removed(&new)
        {
            fields::set(&mut new, "/metadata/deletionGracePeriodSeconds", 0);
        }
    } else {
        let held = !fields::list(&new, "/metadata/finalizers").is_empty();
        let seconds = grace.unwrap_or(0);
        if grace.is_some() || held || strategy.is_marked_first() || !strategy.can_be_removed(&new) {
            fields::set(&mut new, "/metadata/deletionTimestamp", ending(seconds));
            if !strategy.is_marked_first() {
                fields::set(&mut new, "/metadata/deletionGracePeriodSeconds", seconds);
                if let Some(generation) = fields::integer(&new, "/metadata/generation") {
                    fields::set(&mut new, "/metadata/generation", generation + 1);
                }
            }
            strategy.mark_deleted(&mut new);
        }
    }
    let changed = new != *old;
    (new, changed)
}

/// Shortens the grace period, which still counts from the first deletion.
fn shorten(new: &mut Value, running: i64, grace: i64) {
    let now = jiff::Timestamp::now();
    let end = fields::text(new, "/metadata/deletionTimestamp").parse::<jiff::Timestamp>().ok();
    let end =
        end.and_then(|end| end.checked_sub(jiff::SignedDuration::from_secs(running - grace)).ok());
    // A period that is over leaves a second, so that the node removes the Pod and not this request.
    let (end, grace) =
        end.filter(|end| *end >= now).map_or((now, grace.min(1)), |end| (end, grace));
    fields::set(new, "/metadata/deletionTimestamp", api::meta::rfc3339(end));
    fields::set(new, "/metadata/deletionGracePeriodSeconds", grace);
}

fn goes_now(kind: &Kind, new: &Value, old: &Value) -> bool {
    let strategy = kind.strategy;
    if strategy.is_marked_first() && !fields::has(old, "/metadata/deletionTimestamp") {
        return false;
    }
    fields::list(new, "/metadata/finalizers").is_empty()
        && fields::integer(new, "/metadata/deletionGracePeriodSeconds").unwrap_or(0) == 0
        && strategy.can_be_removed(new)
}

fn ending(seconds: i64) -> String {
    let end = jiff::Timestamp::now() + jiff::SignedDuration::from_secs(seconds);
    api::meta::rfc3339(end)
}

/// Sets the garbage collector's finalizers by the propagation policy.
fn set_policy(kind: &Kind, object: &mut Value, options: &DeleteOptions) {
    let has = |name: &str| fields::texts(object, "/metadata/finalizers").contains(&name);
    let propagation = kind.strategy.rules().propagation;
    let is_marked = fields::has(object, "/metadata/deletionTimestamp");
    if propagation == Propagation::Ignored || propagation == Propagation::AfterMarking && !is_marked
    {
        return;
    }
    let by_default = propagation == Propagation::Orphan;
    let (orphan, foreground) = match (options.orphan, options.policy.as_deref()) {
        (Some(false), _) if propagation == Propagation::ForegroundUnlessOrphaned => {
            (false, !is_marked)
        }
        (Some(orphan), _) => (orphan, false),
        (None, Some("Orphan")) => (true, false),
        (None, Some("Foreground")) => (false, true),
        (None, Some(_)) => (false, false),
        (None, None) if has(ORPHAN) => (true, false),
        (None, None) if has(FOREGROUND) => (false, true),
        (None, None) => (by_default, false),
    };
    let before = fields::texts(object, "/metadata/finalizers");
    let mut after: Vec<&str> =
        before.iter().copied().filter(|f| *f != ORPHAN && *f != FOREGROUND).collect();
    if orphan {
        after.push(ORPHAN);
    }
    if foreground {
        after.push(FOREGROUND);
    }
    let same = [(ORPHAN, orphan), (FOREGROUND, foreground)]
        .iter()
        .all(|(name, is_wanted)| before.contains(name) == *is_wanted);
    if same {
        return;
    }
    let after: Vec<Value> = after.into_iter().map(Value::from).collect();
    if after.is_empty() {
        fields::remove(object, "/metadata/finalizers");
    } else {
        fields::set(object, "/metadata/finalizers", after);
    }
}

/// Checks the preconditions on uid and resourceVersion.
pub(crate) fn check_preconditions(
    call: &Call,
    name: &str,
    object: &Value,
    options: &DeleteOptions,
) -> Result<(), Status> {
    let resource = &call.kind.resource;
    for (field, given, path, event) in [
        ("UID", &options.uid, "/metadata/uid", "deleted and then recreated"),
        ("ResourceVersion", &options.revision, "/metadata/resourceVersion", "modified"),
    ] {
        let own = fields::text(object, path);
        let Some(given) = given.as_deref().filter(|given| *given != own) else { continue };
        let (kind, text) = match call.kind.strategy.rules().storage_precondition_errors {
            Some(word) => (
                resource.plural,
                format!(
                    "{word} failed: {field} in precondition: {given}, {field} in object meta: {own}"
                ),
            ),
            None => (
                resource.kind,
                format!(
                    "the {field} in the precondition ({given}) does not match the {field} in record \
                     ({own}). The object might have been {event}"
                ),
            ),
        };
        let group = call.kind.strategy.rules().group_in_errors.unwrap_or(resource.group);
        return Err(Status::conflict(group, kind, name, &text));
    }
    Ok(())
}
