//! Device nodes in the OCI spec.

use serde_json::{Value, json};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

/// A device node in the OCI format; `None` if `source` is no device.
pub(crate) fn device_object(source: &Path, target: &Path) -> Option<Value> {
    let meta = std::fs::metadata(source).ok()?;
    let kind = match meta.file_type() {
        kind if kind.is_char_device() => "c",
        kind if kind.is_block_device() => "b",
        _ => return None,
    };
    Some(json!({
        "path": target, "type": kind,
        "major": nix::sys::stat::major(meta.rdev()),
        "minor": nix::sys::stat::minor(meta.rdev()),
        "fileMode": meta.mode() & 0o777, "uid": meta.uid(), "gid": meta.gid(),
    }))
}

/// All devices of the machine, for privileged containers.
pub(super) fn host_devices() -> Value {
    let mut devices = Vec::new();
    let mut dirs = vec![PathBuf::from("/dev")];
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
            let path = entry.path();
            let Ok(kind) = entry.file_type() else { continue };
            let own = ["/dev/pts", "/dev/shm", "/dev/mqueue", "/dev/fd"];
            if kind.is_dir() && !own.iter().any(|own| path == Path::new(own)) {
                dirs.push(path);
            } else if path != Path::new("/dev/console") && !kind.is_symlink() {
                devices.extend(device_object(&path, &path));
            }
        }
    }
    devices.into()
}
