//! Variables from files in a Pod's volumes (`fileKeyRef`). A file has assignments `NAME='value'`, whose value may
//! span lines, and comments; the rules are those of upstream's `pkg/kubelet/util/env`.

use crate::volume;
use k8s_openapi::api::core::v1::{FileKeySelector, Pod};
use nix::fcntl::{OFlag, OpenHow, ResolveFlag};
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::path::Path;

const MAX_FILE_BYTES: u64 = 1 << 20;
const BLANKS: [char; 2] = [' ', '\t'];

/// Reads a variable; `None` omits it. Errors quote nothing of the file, which may have secrets.
pub(super) fn value(
    pod: &Pod,
    pod_dir: &Path,
    selector: &FileKeySelector,
) -> Result<Option<String>, String> {
    let FileKeySelector { key, path, volume_name, optional } = selector;
    let is_optional = *optional == Some(true);
    let mut volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    let volume = volumes.find(|volume| volume.name == *volume_name);
    let volume = volume.ok_or_else(|| {
        format!("cannot find the volume {volume_name:?} referenced by FileKeyRef")
    })?;
    let text = match read(&volume::path(pod_dir, volume), Path::new(path)) {
        Err(error) if is_optional && error.kind() == io::ErrorKind::NotFound => return Ok(None),
        text => text.map_err(|error| format!("couldn't parse env file {path:?}: {error}"))?,
    };
    match find(&text, key).map_err(|error| format!("couldn't parse env file {path:?}: {error}"))? {
        "" if is_optional => Ok(None),
        "" => Err(format!("environment variable key {key:?} not found in file {path:?}")),
        value => Ok(Some(value.to_owned())),
    }
}

/// Reads a file that a container has written: links stay in the volume, and no pipe or device is opened.
fn read(volume: &Path, path: &Path) -> io::Result<String> {
    let how = OpenHow::new()
        .flags(OFlag::O_PATH | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_MAGICLINKS);
    let found = runtime::mounts::open_at(&File::open(volume)?, path, how)?;
    let metadata = found.metadata()?;
    if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
        return Err(io::Error::other(format!(
            "not a regular file of at most {MAX_FILE_BYTES} bytes"
        )));
    }
    let mut bytes = Vec::new();
    File::open(format!("/proc/self/fd/{}", found.as_raw_fd()))?
        .take(MAX_FILE_BYTES)
        .read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).replace("\r\n", "\n"))
}

fn split_line(text: &str) -> (&str, &str) {
    text.split_once('\n').unwrap_or((text, ""))
}

fn is_comment_or_blank(line: &str) -> bool {
    line.trim_start_matches(BLANKS).chars().next().is_none_or(|first| first == '#')
}

/// The first value of a key; empty without one.
fn find<'a>(text: &'a str, key: &str) -> Result<&'a str, String> {
    let mut rest = text;
    while !rest.is_empty() {
        let (line, after) = split_line(rest);
        if is_comment_or_blank(line) {
            rest = after;
            continue;
        }
        let (name, value, after) =
            assignment(rest.trim_start_matches(BLANKS)).map_err(|problem| {
                format!("line {}: {problem}", text[..text.len() - rest.len()].lines().count() + 1)
            })?;
        if name == key {
            return Ok(value);
        }
        rest = after;
    }
    Ok("")
}

/// Splits a text into name and value of its first assignment, and the lines after it.
fn assignment(text: &str) -> Result<(&str, &str, &str), &'static str> {
    let (name, rest) =
        text.split_once('=').filter(|(name, _)| !name.contains('\n')).ok_or("missing '='")?;
    if name.is_empty() || name.ends_with(BLANKS) {
        return Err("'=' must follow a name directly");
    }
    // As in a shell, a blank ends the value.
    if rest.starts_with(BLANKS) {
        return Ok((name, "", split_line(rest).1));
    }
    let quoted = rest.strip_prefix('\'').and_then(|rest| rest.split_once('\''));
    let (value, rest) = quoted.ok_or("value must be enclosed in single quotes")?;
    let (end, after) = split_line(rest);
    if is_comment_or_blank(end) {
        Ok((name, value, after))
    } else {
        Err("unexpected content after closing quote")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_literal_and_may_span_lines() {
        let text = "# note\n\n  A='$x #1' # note\nB='one\nC=two'\nD= 'x'\nA='again'";
        let values = ["A", "B", "C", "D"].map(|key| find(text, key).unwrap());
        assert_eq!(values, ["$x #1", "one\nC=two", "", ""]);
    }

    #[test]
    fn a_malformed_assignment_is_named_by_its_line() {
        for line in ["B", "='x'", "B ='x'", "B=x", "B='x", "B='x'y"] {
            assert!(
                find(&format!("A='1'\n{line}\n"), "Z").unwrap_err().starts_with("line 2: "),
                "{line}"
            );
        }
    }

    #[test]
    fn only_regular_files_of_the_volume_are_read() {
        let (volume, outside) =
            (tempfile::tempdir().unwrap(), tempfile::NamedTempFile::new().unwrap());
        let volume = volume.path();
        std::fs::write(volume.join("file"), "A='1'\r\n").unwrap();
        std::os::unix::fs::symlink(outside.path(), volume.join("link")).unwrap();
        nix::unistd::mkfifo(&volume.join("pipe"), nix::sys::stat::Mode::S_IRWXU).unwrap();
        let read = |name: &str| read(volume, Path::new(name)).map_err(|error| error.kind());
        assert_eq!(read("file").unwrap(), "A='1'\n");
        assert_eq!(read("link"), Err(io::ErrorKind::NotFound));
        assert_eq!(read("pipe"), Err(io::ErrorKind::Other));
    }
}
