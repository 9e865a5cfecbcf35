//! The facts registry: built-in types and resources as data.
//!
//! `facts-gen` generates `facts.json.gz` from published data: types with protobuf numbers, OpenAPI, discovery, table
//! columns; see `make facts`. The file is parsed on first use.
//!
//! The registry has the stable kinds that the API server serves, and the kinds of `meta.k8s.io`.

mod encoding;
mod names;
pub mod raw;
mod registry;
mod resource;
mod types;

#[cfg(test)]
mod tests;

use std::{io::Read, sync::OnceLock};

pub use self::{
    encoding::zero,
    names::intern,
    registry::Registry,
    resource::{Column, Gvk, Resource, Subresource, split_api_version},
    types::{
        Embed, Field, List, ListType, Map, Member, Name, Node, Omit, Scalar, Shortcuts, Struct, Ty,
        Type, TypeId, Types, Unknown,
    },
};

pub(crate) use self::encoding::{
    always_encoded, complete_fields, complete_struct, is_always_encoded, is_empty,
    is_encoded_as_it_is,
};

static FACTS: &[u8] = include_bytes!("facts.json.gz");

static REGISTRY: OnceLock<Registry> = OnceLock::new();

/// The registry of built-in types and resources, parsed on first use.
pub fn registry() -> &'static Registry {
    REGISTRY.get_or_init(|| {
        let text: &'static str = Box::leak(inflate(FACTS).into_boxed_str());
        let raw = serde_json::from_str(text).expect("facts-gen writes a valid file");
        raw::build(raw)
    })
}

/// Decompresses an embedded text file.
pub(crate) fn inflate(gz: &[u8]) -> String {
    let mut text = String::new();
    flate2::read::GzDecoder::new(gz)
        .read_to_string(&mut text)
        .expect("an embedded file is valid gzip and UTF-8");
    text
}
