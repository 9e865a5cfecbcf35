//! Block devices of volumes: loop devices for files, and file systems on empty devices.
//!
//! Pods with the same backing file share its loop device. The Pod's directory records the path of
//! the file and not of the device, which may belong to another file after a reboot.

use super::{command, mount};
use crate::error::{Error, Result};
use parking_lot::Mutex;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// Directory in the Pod's one. Each file in it holds the path of a backing file.
const BACKING_FILES_DIR: &str = "loop-devices";
/// Length of a device's beginning, in which file systems have their signatures.
const SIGNATURE_BYTES: u64 = 1 << 20;
const DEFAULT_FS_TYPE: &str = "ext4";

/// Held while loop devices are attached and detached, because all agents of this process share the
/// kernel's loop devices.
static LOOP_DEVICES: Mutex<()> = Mutex::new(());
/// Held from examining a device to formatting it, so that the second of two Pods finds the file
/// system of the first.
static FORMATTING: Mutex<()> = Mutex::new(());

/// Mounts a regular file as a block device at `at`, for the Pod with the directory `pod_dir`.
pub(crate) fn bind_file(file: &Path, at: &Path, pod_dir: &Path) -> Result<()> {
    let _guard = LOOP_DEVICES.lock();
    let dir = pod_dir.join(BACKING_FILES_DIR);
    fs::create_dir_all(&dir).map_err(Error::io("create", &dir))?;
    let record = dir.join(at.file_name().unwrap_or_default());
    fs::write(&record, file.as_os_str().as_encoded_bytes()).map_err(Error::io("write", &record))?;
    let options = ["--nooverlap", "--find", "--show"].map(AsRef::as_ref);
    let device = command::run("losetup", &[&options[..], &[file.as_os_str()]].concat())?;
    mount::bind(Path::new(&device), at)
}

/// Detaches the loop devices of a Pod whose volumes are unmounted, except those that other Pods
/// use.
pub(crate) fn detach(pod_dir: &Path) -> Result<()> {
    let own = backing_files(pod_dir);
    if own.is_empty() {
        return Ok(());
    }
    let _guard = LOOP_DEVICES.lock();
    let pods = pod_dir.parent().and_then(|pods| fs::read_dir(pods).ok());
    let others = pods.into_iter().flatten().flatten().map(|entry| entry.path());
    let used: Vec<PathBuf> =
        others.filter(|other| other != pod_dir).flat_map(|other| backing_files(&other)).collect();
    for file in own.iter().filter(|file| !used.contains(file)) {
        for device in loop_devices(file)? {
            command::run("losetup", &["--detach", &device])?;
        }
    }
    Ok(())
}

/// Adapts the size of the loop devices of a file that has grown.
pub(crate) fn update_capacity(file: &Path) -> Result<()> {
    for device in loop_devices(file)? {
        command::run("losetup", &["--set-capacity", &device])?;
    }
    Ok(())
}

/// Paths of the loop devices of a file.
fn loop_devices(file: &Path) -> Result<Vec<String>> {
    let options = ["--noheadings", "--output", "NAME", "--associated"].map(AsRef::as_ref);
    let listed = command::run("losetup", &[&options[..], &[file.as_os_str()]].concat())?;
    Ok(listed.lines().map(|line| line.trim().to_owned()).collect())
}

/// Backing files of a Pod's loop devices.
fn backing_files(pod_dir: &Path) -> Vec<PathBuf> {
    let records = fs::read_dir(pod_dir.join(BACKING_FILES_DIR)).into_iter().flatten().flatten();
    records.filter_map(|record| fs::read_to_string(record.path()).ok()).map(PathBuf::from).collect()
}

/// Creates a file system on an empty device; returns the type of the file system.
pub(crate) fn format(device: &Path, fs_type: Option<&str>) -> Result<String> {
    let _guard = FORMATTING.lock();
    let path = device.to_string_lossy();
    let fs_type = fs_type.filter(|kind| !kind.is_empty());
    // `blkid` reports a device that it can't read like an empty one.
    fs::File::open(device)
        .and_then(|file| io::copy(&mut file.take(SIGNATURE_BYTES), &mut io::sink()))
        .map_err(|error| Error::Pod(format!("{path} can't be examined: {error}")))?;
    let arguments = ["-p", "-s", "TYPE", "-s", "PTTYPE", "-o", "export", &path];
    let (code, found, complaint) = command::output("blkid", &arguments)?;
    if let Some(found) = existing_file_system(&path, (code, &found, &complaint), fs_type)? {
        return Ok(found);
    }
    let kind = fs_type.unwrap_or(DEFAULT_FS_TYPE);
    let options: &[&str] = match kind {
        "ext2" | "ext3" | "ext4" => &["-F", "-m0"],
        "xfs" | "btrfs" => &["-f"],
        _ => &[],
    };
    tracing::info!(device = &*path, kind, "creating a file system on an empty device");
    command::run(&format!("mkfs.{kind}"), &[options, &[&path]].concat())?;
    Ok(kind.to_owned())
}

/// Type of the file system that `blkid` has found; `None` for an empty device. Anything else on the
/// device is an error, so that it is not overwritten.
fn existing_file_system(
    device: &str,
    (code, found, complaint): (Option<i32>, &str, &str),
    fs_type: Option<&str>,
) -> Result<Option<String>> {
    let value = |key: &str| found.lines().find_map(|line| line.strip_prefix(key));
    let refuse = |reason: String| Err(Error::Pod(format!("{device} {reason}")));
    match (value("TYPE="), code) {
        (Some(kind), _) if fs_type.is_none_or(|fs_type| fs_type == kind) => {
            Ok(Some(kind.to_owned()))
        }
        (Some(kind), _) => {
            let fs_type = fs_type.unwrap_or_default();
            refuse(format!("holds a file system of type {kind}, the volume needs {fs_type}"))
        }
        (None, _) if value("PTTYPE=").is_some() => refuse("holds partitions".into()),
        // `blkid` exits with 2 when it has found nothing.
        (None, Some(2)) => Ok(None),
        (None, _) => refuse(format!("can't be examined: blkid: {complaint}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_empty_devices_are_formatted() {
        let existing_file_system = |code: i32, found: &str, fs_type: Option<&str>| {
            existing_file_system("/dev/x", (Some(code), found, ""), fs_type)
                .map_err(|error| error.text())
        };
        assert_eq!(existing_file_system(2, "", None), Ok(None));
        assert_eq!(
            existing_file_system(0, "DEVNAME=/dev/x\nTYPE=xfs", None),
            Ok(Some("xfs".into()))
        );
        assert!(existing_file_system(0, "TYPE=xfs", Some("ext4")).is_err());
        assert_eq!(
            existing_file_system(0, "PTTYPE=gpt", None),
            Err("/dev/x holds partitions".into())
        );
        assert!(existing_file_system(8, "", None).is_err(), "ambiguous");
        assert!(existing_file_system(4, "", None).is_err(), "failed");
    }

    #[test]
    fn a_device_that_cannot_be_opened_is_not_taken_for_empty() {
        let dir = crate::testing::Dir::new("unreadable-device");
        let error = format(&dir.path().join("missing"), None).unwrap_err().text();
        assert!(error.contains("can't be examined"), "{error}");
    }
}
