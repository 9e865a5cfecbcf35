//! Registration tables: every file of a plug-in directory has its row.

use std::collections::BTreeSet;
use tidy::{assert_none, files};

/// A table and the directory whose files it registers.
struct Table {
    /// Name of the constant.
    name: &'static str,
    /// File with the constant.
    rows: &'static str,
    /// Directory with a file for each row.
    directory: &'static str,
    /// Files there that have no row.
    other: &'static [&'static str],
}

/// All checked tables.
const TABLES: &[Table] = &[
    Table {
        name: "REGISTRY",
        rows: "scheduler/src/plugins/mod.rs",
        directory: "scheduler/src/plugins",
        other: &["mod", "tests"],
    },
    Table {
        name: "PLUGINS",
        rows: "apiserver/server/src/admission/mod.rs",
        directory: "apiserver/server/src/admission",
        other: &[
            "conditions",
            "configuration",
            "expressions",
            "lookup",
            "matching",
            "mod",
            "plugin",
            "resources",
            "tests",
        ],
    },
    Table {
        name: "PLUGINS",
        rows: "addons/dns/src/plugins/mod.rs",
        directory: "addons/dns/src/plugins",
        other: &["mod"],
    },
    Table {
        name: "NEMESES",
        rows: "tests/harness/src/nemeses/mod.rs",
        directory: "tests/harness/src/nemeses",
        other: &["mod"],
    },
    Table {
        name: "INVARIANTS",
        rows: "tests/simulation/src/invariants/mod.rs",
        directory: "tests/simulation/src/invariants",
        other: &["mod"],
    },
    Table {
        name: "TARGETS",
        rows: "raft-store/consensus/src/fuzz/mod.rs",
        directory: "raft-store/consensus/src/fuzz",
        other: &["mod"],
    },
    Table {
        name: "TARGETS",
        rows: "raft-store/store/src/fuzz/mod.rs",
        directory: "raft-store/store/src/fuzz",
        other: &["mod"],
    },
    Table {
        name: "TARGETS",
        rows: "src/store/fuzz/mod.rs",
        directory: "src/store/fuzz",
        other: &["mod"],
    },
];

#[test]
fn every_file_has_its_row() {
    let mut violations = Vec::new();
    for table in TABLES {
        let all = files(".rs");
        let rows = all.iter().find(|file| file.path == table.rows);
        let rows = rows.unwrap_or_else(|| panic!("{} is missing", table.rows));
        let found = rows.text.split_once(&format!("const {}: ", table.name));
        let (_, rows) = found.unwrap_or_else(|| panic!("no table {}", table.name));
        let modules: BTreeSet<&str> = all
            .iter()
            .filter_map(|file| file.path.strip_prefix(table.directory)?.strip_prefix('/'))
            .filter(|name| !name.contains('/'))
            .filter_map(|name| name.strip_suffix(".rs"))
            .filter(|name| !table.other.contains(name))
            .collect();
        for module in modules {
            if !rows.contains(&format!("{module}::")) {
                violations
                    .push(format!("{}/{module}.rs has no row in {}", table.directory, table.rows));
            }
        }
    }
    assert_none("tables", &violations);
}

/// File with the table of controllers.
const MANAGER: &str = "controllers/src/manager.rs";

/// Module path of a file below `controllers/src`: `apps/daemonset/mod.rs` is `apps::daemonset`.
fn module(path: &str) -> String {
    let path = path.strip_suffix(".rs").unwrap_or(path);
    path.strip_suffix("/mod").unwrap_or(path).replace('/', "::")
}

#[test]
fn every_controller_has_its_row() {
    let all = files(".rs");
    let manager = all.iter().find(|file| file.path == MANAGER).expect("a manager");
    let (_, table) = manager.text.split_once("CONTROLLERS: &[").expect("a table CONTROLLERS");
    let (table, _) = table.split_once("];").expect("the end of the table");
    let rows: BTreeSet<String> = table
        .lines()
        .filter_map(|line| line.trim().strip_prefix('&')?.strip_suffix("::DEF,"))
        .map(str::to_owned)
        .collect();
    let controllers: BTreeSet<String> = all
        .iter()
        .filter(|file| file.text.contains("const DEF: Controller ="))
        .filter_map(|file| file.path.strip_prefix("controllers/src/"))
        .map(module)
        .collect();
    assert!(controllers.len() > 20, "too few controllers found: {controllers:?}");
    let without = controllers.difference(&rows);
    let mut violations: Vec<String> =
        without.map(|one| format!("{one} has a DEF but no row in {MANAGER}")).collect();
    let empty = rows.difference(&controllers);
    violations
        .extend(empty.map(|one| format!("the row {one} of {MANAGER} has no file with a DEF")));
    assert_none("controllers", &violations);
}
