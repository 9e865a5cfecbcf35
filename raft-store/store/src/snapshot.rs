//! Snapshot files of etcd: reads their status, and restores a member's data directory from them.
//!
//! A snapshot is a bbolt database followed by its SHA-256. The database file of a stopped etcd
//! member is the same without the checksum.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
};

use prost::Message as _;
use proto::mvccpb::KeyValue;
use sha2::{Digest, Sha256};

use crate::{
    Error,
    snapshot_file::{
        bbolt_reader::Reader,
        import::{self, Changes},
    },
    state::{directory, schema::parse_revision},
};

/// SHA-256 after the database.
const CHECKSUM_BYTES: u64 = 32;
/// A database is a multiple of this long, so that a checksum after it shows.
const DATABASE_ALIGNMENT: u64 = 512;

/// Status of a snapshot file, with the fields of `etcdutl snapshot status`.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Contents {
    /// CRC-32C over all buckets, as etcdutl computes it.
    pub hash: u32,
    pub revision: i64,
    /// Keys that exist at the newest revision.
    pub total_key: u64,
    /// Size of the database in bytes.
    pub total_size: u64,
    /// Storage version; empty before etcd 3.6.
    pub version: String,
}

/// Options of restoring a member from a snapshot.
#[derive(Debug, Clone)]
pub struct Restore {
    pub file: PathBuf,
    /// Data directory of the new member, which must be empty or missing.
    pub data_dir: PathBuf,
    pub name: String,
    /// Peer URLs that the member advertises.
    pub peer_urls: Vec<String>,
    /// Names and peer URLs of all members of the new cluster.
    pub initial: Vec<(String, Vec<String>)>,
    /// Cluster token of the new cluster.
    pub token: String,
    /// Whether to accept a file with a wrong checksum, or without one.
    pub skip_hash_check: bool,
    /// Revisions to skip, so that clients notice that the store went back.
    pub bump_revision: u64,
    /// Whether to mark everything up to the newest revision as compacted.
    pub mark_compacted: bool,
}

/// Reads the status of a snapshot file; blocks.
pub fn contents(file: &Path) -> Result<Contents, Error> {
    let read = || {
        let length = fs::metadata(file)?.len();
        let reader = Reader::open(file, length - checksum_length(length))?;
        let mut found = Contents {
            hash: 0,
            revision: 0,
            total_key: 0,
            total_size: reader.length(),
            version: String::new(),
        };
        let mut alive = BTreeSet::new();
        for name in reader.buckets()? {
            found.hash = crc32c::crc32c_append(found.hash, &name);
            reader.visit(&name, |key, value| {
                found.hash = crc32c::crc32c_append(found.hash, key);
                found.hash = crc32c::crc32c_append(found.hash, value);
                if name == b"key" {
                    let (rev, deleted) = parse_revision(key)?;
                    found.revision = rev.main;
                    let key = KeyValue::decode(value).map_err(io::Error::other)?.key;
                    if deleted {
                        alive.remove(&key);
                    } else {
                        alive.insert(key);
                    }
                }
                if name == b"meta" && key == b"storageVersion" {
                    found.version = String::from_utf8_lossy(value).into_owned();
                }
                Ok(())
            })?;
        }
        found.total_key = alive.len() as u64;
        Ok(found)
    };
    read().map_err(|error: io::Error| failed(format!("snapshot {}", file.display()), &error))
}

/// Reads the versions of the wanted keys in a snapshot file, oldest first, and its compacted revision; blocks.
/// A deletion has version 0.
pub fn versions(
    file: &Path,
    is_wanted: &dyn Fn(&[u8]) -> bool,
) -> Result<(Vec<KeyValue>, i64), Error> {
    let read = || {
        let length = fs::metadata(file)?.len();
        let (mut found, mut compacted) = (Vec::new(), 0);
        let reader = Reader::open(file, length - checksum_length(length))?;
        reader.visit(b"meta", |key, value| {
            if key.ends_with(b"CompactRev") {
                compacted = compacted.max(parse_revision(value)?.0.main);
            }
            Ok(())
        })?;
        reader.visit(b"key", |key, value| {
            let (revision, is_deletion) = parse_revision(key)?;
            let stored = KeyValue::decode(value).map_err(io::Error::other)?;
            if is_wanted(&stored.key) {
                let version = if is_deletion { 0 } else { stored.version };
                found.push(KeyValue { mod_revision: revision.main, version, ..stored });
            }
            Ok(())
        })?;
        Ok((found, compacted))
    };
    read().map_err(|error: io::Error| failed(format!("snapshot {}", file.display()), &error))
}

/// Restores a member's data directory from a snapshot. All members of a new cluster must be
/// restored from the same one.
pub async fn restore(restore: Restore) -> Result<(), Error> {
    check_members(&restore)?;
    let dir = restore.data_dir.clone();
    let is_free = match fs::read_dir(&dir) {
        Ok(mut entries) => entries.next().is_none(),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    };
    if !is_free {
        let text = format!("data-dir \"{}\" not empty or could not be read", dir.display());
        return Err(Error::Start(text));
    }
    let existed = dir.exists();
    let made = make(restore, &[], None).await;
    if made.is_err() {
        // Only what was created: the directory may be a mount point or a link, or have an owner that was chosen for it.
        let removed =
            ["raft", "store"].iter().try_for_each(|name| fs::remove_dir_all(dir.join(name)));
        if let Err(error) =
            removed.and_then(|()| if existed { Ok(()) } else { fs::remove_dir(&dir) })
        {
            tracing::debug!(%error, dir = %dir.display(), "incomplete data directory not removed");
        }
    }
    made
}

pub(crate) async fn make(
    restore: Restore,
    predecessors: &[u64],
    recovered_at: Option<i64>,
) -> Result<(), Error> {
    let mut config = crate::Config::new(
        &restore.name,
        restore.data_dir.clone(),
        std::net::SocketAddr::from(([127, 0, 0, 1], 0)),
    );
    config.peer_urls.clone_from(&restore.peer_urls);
    config.initial.clone_from(&restore.initial);
    config.token.clone_from(&restore.token);
    if !restore.skip_hash_check {
        let file = restore.file.clone();
        blocking(move || verify_checksum(&file)).await?;
    }
    directory::create_private(&restore.data_dir)
        .map_err(|error| Error::Start(error.to_string()))?;
    let applied = consensus::create_successor_log(&config.consensus(), predecessors).await?;
    blocking(move || {
        let write = || {
            let length = fs::metadata(&restore.file)?.len();
            let reader = Reader::open(&restore.file, length - checksum_length(length))?;
            let disk = import::empty_state(&restore.data_dir.join("store"))?;
            let changes = Changes {
                bump: restore.bump_revision,
                mark_compacted: restore.mark_compacted,
                recovered_at,
            };
            import::import(&reader, &disk, changes, &applied)
        };
        write().map_err(|error| failed(format!("restoring {}", restore.file.display()), &error))
    })
    .await
}

/// Checks the options against each other, with etcdutl's error texts.
fn check_members(restore: &Restore) -> Result<(), Error> {
    let named = restore.initial.iter().find(|(name, _)| *name == restore.name);
    let Some((_, urls)) = named else {
        let name = &restore.name;
        let text =
            format!("couldn't find local name \"{name}\" in the initial cluster configuration");
        return Err(Error::Start(text));
    };
    let sorted = |urls: &[String]| {
        let mut urls = urls.to_vec();
        urls.sort();
        urls
    };
    if sorted(urls) != sorted(&restore.peer_urls) {
        let of = |urls: &[String]| {
            let named: Vec<_> = urls.iter().map(|url| format!("{}={url}", restore.name)).collect();
            named.join(",")
        };
        return Err(Error::Start(format!(
            "--initial-cluster has {} but missing from --initial-advertise-peer-urls={}",
            of(urls),
            restore.peer_urls.join(",")
        )));
    }
    if restore.mark_compacted != (restore.bump_revision > 0) {
        let text = "--mark-compacted required if --revision-bump > 0";
        return Err(Error::Start(text.to_owned()));
    }
    Ok(())
}

/// Compares a snapshot with the checksum at its end; blocks.
pub fn verify_checksum(file: &Path) -> Result<(), Error> {
    let read = || {
        let mut file = File::open(file)?;
        let length = file.metadata()?.len();
        if checksum_length(length) == 0 {
            return Ok(Err("snapshot missing hash but --skip-hash-check=false".to_owned()));
        }
        let mut hash = Sha256::new();
        io::copy(&mut (&mut file).take(length - CHECKSUM_BYTES), &mut hash)?;
        let mut expected = [0; CHECKSUM_BYTES as usize];
        file.read_exact(&mut expected)?;
        let found: [u8; CHECKSUM_BYTES as usize] = hash.finalize().into();
        if found != expected {
            let text = |sum: [u8; CHECKSUM_BYTES as usize]| {
                let numbers: Vec<_> = sum.iter().map(u8::to_string).collect();
                numbers.join(" ")
            };
            return Ok(Err(format!("expected sha256 [{}], got [{}]", text(expected), text(found))));
        }
        Ok(Ok(()))
    };
    match read() {
        Ok(Ok(())) => Ok(()),
        Ok(Err(text)) => Err(Error::Start(text)),
        Err(error) => Err(failed(format!("snapshot {}", file.display()), &error)),
    }
}

/// Length of the checksum in a file of `length` bytes: 0 without one.
fn checksum_length(length: u64) -> u64 {
    if length % DATABASE_ALIGNMENT == CHECKSUM_BYTES { CHECKSUM_BYTES } else { 0 }
}

fn failed(what: String, error: &io::Error) -> Error {
    Error::Start(format!("{what}: {error}"))
}

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(panic) => Err(Error::Internal(panic.to_string())),
    }
}
