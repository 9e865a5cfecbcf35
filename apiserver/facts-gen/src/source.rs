//! The input files, parsed, and the writing of output files.

use std::{
    fs,
    io::{self, Read, Write},
    path::Path,
};

use anyhow::{Context, Result};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use serde_json::Value;

const DISCOVERY: &str = "discovery.json.gz";
const OPENAPI_V3: &str = "openapi-v3.bin";

/// The input files. They are never freed, so that names can be borrowed from them.
pub(crate) struct Source {
    /// Object with `kinds` and `types`.
    pub(crate) types: &'static Value,
    /// OpenAPI v3 documents by path.
    pub(crate) openapi_v3: &'static Value,
    /// Aggregated discovery documents by path: `/api` and `/apis`.
    pub(crate) discovery: &'static Value,
    /// Columns of tables, by the path of the list.
    pub(crate) columns: &'static Value,
}

impl Source {
    /// Reads the files of `data`, and the documents that the `api` crate embeds from `out`.
    pub(crate) fn read(data: &Path, out: &Path) -> Result<Source> {
        Ok(Source {
            types: load(data, "types-1.37.json.gz")?,
            openapi_v3: load_documents(&out.join(OPENAPI_V3))
                .with_context(|| format!("read {OPENAPI_V3} in {}", out.display()))?,
            discovery: load(out, DISCOVERY)?,
            columns: load(data, "table-columns-1.37.json")?,
        })
    }

    /// The OpenAPI v3 schema of a type, from the first document that has it.
    pub(crate) fn schema(&self, name: &str) -> Option<&'static Value> {
        self.openapi_v3
            .as_object()?
            .values()
            .find_map(|document| document.get("components")?.get("schemas")?.get(name))
    }
}

/// Replaces the embedded documents of which `data` has a new version.
pub(crate) fn import(data: &Path, out: &Path) -> Result<()> {
    let documents = [
        ("discovery-1.37.json", DISCOVERY),
        ("bootstrap-1.37.json", "bootstrap.json.gz"),
        ("openapi-v2-1.37.json.gz", "openapi-v2.json.gz"),
        ("openapi-v3-1.37.json.gz", OPENAPI_V3),
    ];
    for (new, embedded) in documents.into_iter().filter(|(new, _)| data.join(new).exists()) {
        let value = load(data, new)?;
        match embedded {
            OPENAPI_V3 => write_documents(out, embedded, value)?,
            _ => write(out, embedded, &serde_json::to_vec(value)?)?,
        }
    }
    Ok(())
}

/// Reads a file of [`write_documents`].
fn load_documents(file: &Path) -> Result<&'static Value> {
    let bytes = fs::read(file)?;
    let (mut rest, mut documents) = (bytes.as_slice(), serde_json::Map::new());
    while !rest.is_empty() {
        let mut take = |length: usize| rest.split_off(..length).context("the file is truncated");
        let path_length = u16::from_le_bytes(take(2)?.try_into()?);
        let length = u32::from_le_bytes(take(4)?.try_into()?);
        let path = String::from_utf8(take(path_length.into())?.to_vec())?;
        let text = io::read_to_string(GzDecoder::new(take(length.try_into()?)?))?;
        documents.insert(path, serde_json::from_str(&text)?);
    }
    Ok(Box::leak(Box::new(Value::Object(documents))))
}

fn load(dir: &Path, name: &str) -> Result<&'static Value> {
    let path = dir.join(name);
    let bytes = fs::read(&path).with_context(|| format!("read {}", path.display()))?;
    let text = if name.ends_with(".gz") {
        let mut text = Vec::new();
        GzDecoder::new(bytes.as_slice())
            .read_to_end(&mut text)
            .with_context(|| format!("decompress {}", path.display()))?;
        text
    } else {
        bytes
    };
    let value = serde_json::from_slice(&text).with_context(|| format!("parse {name}"))?;
    Ok(Box::leak(Box::new(value)))
}

/// Writes documents to one file, each compressed separately so that it can be read without the others.
///
/// A document is: length of its path (2 bytes, little-endian), length of its compressed text (4 bytes), path, text.
fn write_documents(dir: &Path, name: &str, documents: &Value) -> Result<()> {
    let mut out = Vec::new();
    for (path, document) in documents.as_object().context("documents are not an object")? {
        let gz = deflate(&serde_json::to_vec(document)?)?;
        out.extend_from_slice(&u16::try_from(path.len())?.to_le_bytes());
        out.extend_from_slice(&u32::try_from(gz.len())?.to_le_bytes());
        out.extend_from_slice(path.as_bytes());
        out.extend_from_slice(&gz);
    }
    fs::write(dir.join(name), out).with_context(|| format!("write {name}"))
}

/// Compresses to a gzip file without time or name: the same bytes give the same file.
fn deflate(bytes: &[u8]) -> Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(bytes)?;
    Ok(encoder.finish()?)
}

/// Writes a compressed file, unless it has this content: another version of the compressor gives other bytes.
pub(crate) fn write(dir: &Path, name: &str, bytes: &[u8]) -> Result<()> {
    let path = dir.join(name);
    let old = fs::File::open(&path).and_then(|file| io::read_to_string(GzDecoder::new(file)));
    if old.is_ok_and(|old| old.as_bytes() == bytes) {
        return Ok(());
    }
    fs::write(&path, deflate(bytes)?).with_context(|| format!("write {}", path.display()))
}
