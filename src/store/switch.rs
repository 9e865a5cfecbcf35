//! Boolean flags in the syntax of Go's flag package.

/// A boolean flag in Go's syntax: `--flag`, `--flag=true` or `--flag=false`.
pub(super) fn switch(arg: clap::Arg) -> clap::Arg {
    arg.action(clap::ArgAction::Set)
        .value_parser(clap::value_parser!(bool))
        .num_args(0..=1)
        .require_equals(true)
        .default_missing_value("true")
        .default_value("false")
}
