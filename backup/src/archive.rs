//! The file of a backup: a tar archive, compressed by zstd with a checksum.
//!
//! ```text
//! manifest.json    first, so that a list reads only the beginning
//! files/PATH       keys and settings, by their absolute paths
//! snapshot.db      the store, in etcd's format with its SHA-256
//! ```

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use std::fs::{self, File, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};
use tempfile::TempDir;

use crate::error::{Result, at};
use crate::files::SavedFile;
use crate::space::{Guard, Guarded};

/// Version of this layout. Newer ones are rejected.
pub(crate) const FORMAT: u32 = 1;
const MANIFEST: &str = "manifest.json";
const SNAPSHOT: &str = "snapshot.db";
const MAX_MANIFEST_BYTES: u64 = 16 << 20;
/// The fastest level: a backup shares the processors with a master.
const COMPRESSION_LEVEL: i32 = 1;

/// Description of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    pub format: u32,
    /// Version of the program that took it.
    pub version: String,
    #[serde(with = "rfc3339")]
    pub time: Timestamp,
    pub revision: i64,
    /// Keys in the store.
    pub keys: u64,
    /// Whether a quorum confirmed that the master had all writes.
    pub had_quorum: bool,
    /// Name of the master.
    pub master: String,
    /// See [`cluster_of`](crate::files::cluster_of).
    pub cluster: String,
    /// The store's cluster id, then those of the stores that it has replaced.
    pub store_ids: Vec<u64>,
    pub members: Vec<Member>,
    /// Path of `--encryption-provider-config`.
    pub encryption_config: Option<PathBuf>,
    pub files: Vec<SavedFile>,
    /// Files that are not in the backup, with the reasons.
    pub omitted: Vec<String>,
}

/// A member of the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub name: String,
    pub peer_urls: Vec<String>,
    pub is_learner: bool,
}

impl From<proto::etcdserverpb::Member> for Member {
    fn from(member: proto::etcdserverpb::Member) -> Self {
        Self { name: member.name, peer_urls: member.peer_urls, is_learner: member.is_learner }
    }
}

impl From<store::Member> for Member {
    fn from(member: store::Member) -> Self {
        Self { name: member.name, peer_urls: member.peer_urls, is_learner: member.learner }
    }
}

pub(crate) mod rfc3339 {
    use jiff::Timestamp;
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(crate) fn serialize<S: Serializer>(time: &Timestamp, out: S) -> Result<S::Ok, S::Error> {
        out.collect_str(time)
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(text: D) -> Result<Timestamp, D::Error> {
        String::deserialize(text)?.parse().map_err(D::Error::custom)
    }
}

/// A backup on this machine. Its methods block.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    pub path: PathBuf,
    /// Size of the file.
    pub bytes: u64,
    #[serde(flatten)]
    pub manifest: Manifest,
}

impl Backup {
    /// Reads the manifest of a file, and nothing else.
    pub fn read(path: &Path) -> Result<Self> {
        let file = File::open(path).map_err(at("reading", path))?;
        let bytes = file.metadata().map_err(at("reading", path))?.len();
        let manifest = read_manifest(file).map_err(at("not a readable backup:", path))?;
        Ok(Self { path: path.to_owned(), bytes, manifest })
    }

    /// Unpacks the backup into the directory for temporary files.
    pub fn open(&self) -> Result<Opened> {
        self.open_in(&std::env::temp_dir())
    }

    /// Unpacks the backup into a new, private subdirectory, and compares the archive with its checksum.
    pub fn open_in(&self, parent: &Path) -> Result<Opened> {
        let mut builder = tempfile::Builder::new();
        let dir = builder
            .prefix("trireme-backup-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(parent);
        let dir = dir.map_err(at("writing to", parent))?;
        self.unpack(dir.path())
            .map_err(at(&format!("unpacking {} in", self.path.display()), parent))?;
        Ok(Opened { dir, manifest: self.manifest.clone() })
    }

    fn unpack(&self, dir: &Path) -> io::Result<()> {
        let mut archive = tar::Archive::new(zstd::Decoder::new(File::open(&self.path)?)?);
        let mut entries = archive.entries()?;
        entries.next().transpose()?;
        for name in
            self.manifest.files.iter().map(|file| entry_name(&file.path)).chain([SNAPSHOT.into()])
        {
            let is_expected = |path: &Path| {
                path == name && path.components().all(|part| matches!(part, Component::Normal(_)))
            };
            let entry = entries
                .next()
                .transpose()?
                .filter(|entry| entry.path().is_ok_and(|path| is_expected(&path)));
            let mut entry =
                entry.ok_or_else(|| io::Error::other(format!("{} is missing", name.display())))?;
            let path = dir.join(name);
            fs::create_dir_all(stdx::file::parent(&path))?;
            io::copy(&mut entry, &mut Guarded(File::create_new(path)?, Guard::new(dir)))?;
        }
        // The checksum is at the end.
        io::copy(&mut archive.into_inner(), &mut io::sink()).map(drop)
    }
}

/// Content of a backup in a private directory, which is deleted on drop.
#[derive(Debug)]
pub struct Opened {
    dir: TempDir,
    pub manifest: Manifest,
}

impl Opened {
    /// Snapshot of the store, in etcd's format.
    pub fn snapshot(&self) -> PathBuf {
        self.dir.path().join(SNAPSHOT)
    }

    /// The EncryptionConfiguration with the keys of the stored objects, if the master had one.
    pub fn encryption_config(&self) -> Option<PathBuf> {
        self.manifest.encryption_config.as_deref().map(|path| self.file(path))
    }

    /// Place of the copy of a master's file.
    pub fn file(&self, path: &Path) -> PathBuf {
        self.dir.path().join(entry_name(path))
    }

    /// Compares the snapshot with its checksum, and decodes all its records; blocks.
    pub fn verify(&self) -> Result<()> {
        store::snapshot::verify_checksum(&self.snapshot())?;
        Ok(store::snapshot::contents(&self.snapshot()).map(drop)?)
    }
}

fn entry_name(path: &Path) -> PathBuf {
    Path::new("files").join(path.strip_prefix("/").unwrap_or(path))
}

fn read_manifest(file: File) -> io::Result<Manifest> {
    let mut archive = tar::Archive::new(zstd::Decoder::new(file)?.take(MAX_MANIFEST_BYTES));
    let first = archive
        .entries()?
        .next()
        .transpose()?
        .filter(|entry| *entry.path_bytes() == *MANIFEST.as_bytes());
    let first = first.ok_or_else(|| io::Error::other(format!("{MANIFEST} is missing")))?;
    let value: serde_json::Value = serde_json::from_str(&io::read_to_string(first)?)?;
    if value["format"].as_u64() > Some(FORMAT.into()) {
        return Err(io::Error::other(format!("it needs trireme {} or later", value["version"])));
    }
    Ok(serde_json::from_value(value)?)
}

/// Writes an archive; `files` are those of the manifest.
pub(crate) fn write(
    out: impl Write,
    manifest: &Manifest,
    files: Vec<(SavedFile, Vec<u8>)>,
    snapshot: &Path,
) -> io::Result<()> {
    let mut encoder = zstd::Encoder::new(out, COMPRESSION_LEVEL)?;
    encoder.include_checksum(true)?;
    let mut archive = tar::Builder::new(encoder);
    let mut add = |name: &Path, bytes: u64, content: &mut dyn Read| {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes);
        header.set_mode(0o600);
        header.set_mtime(manifest.time.as_second().unsigned_abs());
        archive.append_data(&mut header, name, content)
    };
    let text = serde_json::to_vec_pretty(manifest)?;
    add(MANIFEST.as_ref(), text.len() as u64, &mut &text[..])?;
    for (file, content) in files {
        add(&entry_name(&file.path), content.len() as u64, &mut &content[..])?;
    }
    add(SNAPSHOT.as_ref(), snapshot.metadata()?.len(), &mut File::open(snapshot)?)?;
    archive.into_inner()?.finish()?.flush()
}
