//! AppArmor: support by the machine, and the default profile (`RuntimeDefault`).

use crate::error::Doing;
use crate::{AppArmor, Error, Result, SecurityContext};
use std::fs;
use std::path::Path;
use tokio::process::Command;

/// The reason why a machine can't enforce profiles, in the kubelet's words.
pub const NOT_ENABLED: &str = "Cannot enforce AppArmor: AppArmor is not enabled on the host";
/// Loaded profiles, as lines of `NAME (MODE)`.
const PROFILES: &str = "/sys/kernel/security/apparmor/profiles";
const DEFAULT_NAME: &str = "trireme-default";
/// Forbids mounts, changes of the kernel's settings, and control of processes with other profiles.
const DEFAULT_PROFILE: &str = "\
profile trireme-default flags=(attach_disconnected,mediate_deleted) {
  capability,
  file,
  network,
  unix,
  umount,
  signal (receive),
  signal (send) peer=trireme-default,
  ptrace (readby,tracedby),
  ptrace (read,trace) peer=trireme-default,
  deny mount,
  deny /proc/* w,
  deny /proc/{acpi,bus,fs,irq,scsi,sys}/** w,
  deny /proc/{kcore,sysrq-trigger} rwklx,
  deny /sys/{block,bus,class,dev,devices,kernel,module,power}/** w,
  deny /sys/{firmware,kernel/security,devices/virtual/powercap}/** rwklx,
}
";

/// Whether the kernel enforces AppArmor profiles.
pub fn is_enabled() -> bool {
    let enabled = fs::read("/sys/module/apparmor/parameters/enabled");
    enabled.is_ok_and(|text| text.starts_with(b"Y")) && Path::new(PROFILES).exists()
}

/// The profile of a container that names none. As in containerd, it is the default one wherever that can be loaded.
pub fn implicit_profile() -> AppArmor {
    let is_nested = std::env::var_os("container").is_some_and(|name| !name.is_empty());
    if is_enabled() && parser().is_some() && !is_nested {
        AppArmor::RuntimeDefault
    } else {
        AppArmor::Unconfined
    }
}

fn parser() -> Option<&'static str> {
    ["/sbin/apparmor_parser", "/usr/sbin/apparmor_parser"]
        .into_iter()
        .find(|path| Path::new(path).exists())
}

/// Name of a container's profile. As in containerd, the default of a privileged one is none.
pub(crate) fn profile_name(security: &SecurityContext) -> Option<&str> {
    match &security.apparmor {
        AppArmor::Unconfined => None,
        AppArmor::RuntimeDefault => (!security.privileged).then_some(DEFAULT_NAME),
        AppArmor::Localhost(name) => Some(name),
    }
}

/// Checks that the kernel has a container's profile. The default one is loaded if it is missing,
/// through a file in `dir`.
pub(crate) async fn prepare(security: &SecurityContext, dir: &Path) -> Result<()> {
    let Some(name) = profile_name(security) else { return Ok(()) };
    if !is_enabled() {
        return Err(Error::Unsupported(NOT_ENABLED.into()));
    }
    // Containers that start together compile the profile once.
    static LOADING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let _loading = LOADING.lock().await;
    let loaded = fs::read_to_string(PROFILES).doing(|| format!("read {PROFILES}"))?;
    if loaded.lines().filter_map(|line| line.rsplit_once(" (")).any(|(one, _)| one == name) {
        return Ok(());
    }
    if name != DEFAULT_NAME {
        return Err(Error::Unsupported(format!("apparmor profile not found {name}")));
    }
    let file = dir.join("apparmor.profile");
    fs::write(&file, DEFAULT_PROFILE).doing(|| format!("write {}", file.display()))?;
    let mut parser = Command::new(parser().unwrap_or("apparmor_parser"));
    let output = parser.args(["--replace", "--skip-cache"]).arg(&file).output().await;
    let output = output.doing(|| "run apparmor_parser of the package apparmor".into())?;
    if output.status.success() {
        return Ok(());
    }
    let reason = String::from_utf8_lossy(&output.stderr);
    Err(Error::Unsupported(format!("apparmor profile {name} not loaded: {}", reason.trim())))
}
