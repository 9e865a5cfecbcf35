//! Encrypted copies of backups in a bucket of S3, or of a server with its API.

mod config;
mod encryption;
mod transport;

use http::Method;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::Path;
use tempfile::NamedTempFile;

use self::config::Config;
use self::transport::{Payload, TIMEOUT, Transport, encode, read_xml};
use crate::archive::Backup;
use crate::catalog::{self, Retention, Series};
use crate::error::{Error, Result, at, blocking};
use crate::space::{Guard, Guarded};

/// End of an object's name, after that of its backup.
const SUFFIX: &str = ".enc";
/// Limit of a list, in pages of 1,000 objects.
const MAX_PAGES: usize = 100;

/// A backup in a bucket.
#[derive(Clone, Debug, Serialize)]
pub struct Object {
    /// `s3://BUCKET/KEY`.
    pub url: String,
    /// Name of the backup's file on its master.
    pub name: String,
    #[serde(serialize_with = "crate::archive::rfc3339::serialize")]
    pub time: Timestamp,
    pub bytes: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    #[serde(default)]
    contents: Vec<Entry>,
    is_truncated: bool,
    next_continuation_token: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    key: String,
    size: u64,
}

/// Whether a file is a downloaded object.
pub fn is_encrypted(path: &Path) -> bool {
    let mut head = [0; encryption::MAGIC.len()];
    File::open(path).and_then(|mut file| file.read_exact(&mut head)).is_ok()
        && head == *encryption::MAGIC
}

/// A folder in a bucket.
pub struct Bucket(Transport);

impl Bucket {
    /// Reads the settings from a file; blocks.
    pub fn open(config: &Path) -> Result<Self> {
        Transport::new(Config::read(config)?).map(Self)
    }

    fn url(&self, name: &str) -> String {
        format!("s3://{}/{}{name}{SUFFIX}", self.0.config.bucket, self.0.config.prefix())
    }

    /// Path of an object in requests.
    fn target(&self, url: &str) -> Result<String> {
        let start = format!("s3://{}/", self.0.config.bucket);
        let key = url.strip_prefix(&start).ok_or_else(|| {
            Error::Invalid(format!("{url} is not in the configured bucket, {start}"))
        })?;
        Ok(encode(key).replace("%2F", "/"))
    }

    /// Backups whose names begin with `start`, newest first.
    pub async fn list(&self, start: &str) -> Result<Vec<Object>> {
        let folder = self.0.config.prefix();
        let first =
            format!("?list-type=2&delimiter=%2F&prefix={}", encode(&format!("{folder}{start}")));
        let (mut query, mut objects) = (first.clone(), Vec::new());
        for _ in 0..MAX_PAGES {
            let page = read_xml(self.0.send(Method::GET, &query, None).await?).await;
            let page: Page = page.map_err(|error| {
                Error::S3(format!(
                    "{} sent no list of objects: {error}",
                    self.0.config.bucket_url()
                ))
            })?;
            objects.extend(page.contents.iter().filter_map(|entry| {
                let name = entry.key.strip_prefix(&folder)?.strip_suffix(SUFFIX)?;
                Some(Object {
                    url: self.url(name),
                    name: name.to_owned(),
                    time: catalog::time_of(name)?,
                    bytes: entry.size,
                })
            }));
            let Some(token) = page.next_continuation_token.filter(|_| page.is_truncated) else {
                objects.sort_by_key(|object| std::cmp::Reverse(object.time));
                return Ok(objects);
            };
            query = format!("{first}&continuation-token={}", encode(&token));
        }
        Err(Error::S3(format!(
            "the folder has more than {MAX_PAGES},000 objects: give backups one of their own"
        )))
    }

    /// Uploads a backup unless it is there, then deletes the expired ones of its master. Returns its URL.
    pub(crate) async fn add(
        &self,
        Backup { path, manifest, .. }: &Backup,
        retention: Retention,
    ) -> Result<String> {
        let series = Series::new(&manifest.master, &manifest.cluster);
        let url = |time| self.url(&series.name(time));
        let listed = self.list(&series.0).await?;
        let mut all: Vec<_> =
            listed.iter().filter_map(|object| Some((series.time(&object.name)?, 0))).collect();
        if !all.contains(&(manifest.time, 0)) {
            _ = self
                .0
                .send(
                    Method::PUT,
                    &self.target(&url(manifest.time))?,
                    Some(self.encrypted(path).await?),
                )
                .await?;
            all.push((manifest.time, 0));
        }
        let expired = if manifest.had_quorum {
            retention.expired(all, manifest.time, u64::MAX)
        } else {
            Vec::new()
        };
        for time in expired {
            if let Err(error) = self.0.send(Method::DELETE, &self.target(&url(time))?, None).await {
                tracing::warn!(%error, "old backups in the bucket not deleted");
                break;
            }
        }
        Ok(url(manifest.time))
    }

    /// Encrypts a file twice, for its hash and for the upload, so that it takes neither memory nor disk.
    async fn encrypted(&self, path: &Path) -> Result<Payload> {
        let (key, salt, failed) = (self.0.config.key, rand::random(), at("reading", path));
        let mut file = File::open(path).map_err(at("reading", path))?;
        let hashing = blocking(move || {
            let (mut hash, mut bytes) = (Sha256::new(), 0);
            let add = |piece: Vec<u8>| {
                bytes += piece.len() as u64;
                hash.write_all(&piece)
            };
            encryption::encrypt(&key, &salt, &file, add)
                .and_then(|()| file.rewind())
                .map_err(failed)?;
            Ok((file, bytes, hex::encode(hash.finalize())))
        });
        let (file, bytes, sha256) = hashing.await?;
        let (sender, mut pieces) = tokio::sync::mpsc::channel(2);
        tokio::task::spawn_blocking(move || {
            let send = |piece: Vec<u8>| {
                sender
                    .blocking_send(Ok(Frame::data(bytes::Bytes::from(piece))))
                    .map_err(io::Error::other)
            };
            if let Err(error) = encryption::encrypt(&key, &salt, file, send) {
                let _ = sender.blocking_send(Err(error));
            }
        });
        let body =
            StreamBody::new(futures::stream::poll_fn(move |context| pieces.poll_recv(context)));
        Ok(Payload { body: body.boxed_unsync(), bytes, sha256 })
    }

    /// Downloads and decrypts an object to a private, temporary file.
    pub async fn download(&self, url: &str) -> Result<NamedTempFile> {
        let (dir, mut body) =
            (std::env::temp_dir(), self.0.send(Method::GET, &self.target(url)?, None).await?);
        let receiving = async {
            let mut file = Guarded(tempfile::tempfile()?, Guard::new(&dir));
            while let Some(frame) = tokio::time::timeout(TIMEOUT, body.frame()).await? {
                file.write_all(&frame.map_err(io::Error::other)?.into_data().unwrap_or_default())?;
            }
            file.0.rewind()?;
            self.decrypt_file(file.0)
        };
        receiving.await.map_err(at(&format!("downloading {url} to"), &dir))
    }

    /// Decrypts an object that another program has downloaded to a private, temporary file; blocks.
    pub fn decrypt(&self, path: &Path) -> Result<NamedTempFile> {
        File::open(path).and_then(|file| self.decrypt_file(file)).map_err(at("decrypting", path))
    }

    fn decrypt_file(&self, from: File) -> io::Result<NamedTempFile> {
        let (to, dir) = (NamedTempFile::new()?, std::env::temp_dir());
        encryption::decrypt(&self.0.config.key, from, Guarded(&to, Guard::new(&dir)))?;
        Ok(to)
    }
}

#[cfg(test)]
mod slow;
