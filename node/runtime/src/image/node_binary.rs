//! The image `trireme.invalid/trireme:VERSION` of the node's own binary. Addons run from it without
//! a registry. It also has the name `trireme:VERSION`, which masters of earlier releases use.
//!
//! Its only layer contains hard links to the binary and its shared libraries, so it takes neither
//! time nor disk space. An upgrade replaces the binary by a new file: the layer keeps the old one
//! for running containers, and the next start of the node creates a layer with the new one. If the
//! store is on another file system than the binary, the layer contains copies.

use super::temp_dir::{self, TempDir};
use super::{Record, RunConfig, Store, digest, layer_name, reference};
use crate::error::Doing;
use crate::{Error, Image, Result};
use std::collections::HashSet;
use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Repository of the image. No registry can have a name below `.invalid` (RFC 6761).
const REPOSITORY: &str = "trireme.invalid/trireme";
const SHORT_NAME: &str = concat!("trireme:", env!("CARGO_PKG_VERSION"));
/// Path of the binary in the image.
const BINARY_PATH: &str = "/usr/bin/trireme";
/// Prefix that distinguishes these layers from those of archives and registries.
const LAYER_PREFIX: &str = "own-";
/// Directories that programs expect, with their modes.
const DIRECTORIES: &[(&str, u32)] = &[
    ("dev", 0o755),
    ("etc", 0o755),
    ("proc", 0o755),
    ("root", 0o700),
    ("run", 0o755),
    ("sys", 0o755),
    ("tmp", 0o1777),
];
const FILES: &[(&str, &str)] = &[
    (
        "etc/passwd",
        "root:x:0:0:root:/root:/sbin/nologin\nnobody:x:65534:65534:nobody:/:/sbin/nologin\n",
    ),
    ("etc/group", "root:x:0:\nnogroup:x:65534:\n"),
    ("etc/nsswitch.conf", "hosts: files dns\n"),
];

/// The system's certificate authorities on Debian, Fedora and SUSE, for DNS over TLS. The image has
/// them at the first path.
const CA_BUNDLES: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
];

/// Name of the image for this release.
pub fn name() -> String {
    format!("{REPOSITORY}:{}", env!("CARGO_PKG_VERSION"))
}

/// Whether a reference denotes the node's binary, and is never pulled. That holds for all tags of
/// the repository, so that addons run on nodes of another version than the masters.
pub(crate) fn is_reserved(image: &registry::Reference) -> bool {
    image.name() == REPOSITORY || reference::parse(SHORT_NAME).is_ok_and(|short| short == *image)
}

/// Whether an image was created from a node's binary.
fn is_binary_image(record: &Record) -> bool {
    record.layers.iter().any(|layer| layer.starts_with(LAYER_PREFIX))
}

/// A file of the layer.
struct LayerFile {
    source: PathBuf,
    /// Path in the image, without the leading slash.
    target: PathBuf,
    meta: fs::Metadata,
}

impl LayerFile {
    fn new(source: &Path, target: &Path) -> Result<Self> {
        let reading = || format!("read {}", source.display());
        let source = fs::canonicalize(source).doing(reading)?;
        let meta = fs::metadata(&source).doing(reading)?;
        let target = target.strip_prefix("/").unwrap_or(target).to_owned();
        Ok(Self { source, target, meta })
    }

    /// Adds the file to a layer.
    fn add_to(&self, layer: &Path) -> Result<()> {
        let target = layer.join(&self.target);
        let added = || -> io::Result<()> {
            fs::create_dir_all(target.parent().unwrap_or(layer))?;
            // Linking fails across file systems, and for files with the maximum number of links.
            fs::hard_link(&self.source, &target)
                .or_else(|_| fs::copy(&self.source, &target).map(drop))
        };
        added().doing(|| format!("add {} to an image", self.source.display()))
    }
}

impl Store {
    pub(super) fn binary_image(&self) -> Result<Image> {
        let found = self.resolve_complete(&name()).map(|record| record.image);
        found.ok_or_else(|| {
            let reason = "is never pulled: a node creates it from its binary when it starts";
            Error::Invalid(format!("image {} {reason}", name()))
        })
    }

    /// Creates the image of `program` unless it exists. Images of the same version from earlier
    /// builds are deleted, except those in `used` (ids of images that containers use).
    pub fn create_binary_image(&self, program: &Path, used: &HashSet<String>) -> Result<Image> {
        let files = required_files(program)?;
        let id = build_id(&files);
        let layer = format!("{LAYER_PREFIX}{}", layer_name(&id));
        let tags = vec![name(), reference::normalize(SHORT_NAME)?];
        // The layer is not synced, so a power failure may leave empty files.
        let is_complete = |layer: &Path| {
            let has = |path: &Path, size: u64| {
                fs::metadata(layer.join(path)).is_ok_and(|is| is.len() == size)
            };
            files.iter().all(|file| has(&file.target, file.meta.len()))
                && FILES.iter().all(|(path, text)| has(Path::new(path), text.len() as u64))
        };
        let to = self.root.join("layers").join(&layer);
        let known = self.resolve(&id).filter(|known| known.image.tags == tags && is_complete(&to));
        if let Some(known) = known {
            return Ok(known.image);
        }
        let size = files.iter().map(|file| file.meta.len()).sum();
        let image = Image {
            digest: id.clone(),
            id,
            tags,
            size,
            pinned: true,
            imported: true,
            ..Image::default()
        };
        let config = RunConfig {
            entrypoint: Some(vec![BINARY_PATH.into()]),
            working_dir: "/".into(),
            ..RunConfig::default()
        };
        let record = Record { image, layers: vec![layer], config, ..Record::default() };
        let image = loop {
            if !is_complete(&to) {
                self.create_layer(&files, &to)?;
            }
            // `None` means that another process has removed the layer meanwhile.
            if let Some(image) = self.add(record.clone())? {
                break image;
            }
        };
        self.remove_earlier_builds(used)?;
        Ok(image)
    }

    /// Creates the layer in a temporary directory and moves it to `to`.
    fn create_layer(&self, files: &[LayerFile], to: &Path) -> Result<()> {
        let temp_dir = TempDir::new(&self.layers())?;
        for (name, mode) in DIRECTORIES {
            let path = temp_dir.path().join(name);
            fs::create_dir_all(&path)
                .and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(*mode)))
                .doing(|| format!("create {}", path.display()))?;
        }
        for (name, text) in FILES {
            let path = temp_dir.path().join(name);
            fs::write(&path, text).doing(|| format!("write {}", path.display()))?;
        }
        files.iter().try_for_each(|file| file.add_to(temp_dir.path()))?;
        temp_dir::remove_atomically(to)?;
        temp_dir.move_to(to)
    }

    /// Deletes images that have lost their name to a later build and are not used by a container.
    fn remove_earlier_builds(&self, used: &HashSet<String>) -> Result<()> {
        let records = self.current().records.clone();
        let unused = |record: &&Record| {
            is_binary_image(record)
                && record.image.tags.is_empty()
                && !used.contains(&record.image.id)
        };
        records.iter().filter(unused).try_for_each(|record| self.remove(&record.image.id))
    }
}

/// Lists the files that the program needs at run time.
fn required_files(program: &Path) -> Result<Vec<LayerFile>> {
    // With this variable, the dynamic loader lists the libraries instead of running the program. A
    // static program prints its version.
    let listed = Command::new(program)
        .arg("--version")
        .env("LD_TRACE_LOADED_OBJECTS", "1")
        .output()
        .doing(|| format!("list the libraries of {}", program.display()))?;
    let mut files = vec![LayerFile::new(program, Path::new(BINARY_PATH))?];
    for library in libraries(&String::from_utf8_lossy(&listed.stdout))? {
        files.push(LayerFile::new(library, library)?);
    }
    let cache = Path::new("/etc/ld.so.cache");
    if files.len() > 1 && cache.exists() {
        files.push(LayerFile::new(cache, cache)?);
    }
    files.extend(
        CA_BUNDLES
            .iter()
            .find_map(|path| LayerFile::new(path.as_ref(), CA_BUNDLES[0].as_ref()).ok()),
    );
    Ok(files)
}

/// Paths of the libraries in the loader's output, which has lines such as `libc.so.6 =>
/// /lib/libc.so.6 (0x7f…)`.
fn libraries(list: &str) -> Result<Vec<&Path>> {
    let mut found = Vec::new();
    for line in
        list.lines().map(str::trim).filter(|line| line.contains(" (0x") || line.contains("=>"))
    {
        let (name, place) = line.split_once(" => ").unwrap_or((line, line));
        let path = place.split(" (0x").next().unwrap_or_default();
        if path.starts_with('/') {
            found.push(Path::new(path));
        } else if path.contains("not found") {
            return Err(Error::Invalid(format!("library {name} is missing on this machine")));
        }
    }
    Ok(found)
}

/// Identifies a build by size and modification time. A digest would have to read the whole binary.
fn build_id(files: &[LayerFile]) -> String {
    let describe = |file: &LayerFile| {
        let meta = &file.meta;
        format!("{} {} {}.{}\n", file.target.display(), meta.len(), meta.mtime(), meta.mtime_nsec())
    };
    digest(files.iter().map(describe).collect::<String>().as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_are_read_from_the_output_of_the_dynamic_loader() {
        let list = "\tlinux-vdso.so.1 (0x00007f)\n\tlibc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x00007f)\n\
                    \t/lib64/ld-linux-x86-64.so.2 (0x00007f)\n";
        let found = libraries(list).unwrap();
        assert_eq!(
            found,
            [
                Path::new("/lib/x86_64-linux-gnu/libc.so.6"),
                Path::new("/lib64/ld-linux-x86-64.so.2")
            ]
        );
        assert!(libraries("trireme 0.1.0\n").unwrap().is_empty(), "a static program");
        assert!(
            libraries("\tlibx.so.1 => not found\n").unwrap_err().to_string().contains("libx.so.1")
        );
    }

    #[test]
    fn an_upgraded_binary_gets_a_new_image_and_the_old_one_stays_while_containers_use_it() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("images")).unwrap();
        let program = dir.path().join("program");
        let install = |text: &str| {
            let upgrade = dir.path().join("program.new");
            fs::write(&upgrade, format!("#!/bin/sh\necho {text}\n")).unwrap();
            fs::set_permissions(&upgrade, fs::Permissions::from_mode(0o755)).unwrap();
            fs::rename(&upgrade, &program).unwrap();
        };
        let file = |record: &Record| store.lower_dirs(record)[0].join(&BINARY_PATH[1..]);
        install("one");
        let none = HashSet::new();
        let first = store.create_binary_image(&program, &none).unwrap();
        assert_eq!(store.create_binary_image(&program, &none).unwrap(), first, "created only once");
        let first = store.resolve(&name()).expect("image has its name");
        assert_eq!(
            fs::metadata(file(&first)).unwrap().ino(),
            fs::metadata(&program).unwrap().ino()
        );

        install("another");
        let used = HashSet::from([first.image.id.clone()]);
        store.create_binary_image(&program, &used).unwrap();
        let second = store.resolve(&name()).expect("image has its name");
        assert_ne!(second.image.id, first.image.id);
        assert!(fs::read_to_string(file(&second)).unwrap().contains("another"));
        assert!(
            fs::read_to_string(file(&first)).unwrap().contains("one"),
            "containers keep the old binary"
        );

        install("third");
        store.create_binary_image(&program, &none).unwrap();
        assert_eq!(store.list().len(), 1, "images of earlier builds are deleted");
    }

    #[tokio::test]
    async fn all_names_of_the_binary_image_are_resolved_without_a_registry() {
        let dir = tempfile::tempdir().unwrap();
        let store = std::sync::Arc::new(Store::open(&dir.path().join("images")).unwrap());
        // An invalid configuration fails every pull before it connects to a host.
        fs::create_dir(dir.path().join("_default")).unwrap();
        fs::write(dir.path().join("_default/hosts.toml"), "=").unwrap();
        let pull = |image: &str| {
            let hosts = registry::Hosts { dirs: vec![dir.path().into()] };
            store.pull(crate::Pull { image: image.into(), hosts, ..crate::Pull::default() })
        };
        let error = pull(SHORT_NAME).await.unwrap_err().to_string();
        assert!(error.contains("never pulled"), "{error}");
        let image = store.create_binary_image(Path::new("/bin/true"), &HashSet::new()).unwrap();
        assert_eq!(store.resolve(SHORT_NAME).unwrap().image, image);
        for name in [SHORT_NAME, &name(), "trireme.invalid/trireme:99.0.0"] {
            assert_eq!(pull(name).await.unwrap(), image, "{name}");
        }
    }
}
