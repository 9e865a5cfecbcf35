//! App Container Images (ACI), the format of rkt: a tar archive of `manifest` and `rootfs/`.
//!
//! An ACI is converted to an archive as of `docker save`, with one layer, which every driver imports.

use super::manifest::{self, MAX_DOCUMENT_BYTES, nullable};
use super::{compression, reference, tar_entries};
use crate::{Error, Result};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::collections::HashSet;
use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::path::{Component, Path, PathBuf};
use tar::{Builder, Entry, EntryType, Header};
use tempfile::{NamedTempFile, TempPath};

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Manifest {
    ac_kind: String,
    name: String,
    labels: Option<Vec<Pair>>,
    #[serde(deserialize_with = "nullable")]
    app: App,
    dependencies: Option<Vec<Value>>,
    path_whitelist: Option<Vec<PathBuf>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct App {
    exec: Option<Vec<String>>,
    /// A name, a number, or the path of a file with that owner. Likewise `group`.
    user: String,
    group: String,
    working_directory: String,
    environment: Option<Vec<Pair>>,
    mount_points: Option<Vec<MountPoint>>,
    ports: Option<Vec<Port>>,
}

#[derive(Deserialize)]
struct Pair {
    name: String,
    value: String,
}

#[derive(Deserialize)]
struct MountPoint {
    path: String,
}

#[derive(Deserialize)]
struct Port {
    protocol: String,
    port: u16,
    #[serde(default)]
    count: u16,
}

/// Converts an ACI to a temporary archive in `temp_dir`; `None` for any other file. Blocking.
pub fn convert(path: &Path, temp_dir: &Path) -> Result<Option<TempPath>> {
    if !is_aci(path) {
        return Ok(None);
    }
    write_archive(path, temp_dir).map(Some).map_err(|error| Error::Archive {
        archive: path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
        reason: error.to_string(),
    })
}

/// Decides by the first entry with a name. A pipe is not read, as that would consume it.
fn is_aci(path: &Path) -> bool {
    let mut first = PathBuf::new();
    if let Some(reader) = path.is_file().then(|| compression::open(path).ok()).flatten() {
        let _ = tar_entries::for_each(reader, |entry| {
            first = relative(&entry.path()?);
            if first.as_os_str().is_empty() { Ok(()) } else { Err(io::Error::other("found")) }
        });
    }
    first == Path::new("manifest") || first.starts_with("rootfs")
}

fn relative(path: &Path) -> PathBuf {
    path.components()
        .filter(|part| !matches!(part, Component::RootDir | Component::CurDir))
        .collect()
}

fn write_archive(path: &Path, temp_dir: &Path) -> io::Result<TempPath> {
    let mut manifest = read_manifest(path)?;
    let name = manifest.checked_name().map_err(io::Error::other)?;
    let layer = NamedTempFile::new_in(temp_dir)?;
    write_layer(path, &mut manifest, layer.as_file())?;
    let config = json!({
        "architecture": manifest::architecture(), "os": "linux",
        "config": manifest.app.config(),
        "rootfs": {"type": "layers", "diff_ids": [compression::digest(layer.path())?]},
    });
    let index = json!([{"Config": "config.json", "RepoTags": [name], "Layers": ["layer.tar"]}]);
    let mut archive = Builder::new(NamedTempFile::new_in(temp_dir)?);
    for (name, document) in [("manifest.json", index), ("config.json", config)] {
        let (text, mut header) = (document.to_string(), Header::new_gnu());
        header.set_size(text.len() as u64);
        header.set_mode(0o644);
        archive.append_data(&mut header, name, text.as_bytes())?;
    }
    archive.sparse(false);
    archive.append_path_with_name(layer.path(), "layer.tar")?;
    Ok(archive.into_inner()?.into_temp_path())
}

fn read_manifest(path: &Path) -> io::Result<Manifest> {
    let (mut text, mut reader) = (Vec::new(), compression::open(path)?);
    tar_entries::for_each(&mut reader, |entry| {
        if relative(&entry.path()?) == Path::new("manifest") {
            text.clear();
            entry.take(MAX_DOCUMENT_BYTES).read_to_end(&mut text)?;
        }
        Ok(())
    })?;
    // An ACI has no digests; the checksum at the end of its compression is all that shows damage.
    io::copy(&mut reader, &mut io::sink())?;
    serde_json::from_slice(&text)
        .map_err(|error| io::Error::other(format!("the ACI has no valid manifest: {error}")))
}

/// Writes the files of `rootfs/`, and replaces paths in the app's user and group by their owners.
fn write_layer(path: &Path, manifest: &mut Manifest, out: &File) -> io::Result<()> {
    let listed = manifest.path_whitelist.iter().flatten();
    let listed: HashSet<PathBuf> = listed.flat_map(|path| path.ancestors()).map(relative).collect();
    let (app, mut layer) = (&mut manifest.app, Builder::new(BufWriter::new(out)));
    tar_entries::for_each(compression::open(path)?, |mut entry| {
        let path = relative(&entry.path()?);
        let Ok(path) = path.strip_prefix("rootfs") else { return Ok(()) };
        let header = entry.header();
        for (owner, id) in [(&mut app.user, header.uid()?), (&mut app.group, header.gid()?)] {
            if Path::new(owner).strip_prefix("/") == Ok(path) {
                *owner = id.to_string();
            }
        }
        if path.as_os_str().is_empty() || !(listed.is_empty() || listed.contains(path)) {
            return Ok(());
        }
        copy_entry(&mut entry, path, &mut layer)
    })?;
    if let Some(path) = [&app.user, &app.group].into_iter().find(|one| one.starts_with('/')) {
        return Err(io::Error::other(format!(
            "the app runs as the owner of {path}, which is missing"
        )));
    }
    layer.into_inner()?.flush()
}

fn copy_entry(
    entry: &mut Entry<'_, impl Read>,
    path: &Path,
    layer: &mut Builder<impl Write>,
) -> io::Result<()> {
    let extensions = entry.pax_extensions()?.into_iter().flatten().flatten();
    let extensions = extensions.filter_map(|one| Some((one.key().ok()?, one.value_bytes())));
    layer.append_pax_extensions(extensions.filter(|(key, _)| key.starts_with("SCHILY.xattr.")))?;
    let (old, mut header) = (entry.header(), Header::new_gnu());
    let kind = old.entry_type();
    header.set_entry_type(if kind.is_gnu_sparse() { EntryType::Regular } else { kind });
    header.set_mode(old.mode()?);
    header.set_uid(old.uid()?);
    header.set_gid(old.gid()?);
    header.set_mtime(old.mtime().unwrap_or_default());
    if matches!(kind, EntryType::Char | EntryType::Block) {
        header.set_device_major(old.device_major()?.unwrap_or_default())?;
        header.set_device_minor(old.device_minor()?.unwrap_or_default())?;
    }
    if !matches!(kind, EntryType::Link | EntryType::Symlink) {
        header.set_size(entry.size());
        return layer.append_data(&mut header, path, entry);
    }
    let mut target = entry.link_name()?.unwrap_or_default().into_owned();
    if kind == EntryType::Link {
        let outside = |_| io::Error::other(format!("hard link {} leaves rootfs", path.display()));
        target = relative(&target).strip_prefix("rootfs").map_err(outside)?.to_owned();
    }
    header.set_size(0);
    layer.append_link(&mut header, path, target)
}

impl Manifest {
    fn label(&self, name: &str) -> Option<&str> {
        self.labels.iter().flatten().find(|label| label.name == name).map(|label| &*label.value)
    }

    /// `NAME:VERSION`, if the image can run on this machine.
    fn checked_name(&self) -> Result<String, String> {
        if self.ac_kind != "ImageManifest" {
            return Err(format!("acKind is {:?}, not ImageManifest", self.ac_kind));
        }
        if let Some(first) = self.dependencies.iter().flatten().next() {
            return Err(format!(
                "the ACI depends on {}, and dependencies are not resolved: build one that contains \
                 their files",
                first["imageName"]
            ));
        }
        let own = manifest::architecture();
        let (os, arch) = (self.label("os").unwrap_or("linux"), self.label("arch").unwrap_or(own));
        if os != "linux" || ![own, std::env::consts::ARCH].contains(&arch) {
            return Err(format!("the ACI is for {os}/{arch}, not linux/{own}"));
        }
        let is_invalid = |one: char| !one.is_ascii_alphanumeric() && !".-".contains(one);
        let tag = self.label("version").unwrap_or("latest").replace(is_invalid, "_");
        let name = format!("{}:{tag}", self.name.replace('~', "_"));
        reference::normalize(&name).map_err(|error| error.to_string())
    }
}

impl App {
    /// `config` of the image's configuration.
    fn config(&self) -> Value {
        let env = self.environment.iter().flatten();
        let env: Vec<_> = env.map(|one| format!("{}={}", one.name, one.value)).collect();
        let ports = self.ports.iter().flatten().flat_map(|Port { protocol, port, count }| {
            // Others, such as `http`, name what is spoken over TCP.
            let protocol = if matches!(&**protocol, "udp" | "sctp") { &**protocol } else { "tcp" };
            let numbers = *port..=port.saturating_add(count.saturating_sub(1));
            numbers.map(move |number| (format!("{number}/{protocol}"), json!({})))
        });
        let volumes = self.mount_points.iter().flatten().map(|one| (one.path.clone(), json!({})));
        let user = format!("{}:{}", self.user, self.group);
        json!({
            "Entrypoint": self.exec, "User": user.trim_end_matches(':'), "Env": env,
            "WorkingDir": self.working_directory,
            "ExposedPorts": Map::from_iter(ports), "Volumes": Map::from_iter(volumes),
        })
    }
}

#[cfg(test)]
mod tests;
