//! Fuzz targets of this crate: one file and one row for each decoder of data from disks and the
//! network. `make fuzz TARGET=name` runs one of them for long.
//!
//! Protobuf and HTTP are decoded by libraries; the targets cover what the store does with their
//! output.

mod auth_token_flag;
mod bbolt;
mod certificates;
mod dump;
mod gateway_frames;
mod gateway_json;
mod gateway_stream;
mod jwt;
mod jwt_keys;
mod peer_request;
mod records;
mod request;
mod revision_key;
mod simple_token;
mod snapshot_checksum;
mod watch;

use std::fs;

use fuzz::Target;
use tempfile::{NamedTempFile, TempPath};

const TARGETS: &[Target] = &[
    bbolt::TARGET,
    certificates::TARGET,
    dump::TARGET,
    gateway_frames::TARGET,
    gateway_json::TARGET,
    gateway_stream::TARGET,
    jwt::TARGET,
    jwt_keys::TARGET,
    peer_request::TARGET,
    records::TARGET,
    request::TARGET,
    revision_key::TARGET,
    simple_token::TARGET,
    snapshot_checksum::TARGET,
    auth_token_flag::TARGET,
    watch::TARGET,
];

/// `make fuzz` selects this test by its name.
#[test]
fn decoders_refuse_invalid_input() {
    fuzz::run(TARGETS);
}

/// A temporary file, deleted on drop.
struct File(TempPath);

impl File {
    fn new(name: &str) -> Self {
        Self(NamedTempFile::with_suffix(name).expect("a file").into_temp_path())
    }

    fn with(name: &str, content: &[u8]) -> Self {
        let file = Self::new(name);
        fs::write(&file.0, content).expect("write");
        file
    }

    fn text(&self) -> &str {
        self.0.to_str().expect("a UTF-8 path")
    }
}
