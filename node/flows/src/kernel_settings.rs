//! Settings of connection tracking that a session needs. A marker file for each one that was turned on lets the next
//! agent turn it off after a crash.

use crate::error::Error;
use std::fs;
use std::path::Path;

const SYSCTL_DIR: &str = "/proc/sys/net/netfilter";
const SETTINGS: [&str; 2] = ["nf_conntrack_acct", "nf_conntrack_events"];

pub(crate) fn enable(marker_dir: &Path) -> Result<(), Error> {
    for name in SETTINGS {
        let setting = Path::new(SYSCTL_DIR).join(name);
        let enable = || {
            if fs::read_to_string(&setting)?.trim() == "0" {
                fs::create_dir_all(marker_dir)?;
                fs::write(marker_dir.join(name), "")?;
                fs::write(&setting, "1")?;
            }
            Ok(())
        };
        enable().map_err(Error::io(format!("enable net.netfilter.{name}")))?;
    }
    Ok(())
}

/// Turns off what [`enable`] has turned on, and nothing else.
pub(crate) fn restore(marker_dir: &Path) {
    for name in SETTINGS.into_iter().filter(|name| marker_dir.join(name).exists()) {
        let restored = fs::write(Path::new(SYSCTL_DIR).join(name), "0");
        if let Err(error) = restored.and_then(|()| fs::remove_file(marker_dir.join(name))) {
            tracing::warn!(name, %error, "kernel setting not restored");
        }
    }
}
