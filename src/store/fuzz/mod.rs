//! Fuzz targets for the text that `trireme store` parses, one file and row each. `make fuzz TARGET=name` runs a
//! single one.

mod command_line;
mod config_file;
mod duration;
mod listen_url;
mod members;

use fuzz::Target;

const TARGETS: &[Target] = &[
    command_line::TARGET,
    config_file::TARGET,
    duration::TARGET,
    listen_url::TARGET,
    members::TARGET,
];

#[test]
fn decoders_refuse_invalid_input() {
    fuzz::run(TARGETS);
}

/// Converts texts to bytes.
fn texts(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}
