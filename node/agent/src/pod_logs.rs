//! Directories and links of container logs, at the paths that log collectors know:
//!
//! ```text
//! /var/log/pods/NAMESPACE_POD_UID/CONTAINER/0.log
//! /var/log/containers/POD_NAMESPACE_CONTAINER-ID.log    link to the file
//! ROOT/logs/NAMESPACE_POD_UID                           record: link to the Pod's directory
//! ```
//!
//! Another kubelet may share `/var/log`, so a node deletes only what it has a *record* of. A record is made before the
//! directory and removed after it. A Pod keeps its directory when the settings change. Without shared directories,
//! and in versions up to 0.2.0, the record is the directory itself.

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::{Path, PathBuf};

/// Longest name of a link without `.log`.
const MAX_LINK_STEM: usize = 251;
/// Other users of the machine must not read logs.
const POD_DIR_MODE: u32 = 0o750;
/// Link beside the records to the directory of links, for a removal without the node's settings.
const LINKS: &str = ".containers";

/// Settings of a node's logs.
#[derive(Clone, Debug)]
pub struct LogConfig {
    /// Directory that is served as `/logs`, with the links in `containers`.
    pub node_dir: PathBuf,
    /// Parent of the Pods' directories; an absolute path.
    pub pods_dir: PathBuf,
    /// Size at which the runtime rotates a log.
    pub max_bytes: u64,
    pub max_files: usize,
}

/// The logs of one node's Pods. Methods take the name of a Pod's directory.
#[derive(Clone, Copy)]
pub(crate) struct PodLogs<'a> {
    pub(crate) records: &'a Path,
    pub(crate) shared: Option<&'a LogConfig>,
}

pub(crate) fn name(namespace: &str, pod: &str, uid: &str) -> String {
    format!("{namespace}_{pod}_{uid}")
}

/// Removes the logs of all Pods of a stopped node, whose [`crate::Config::log_dir`] is `records`.
pub fn remove_pod_logs(records: &Path) -> io::Result<()> {
    let logs = PodLogs { records, shared: None };
    logs.recorded().iter().try_for_each(|(name, _)| logs.remove(name))
}

fn ignore(kind: ErrorKind, result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == kind { Ok(()) } else { Err(error) })
}

impl PodLogs<'_> {
    pub(crate) fn dir(self, name: &str) -> PathBuf {
        let record = self.records.join(name);
        record
            .read_link()
            .ok()
            .filter(|dir| dir.is_absolute() && dir.ends_with(name))
            .unwrap_or(record)
    }

    /// Creates a Pod's directory, unless it has one.
    pub(crate) fn create(self, name: &str) -> io::Result<()> {
        let Some(shared) = self.shared else { return Ok(()) };
        fs::create_dir_all(&shared.pods_dir)?;
        if shared.pods_dir.canonicalize()? != self.records.canonicalize()? {
            ignore(
                ErrorKind::AlreadyExists,
                symlink(shared.pods_dir.join(name), self.records.join(name)),
            )?;
        }
        DirBuilder::new().recursive(true).mode(POD_DIR_MODE).create(self.dir(name))
    }

    /// Links a container's log, under the name of upstream's `logSymlink`.
    pub(crate) fn link(
        self,
        namespace: &str,
        pod: &str,
        container: &runtime::Container,
    ) -> io::Result<()> {
        let (Some(shared), Some(log)) = (self.shared, &container.config.log_path) else {
            return Ok(());
        };
        let (links, record) = (shared.node_dir.join("containers"), self.records.join(LINKS));
        if !record.read_link().is_ok_and(|known| known == links) {
            ignore(ErrorKind::NotFound, fs::remove_file(&record))?;
            ignore(ErrorKind::AlreadyExists, symlink(&links, &record))?;
        }
        fs::create_dir_all(&links)?;
        let stem = format!("{pod}_{namespace}_{}-{}", container.config.name, container.id);
        ignore(
            ErrorKind::AlreadyExists,
            symlink(log, links.join(format!("{stem:.MAX_LINK_STEM$}.log"))),
        )
    }

    /// Removes the links to a file, or to the files of a directory.
    fn unlink(self, path: &Path) -> io::Result<()> {
        let links = fs::read_dir(self.records.join(LINKS)).into_iter().flatten().flatten();
        links
            .map(|entry| entry.path())
            .filter(|link| link.read_link().is_ok_and(|target| target.starts_with(path)))
            .try_for_each(|link| ignore(ErrorKind::NotFound, fs::remove_file(link)))
    }

    /// Removes the log of one instance of a container, with its rotated files.
    pub(crate) fn remove_instance(self, log: &Path) -> io::Result<()> {
        self.unlink(log)?;
        let mut files = runtime::log::rotated(log).into_iter().chain([log.to_owned()]);
        files.try_for_each(|file| ignore(ErrorKind::NotFound, fs::remove_file(file)))
    }

    pub(crate) fn remove(self, name: &str) -> io::Result<()> {
        let dir = self.dir(name);
        self.unlink(&dir)?;
        ignore(ErrorKind::NotFound, runtime::mounts::remove_tree(&dir))?;
        ignore(ErrorKind::NotFound, fs::remove_file(self.records.join(name)))
    }

    /// Names of all directories, with the uids of their Pods.
    pub(crate) fn recorded(self) -> Vec<(String, String)> {
        let entries = fs::read_dir(self.records).into_iter().flatten().flatten();
        let records = entries.filter_map(|entry| {
            let name = entry.file_name().into_string().ok()?;
            let uid = name.rsplit_once('_').filter(|(pod, _)| pod.contains('_'))?.1.to_owned();
            Some((name, uid))
        });
        records.collect()
    }
}
