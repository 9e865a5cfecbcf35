//! Files don't import each other in circles: what two files share belongs in a third, lower one.
//!
//! Every path that begins with `crate::` or `super::` counts, in a `use` declaration or in code. Paths in comments and
//! tests don't, nor those between a module and its own submodules. A name that is re-exported counts for the module
//! that the path names.
//!
//! The API server has a stricter rule too: its top-level modules, each with all its files, form no cycle.

use std::collections::{BTreeMap, BTreeSet};
use tidy::{File, assert_none, files};

/// Modules that may be part of a cycle; their imports are not followed. The list only shrinks.
const RECURSIVE: &[&str] = &[
    // A schema has rules, which are compiled against the schema.
    "apiserver/api/src::schema::node",
    // A program evaluates variables, which are programs.
    "apiserver/cel/src::program",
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

/// Text without comment lines and test modules.
fn product_code(text: &str) -> String {
    let (mut code, mut previous, mut lines) = (String::new(), "", text.lines());
    while let Some(line) = lines.next() {
        if previous == "#[cfg(test)]" && line.contains("mod ") && line.ends_with('{') {
            lines.find(|line| *line == "}");
        } else if !line.trim_start().starts_with("//") {
            code.extend([line, "\n"]);
        }
        previous = line;
    }
    code
}

/// Paths into the file's own crate.
fn own_paths(file: &File) -> Vec<String> {
    let code = product_code(&file.text);
    let is_in_path = |c: char| c.is_alphanumeric() || matches!(c, '_' | ':');
    let starts = code.match_indices("crate::").chain(code.match_indices("super::"));
    let trees =
        starts.filter(|(at, _)| !code[..*at].ends_with(is_in_path)).filter_map(|(at, _)| {
            let mut depth = 0;
            code[at..]
                .split(|c| {
                    let is_inside = depth > 0 || c == '{' || is_in_path(c);
                    depth += i32::from(c == '{') - i32::from(c == '}');
                    !is_inside
                })
                .next()
        });
    trees.flat_map(paths).collect()
}

/// The innermost module that a path in the module `from` names.
fn resolve(from: &str, path: &str, modules: &BTreeSet<String>) -> Option<String> {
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
        let all = own_paths(file).into_iter().filter_map(|path| resolve(&from, &path, &modules));
        let others = all.filter(|to| !contains(&from, to) && !contains(to, &from)).collect();
        Some((from, others))
    };
    files.iter().filter(|file| !file.is_test()).filter_map(imports).collect()
}

/// Imports between the top-level modules of a crate, also through re-exports of its root.
fn top_level_graph(files: &[File], directory: &str) -> Graph {
    let root =
        files.iter().find(|file| file.path == format!("{directory}/lib.rs")).expect("a library");
    let code = product_code(&root.text);
    let exports: Vec<String> = code
        .split("use ")
        .skip(1)
        .filter_map(|rest| rest.split(';').next())
        .flat_map(paths)
        .collect();
    let modules = files.iter().filter_map(module).collect();
    let top = |module: &str| module.split("::").nth(1).map(str::to_owned);
    let exporter = |path: &str| {
        let name = path.split("::").find(|part| !matches!(*part, "crate" | "super"))?;
        let export = exports.iter().find(|export| export.ends_with(&format!("::{name}")))?;
        export.split("::").find(|part| !matches!(*part, "crate" | "self")).map(str::to_owned)
    };
    let mut graph = Graph::new();
    for file in files.iter().filter(|file| file.path.starts_with(directory) && !file.is_test()) {
        let from = module(file).expect("a source file");
        let Some(own) = top(&from) else { continue };
        let target =
            |path: String| top(&resolve(&from, &path, &modules)?).or_else(|| exporter(&path));
        let others = own_paths(file).into_iter().filter_map(target).filter(|to| *to != own);
        graph.entry(own.clone()).or_default().extend(others);
    }
    graph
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

#[test]
fn the_modules_of_the_api_server_are_layered() {
    let graph = top_level_graph(&files(".rs"), "apiserver/server/src");
    assert_none("modules of the API server in import cycles", &in_cycles(&graph));
    // Without a cycle, neither can import the state or anything that holds it.
    assert!(graph["state"].contains("admission") && graph["state"].contains("strategy"));
}

#[test]
fn paths_in_code_count_but_not_those_in_comments_and_tests() {
    let text = "/// [`crate::doc`]\npub use crate::a::A;\nfn f() { super::super::b::g(my_crate::X) }\n\
                #[cfg(test)]\nmod tests {\n    use crate::test;\n}\ntype T = Vec<crate::c::C>;";
    let file = File { path: "src/x/y.rs".into(), text: text.into() };
    assert_eq!(own_paths(&file), ["crate::a::A", "crate::c::C", "super::super::b::g"]);
}

#[test]
fn cycles_of_top_level_modules_are_found_through_submodules_and_exports() {
    let files = [
        ("src/lib.rs", "pub use server::Server;"),
        ("src/server.rs", "use crate::admission::Chain;"),
        ("src/admission/mod.rs", ""),
        ("src/admission/plugin.rs", "fn f(_: &crate::Server) {}"),
    ];
    let files = files.map(|(path, text)| File { path: path.into(), text: text.into() });
    assert_eq!(in_cycles(&top_level_graph(&files, "src")), ["admission", "server"]);
}
