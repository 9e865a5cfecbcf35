//! A certificate and its key in two files, which change together.
//!
//! Several processes write the same pair: on a master, the server, the node agent and `trireme certs`. They take turns
//! through a lock of the certificate's directory, which the kernel releases when its holder dies.

use super::certificate::matches_key;
use super::{Issued, write_public, write_secret};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

impl Issued {
    /// Writes certificate and key. After a crash in between, [`finish_write`] completes the write.
    pub fn write(&self, cert: &Path, key: &Path) -> io::Result<()> {
        std::fs::create_dir_all(crate::file::parent(cert))?;
        let _locked = lock(cert, File::lock)?;
        write_public(&pending(cert), self.cert_pem.as_bytes())?;
        write_secret(key, self.key_pem.as_bytes())?;
        std::fs::rename(pending(cert), cert)
    }
}

/// Completes an interrupted [`Issued::write`]: installs the new certificate if its key is in place.
pub fn finish_write(cert: &Path, key: &Path) -> io::Result<()> {
    if !pending(cert).exists() {
        return Ok(());
    }
    let _locked = lock(cert, File::lock)?;
    let Ok(new) = std::fs::read(pending(cert)) else { return Ok(()) };
    let key = std::fs::read_to_string(key).unwrap_or_default();
    // The key of a certificate that does not match was never written; the next write replaces that certificate.
    if matches_key(&new, &key) { std::fs::rename(pending(cert), cert) } else { Ok(()) }
}

/// Loads a pair. If that fails, as it does in the middle of an [`Issued::write`], loads it again between writes.
pub(crate) fn load<T, E>(cert: &Path, load: impl Fn() -> Result<T, E>) -> Result<T, E> {
    load().or_else(|error| match lock(cert, File::lock_shared) {
        Ok(_locked) => load(),
        Err(_) => Err(error),
    })
}

/// Locks the directory of a certificate until the result is dropped.
fn lock(cert: &Path, lock: fn(&File) -> io::Result<()>) -> io::Result<File> {
    let directory = File::open(crate::file::parent(cert))?;
    lock(&directory)?;
    Ok(directory)
}

/// Temporary path of a certificate until its key is written.
fn pending(cert: &Path) -> PathBuf {
    let mut name = cert.as_os_str().to_owned();
    name.push(".next");
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pki::{Authority, CertSpec};

    fn issue() -> Issued {
        let authority = Authority::create("authority").expect("an authority");
        let spec = CertSpec { cn: "user".into(), server: true, ..CertSpec::default() };
        authority.issue(&spec).expect("a certificate")
    }

    #[test]
    fn an_interrupted_write_is_completed_or_dropped() {
        let dir = tempfile::tempdir().expect("a directory");
        let (cert, key) = (dir.path().join("a.crt"), dir.path().join("a.key"));
        let (first, second) = (issue(), issue());
        first.write(&cert, &key).expect("a writable directory");
        write_public(&pending(&cert), second.cert_pem.as_bytes()).expect("a writable directory");
        finish_write(&cert, &key).expect("a writable directory");
        assert_eq!(std::fs::read_to_string(&cert).expect("the file"), first.cert_pem);
        write_public(&pending(&cert), second.cert_pem.as_bytes()).expect("a writable directory");
        write_secret(&key, second.key_pem.as_bytes()).expect("a writable directory");
        finish_write(&cert, &key).expect("a writable directory");
        assert_eq!(std::fs::read_to_string(&cert).expect("the file"), second.cert_pem);
    }

    #[test]
    fn concurrent_writers_all_succeed_and_readers_get_a_matching_pair() {
        let dir = tempfile::tempdir().expect("a directory");
        let (cert, key) = (dir.path().join("a.crt"), dir.path().join("a.key"));
        let check = || {
            let pem = std::fs::read(&cert).expect("a certificate");
            let key = std::fs::read_to_string(&key).expect("a key");
            if matches_key(&pem, &key) { Ok(()) } else { Err("another key") }
        };
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    let issued = issue();
                    for _ in 0..25 {
                        issued.write(&cert, &key).expect("written");
                        finish_write(&cert, &key).expect("nothing to complete");
                        load(&cert, check).expect("a matching pair");
                    }
                });
            }
        });
    }
}
