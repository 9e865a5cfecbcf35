//! Fuzz targets for layers, image configurations and archives. Each checks that no file outside of
//! its target directory changes, and that images have their layers in the store.

use super::tests::{Item, oci_layout, store_with_image, tar_of};
use super::{Store, digest, unpack};
use crate::mounts::remove_tree;
use crate::testing::in_sandbox;
use fuzz::{Outcome, Target};
use serde_json::json;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use tar::{Builder, Header};

/// The only directory that an input may change, in the sandbox.
const TARGET: &str = "/sandbox/target";
/// Size of a tar header.
const BLOCK_BYTES: usize = 512;
/// Maximum length of a name in a tar header.
const MAX_NAME_BYTES: usize = 100;
/// Layers with an entry in each line: type, name, and content or link target. In this form most
/// mutations change a name.
const LAYERS: &[&str] = &[
    "d etc -\nf etc/a 1\nh b etc/a\nf etc/.wh..wh..opq -\nf .wh...a -\nf .wh..b -",
    "l up ..\nf up/app.tar 1\nd up/layers -\nf up/.wh.store -\nh a up/app.tar",
    "d sandbox -\nl a /sandbox\nf a/app.tar 1\nl b /sandbox/app.tar\nh c b\nf b 1\nd a -",
];

const TARGETS: &[Target] = &[
    Target {
        name: "layer-names",
        seeds: || LAYERS.iter().map(|text| text.as_bytes().to_vec()).collect(),
        decode: |input| unpack_layer(&layer_of(&String::from_utf8_lossy(input))),
        found: &[b"f .wh... -"],
        rounds: 500,
    },
    Target {
        name: "layer",
        seeds: || LAYERS.iter().map(|text| layer_of(text)).collect(),
        decode: |input| unpack_layer(&with_checksums(input)),
        found: &[],
        rounds: 300,
    },
    Target {
        name: "image-config",
        seeds: || vec![config().into_bytes()],
        decode: |input| import(&archive_of(input)),
        found: &[br#"{"rootfs":{"diff_ids":["../../store"]}}"#],
        rounds: 150,
    },
    Target {
        name: "image-archive",
        seeds: || vec![archive_of(config().as_bytes()), oci_archive()],
        decode: |input| import(&with_checksums(input)),
        found: &[],
        rounds: 150,
    },
];

#[test]
fn decoders_refuse_invalid_input() {
    in_sandbox(|dir| {
        store_with_image(dir);
        fuzz::run(TARGETS);
    });
}

fn layer_of(text: &str) -> Vec<u8> {
    let lines = text.lines().filter(|line| line.len() <= MAX_NAME_BYTES);
    let items = lines.filter_map(|line| match line.split(' ').collect::<Vec<_>>()[..] {
        ["d", name, _] => Some(Item::Dir(name, 0o711)),
        ["f", name, content] => Some(Item::File(name, content)),
        ["h", name, to] => Some(Item::Hard(name, to)),
        ["l", name, to] => Some(Item::Symlink(name, to)),
        _ => None,
    });
    tar_of(&items.take(100).collect::<Vec<_>>())
}

/// Corrects the checksums of tar headers, which would reject nearly all mutations.
fn with_checksums(input: &[u8]) -> Vec<u8> {
    let mut tar = input.to_vec();
    for block in tar.as_chunks_mut::<BLOCK_BYTES>().0 {
        let mut header = Header::from_byte_slice(block).clone();
        if header.as_gnu().is_some() {
            header.set_cksum();
            *block = *header.as_bytes();
        }
    }
    tar
}

fn config() -> String {
    let rootfs = json!({"diff_ids": [digest(&layer_of(LAYERS[0]))]});
    json!({"config": {"User": "1:2", "Cmd": ["sh"]}, "rootfs": rootfs}).to_string()
}

fn archive_of(config: &[u8]) -> Vec<u8> {
    tar_of(&[
        Item::File("manifest.json", r#"[{"Config":"c","RepoTags":["a:1"],"Layers":["d/link"]}]"#),
        Item::File("c", &String::from_utf8_lossy(config)),
        Item::Symlink("d/link", "../layer"),
        Item::File("layer", &String::from_utf8_lossy(&layer_of(LAYERS[0]))),
    ])
}

fn oci_archive() -> Vec<u8> {
    oci_layout(Path::new("/layout"), "a:1", &layer_of(LAYERS[1]));
    let mut tar = Builder::new(Vec::new());
    tar.mode(tar::HeaderMode::Deterministic);
    tar.append_dir_all(".", "/layout").unwrap();
    tar.into_inner().unwrap()
}

fn unpack_layer(layer: &[u8]) -> Outcome {
    confined(|target| {
        let implied = unpack::layer(layer, target);
        let lower = [PathBuf::from("/sandbox")];
        Outcome::from(&implied.and_then(|implied| unpack::inherit(target, &implied, &lower)))
    })
}

fn import(archive: &[u8]) -> Outcome {
    confined(|target| {
        let (store, file) = (Store::open(target).unwrap(), target.join("input.tar"));
        fs::write(&file, archive).unwrap();
        let imported = store.import(&file);
        for image in store.list() {
            for layer in store.lower_dirs(&store.resolve(&image.id).unwrap()) {
                assert_eq!(layer.canonicalize().unwrap().parent().unwrap(), store.layers());
            }
            store.remove(&image.id).unwrap();
        }
        Outcome::from(&imported)
    })
}

/// Runs a decoder with an empty target directory, and checks that it changes nothing else.
fn confined(decode: impl FnOnce(&Path) -> Outcome) -> Outcome {
    let target = Path::new(TARGET);
    fs::create_dir(target).unwrap();
    let before = files_outside();
    let outcome = decode(target);
    assert_eq!(files_outside(), before);
    remove_tree(target).unwrap();
    outcome
}

/// Attributes and content of everything in the sandbox except the target directory.
fn files_outside() -> BTreeMap<PathBuf, (String, Option<Vec<u8>>)> {
    let (mut found, mut paths) = (BTreeMap::new(), vec![PathBuf::from("/")]);
    while let Some(path) = paths.pop() {
        if path == Path::new(TARGET) || path == Path::new("/proc") {
            continue;
        }
        let meta = path.symlink_metadata().unwrap();
        if meta.is_dir() {
            paths.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
        }
        let changed = (meta.ctime(), meta.ctime_nsec());
        let attributes = (meta.ino(), meta.mode(), meta.uid(), meta.gid(), meta.nlink(), changed);
        let content = meta.is_file().then(|| fs::read(&path).unwrap());
        found.insert(path, (format!("{attributes:?}"), content));
    }
    found
}
