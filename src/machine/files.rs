//! Configuration, certificates and state of a machine that is set up as part of a cluster.

use anyhow::{Context, Result, bail};
use serde_json::{Map, Value};
use std::path::{Path, PathBuf};

/// Default directory of images, containers, volumes and logs.
pub(crate) const NODE_DIR: &str = "/var/lib/trireme/node";

/// Directory of config files.
pub(crate) const CONFIG_DIR: &str = "/etc/trireme";
/// Directory of kubeconfigs, certificates, and the data of store and node.
const STATE_DIR: &str = "/var/lib/trireme";

/// Marker of an unfinished `init` or `join`. Lists the data that existed before, which a cleanup must keep.
pub(crate) const MARKER: &str = "joining";
/// Directory of logs on machines without systemd.
pub(super) const LOG_DIR: &str = "/var/log/trireme";
/// Directory for state that does not survive a reboot.
pub(crate) const RUN_DIR: &str = "/run/trireme";

/// Directory of kubeconfigs, certificates, and the data of store and node.
pub(crate) fn state() -> PathBuf {
    STATE_DIR.into()
}

/// Name of this machine in its cluster.
pub(crate) fn own_name() -> Result<String> {
    for name in ["server.yaml", "node.yaml"] {
        let Ok(text) = stdx::file::read_text(config(name)) else { continue };
        let flags: Value = serde_yaml_ng::from_str(&text).with_context(|| name.to_owned())?;
        if let Some(name) = flags["name"].as_str() {
            return Ok(name.to_owned());
        }
    }
    let name = nix::unistd::gethostname().context("reading the host name")?;
    Ok(name.to_string_lossy().to_lowercase())
}

/// Path of a config file.
pub(crate) fn config(name: &str) -> PathBuf {
    Path::new(CONFIG_DIR).join(name)
}

/// Directory of certificates.
pub(crate) fn pki() -> PathBuf {
    pki_in(&state())
}

/// Directory of certificates in a machine's state directory.
pub(super) fn pki_in(state: &Path) -> PathBuf {
    state.join("pki")
}

/// Path of a kubeconfig: `admin`, `kubelet`, `proxy` or `bootstrap-kubelet`.
pub(crate) fn kubeconfig(name: &str) -> PathBuf {
    kubeconfig_in(&state(), name)
}

/// Path of a kubeconfig in a machine's state directory.
pub(super) fn kubeconfig_in(state: &Path, name: &str) -> PathBuf {
    state.join(format!("{name}.conf"))
}

/// Whether this machine is part of a cluster.
pub(crate) fn is_member() -> bool {
    ["server.yaml", "node.yaml"].iter().any(|name| config(name).exists())
}

/// The kubeconfig given on the command line, or else this master's.
pub(crate) fn admin_kubeconfig(given: Option<PathBuf>) -> Result<PathBuf> {
    let own = kubeconfig("admin");
    match given {
        Some(given) => Ok(given),
        None if own.exists() => Ok(own),
        None => bail!("no kubeconfig: set KUBECONFIG or --kubeconfig"),
    }
}

/// Values of a command's flags by name, as in a config file.
pub(crate) type Flags = Map<String, Value>;

/// Reads the config file of a command.
pub(crate) fn read_flags(command: &str) -> Result<Value> {
    let path = config(&format!("{command}.yaml"));
    let text =
        stdx::file::read_text(&path).with_context(|| format!("reading {}", path.display()))?;
    serde_yaml_ng::from_str(&text).with_context(|| path.display().to_string())
}

/// Writes the flags of a command to its config file in a directory; returns the path.
pub(crate) fn write_flags(dir: &Path, command: &str, flags: Flags) -> Result<PathBuf> {
    let text = serde_yaml_ng::to_string(&Value::Object(flags))?;
    let text = format!("# Flags of `trireme {command}`: see `trireme {command} --help`.\n{text}");
    let path = dir.join(format!("{command}.yaml"));
    write(&path, text.as_bytes())?;
    Ok(path)
}

pub(super) fn write(path: &Path, text: &[u8]) -> Result<()> {
    stdx::pki::write_secret(path, text).with_context(|| format!("writing {}", path.display()))
}
