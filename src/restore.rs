//! `trireme restore`: brings deleted and changed objects of a namespace back.

mod past;

use anyhow::{Context, Result, bail, ensure};
use backup::history::apply::Restorer;
use backup::history::plan::{Action, Present, Step, plan};
use jiff::{Timestamp, civil, tz::TimeZone};
use serde_json::{Value, json};
use std::io::IsTerminal;

use self::past::{Past, is_namespace};
use crate::history::sources::{self, Sources};
use crate::history::{print_differences, printable};
use crate::terminal::{self, Output};

const VOLUMES: &str =
    "The contents of volumes are not in a backup or in the history: only objects are restored.";

/// Bring deleted and changed objects of a namespace back, from the store's history or from a backup.
///
/// Nothing is deleted, and newer objects stay. The contents of volumes are not in a backup.
///
/// Example:  trireme restore --namespace shop --at 3m --dry-run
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
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    sources: sources::Flags,
    /// Output format: text or json.
    #[arg(long, short, default_value = "text")]
    output: Output,
}

fn parse_time(text: &str) -> Result<Timestamp, String> {
    let (text, now) = (text.trim(), jiff::Zoned::now());
    let age = || {
        let span: jiff::Span = text.parse().ok()?;
        Some(now.checked_sub(span.abs()).ok()?.timestamp())
    };
    let local = || {
        // Without a colon, 10 would be ten o'clock.
        let today =
            || Some(now.date().to_datetime(text.parse().ok().filter(|_| text.contains(':'))?));
        TimeZone::system().to_timestamp(text.parse::<civil::DateTime>().ok().or_else(today)?).ok()
    };
    let time = text.parse().ok().or_else(local).or_else(age);
    match time
        .ok_or("expected a time such as 2030-01-02T15:04:05Z or 15:04, or an age such as 10m")?
    {
        time if time > now.timestamp() => Err(format!("{time} is in the future")),
        time => Ok(time),
    }
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let (sources, namespace) = (Sources::open(args.sources).await?, args.namespace.as_str());
    let (client, catalog) = (&sources.client, &sources.catalog);
    let mut past = past::read(&sources, namespace, args.at, args.revision).await?;
    ensure_existed(namespace, &past)?;
    select(&sources, &mut past.objects, &args.only)?;
    let present = Present::read(client, catalog, namespace, &past.objects).await?;
    ensure!(
        !present.is_terminating(namespace),
        "namespace {namespace} is being deleted: restore it when it is gone"
    );
    let mut steps = plan(&past.objects, &present, past.gap);
    if !args.only.is_empty() {
        // The selected objects need their Namespace, but not its old labels.
        steps.retain(|step| step.action == Action::Create || !step.name.starts_with("namespace/"));
    }
    let restorer = Restorer { client, catalog, namespace };
    restorer.check(&mut steps);
    if args.output == Output::Text {
        terminal::line(format!("Namespace {namespace} from {}:", past.source));
        steps.iter().for_each(print_step);
        terminal::line(VOLUMES);
    }
    let planned = steps.clone();
    if !args.dry_run {
        if !args.yes {
            confirm(&steps, &past)?;
        }
        restorer.apply(&mut steps).await;
    }
    if args.output == Output::Text {
        print_result(&planned, &steps, args.dry_run, present.revision);
    } else {
        let result = json!({
            "source": past.source,
            "dryRun": args.dry_run,
            "revisionBefore": present.revision,
            "steps": steps,
            "note": VOLUMES,
        });
        terminal::line(format!("{result:#}"));
    }
    if !args.dry_run {
        let restored = Present::read(client, catalog, namespace, &past.objects).await?;
        for orphan in restorer.link_owners(&restored).await.context("setting owner references")? {
            terminal::note(format!("note: the owner of {} does not exist", printable(&orphan)));
        }
    }
    let failed = steps.iter().filter(|step| step.error.is_some()).count();
    // An age means another time in the next run.
    let same_time = args.at.map(|at| format!(" with --at {at:.3}")).unwrap_or_default();
    ensure!(
        failed == 0,
        "{failed} of the objects can't be restored: remove the cause, and run this again{same_time}"
    );
    Ok(())
}

fn ensure_existed(namespace: &str, Past { objects, source, .. }: &Past) -> Result<()> {
    let itself = objects.iter().find(|object| is_namespace(object)).with_context(|| {
        format!(
            "namespace {namespace:?} is not in {source}; see: trireme history namespace/{namespace}"
        )
    })?;
    if let Some(time) = itself["metadata"]["deletionTimestamp"].as_str() {
        bail!("namespace {namespace} was already being deleted then: give a time before {time}");
    }
    Ok(())
}

/// Asks a user before objects are overwritten or come from an older state than the one asked for. A script needs
/// `--yes` only for both together.
fn confirm(steps: &[Step], past: &Past) -> Result<()> {
    let (created, updated) = (count(steps, Action::Create), count(steps, Action::Update));
    let (overwrites, is_older) = (updated > 0, past.gap.is_some() && created + updated > 0);
    let asks = if std::io::stdin().is_terminal() {
        overwrites || is_older
    } else {
        overwrites && is_older
    };
    if asks {
        terminal::confirm(&format!(
            "{created} to create and {updated} to overwrite from {}",
            past.source
        ))?;
    }
    Ok(())
}

fn count(steps: &[Step], action: Action) -> usize {
    steps.iter().filter(|step| step.action == action && step.error.is_none()).count()
}

/// Keeps the Namespace and the objects that the patterns name.
fn select(sources: &Sources, objects: &mut Vec<Value>, patterns: &[String]) -> Result<()> {
    let mut filters = Vec::new();
    for pattern in patterns {
        let (kind, name) =
            pattern.split_once('/').map_or((&**pattern, None), |(kind, name)| (kind, Some(name)));
        let kind = sources.kind(kind)?;
        let matches = move |object: &Value| {
            kind.has(object) && name.is_none_or(|name| object["metadata"]["name"] == name)
        };
        ensure!(objects.iter().any(matches), "{pattern} did not exist then");
        filters.push(matches);
    }
    objects.retain(|object| {
        filters.is_empty() || is_namespace(object) || filters.iter().any(|matches| matches(object))
    });
    Ok(())
}

fn print_step(step: &Step) {
    let action = if step.error.is_some() { json!("failed") } else { json!(step.action) };
    let remark = step.error.as_ref().or(step.note.as_ref());
    let remark =
        remark.map(|text| format!(": {}", text.replace(char::is_control, " "))).unwrap_or_default();
    terminal::line(format!(
        "  {:<6} {}{remark}",
        action.as_str().unwrap_or_default(),
        printable(&step.name)
    ));
    print_differences(&step.differences);
}

fn print_result(planned: &[Step], done: &[Step], is_dry_run: bool, revision_before: i64) {
    let deviations = planned
        .iter()
        .zip(done)
        .filter(|(planned, done)| (&planned.note, &planned.error) != (&done.note, &done.error));
    deviations.for_each(|(_, done)| print_step(done));
    let (created, updated) = (count(done, Action::Create), count(done, Action::Update));
    terminal::line(match (is_dry_run, updated) {
        (true, _) => format!("Dry run: {created} to create, {updated} to update."),
        (false, 0) => format!("Restored: {created} created, 0 updated."),
        (false, _) => format!(
            "Restored: {created} created, {updated} updated. Within five minutes, --revision {revision_before} undoes the updates."
        ),
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_absolute_local_or_ages() {
        assert_eq!(parse_time("1970-01-01T01:00:09+01:00").unwrap().as_second(), 9);
        for text in [
            "10m",
            "-10m",
            "2d",
            "1h30m ago",
            "10 minutes ago",
            "00:00",
            "2020-01-02 15:04",
            "2020-01-02",
        ] {
            assert!(parse_time(text).is_ok(), "{text}");
        }
        for text in ["", "01", "soon", "2999-01-01T00:00:00Z"] {
            assert!(parse_time(text).is_err(), "{text}");
        }
    }
}
