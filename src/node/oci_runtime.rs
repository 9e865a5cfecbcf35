//! Flags of `trireme node` for OCI runtimes and the confinement of containers.

use anyhow::{Context, Result, ensure};
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
pub(crate) struct OciArgs {
    /// OCI runtime of Pods without a RuntimeClass: a handler, or a program by name or path [default: runc].
    #[arg(long, value_name = "PROGRAM")]
    oci_runtime: Option<PathBuf>,
    /// Handler for RuntimeClasses, with an OCI runtime and its arguments, separated by spaces; may be repeated. runc,
    /// crun, runsc and youki on the PATH are handlers without it.
    #[arg(long, value_name = "NAME=COMMAND", value_parser = handler)]
    runtime_handler: Vec<(String, Vec<String>)>,
    /// Use the seccomp profile RuntimeDefault for containers that name none.
    #[arg(long, default_value_t = false, action = clap::ArgAction::Set, num_args = 0..=1, default_missing_value = "true", value_name = "BOOL")]
    pub(super) seccomp_default: bool,
}

fn handler(text: &str) -> Result<(String, Vec<String>)> {
    let (name, command) = text.split_once('=').context("must be NAME=COMMAND")?;
    let is_label = name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    ensure!(
        is_label && !name.is_empty(),
        "the name must consist of lower-case letters, digits and '-'"
    );
    let words: Vec<String> = command.split_whitespace().map(str::to_owned).collect();
    ensure!(!words.is_empty(), "the command is empty");
    Ok((name.to_owned(), words))
}

impl OciArgs {
    /// Adds the runtimes to the settings of a driver.
    pub(super) fn apply(
        &self,
        driver: &str,
        mut config: runtime::Config,
    ) -> Result<runtime::Config> {
        ensure!(
            driver == "oci" || (self.oci_runtime.is_none() && self.runtime_handler.is_empty()),
            "--oci-runtime and --runtime-handler need --runtime oci; an engine has its own list of runtimes"
        );
        config.runtime = self.oci_runtime.clone().unwrap_or(config.runtime);
        config.handlers.extend(self.runtime_handler.iter().cloned());
        Ok(config)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_handler_has_a_name_a_program_and_arguments() {
        let (name, words) = handler("gvisor=/opt/runsc --platform=kvm").unwrap();
        assert_eq!(
            (name.as_str(), words.join("|").as_str()),
            ("gvisor", "/opt/runsc|--platform=kvm")
        );
        for invalid in ["crun", "=crun", "A=crun", "a= "] {
            assert!(handler(invalid).is_err(), "{invalid}");
        }
    }
}
