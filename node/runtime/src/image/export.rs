//! Exports images as an archive that combines an OCI layout with `manifest.json` of `docker save`.

use super::manifest::{Document, architecture};
use super::{Record, Store, reference};
use crate::error::Doing;
use crate::{Error, Result};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use tar::{Builder, Header};

/// Default media type of a manifest that does not contain one.
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

impl Store {
    pub fn export(&self, names: &[String], archive: &Path) -> Result<()> {
        let mut images = Vec::new();
        for name in names {
            let found = self.resolve(name);
            let record = found.ok_or_else(|| Error::NotFound(format!("image {name:?}")))?;
            if record.manifest.is_empty() {
                let reason = "was imported by a version that kept no archives; import it again";
                return Err(Error::Invalid(format!("image {name:?} {reason}")));
            }
            images.push((name, record));
        }
        let writing = || format!("write {}", archive.display());
        let write = |file: &File| {
            let mut tar = Builder::new(BufWriter::with_capacity(1 << 18, file));
            self.fill(&mut tar, &images)?;
            tar.into_inner().and_then(|mut file| file.flush()).doing(writing)
        };
        let earlier = archive.symlink_metadata().ok().filter(std::fs::Metadata::is_file);
        let Some(earlier) = earlier else { return write(&File::create(archive).doing(writing)?) };
        // An earlier archive stays until the new one is complete.
        let new = tempfile::NamedTempFile::new_in(stdx::file::parent(archive)).doing(writing)?;
        let file = new.as_file();
        write(file)?;
        file.set_permissions(earlier.permissions())
            .and_then(|()| file.sync_all())
            .doing(writing)?;
        new.persist(archive).map(drop).doing(writing)
    }

    fn fill(&self, tar: &mut Builder<impl Write>, images: &[(&String, Record)]) -> Result<()> {
        let writing = || "write the archive".to_owned();
        let (mut index, mut docker, mut blobs) = (Vec::new(), Vec::new(), BTreeSet::new());
        for (name, record) in images {
            let bytes = self.blobs.read(&record.manifest);
            let bytes = bytes.ok_or_else(|| missing(name, &record.manifest))?;
            let manifest: Document = serde_json::from_slice(&bytes)
                .map_err(|error| Error::Invalid(format!("manifest of {name:?}: {error}")))?;
            let full = reference::parse(name).ok().filter(|full| full.digest.is_none());
            let full =
                full.map(|full| full.to_string()).filter(|full| record.image.tags.contains(full));
            let full = full.or_else(|| record.image.tags.first().cloned());
            index.push(descriptor(&record.manifest, &bytes, full.as_deref()));
            let config = manifest.config.unwrap_or_default().digest;
            let layers: Vec<String> = manifest.layers.into_iter().map(|one| one.digest).collect();
            docker.push(json!({
                "Config": entry(&config),
                "RepoTags": full.into_iter().collect::<Vec<_>>(),
                "Layers": layers.iter().map(|layer| entry(layer)).collect::<Vec<_>>(),
            }));
            blobs.extend([record.manifest.clone(), config].into_iter().chain(layers));
        }
        for digest in &blobs {
            let mut file = File::open(self.blobs.path(digest)?).map_err(|_| missing("", digest))?;
            tar.append_file(entry(digest), &mut file).doing(writing)?;
        }
        let layout = json!({"imageLayoutVersion": "1.0.0"});
        let index = json!({"schemaVersion": 2, "manifests": index});
        for (name, value) in
            [("oci-layout", layout), ("index.json", index), ("manifest.json", Value::Array(docker))]
        {
            small(tar, name, value.to_string().as_bytes()).doing(writing)?;
        }
        Ok(())
    }
}

fn missing(name: &str, digest: &str) -> Error {
    Error::NotFound(format!("blob {digest} of image {name:?}"))
}

/// Path of a blob in the archive.
fn entry(digest: &str) -> String {
    format!("blobs/{}", digest.replacen(':', "/", 1))
}

fn descriptor(digest: &str, manifest: &[u8], name: Option<&str>) -> Value {
    let parsed: Value = serde_json::from_slice(manifest).unwrap_or_default();
    let mut descriptor = json!({
        "mediaType": parsed["mediaType"].as_str().unwrap_or(MANIFEST),
        "digest": digest,
        "size": manifest.len(),
        "platform": {"os": "linux", "architecture": architecture()},
    });
    if let Some(name) = name {
        let tag = name.rsplit_once(':').map_or("", |(_, tag)| tag);
        descriptor["annotations"] = json!({
            "io.containerd.image.name": name,
            "org.opencontainers.image.ref.name": tag,
        });
    }
    descriptor
}

fn small(tar: &mut Builder<impl Write>, name: &str, bytes: &[u8]) -> io::Result<()> {
    let mut header = Header::new_gnu();
    header.set_size(bytes.len() as u64);
    header.set_mode(0o644);
    tar.append_data(&mut header, name, bytes)
}
