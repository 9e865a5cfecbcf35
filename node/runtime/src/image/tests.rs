//! The image store: imports of valid and invalid archives.

use super::*;
use crate::testing::{in_mount_namespace, in_sandbox};
use std::io::Cursor;
use tar::{Builder, EntryType, Header};

pub(crate) enum Item<'a> {
    File(&'a str, &'a str),
    Dir(&'a str, u32),
    Symlink(&'a str, &'a str),
    Hard(&'a str, &'a str),
}

pub(crate) fn tar_of(items: &[Item<'_>]) -> Vec<u8> {
    let mut tar = Builder::new(Vec::new());
    for item in items {
        let (name, kind, data, link) = match item {
            Item::File(name, data) => (*name, EntryType::Regular, *data, ""),
            Item::Dir(name, _) => (*name, EntryType::Directory, "", ""),
            Item::Symlink(name, link) => (*name, EntryType::Symlink, "", *link),
            Item::Hard(name, link) => (*name, EntryType::Link, "", *link),
        };
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(if let Item::Dir(_, mode) = item { *mode } else { 0o644 });
        header.set_uid(0);
        header.set_gid(0);
        header.set_size(data.len() as u64);
        // Written directly, because the builder rejects paths that leave the archive.
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.as_old_mut().linkname[..link.len()].copy_from_slice(link.as_bytes());
        header.set_cksum();
        tar.append(&header, data.as_bytes()).unwrap();
    }
    tar.into_inner().unwrap()
}

pub(crate) fn docker_archive(
    path: &Path,
    tag: &str,
    layers: &[Vec<u8>],
    diff_ids: Option<Vec<String>>,
) {
    let ids = diff_ids.unwrap_or_else(|| layers.iter().map(|layer| digest(layer)).collect());
    let config =
        serde_json::json!({"config": {"Cmd": ["sh"]}, "rootfs": {"diff_ids": ids}}).to_string();
    let names: Vec<String> = (0..layers.len()).map(|n| format!("{n}.tar")).collect();
    let manifest =
        serde_json::json!([{"Config": "config.json", "RepoTags": [tag], "Layers": names}])
            .to_string();
    let mut tar = Builder::new(fs::File::create(path).unwrap());
    let mut add = |name: &str, bytes: &[u8]| {
        let mut header = Header::new_gnu();
        header.set_size(bytes.len() as u64);
        header.set_mode(0o644);
        tar.append_data(&mut header, name, Cursor::new(bytes)).unwrap();
    };
    for (name, layer) in names.iter().zip(layers) {
        add(name, layer);
    }
    add("config.json", config.as_bytes());
    add("manifest.json", manifest.as_bytes());
    tar.finish().unwrap();
}

#[test]
fn references_are_normalized() {
    let full = |name: &str| reference::normalize(name).unwrap();
    assert_eq!(full("busybox"), "docker.io/library/busybox:latest");
    assert_eq!(full("me/app:2"), "docker.io/me/app:2");
    assert_eq!(full("trireme.local/demo:1"), "trireme.local/demo:1");
    assert_eq!(full("localhost:5000/a/b"), "localhost:5000/a/b:latest");
    for bad in ["", "Busybox", "a b", "a//b", "x@sha256:12", "app:", "../a", "./a", "a.b?c/d"] {
        assert!(reference::normalize(bad).is_err(), "{bad:?} was accepted");
    }
    assert!(reference::is_latest("busybox") && !reference::is_latest("busybox:1"));
}

#[test]
fn layers_stack_with_whiteouts_and_opaque_directories() {
    requirements::require!(Root);
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir.path().join("store")).unwrap();
    let lower = tar_of(&[
        Item::Dir("etc/", 0o755),
        Item::File("etc/a", "a"),
        Item::File("etc/b", "b"),
        Item::Dir("opt/", 0o750),
        Item::File("opt/old", "old"),
        Item::Hard("etc/c", "etc/a"),
    ]);
    let upper = tar_of(&[
        Item::File("etc/.wh.b", ""),
        Item::File("opt/.wh..wh..opq", ""),
        Item::File("opt/new", "new"),
        Item::Symlink("link", "/etc/a"),
    ]);
    let archive = dir.path().join("app.tar");
    docker_archive(&archive, "app:1", &[lower, upper], None);
    let images = store.import(&archive).unwrap();
    assert_eq!(images[0].tags, ["docker.io/library/app:1"]);
    let record = store.resolve("app:1").unwrap();
    let dirs = store.lower_dirs(&record);
    let (top, bottom) = (&dirs[0], &dirs[1]);
    assert_eq!(fs::read_to_string(bottom.join("etc/c")).unwrap(), "a");
    use std::os::unix::fs::{FileTypeExt, MetadataExt};
    let hidden = fs::symlink_metadata(top.join("etc/b")).unwrap();
    assert!(hidden.file_type().is_char_device() && hidden.rdev() == 0, "etc/b is not hidden");
    let opaque = xattr::get(top.join("opt"), "trusted.overlay.opaque").unwrap();
    assert_eq!(opaque.as_deref(), Some(&b"y"[..]), "opt is not opaque");
    // The upper layer contains files of the directory, but not the directory itself.
    assert_eq!(hidden.mode() & 0o777, 0);
    assert_eq!(fs::metadata(top.join("opt")).unwrap().mode() & 0o7777, 0o750);
    assert_eq!(fs::read_link(top.join("link")).unwrap(), Path::new("/etc/a"));
    assert_eq!(Store::open(&dir.path().join("store")).unwrap().list(), store.list());
    store.remove("app:1").unwrap();
    assert!(store.list().is_empty());
    assert_eq!(fs::read_dir(dir.path().join("store/layers")).unwrap().count(), 0);
}

#[test]
fn archive_entries_cannot_create_files_outside_the_layer() {
    requirements::require!(Root);
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir.path().join("store")).unwrap();
    let archive = dir.path().join("bad.tar");
    docker_archive(&archive, "bad:1", &[tar_of(&[Item::File("../../evil", "x")])], None);
    let error = store.import(&archive).unwrap_err().to_string();
    assert!(error.contains("leaves the image"), "{error}");
    let outside = dir.path().join("outside");
    fs::create_dir(&outside).unwrap();
    let target = outside.to_string_lossy().into_owned();
    let layer = tar_of(&[Item::Symlink("way", &target), Item::File("way/evil", "x")]);
    docker_archive(&archive, "bad:2", &[layer], None);
    let _ = store.import(&archive);
    assert_eq!(fs::read_dir(&outside).unwrap().count(), 0, "a symbolic link led outside");
}

#[test]
fn invalid_archives_are_rejected_with_a_reason_and_leave_no_files() {
    requirements::require!(Root);
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir.path().join("store")).unwrap();
    let archive = dir.path().join("bad.tar");
    let rejects_with = |part: &str| {
        let error = store.import(&archive).unwrap_err().to_string();
        assert!(error.contains(part) && error.contains("bad.tar"), "{error}");
    };
    fs::write(&archive, tar_of(&[Item::File("x", "y")])).unwrap();
    rejects_with("neither manifest.json");
    fs::write(&archive, "not a tar at all, only text").unwrap();
    rejects_with("");
    let layer = tar_of(&[Item::File("x", "y")]);
    docker_archive(&archive, "bad:1", &[layer], Some(vec![format!("sha256:{}", "0".repeat(64))]));
    rejects_with("damaged");
    fs::write(&archive, tar_of(&[Item::File("manifest.json", "[{")])).unwrap();
    rejects_with("manifest.json is not valid");
    assert!(store.list().is_empty());
    assert_eq!(fs::read_dir(dir.path().join("store/layers")).unwrap().count(), 0);
}

#[test]
fn the_demo_image_is_built_from_a_static_busybox() {
    requirements::require!(Containers);
    let busybox = Path::new("/usr/bin/busybox");
    let dir = tempfile::tempdir().unwrap();
    let archive = dir.path().join("demo.tar");
    build_busybox(busybox, &archive).unwrap();
    let store = Store::open(&dir.path().join("store")).unwrap();
    store.import(&archive).unwrap();
    store.import(&archive).unwrap();
    assert_eq!(store.list().len(), 1);
    let record = store.resolve(DEMO).unwrap();
    let layer = &store.lower_dirs(&record)[0];
    assert_eq!(fs::read_link(layer.join("bin/sh")).unwrap(), Path::new("busybox"));
    assert!(build_busybox(Path::new("/etc/passwd"), &archive).is_err());
}

/// Writes an OCI layout of one image into a directory.
pub(super) fn oci_layout(dir: &Path, name: &str, layer: &[u8]) {
    let blobs = dir.join("blobs/sha256");
    fs::create_dir_all(&blobs).unwrap();
    let put = |bytes: &[u8]| {
        let name = digest(bytes);
        fs::write(blobs.join(name.trim_start_matches("sha256:")), bytes).unwrap();
        serde_json::json!({"mediaType": "", "digest": name, "size": bytes.len()})
    };
    let config = serde_json::json!({"config": {"Cmd": ["sh"], "User": "7:8"},
        "rootfs": {"diff_ids": [digest(layer)]}});
    let manifest = serde_json::json!({"schemaVersion": 2,
        "config": put(config.to_string().as_bytes()), "layers": [put(layer)]});
    let mut image = put(manifest.to_string().as_bytes());
    image["mediaType"] = "application/vnd.oci.image.manifest.v1+json".into();
    image["annotations"] = serde_json::json!({"org.opencontainers.image.ref.name": name});
    let index = serde_json::json!({"schemaVersion": 2, "manifests": [image]});
    fs::write(dir.join("index.json"), index.to_string()).unwrap();
    fs::write(dir.join("oci-layout"), r#"{"imageLayoutVersion": "1.0.0"}"#).unwrap();
}

#[test]
fn an_oci_layout_is_imported_from_a_directory_and_from_an_archive() {
    requirements::require!(Root);
    let dir = tempfile::tempdir().unwrap();
    let layout = dir.path().join("layout");
    let layer = tar_of(&[Item::File("hello", "world")]);
    oci_layout(&layout, "1.0", &layer);
    let store = Store::open(&dir.path().join("store")).unwrap();
    let plain = store.import(&layout).unwrap();
    assert!(plain[0].tags.is_empty(), "a tag without a repository is not a name");
    let named = store.import_named(&layout, Some("example.org/app")).unwrap();
    assert_eq!(named[0].tags, ["example.org/app:1.0"]);
    assert_eq!((named[0].user.as_str(), &named[0].id), ("7:8", &plain[0].id));
    let by_digest = format!("example.org/app@{}", named[0].digest);
    let record = store.resolve(&by_digest).unwrap();
    let file = store.lower_dirs(&record)[0].join("hello");
    assert_eq!(fs::read_to_string(file).unwrap(), "world");

    let archive = dir.path().join("layout.tar");
    let mut tar = Builder::new(fs::File::create(&archive).unwrap());
    tar.append_dir_all(".", &layout).unwrap();
    tar.finish().unwrap();
    let other = Store::open(&dir.path().join("other")).unwrap();
    assert_eq!(other.import(&archive).unwrap()[0].id, named[0].id);

    // A blob with a wrong digest, and a truncated archive.
    let blob = layout.join("blobs/sha256").join(digest(&layer).trim_start_matches("sha256:"));
    fs::write(&blob, tar_of(&[Item::File("hello", "w0rld")])).unwrap();
    let third = Store::open(&dir.path().join("third")).unwrap();
    let error = third.import(&layout).unwrap_err().to_string();
    assert!(error.contains("the archive is damaged"), "{error}");
    let bytes = fs::read(&archive).unwrap();
    fs::write(&archive, &bytes[..bytes.len() / 2]).unwrap();
    assert!(third.import(&archive).is_err());
    assert!(third.list().is_empty());
    assert_eq!(fs::read_dir(dir.path().join("third/layers")).unwrap().count(), 0);
}

#[test]
fn images_imported_by_another_process_are_listed_immediately() {
    requirements::require!(Root);
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().join("store");
    let (agent, command) = (Store::open(&root).unwrap(), Store::open(&root).unwrap());
    let archive = dir.path().join("image.tar");
    for (number, store) in [(1, &command), (2, &agent), (3, &command)] {
        let layer = tar_of(&[Item::File("number", &number.to_string())]);
        docker_archive(&archive, &format!("example.org/image:{number}"), &[layer], None);
        store.import(&archive).unwrap();
        for (which, other) in [("agent", &agent), ("command", &command)] {
            assert_eq!(other.list().len(), number, "{which}");
            assert!(other.resolve(&format!("example.org/image:{number}")).is_some(), "{which}");
        }
    }
    // Opening the store during an import must not delete the import's temporary files.
    let lock = agent.lock_file(FlockArg::LockExclusive).unwrap();
    fs::create_dir(root.join(".import-1")).unwrap();
    drop(Store::open(&root).unwrap());
    assert!(root.join(".import-1").exists());
    drop(lock);
    drop(Store::open(&root).unwrap());
    assert!(!root.join(".import-1").exists());
}

/// Opens a store in `dir` and imports `app:1`, which has one file. Returns the path of that too.
pub(super) fn store_with_image(dir: &Path) -> (Store, PathBuf) {
    let (store, archive) = (Store::open(&dir.join("store")).unwrap(), dir.join("app.tar"));
    docker_archive(&archive, "app:1", &[tar_of(&[Item::File("file", "kept")])], None);
    store.import(&archive).unwrap();
    let file = store.lower_dirs(&store.resolve("app:1").unwrap())[0].join("file");
    (store, file)
}

fn import_error(store: &Store, layer: Vec<u8>, diff_id: Option<&str>) -> String {
    let archive = store.root.with_file_name("bad.tar");
    docker_archive(&archive, "bad:1", &[layer], diff_id.map(|id| vec![id.to_owned()]));
    store.import(&archive).unwrap_err().to_string()
}

#[test]
fn a_whiteout_cannot_hide_its_directory_or_the_one_above() {
    in_sandbox(|dir| {
        let (store, file) = store_with_image(dir);
        for name in [".wh...", ".wh..", ".wh.", "etc/.wh..."] {
            let error = import_error(&store, tar_of(&[Item::File(name, "")]), None);
            assert!(error.contains("invalid whiteout name") && file.exists(), "{name}: {error}");
        }
    });
}

#[test]
fn a_diff_id_must_be_a_digest() {
    in_sandbox(|dir| {
        let (store, _) = store_with_image(dir);
        for id in ["../blobs", "/sandbox", "sha256:..", ""] {
            let error = import_error(&store, tar_of(&[]), Some(id));
            assert!(error.contains("is not a sha256 digest"), "{id}: {error}");
        }
    });
}

#[test]
fn a_stored_image_whose_layer_is_a_path_is_neither_used_nor_followed() {
    in_sandbox(|dir| {
        let (store, _) = store_with_image(dir);
        let mut record = store.resolve("app:1").unwrap();
        record.layers = vec!["../blobs".into()];
        store.save(&mut Index { records: vec![record], stamp: None }).unwrap();
        assert!(store.resolve("app:1").is_none());
        store.remove("app:1").unwrap();
        assert!(dir.join("store/blobs").exists());
    });
}

#[test]
fn headers_of_a_layer_have_a_size_limit_and_files_have_none() {
    in_sandbox(|dir| {
        let large = "x".repeat(3 << 20);
        let files = tar_of(&[Item::File("a", &large), Item::File("b", "")]);
        unpack::layer(files.as_slice(), dir).unwrap();
        let mut tar = Builder::new(Vec::new());
        tar.append_pax_extensions([("comment", large.as_bytes())]).unwrap();
        let error = unpack::layer(tar.into_inner().unwrap().as_slice(), dir).unwrap_err();
        assert!(error.to_string().contains("header is longer"), "{error}");
    });
}

#[test]
fn a_failed_export_keeps_the_earlier_archive() {
    in_sandbox(|dir| {
        let (store, _) = store_with_image(dir);
        let (names, archive) = (["app:1".to_owned()], dir.join("app.tar"));
        store.export(&names, &archive).unwrap();
        store.blobs.retain(|_| false, |_| false);
        assert!(store.export(&names, &archive).is_err());
        assert_eq!(store.import(&archive).unwrap().len(), 1);
    });
}

#[test]
fn an_imported_image_survives_a_power_failure() {
    in_mount_namespace(|dir| {
        let shell = |script: &str| {
            let mut shell = std::process::Command::new("sh");
            let output = shell.args(["-ec", script]).current_dir(dir).output().unwrap();
            assert!(output.status.success(), "{output:?}");
        };
        shell("mkfs.ext4 -q disk 8M; mkdir node; mount -o loop disk node");
        let (_, file) = store_with_image(&dir.join("node"));
        // The copy has only what the file system has written to its device so far.
        shell("cp disk copy; mount -o loop copy node");
        assert_eq!(fs::read_to_string(file).unwrap(), "kept");
    });
}
