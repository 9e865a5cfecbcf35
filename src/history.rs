//! `trireme history`: the versions of an object.

pub(crate) mod sources;

use anyhow::{Context, Result, ensure};
use backup::history::{Difference, Entry, Version, describe, recent::Objects};
use serde_json::{Value, json};
use std::collections::BTreeSet;

use self::sources::Sources;
use crate::terminal::{self, Output};

/// Longer values are cut in text output.
const MAX_VALUE_CHARS: usize = 200;

/// Show the versions of an object, with their writers and differences.
///
/// The store has all versions of the last five minutes or more. On a master, older ones are read from its backups.
///
/// Example:  trireme history deployment/web -n shop
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The object, as KIND/NAME or KIND NAME. It may be deleted.
    #[arg(value_name = "KIND/NAME", required = true, num_args = 1..=2)]
    object: Vec<String>,
    /// Namespace of the object [default: that of the kubeconfig's context].
    #[arg(long, short)]
    namespace: Option<String>,
    /// Print the whole object as it was at this revision, in JSON.
    #[arg(long)]
    revision: Option<i64>,
    /// Show the values of a Secret.
    #[arg(long)]
    show_secrets: bool,
    /// Show the values of changed status fields, not only their names.
    #[arg(long)]
    show_status: bool,
    /// Don't read backups.
    #[arg(long)]
    no_backups: bool,
    #[command(flatten)]
    sources: sources::Flags,
    /// Output format: text or json.
    #[arg(long, short, default_value = "text")]
    output: Output,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let given = args.object.join("/");
    let parts = given.split_once('/').filter(|(_, name)| !name.is_empty() && !name.contains('/'));
    let (kind, name) =
        parts.with_context(|| format!("{given:?} is not KIND/NAME, such as deployment/web"))?;
    let sources = Sources::open(args.sources).await?;
    let resource = &sources.kind(kind)?.resource;
    let namespace = args.namespace.or_else(|| sources.namespace.clone());
    let namespace =
        if resource.namespaced { namespace.as_deref().unwrap_or("default") } else { "" };
    let objects = Objects { client: &sources.client, resource, namespace, name: Some(name) };
    let (mut versions, oldest) = objects.versions().await?;
    let was_absent = versions.first().is_none_or(|first| first.revision > oldest);
    if !args.no_backups && oldest > 1 {
        let key = server::storage::offline::key(&resource.group, &resource.plural, namespace, name);
        let older = from_backups(&sources, &key, oldest).await;
        if was_absent
            && older.iter().max_by_key(|one| one.revision).is_some_and(|last| last.object.is_some())
        {
            terminal::note(format!(
                "note: {given} was deleted between its last backup and revision {oldest}"
            ));
        }
        versions.extend(older);
    }
    let place =
        if namespace.is_empty() { String::new() } else { format!(" in namespace {namespace}") };
    ensure!(!versions.is_empty(), "no version of {given}{place} was found");
    // Without permission for it, the times are those that the object records.
    let timeline = sources.timeline().await.unwrap_or_default();
    let entries = describe(versions, oldest, &timeline, args.show_secrets);
    match (args.revision, args.output) {
        (Some(revision), _) => print_object(&entries, revision)?,
        (None, Output::Json) => terminal::line(format!(
            "{:#}",
            json!({"versions": entries, "completeFromRevision": oldest})
        )),
        (None, Output::Text) => print_entries(&entries, oldest, args.show_status),
    }
    Ok(())
}

/// Versions up to a revision, as far as backups have them.
async fn from_backups(sources: &Sources, key: &[u8], until: i64) -> Vec<Version> {
    let backups = sources
        .backups()
        .inspect_err(|error| terminal::note(format!("note: backups are not read: {error:#}")));
    let mut found: Vec<Version> = Vec::new();
    for backup in backups.unwrap_or_default() {
        let key = key.to_vec();
        match sources.read(&backup, move |stored| stored == key).await {
            Ok((keys, _)) => {
                found.extend(keys.into_iter().flatten().filter(|version| version.revision <= until))
            }
            Err(error) => {
                terminal::note(format!("warning: backup {}: {error:#}", backup.path.display()))
            }
        }
    }
    found
}

fn print_object(entries: &[Entry], revision: i64) -> Result<()> {
    let entry = entries.iter().rfind(|entry| entry.revision <= revision);
    let entry = entry.filter(|entry| entry.operation != backup::history::Operation::Deleted);
    let entry = entry.with_context(|| format!("no version is known at revision {revision}"))?;
    let mut object =
        entry.object.clone().context("a Secret is printed only with --show-secrets")?;
    // `kubectl create` rejects an object with a resourceVersion.
    for path in ["/metadata/managedFields", "/metadata/resourceVersion", "/metadata/uid"] {
        api::fields::remove(&mut object, path);
    }
    terminal::line(format!("{object:#}"));
    Ok(())
}

fn print_entries(entries: &[Entry], complete_from: i64, shows_status: bool) {
    terminal::line(format!("{:<16} {:<25} {:<8} WRITER", "REVISION", "TIME", "CHANGE"));
    for entry in entries {
        let (revision, time) = (entry.revision, entry.time.as_deref().unwrap_or("-"));
        let writers = if entry.writers.is_empty() {
            "-".into()
        } else {
            printable(&entry.writers.join(", "))
        };
        let backup =
            entry.backup.as_ref().map(|time| format!(" (backup of {time})")).unwrap_or_default();
        let operation = json!(entry.operation);
        terminal::line(format!(
            "{revision:<16} {time:<25} {:<8} {writers}{backup}",
            operation.as_str().unwrap_or_default()
        ));
        // The progress that controllers report would bury the changes of users.
        let (shown, named): (Vec<_>, Vec<_>) = entry
            .differences
            .iter()
            .cloned()
            .partition(|one| shows_status || status_field(one).is_none());
        print_differences(&shown);
        let fields: BTreeSet<_> = named.iter().filter_map(status_field).collect();
        if !fields.is_empty() {
            terminal::line(format!(
                "    status: {}",
                printable(&Vec::from_iter(fields).join(", "))
            ));
        }
    }
    if entries.first().is_some_and(|first| first.revision <= complete_from) {
        terminal::note(format!("note: versions before revision {complete_from} may be missing"));
    }
}

/// The field of `status` that a difference is in.
fn status_field(difference: &Difference) -> Option<&str> {
    difference.path.strip_prefix("status.")?.split(['.', '[']).next()
}

pub(crate) fn print_differences(differences: &[Difference]) {
    let shown = |value: &Value| {
        if value.is_null() { "(none)".into() } else { printable(&value.to_string()) }
    };
    for Difference { path, old, new, .. } in differences {
        let path = printable(path);
        match (old, new) {
            (Value::String(old), Value::String(new))
                if old.contains('\n') || new.contains('\n') =>
            {
                terminal::line(format!("    {path}:"));
                let diff = similar::TextDiff::configure()
                    .timeout(std::time::Duration::from_secs(1))
                    .diff_lines(old.as_str(), new.as_str());
                for change in diff
                    .iter_all_changes()
                    .filter(|change| change.tag() != similar::ChangeTag::Equal)
                {
                    terminal::line(format!(
                        "      {} {}",
                        change.tag(),
                        printable(change.value().trim_end_matches('\n'))
                    ));
                }
            }
            _ => terminal::line(format!("    {path}: {} -> {}", shown(old), shown(new))),
        }
    }
}

/// Shortens a user's text, and escapes what would control the terminal.
pub(crate) fn printable(text: &str) -> String {
    let escaped = |one: char| {
        if one.is_control() { one.escape_default().to_string() } else { one.to_string() }
    };
    let rest = text.chars().nth(MAX_VALUE_CHARS).map(|_| "…".to_owned());
    text.chars().take(MAX_VALUE_CHARS).map(escaped).chain(rest).collect()
}
