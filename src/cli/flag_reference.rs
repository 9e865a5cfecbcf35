//! Generates `docs/reference/flags.md` from the definition of the command line.

use clap::{Arg, ArgAction, Command, CommandFactory};
use std::collections::BTreeMap;
use std::path::Path;

const PAGE: &str = "docs/reference/flags.md";
const INTRODUCTION: &str = "\
# Commands and flags

`make docs` generates this page from the help texts. [Configuration](configuration.md) explains `--config FILE` and
environment variables. Flags that are only accepted for compatibility with [etcd](etcd-compatibility.md#flags) and
[kube-apiserver](../guides/authentication.md#other-flags) are not listed.";
const TABLE_HEAD: &str = "| flag | default | description |\n|---|---|---|";

/// Renders the page. A group of flags that several commands share is listed at the first of them.
fn render(program: Command) -> String {
    let mut program = program.disable_help_subcommand(true);
    program.build();
    let overview = subcommands(&program).map(|command| {
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        format!("\n| {} | {} |", link(command), cell(&about))
    });
    let global = program.get_arguments().filter(|arg| is_listed(arg)).map(row);
    let mut blocks = vec![
        INTRODUCTION.to_owned(),
        format!("| command | purpose |\n|---|---|{}", overview.collect::<Vec<_>>().concat()),
        "## Flags of all commands".to_owned(),
        format!("{TABLE_HEAD}{}", global.collect::<String>()),
    ];
    let mut listed = BTreeMap::new();
    for command in subcommands(&program) {
        describe(command, &program, &mut listed, &mut blocks);
    }
    blocks.join("\n\n") + "\n"
}

/// Appends the sections of a command and its subcommands. `listed` maps each table so far to its command's link.
fn describe(
    command: &Command,
    parent: &Command,
    listed: &mut BTreeMap<String, String>,
    blocks: &mut Vec<String>,
) {
    let name = full_name(command);
    blocks.push(format!("{} {name}", "#".repeat(name.split(' ').count())));
    let about = command.get_long_about().or(command.get_about());
    blocks.extend(about.map(|text| escape(&text.to_string())));
    let usage = command.clone().render_usage().to_string();
    let usage = usage.trim_start_matches("Usage:").lines().map(str::trim);
    blocks.push(format!("```\n{}\n```", usage.collect::<Vec<_>>().join("\n")));
    let is_inherited = |arg: &Arg| {
        arg.is_global_set() && parent.get_arguments().any(|other| other.get_id() == arg.get_id())
    };
    let mut groups: BTreeMap<Option<&str>, String> = BTreeMap::new();
    for arg in command.get_arguments().filter(|arg| is_listed(arg) && !is_inherited(arg)) {
        groups.entry(arg.get_help_heading()).or_default().push_str(&row(arg));
    }
    for (heading, rows) in groups {
        let table = format!("{TABLE_HEAD}{rows}");
        blocks.push(match (heading, listed.get(&rows)) {
            (None, _) => table,
            (Some(heading), None) => format!("**{heading}**\n\n{table}"),
            (Some(heading), Some(first)) => format!("**{heading}**: as for {first}."),
        });
        listed.entry(rows).or_insert_with(|| link(command));
    }
    let after = command.get_after_long_help().or(command.get_after_help());
    blocks.extend(after.map(|text| format!("```\n{text}\n```")));
    for subcommand in subcommands(command) {
        describe(subcommand, command, listed, blocks);
    }
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|command| !command.is_hide_set())
}

fn is_listed(arg: &Arg) -> bool {
    !arg.is_hide_set() && !matches!(arg.get_action(), ArgAction::Help | ArgAction::Version)
}

fn full_name(command: &Command) -> &str {
    command.get_bin_name().unwrap_or(command.get_name())
}

fn link(command: &Command) -> String {
    let name = full_name(command);
    format!("[`{name}`](#{})", name.replace(' ', "-"))
}

/// Table row of a flag, after a line break. Unlike `--help`, it doesn't show the variable's current value.
fn row(arg: &Arg) -> String {
    let help = arg.get_long_help().or(arg.get_help()).map(ToString::to_string).unwrap_or_default();
    let help = help.trim_end_matches('.');
    // A default that is computed at run time is described at the end of the help text.
    let described = help.strip_suffix(']').and_then(|help| help.rsplit_once(" [default: "));
    let (help, default) = match described {
        Some((help, default)) => (help, default.to_owned()),
        None if arg.is_required_set() => (help, "required".to_owned()),
        None => (help, code(arg.get_default_values().iter().map(|value| value.to_string_lossy()))),
    };
    let values = arg.get_possible_values().into_iter().filter(|value| !value.is_hide_set());
    let values = values.map(|value| match value.get_help() {
        Some(help) => format!("`{}` ({help})", value.get_name()),
        None => format!("`{}`", value.get_name()),
    });
    let aliases = arg.get_all_aliases().into_iter().flatten().map(|alias| format!("--{alias}"));
    let details = [
        ("Values", values.collect::<Vec<_>>().join(", ")),
        ("Alias", code(aliases)),
        ("Variable", code(arg.get_env().map(|name| name.to_string_lossy()))),
    ];
    let details = details.iter().filter(|(_, text)| !text.is_empty());
    let mut sentences = vec![help.trim_end_matches('.').to_owned()];
    sentences.extend(details.map(|(label, text)| format!("{label}: {text}")));
    sentences.retain(|sentence| !sentence.is_empty());
    let short = arg.get_short().map(|letter| format!("-{letter}"));
    let names = code(short.into_iter().chain([arg.to_string()]));
    format!("\n| {} | {} | {} |", cell(&names), cell(&default), cell(&sentences.join(". ")))
}

/// Formats the items that are not empty as a list of code spans.
fn code(items: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let items = items.into_iter().filter(|item| !item.as_ref().is_empty());
    items.map(|item| format!("`{}`", item.as_ref())).collect::<Vec<_>>().join(", ")
}

fn cell(text: &str) -> String {
    escape(text).replace('|', "\\|").split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Escapes the characters outside code spans that Markdown would take for HTML or emphasis.
fn escape(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(at, part)| match at % 2 {
        0 => part.replace('<', "\\<").replace('*', "\\*"),
        _ => part.to_owned(),
    });
    parts.collect::<Vec<_>>().join("`")
}

#[test]
fn flag_reference_is_up_to_date() {
    // Cargo runs tests in the directory of their package; a compiled-in path may be of another checkout.
    let path = Path::new(PAGE);
    let page = render(super::Cli::command());
    if std::env::var_os("UPDATE_DOCS").is_some_and(|value| value == "1") {
        std::fs::write(path, &page).expect(PAGE);
    }
    let stored = std::fs::read_to_string(path).expect(PAGE);
    let difference = stored.lines().zip(page.lines()).find(|(old, new)| old != new);
    assert!(stored == page, "{PAGE} is stale: run `make docs`. First difference: {difference:#?}");
}

#[test]
fn rows_have_defaults_and_variables_but_nothing_of_this_machine() {
    let flag = |name: &'static str| Arg::new(name).long(name).value_name("X");
    let run = Command::new("run").args([
        flag("path").short('p').env("PATH").default_value("a|b").help("Limit <5 or `<6`."),
        flag("name").help("Name [default: host name]"),
        flag("internal").hide(true),
    ]);
    let page = render(Command::new("tool").subcommand(run));
    let rows = [
        r"| `-p`, `--path <X>` | `a\|b` | Limit \<5 or `<6`. Variable: `PATH` |",
        "| `--name <X>` | host name | Name |\n",
    ];
    assert!(page.ends_with(&rows.join("\n")), "{page}");
}
