//! The table of kinds against the files of this folder, the facts registry and the documentation.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use serde_json::json;

use super::*;
use crate::{facts::registry, table::table, warnings};

fn src() -> PathBuf {
    // Read when the test runs: the build may come from a checkout in another folder.
    let manifest = std::env::var("CARGO_MANIFEST_DIR").expect("cargo sets the crate's folder");
    Path::new(&manifest).join("src")
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("a folder");
    entries.map(|entry| entry.expect("an entry").path()).collect()
}

#[test]
fn every_file_is_in_the_table() {
    let folder = src().join("kinds");
    let text = fs::read_to_string(folder.join("mod.rs")).expect("the table of kinds");
    let mut count = 0;
    for group in entries(&folder).iter().filter(|path| path.is_dir()) {
        let kinds = entries(group).into_iter().filter(|path| path.extension().is_some());
        for kind in kinds.filter(|path| !path.ends_with("mod.rs")) {
            let name =
                |path: &Path| path.file_stem().expect("a name").to_string_lossy().into_owned();
            let row = format!("    {}::{}::$item,\n", name(group), name(&kind));
            assert!(text.contains(&row), "{} has no row in built_in_kinds", kind.display());
            count += 1;
        }
    }
    assert_eq!(count, KINDS.len());
}

#[test]
fn every_row_is_a_different_kind_of_the_registry() {
    let mut seen = BTreeSet::new();
    for definition in KINDS {
        let kind = (definition.group.as_ref(), definition.kind.as_ref());
        assert!(registry().kinds().any(|(gvk, _)| (gvk.group, gvk.kind) == kind), "{kind:?}");
        assert!(seen.insert(kind), "{kind:?} has two rows");
    }
}

#[test]
fn every_kind_fills_the_columns_of_its_table() {
    let now = "2026-01-01T01:00:00Z".parse().expect("a time");
    for resource in registry().resources() {
        let rows = table(resource, &[json!({"metadata": {"name": "x"}})], now);
        let count = rows["rows"][0]["cells"].as_array().map_or(0, Vec::len);
        assert!(count >= resource.columns.len(), "{}: {count} cells", resource.kind);
    }
}

#[test]
fn fields_with_an_effect_get_no_warning() {
    let service = Gvk { group: "", version: "v1", kind: "Service" };
    let ranges = json!({"spec": {"loadBalancerSourceRanges": ["10.0.0.0/8"]}});
    assert!(warnings::object(service, &ranges, None).is_empty());

    let pod = Gvk { group: "", version: "v1", kind: "Pod" };
    let claims = json!({"spec": {"resourceClaims": [{"name": "gpu"}]}});
    assert!(warnings::object(pod, &claims, None).is_empty());
}

#[test]
fn shared_code_imports_no_kinds() {
    let mut folders = vec![src().join("shared")];
    let mut count = 0;
    while let Some(folder) = folders.pop() {
        for path in entries(&folder) {
            if path.is_dir() {
                folders.push(path);
                continue;
            }
            let text = fs::read_to_string(&path).expect("a file");
            assert!(!text.contains("kinds::"), "{} imports kinds", path.display());
            count += 1;
        }
    }
    assert!(count > 30, "{count} files");
}
