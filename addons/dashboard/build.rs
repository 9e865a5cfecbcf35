//! Lists the files of `web/` for `src/assets.rs`, which embeds them.

use std::io;
use std::path::{Path, PathBuf};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=web");
    let mut files = Vec::new();
    collect(Path::new("web"), &mut files)?;
    files.sort();
    let row = |file: &String| {
        let name = &file["web/".len()..];
        format!(
            "({name:?}, include_bytes!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/\", {file:?}))),\n"
        )
    };
    let rows: String = files.iter().map(row).collect();
    let out = PathBuf::from(std::env::var_os("OUT_DIR").expect("Cargo sets OUT_DIR"));
    std::fs::write(out.join("web.rs"), format!("&[{rows}]"))
}

fn collect(dir: &Path, files: &mut Vec<String>) -> io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        let name = path.to_string_lossy();
        if name.contains("/.") || name.ends_with("/node_modules") || name.ends_with(".ts") {
            continue;
        }
        match path.is_dir() {
            true => collect(&path, files)?,
            false => files.push(name.into_owned()),
        }
    }
    Ok(())
}
