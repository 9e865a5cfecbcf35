//! Generates the data files that the `api` crate embeds.
//!
//! `facts-gen DATA OUT` joins the types and table columns in `DATA` with the discovery and OpenAPI documents in `OUT`,
//! the folder of `api::facts`, and writes the registry there. The same input gives the same file. `data/README.md`
//! describes the input.

mod resources;
mod source;
mod types;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use api::facts::raw::File;

fn main() -> Result<()> {
    let mut args = std::env::args_os().skip(1).map(PathBuf::from);
    let usage = "usage: facts-gen DATA OUT";
    let (data, out) = (args.next().context(usage)?, args.next().context(usage)?);
    generate(&data, &out)
}

/// Writes the files of `out` from those of `data`.
fn generate(data: &Path, out: &Path) -> Result<()> {
    source::import(data, out)?;
    let source = source::Source::read(data, out)?;
    let types = types::build(&source)?;
    let resources = resources::build(&source, &types)?;
    let kinds = types::kinds(&source, &types)?;
    let file = File { types: types.nodes, kinds, resources };
    source::write(out, "facts.json.gz", &serde_json::to_vec(&file)?)
}
