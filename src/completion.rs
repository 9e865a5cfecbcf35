//! `trireme completion` prints shell completion scripts, `trireme man` writes manual pages. Packages contain both.

use anyhow::{Context, Result};
use clap_complete::Shell;
use std::path::PathBuf;

/// Print a shell completion script, to be loaded with `source <(trireme completion bash)`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Shell to complete for.
    shell: Shell,
}

/// Prints the completion script.
pub(crate) fn run(args: &Args, mut command: clap::Command) -> Result<()> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut command, "trireme", &mut script);
    crate::terminal::line(String::from_utf8_lossy(&script).trim_end());
    Ok(())
}

/// Write manual pages, one per command.
#[derive(Debug, clap::Args)]
pub(crate) struct ManArgs {
    /// Directory for the manual pages.
    output: PathBuf,
}

/// Writes the manual pages.
pub(crate) fn write_manual(args: &ManArgs, command: clap::Command) -> Result<()> {
    std::fs::create_dir_all(&args.output)?;
    clap_mangen::generate_to(command, &args.output)
        .with_context(|| format!("writing manual pages to {}", args.output.display()))
}
