//! `trireme restore`: brings deleted and changed objects of a namespace back.

use anyhow::{Context, Result, bail, ensure};
use backup::history::plan::{Action, Present, Step, plan};
use backup::history::{Version, apply::Restorer, recent};
use jiff::{Timestamp, civil, tz::TimeZone};
use serde_json::{Value, json};
use server::storage::offline;
use std::io::IsTerminal;

use crate::history::sources::{self, Sources};
use crate::history::{print_differences, printable};
use crate::terminal::{self, Output};

const VOLUMES: &str = "The contents of volumes are not in a backup or in the history: only objects are restored.";

/// Bring deleted and changed objects of a namespace back, from the store's history or from a backup.
///
/// Nothing is deleted, and newer objects stay. The contents of volumes are not in a backup.
///
/// Example:  trireme restore --namespace shop --at 10m --dry-run
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Restore only these objects [default: all].
    #[arg(value_name = "KIND[/NAME]")]
    only: Vec<String>,
    /// The namespace. It may be deleted.
    #[arg(long, short)]
    namespace: String,
    /// The time to go back to: 2030-01-02T15:04:05Z, a local time such as "2030-01-02 15:04" or 15:04, or an age such as 10m.
    #[arg(long, value_name = "TIME", value_parser = parse_time, allow_hyphen_values = true, required_unless_present = "revision")]
    at: Option<Timestamp>,
    /// The revision to go back to, as `trireme history` shows it.
    #[arg(long, conflicts_with = "at", value_parser = clap::value_parser!(i64).range(1..))]
    revision: Option<i64>,
    /// Show the changes without making them.
    #[arg(long)]
    dry_run: bool,
    /// Don't ask before overwriting objects.
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    sources: sources::Flags,
    /// Output format: text or json.
    #[arg(long, short, default_value = "text")]
    output: Output,
}

/// A namespace as it was.
struct Past {
    objects: Vec<Value>,
    source: String,
    /// Time of the backup, if the state is older than the one asked for.
    backup_time: Option<Timestamp>,
}

fn parse_time(text: &str) -> Result<Timestamp, String> {
    let (text, now) = (text.trim(), jiff::Zoned::now());
    let age = || {
        let span: jiff::Span = text.parse().ok()?;
        Some(now.checked_sub(span.abs()).ok()?.timestamp())
    };
    let local = || {
        // Without a colon, 10 would be ten o'clock.
        let today = || Some(now.date().to_datetime(text.parse().ok().filter(|_| text.contains(':'))?));
        TimeZone::system().to_timestamp(text.parse::<civil::DateTime>().ok().or_else(today)?).ok()
    };
    let time = text.parse().ok().or_else(local).or_else(age);
    match time.ok_or("expected a time such as 2030-01-02T15:04:05Z or 15:04, or an age such as 10m")? {
        time if time > now.timestamp() => Err(format!("{time} is in the future")),
        time => Ok(time),
    }
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let (sources, namespace) = (Sources::open(args.sources).await?, args.namespace.as_str());
    let (client, catalog) = (&sources.client, &sources.catalog);
    let mut past = read_past(&sources, namespace, args.at, args.revision).await?;
    let source = &past.source;
    let itself = past.objects.iter().find(|object| is_namespace(object));
    let itself = itself.with_context(|| format!("namespace {namespace:?} is not in {source}"))?;
    if let Some(time) = itself["metadata"]["deletionTimestamp"].as_str() {
        bail!("namespace {namespace} was already being deleted then: give a time before {time}");
    }
    select(&sources, &mut past.objects, &args.only)?;
    let present = Present::read(client, catalog, namespace, &past.objects).await?;
    ensure!(!present.is_terminating(namespace), "namespace {namespace} is being deleted: restore it when it is gone");
    let mut steps = plan(&past.objects, &present, past.backup_time.zip(args.at));
    steps.retain(|step| args.only.is_empty() || step.action == Action::Create || !step.name.starts_with("namespace/"));
    let restorer = Restorer { client, catalog, namespace };
    restorer.check(&mut steps);
    let is_text = args.output == Output::Text;
    if is_text {
        terminal::line(format!("Namespace {namespace} from {source}:"));
        steps.iter().for_each(print_step);
        terminal::line(VOLUMES);
    }
    let planned = steps.clone();
    if !args.dry_run {
        let updates = count(&steps, Action::Update);
        // A script gets the state that it has asked for without a question, but not an older one.
        if updates > 0 && !args.yes && (past.backup_time.is_some() || std::io::stdin().is_terminal()) {
            terminal::confirm(&format!("{updates} existing objects will be overwritten from {source}"))?;
        }
        restorer.apply(&mut steps).await;
    }
    if is_text {
        print_result(&planned, &steps, args.dry_run, present.revision);
    } else {
        let result = json!({"source": source, "dryRun": args.dry_run, "revisionBefore": present.revision, "steps": steps, "note": VOLUMES});
        terminal::line(format!("{result:#}"));
    }
    if !args.dry_run {
        let restored = Present::read(client, catalog, namespace, &past.objects).await?;
        for orphan in restorer.link_owners(&restored).await.context("setting owner references")? {
            terminal::note(format!("note: the owner of {} does not exist", printable(&orphan)));
        }
    }
    let failed = steps.iter().filter(|step| step.error.is_some()).count();
    ensure!(failed == 0, "{failed} objects can't be restored; remove the cause and run this again");
    Ok(())
}

fn is_namespace(object: &Value) -> bool {
    object["metadata"]["namespace"].is_null() && object["kind"] == "Namespace"
}

fn count(steps: &[Step], action: Action) -> usize {
    steps.iter().filter(|step| step.action == action && step.error.is_none()).count()
}

/// Reads a namespace at a time or at a revision.
async fn read_past(sources: &Sources, namespace: &str, at: Option<Timestamp>, mut revision: Option<i64>) -> Result<Past> {
    let mut seen = String::new();
    if let Some(at) = at {
        let timeline = sources.timeline().await.context("reading the times of revisions (--revision needs none)")?;
        if let Some((found, time)) = timeline.at(at) {
            (revision, seen) = (Some(found), format!(" of {time:.3}"));
        }
    }
    if let Some(revision) = revision {
        match recent::namespace(&sources.client, &sources.catalog, namespace, revision).await {
            Err(error) if error.is_expired() => {}
            objects => {
                let objects = objects?;
                for name in recent::lost_definitions(&sources.client, &sources.catalog, revision).await? {
                    terminal::note(format!("warning: {name} are left out: create their CustomResourceDefinition first"));
                }
                return Ok(Past { objects, source: format!("the store's revision {revision}{seen}"), backup_time: None });
            }
        }
    }
    from_backup(sources, namespace, at, revision).await.context("the store's history doesn't go back that far")
}

/// Reads the state itself from the history in a later backup, or else the last backup before it.
async fn from_backup(sources: &Sources, namespace: &str, at: Option<Timestamp>, revision: Option<i64>) -> Result<Past> {
    let backups = sources.backups()?;
    let is_earlier = |backup: &&backup::Backup| match at {
        Some(at) => backup.manifest.time <= at,
        None => Some(backup.manifest.revision) <= revision,
    };
    let (earlier, later): (Vec<_>, Vec<_>) = backups.iter().partition(is_earlier);
    let exact = later.last().zip(revision).map(|(backup, revision)| (*backup, Some(revision)));
    for (backup, revision) in exact.into_iter().chain(earlier.into_iter().map(|backup| (backup, None))) {
        let (name, own) = (namespace.to_owned(), offline::key("", "namespaces", "", namespace));
        let (keys, compacted) = match sources.read(backup, move |key| key == own || offline::may_be_in_namespace(key, &name)).await {
            Ok(read) => read,
            Err(error) => {
                terminal::note(format!("warning: backup {}: {error:#}", backup.path.display()));
                continue;
            }
        };
        if revision.is_some_and(|revision| revision < compacted) {
            continue;
        }
        let then = |versions: Vec<Version>| versions.into_iter().rfind(|one| revision.is_none_or(|revision| one.revision <= revision))?.object;
        let belongs = |object: &Value| object["metadata"][if is_namespace(object) { "name" } else { "namespace" }] == namespace;
        let (time, shown) = (backup.manifest.time, revision.unwrap_or(backup.manifest.revision));
        return Ok(Past {
            objects: keys.into_iter().filter_map(then).filter(belongs).collect(),
            source: format!("revision {shown} in the backup of {time:.0}"),
            backup_time: revision.is_none().then_some(time),
        });
    }
    match backups.last() {
        Some(oldest) => bail!("no usable backup is old enough; the oldest is of {:.0}", oldest.manifest.time),
        None => bail!("there is no backup"),
    }
}

/// Keeps the Namespace and the objects that the patterns name.
fn select(sources: &Sources, objects: &mut Vec<Value>, patterns: &[String]) -> Result<()> {
    let mut filters = Vec::new();
    for pattern in patterns {
        let (kind, name) = pattern.split_once('/').map_or((&**pattern, None), |(kind, name)| (kind, Some(name)));
        let kind = sources.kind(kind)?;
        let matches = move |object: &Value| kind.has(object) && name.is_none_or(|name| object["metadata"]["name"] == name);
        ensure!(objects.iter().any(matches), "{pattern} did not exist then");
        filters.push(matches);
    }
    objects.retain(|object| filters.is_empty() || is_namespace(object) || filters.iter().any(|matches| matches(object)));
    Ok(())
}

fn print_step(step: &Step) {
    let action = if step.error.is_some() { json!("failed") } else { json!(step.action) };
    let remark = step.error.as_ref().or(step.note.as_ref());
    let remark = remark.map(|text| format!(": {}", text.replace(char::is_control, " "))).unwrap_or_default();
    terminal::line(format!("  {:<6} {}{remark}", action.as_str().unwrap_or_default(), printable(&step.name)));
    print_differences(&step.differences);
}

fn print_result(planned: &[Step], done: &[Step], is_dry_run: bool, revision_before: i64) {
    let deviations = planned.iter().zip(done).filter(|(planned, done)| (&planned.note, &planned.error) != (&done.note, &done.error));
    deviations.for_each(|(_, done)| print_step(done));
    let (created, updated) = (count(done, Action::Create), count(done, Action::Update));
    terminal::line(match (is_dry_run, updated) {
        (true, _) => format!("Dry run: {created} objects to create, {updated} to update."),
        (false, 0) => format!("Created {created} objects, updated none."),
        (false, _) => format!("Created {created} objects, updated {updated}. Within five minutes, --revision {revision_before} undoes the updates."),
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_absolute_local_or_ages() {
        assert_eq!(parse_time("1970-01-01T01:00:09+01:00").unwrap().as_second(), 9);
        for text in ["10m", "-10m", "2d", "1h30m ago", "10 minutes ago", "00:00", "2020-01-02 15:04", "2020-01-02"] {
            assert!(parse_time(text).is_ok(), "{text}");
        }
        for text in ["", "01", "soon", "2999-01-01T00:00:00Z"] {
            assert!(parse_time(text).is_err(), "{text}");
        }
    }
}
