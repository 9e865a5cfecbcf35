//! A namespace as it was: from the store's history, or else from a backup.

use anyhow::{Context, Result, bail};
use backup::Backup;
use backup::history::plan::Gap;
use backup::history::{Timeline, Version, recent};
use jiff::Timestamp;
use serde_json::Value;
use server::storage::offline;

use crate::history::sources::Sources;
use crate::terminal;

/// A Namespace and its objects.
pub(super) struct Past {
    pub objects: Vec<Value>,
    /// Their revision and origin, for messages.
    pub source: String,
    /// Present if the state is older than the one asked for.
    pub gap: Option<Gap>,
}

pub(super) fn is_namespace(object: &Value) -> bool {
    object["metadata"]["namespace"].is_null() && object["kind"] == "Namespace"
}

/// Reads a namespace at a time or at a revision.
pub(super) async fn read(
    sources: &Sources,
    namespace: &str,
    at: Option<Timestamp>,
    revision: Option<i64>,
) -> Result<Past> {
    let timeline = match sources.timeline().await {
        Err(_) if at.is_none() => Timeline::default(),
        timeline => timeline.context("reading the times of revisions (--revision needs none)")?,
    };
    let revision = revision.or_else(|| Some(timeline.at(at?)?.0));
    if let Some(revision) = revision
        && let Some(objects) = from_store(sources, namespace, revision).await?
    {
        let seen =
            timeline.time_of(revision).map(|time| format!(" of {time:.3}")).unwrap_or_default();
        return Ok(Past {
            objects,
            source: format!("the store's revision {revision}{seen}"),
            gap: None,
        });
    }
    let oldest = recent::oldest_revision(&sources.client, namespace).await?;
    let time = timeline
        .first_time_with(oldest)
        .map(|time| format!(" or --at {time:.3}"))
        .unwrap_or_default();
    let limit = format!("the store's history goes back only to --revision {oldest}{time}");
    let past =
        from_backups(sources, namespace, at, revision).await.with_context(|| limit.clone())?;
    if let Some(gap) = &past.gap {
        terminal::note(format!(
            "warning: using a backup that is {} old, and lacks all later changes: {limit}",
            terminal::age(gap.backup_time)
        ));
    }
    Ok(past)
}

/// `None` if the revision is compacted.
async fn from_store(
    sources: &Sources,
    namespace: &str,
    revision: i64,
) -> Result<Option<Vec<Value>>> {
    let (client, catalog) = (&sources.client, &sources.catalog);
    let read = tokio::try_join!(
        recent::namespace(client, catalog, namespace, revision),
        recent::lost_definitions(client, catalog, revision)
    );
    let (objects, lost) = match read {
        Err(error) if error.is_expired() => return Ok(None),
        read => read.with_context(|| format!("reading revision {revision}"))?,
    };
    for name in lost {
        terminal::note(format!(
            "warning: {name} are left out: create their CustomResourceDefinition first"
        ));
    }
    Ok(Some(objects))
}

/// Reads the state itself from the history in the next backup, or else the last usable backup before it.
async fn from_backups(
    sources: &Sources,
    namespace: &str,
    at: Option<Timestamp>,
    revision: Option<i64>,
) -> Result<Past> {
    let backups = sources.backups()?;
    let is_earlier = |backup: &&Backup| match at {
        Some(at) => backup.manifest.time <= at,
        None => Some(backup.manifest.revision) < revision,
    };
    let (earlier, later): (Vec<_>, Vec<_>) = backups.iter().partition(is_earlier);
    // A master without a quorum may take a later backup of an earlier state.
    if let Some(revision) = revision
        && let Some(next) = later.iter().rfind(|backup| backup.manifest.revision >= revision)
        && let Some(past) = from_backup(sources, namespace, next, revision).await
    {
        return Ok(past);
    }
    for backup in earlier {
        if let Some(past) = from_backup(sources, namespace, backup, backup.manifest.revision).await
        {
            let gap = Gap {
                backup_time: backup.manifest.time,
                wanted_time: at,
                wanted_revision: revision,
            };
            return Ok(Past { gap: Some(gap), ..past });
        }
    }
    match backups.last() {
        Some(oldest) => {
            bail!("no usable backup is old enough; the oldest is of {:.3}", oldest.manifest.time)
        }
        None => bail!("there is no backup"),
    }
}

/// `None` if the backup is unusable, or its history lacks the revision.
async fn from_backup(
    sources: &Sources,
    namespace: &str,
    backup: &Backup,
    revision: i64,
) -> Option<Past> {
    let (name, itself) = (namespace.to_owned(), offline::key("", "namespaces", "", namespace));
    let is_wanted = move |key: &[u8]| key == itself || offline::may_be_in_namespace(key, &name);
    let warn = |error: &anyhow::Error| {
        terminal::note(format!("warning: backup {}: {error:#}", backup.path.display()))
    };
    let (keys, compacted) = sources.read(backup, is_wanted).await.inspect_err(warn).ok()?;
    let at_revision =
        |versions: Vec<Version>| versions.into_iter().rfind(|one| one.revision <= revision)?.object;
    let belongs = |object: &Value| {
        let field = if is_namespace(object) { "name" } else { "namespace" };
        object["metadata"][field] == namespace
    };
    (revision >= compacted).then(|| Past {
        objects: keys.into_iter().filter_map(at_revision).filter(belongs).collect(),
        source: format!("revision {revision} in the backup of {:.0}", backup.manifest.time),
        gap: None,
    })
}
