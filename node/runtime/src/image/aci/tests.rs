//! Imports of images that `actool` has built.

use crate::image::Store;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::{MetadataExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Builds an uncompressed ACI whose manifest has these further fields.
fn build(dir: &Path, mut manifest: Value) -> PathBuf {
    manifest["acKind"] = "ImageManifest".into();
    manifest["acVersion"] = "0.8.11".into();
    manifest["name"] = "example.com/app".into();
    fs::create_dir_all(dir.join("layout/rootfs")).unwrap();
    fs::write(dir.join("layout/manifest"), manifest.to_string()).unwrap();
    let args = ["build", "--overwrite", "--no-compression", "layout", "app.aci"];
    assert!(Command::new("actool").args(args).current_dir(dir).status().unwrap().success());
    dir.join("app.aci")
}

#[test]
fn files_and_settings_are_imported_from_each_compression() {
    requirements::require!(Root, Program("actool"), Program("bzip2"), Program("xz"));
    let dir = tempfile::tempdir().unwrap();
    let (bin, long) = (dir.path().join("layout/rootfs/bin"), "n".repeat(150));
    fs::create_dir_all(&bin).and_then(|()| fs::write(bin.join("app"), "code")).unwrap();
    chown(bin.join("app"), Some(7), Some(8)).unwrap();
    fs::hard_link(bin.join("app"), bin.join(&long)).unwrap();
    symlink(&long, bin.join("link")).and_then(|()| fs::write(bin.join("unlisted"), "")).unwrap();
    let manifest = json!({"labels": [{"name": "version", "value": "1.0+git"}],
        "pathWhitelist": ["/bin/app", "/bin/link", format!("/bin/{long}")],
        "app": {"exec": ["/bin/app", "-v"], "user": "/bin/app", "group": "staff",
            "workingDirectory": "/bin", "environment": [{"name": "A", "value": "b"}],
            "mountPoints": [{"name": "data", "path": "/data"}],
            "ports": [{"name": "dns", "protocol": "udp", "port": 53, "count": 2}]}});
    let plain = build(dir.path(), manifest);
    let store = Store::open(&dir.path().join("store")).unwrap();
    let images = store.import(&plain).unwrap();
    for program in ["gzip", "bzip2", "xz"] {
        let bytes = Command::new(program).args(["-1", "-c"]).arg(&plain).output().unwrap().stdout;
        let file = dir.path().join(program);
        fs::write(&file, &bytes).unwrap();
        assert_eq!(store.import(&file).unwrap(), images, "{program}");
        fs::write(&file, &bytes[..bytes.len() - 4]).unwrap();
        assert!(store.import(&file).is_err(), "truncated {program}");
    }
    let record = store.resolve("example.com/app:1.0_git").unwrap();
    let config: Value = serde_json::from_slice(&store.blobs.read(&images[0].id).unwrap()).unwrap();
    let expected = json!({"Entrypoint": ["/bin/app", "-v"], "User": "7:staff", "Env": ["A=b"],
        "WorkingDir": "/bin", "Volumes": {"/data": {}}, "ExposedPorts": {"53/udp": {}, "54/udp": {}}});
    assert_eq!(config["config"], expected);
    let bin = store.lower_dirs(&record)[0].join("bin");
    let file = bin.join("link").metadata().unwrap();
    assert_eq!((file.len(), file.nlink(), file.gid()), (4, 2, 8));
    assert!(!bin.join("unlisted").exists());
}

#[test]
fn an_image_that_cannot_run_is_refused_with_the_reason() {
    requirements::require!(Program("actool"));
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir.path().join("store")).unwrap();
    for (manifest, reason) in [
        (json!({"dependencies": [{"imageName": "example.com/base"}]}), "on \"example.com/base\""),
        (json!({"labels": [{"name": "os", "value": "freebsd"}]}), "is for freebsd/"),
        (json!({"app": {"user": "/gone", "group": "0"}}), "owner of /gone"),
    ] {
        let error = store.import(&build(dir.path(), manifest)).unwrap_err().to_string();
        assert!(error.starts_with("image archive app.aci: ") && error.contains(reason), "{error}");
    }
    assert!(store.list().is_empty());
}
