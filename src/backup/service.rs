//! Start of the backups in the process that holds a master's store member.

use backup::{Master, Policy, Retention};
use std::path::{Path, PathBuf};

use super::places::{S3_CONFIG, backups_in};
use super::settings::{self, INTERVAL, RETENTION, RETENTION_DAYS};
use crate::machine::files::{self, CONFIG_DIR, Flags, MARKER};
use crate::settings::stored;

/// Files beside the directory of certificates.
const STATE_FILES: [&str; 6] = [
    "admin.conf",
    "kubelet.conf",
    "proxy.conf",
    "bootstrap-kubelet.conf",
    "server.yaml",
    stored::FILE,
];
/// Flags that name output, programs or files of the system.
const UNSAVED_FLAGS: [&str; 3] = ["audit-log-path", "oci-runtime", "resolv-conf"];

/// Takes backups until the store ends.
pub(crate) fn start(
    store: &store::Handle,
    name: &str,
    data_dir: &Path,
    pki: &Path,
    encryption_config: Option<PathBuf>,
) {
    let state = stdx::file::parent(pki).to_owned();
    let is_installed = state == files::state();
    let config_dir = if is_installed { CONFIG_DIR.into() } else { state.clone() };
    let (own, manifests) =
        (STATE_FILES.map(|name| state.join(name)), data_dir.join("server/manifests"));
    let s3_config = config_dir.join(S3_CONFIG);
    let files = move || {
        let mut paths = own.to_vec();
        for config in ["server.yaml", "node.yaml"].map(|name| config_dir.join(name)) {
            paths.extend([config.clone()].into_iter().chain(named_files(&config)));
        }
        if is_installed {
            let entries = std::fs::read_dir(&config_dir).into_iter().flatten().flatten();
            paths.extend(
                entries.filter(|entry| entry.file_name() != MARKER).map(|entry| entry.path()),
            );
        }
        paths.push(manifests.clone());
        paths
    };
    let master = Master {
        name: name.to_owned(),
        store: store.clone(),
        data_dir: data_dir.to_owned(),
        dir: backups_in(data_dir),
        pki: pki.to_owned(),
        encryption_config,
        s3_config,
        files: Box::new(files),
        policy: Box::new(move || policy(&stored::load(&state))),
    };
    stdx::task::spawn("backups", backup::run(master));
}

fn policy(values: &stored::Values) -> Policy {
    // `get` replaces an invalid value by the default, which might delete backups that were meant to stay.
    let count = |name: &str| match values.0.get(name).filter(|given| !given.is_empty()) {
        Some(given) if given != values.get(name) => usize::MAX,
        _ => values.get(name).parse().unwrap_or(usize::MAX),
    };
    Policy {
        interval: settings::interval(values.get(INTERVAL)).unwrap_or_default(),
        retention: Retention { newest: count(RETENTION), days: count(RETENTION_DAYS) },
    }
}

/// Files that the flags of a config file name, also in lists such as that of `tls-sni-cert-key`.
fn named_files(config: &Path) -> Vec<PathBuf> {
    let flags: Flags = serde_yaml_ng::from_str(&stdx::file::read_text(config).unwrap_or_default())
        .unwrap_or_default();
    let inputs = flags.iter().filter(|(flag, _)| !UNSAVED_FLAGS.contains(&flag.as_str()));
    let values = inputs
        .flat_map(|(_, value)| value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice));
    let paths = values
        .filter_map(|value| value.as_str())
        .flat_map(|text| text.split([',', ':']))
        .map(PathBuf::from);
    paths.filter(|path| path.is_absolute() && path.is_file()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_retention_expires_no_backup() {
        let newest = |given: &str| {
            policy(&stored::Values([(RETENTION.into(), given.into())].into())).retention.newest
        };
        assert_eq!(["", "500", "500 ", "0"].map(newest), [24, 500, usize::MAX, usize::MAX]);
    }
}
