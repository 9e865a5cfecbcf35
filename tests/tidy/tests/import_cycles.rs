//! Files don't import each other in circles: what two files share belongs in a third, lower one.
//!
//! Only `use` declarations at the top level count, and none between a module and its own submodules.

use std::collections::{BTreeMap, BTreeSet};
use tidy::{File, assert_none, files};

/// Modules that may be part of a cycle; their imports are not followed. The list only shrinks.
const RECURSIVE: &[&str] = &[
    // A schema has rules, which are compiled against the schema.
    "apiserver/api/src::schema::node",
    // A program evaluates variables, which are programs.
    "apiserver/cel/src::program",
    // The server owns its parts and passes itself to them with each request.
    "apiserver/server/src::server",
    // A kind has a strategy and a converter, whose methods take the kind.
    "apiserver/server/src::kind",
    // The agent's context owns the CSI drivers, whose tasks hold the context.
    "node/agent/src::ctx",
];

/// Imported modules by module.
type Graph = BTreeMap<String, BTreeSet<String>>;

/// Module of a file, such as `scheduler/src::plugins::node_name`.
fn module(file: &File) -> Option<String> {
    let (directory, path) = file.path.strip_suffix(".rs")?.split_once("src/")?;
    let parts = path.split('/').filter(|part| !matches!(*part, "mod" | "lib" | "main"));
    Some(parts.fold(format!("{directory}src"), |module, part| format!("{module}::{part}")))
}

/// Paths of a use tree: `a::{b, c}` has `a::b` and `a::c`.
fn paths(tree: &str) -> Vec<String> {
    let (mut prefixes, mut paths) = (Vec::new(), Vec::new());
    for piece in tree.split_inclusive(['{', ',', '}']) {
        let name = piece.trim_end_matches(['{', ',', '}']).split_whitespace().next();
        if piece.ends_with('{') {
            prefixes.push(name.unwrap_or_default());
            continue;
        }
        paths.extend(name.map(|name| prefixes.concat() + name));
        if piece.ends_with('}') {
            prefixes.pop();
        }
    }
    paths
}

/// The innermost module that a path in the module `from` names; `None` for other crates.
fn resolve(from: &str, path: &str, modules: &BTreeSet<String>) -> Option<String> {
    if !path.starts_with("crate::") && !path.starts_with("super::") {
        return None;
    }
    let mut parts: Vec<&str> = from.split("::").collect();
    for part in path.split("::") {
        match part {
            "crate" => parts.truncate(1),
            "super" => parts.truncate(parts.len() - 1),
            _ => parts.push(part),
        }
    }
    (1..=parts.len()).rev().map(|end| parts[..end].join("::")).find(|name| modules.contains(name))
}

fn graph(files: &[File]) -> Graph {
    let modules = files.iter().filter_map(module).collect();
    let contains =
        |outer: &str, inner: &str| format!("{inner}::").starts_with(&format!("{outer}::"));
    let imports = |file: &File| {
        let from = module(file)?;
        let trees = file.text.split("\nuse ").skip(1).filter_map(|rest| rest.split(';').next());
        let all = trees.flat_map(paths).filter_map(|path| resolve(&from, &path, &modules));
        let others = all.filter(|to| !contains(&from, to) && !contains(to, &from)).collect();
        Some((from, others))
    };
    files.iter().filter(|file| !file.is_test()).filter_map(imports).collect()
}

/// Modules that import themselves through others.
fn in_cycles(graph: &Graph) -> Vec<String> {
    let reaches_itself = |start: &&String| {
        let (mut seen, mut open) = (BTreeSet::new(), vec![*start]);
        while let Some(module) = open.pop() {
            open.extend(graph.get(module).into_iter().flatten().filter(|next| seen.insert(*next)));
        }
        seen.contains(start)
    };
    graph.keys().filter(reaches_itself).cloned().collect()
}

#[test]
fn files_do_not_import_each_other() {
    let mut graph = graph(&files(".rs"));
    let cyclic = in_cycles(&graph);
    for module in RECURSIVE {
        assert!(cyclic.iter().any(|one| one == module), "remove {module} from RECURSIVE");
        graph.remove(*module);
    }
    assert_none("modules in import cycles", &in_cycles(&graph));
}

#[test]
fn cycles_are_found_through_nested_and_relative_paths() {
    let files = [
        ("src/a.rs", "\nuse crate::{\n    b::{c::C, other as _},\n    e,\n};"),
        ("src/b/c.rs", "\nuse super::d::D;"),
        ("src/b/d.rs", "\nuse crate::a;"),
        ("src/e.rs", "\nuse a::A;"),
    ];
    let files = files.map(|(path, text)| File { path: path.into(), text: text.into() });
    assert_eq!(in_cycles(&graph(&files)), ["src::a", "src::b::c", "src::b::d"]);
}
