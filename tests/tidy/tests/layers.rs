//! Dependencies between crates: the table of ARCHITECTURE.md as data.

use serde_json::Value;
use std::collections::BTreeMap;
use std::process::Command;
use tidy::{assert_none, root};

/// Workspace crates and the workspace crates that each may import.
const MAY_IMPORT: &[(&str, &[&str])] = &[
    ("stdx", &[]),
    ("base2histogram", &[]),
    ("chrono-tz", &[]),
    ("rocksdb-cpp", &[]),
    ("fuzz", &[]),
    ("requirements", &[]),
    ("proto", &["stdx"]),
    ("consensus", &["stdx", "proto"]),
    ("store", &["stdx", "proto", "consensus"]),
    ("cel", &["stdx"]),
    ("api", &["stdx", "cel"]),
    ("client", &["stdx", "api"]),
    ("server", &["stdx", "cel", "api", "client", "proto", "store", "flows-api"]),
    ("controllers", &["stdx", "api", "client"]),
    ("scheduler", &["stdx", "api", "client", "dra"]),
    ("cri", &[]),
    ("csi", &["stdx"]),
    ("devices", &["stdx", "csi"]),
    ("registry", &["stdx"]),
    ("runtime", &["stdx", "cri", "registry"]),
    ("network", &["stdx"]),
    ("proxy", &["stdx", "api", "client", "nftables"]),
    (
        "agent",
        &["stdx", "api", "client", "csi", "devices", "registry", "runtime", "network", "flows"],
    ),
    ("nftables", &["stdx"]),
    ("policy", &["stdx", "api", "client", "nftables"]),
    ("flows-api", &[]),
    ("flows", &["stdx", "nftables", "flows-api"]),
    ("announcer", &["stdx"]),
    ("cloud", &["stdx", "api", "client", "controllers", "announcer"]),
    ("drill", &["stdx", "proto", "api", "client", "nftables"]),
    ("backup", &["stdx", "proto", "store", "api", "client"]),
    ("dra", &["api", "client"]),
    ("dashboard", &["stdx", "api", "client", "scheduler", "backup", "drill", "flows-api"]),
    ("metrics", &["stdx", "api", "client"]),
    ("dns", &["stdx", "api", "client"]),
];
/// Crates that may import any other.
const UNRESTRICTED: &[&str] =
    &["trireme", "facts-gen", "harness", "simulation", "suite", "tidy", "bench", "floor"];
/// Libraries that a crate must not link, as it does no I/O.
const PURE: &[(&str, &[&str])] = &[("api", &["tokio", "hyper", "rocksdb", "tonic"])];
/// Heavy libraries and the crates that may link them.
const OWNERS: &[(&str, &[&str])] = &[
    ("rocksdb", &["consensus", "store"]),
    ("openraft", &["consensus"]),
    ("rtnetlink", &["network", "trireme", "proxy"]),
];

/// Workspace crates with the names of their dependencies, without build and dev dependencies.
fn dependencies() -> BTreeMap<String, Vec<String>> {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".into());
    let output = Command::new(cargo)
        .args(["metadata", "--no-deps", "--format-version=1", "--offline"])
        .current_dir(root())
        .output()
        .expect("cargo runs");
    let metadata: Value = serde_json::from_slice(&output.stdout).expect("cargo metadata is JSON");
    let packages = metadata["packages"].as_array().expect("packages");
    let name = |value: &Value| value["name"].as_str().unwrap_or_default().to_owned();
    packages
        .iter()
        .map(|package| {
            let all = package["dependencies"].as_array().into_iter().flatten();
            (name(package), all.filter(|one| one["kind"].is_null()).map(name).collect())
        })
        .collect()
}

#[test]
fn crates_import_only_allowed_crates() {
    let all = dependencies();
    let mut violations = Vec::new();
    for (name, dependencies) in &all {
        if UNRESTRICTED.contains(&name.as_str()) {
            continue;
        }
        let Some((_, allowed)) = MAY_IMPORT.iter().find(|(known, _)| known == name) else {
            violations.push(format!("{name} has no row in MAY_IMPORT"));
            continue;
        };
        for dependency in dependencies.iter().filter(|one| all.contains_key(*one)) {
            if !allowed.contains(&dependency.as_str()) {
                violations.push(format!("{name} must not import {dependency}"));
            }
        }
        let pure = PURE.iter().find(|(known, _)| known == name).map_or(&[][..], |row| row.1);
        for dependency in dependencies.iter().filter(|one| pure.contains(&one.as_str())) {
            violations.push(format!("{name} must not link {dependency}"));
        }
    }
    assert_none("layers", &violations);
}

#[test]
fn heavy_libraries_are_linked_by_their_owners_alone() {
    let mut violations = Vec::new();
    for (name, dependencies) in dependencies() {
        for (library, owners) in OWNERS {
            if dependencies.iter().any(|one| one == library) && !owners.contains(&name.as_str()) {
                violations.push(format!("{name} uses {library}, which belongs to {owners:?}"));
            }
        }
    }
    assert_none("owners", &violations);
}
