//! Text files in the encodings of common editors, and atomic replacement of files: readers see the old or the new
//! content, even with concurrent writers. The last writer to finish wins.

use std::{
    fs::{self, Permissions},
    io::{self, Write},
    os::unix::fs::PermissionsExt,
    path::Path,
};

/// Extension of temporary files that are renamed when complete.
const TEMPORARY_EXTENSION: &str = "new";
/// Mode bit of directories such as /tmp.
const STICKY: u32 = 0o1000;

/// Reads a file that a user wrote: UTF-8, or UTF-16 with a byte order mark, as PowerShell saves it. The mark is removed.
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| match bytes.as_chunks() {
        (pairs, []) => {
            char::decode_utf16(pairs.iter().copied().map(unit)).map(Result::ok).collect()
        }
        _ => None,
    };
    let text = match fs::read(path)?.as_slice() {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => String::from_utf8(rest.to_vec()).ok(),
    };
    text.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "not text in UTF-8 or UTF-16"))
}

/// Replaces a file atomically and durably (fsync before rename); creates its directory if missing.
pub fn replace(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    write(path, bytes, mode, true)
}

/// Replaces a file atomically without fsync: for state that is worthless after a power failure.
pub fn replace_unsynced(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    write(path, bytes, mode, false)
}

/// Creates a directory that only its owner can enter, or closes an existing one to other users.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path)?;
    let mode = fs::metadata(path)?.permissions().mode();
    if mode & STICKY != 0 && mode & 0o002 != 0 {
        // Closing /tmp would break every other user of the machine.
        let path = path.display();
        return Err(io::Error::other(format!("{path} is shared by all users; use a subdirectory")));
    }
    if mode & 0o077 == 0 {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(mode & !0o077))
}

/// Directory of a file.
pub fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

/// Whether this is a temporary file that a killed process left behind.
pub fn is_unfinished(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == TEMPORARY_EXTENSION)
}

/// Writes a temporary file beside the target and renames it.
fn write(path: &Path, bytes: &[u8], mode: u32, sync: bool) -> io::Result<()> {
    let directory = parent(path);
    fs::create_dir_all(directory)?;
    let mut file = tempfile::Builder::new()
        .prefix(path.file_name().unwrap_or_default())
        .suffix(&format!(".{TEMPORARY_EXTENSION}"))
        .permissions(Permissions::from_mode(mode))
        .tempfile_in(directory)?;
    file.write_all(bytes)?;
    if sync {
        file.as_file().sync_all()?;
    }
    file.persist(path)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_read_in_utf8_and_utf16() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let read = |bytes: &[u8]| fs::write(&file, bytes).and_then(|()| read_text(&file));
        let marked = "\u{feff}name: é";
        let utf16 = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect();
        let encoded: [Vec<u8>; 4] =
            ["name: é".into(), marked.into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)];
        for bytes in encoded {
            assert_eq!(read(&bytes).expect("text"), "name: é");
        }
        let error = read(b"\xff\xfea").expect_err("half a character");
        assert_eq!(error.to_string(), "not text in UTF-8 or UTF-16");
    }

    #[test]
    fn an_existing_directory_is_closed_unless_all_users_share_it() {
        let directory = tempfile::tempdir().unwrap();
        for (before, succeeds, after) in [(0o755, true, 0o700), (0o1777, false, 0o1777)] {
            fs::set_permissions(&directory, Permissions::from_mode(before)).unwrap();
            assert_eq!(create_private_dir(directory.path()).is_ok(), succeeds);
            assert_eq!(fs::metadata(&directory).unwrap().permissions().mode() & 0o7777, after);
        }
    }

    #[test]
    fn concurrent_writers_of_a_file_all_succeed_and_leave_one_whole_file() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("created/state.json");
        let content = |writer: u8| vec![writer; 64 << 10];
        std::thread::scope(|scope| {
            for writer in 0..8 {
                let path = &path;
                scope.spawn(move || {
                    for _ in 0..50 {
                        replace_unsynced(path, &content(writer), 0o600).expect("written");
                        let read = fs::read(path).expect("it is there");
                        assert_eq!(read, content(read[0]));
                    }
                });
            }
        });
        let left: Vec<_> = fs::read_dir(parent(&path)).expect("a directory").collect();
        assert_eq!(left.len(), 1, "{left:?}");
        let mode = fs::metadata(&path).expect("it is there").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }
}
