//! The file with the acknowledged position.

use std::fs;

use fuzz::{Outcome, Target};
use tempfile::NamedTempFile;

use crate::{log::acknowledged::Acknowledged, types::LogId};

pub(crate) const TARGET: Target =
    Target { name: "acknowledged", seeds, decode, found: &[], rounds: 1000 };

fn seeds() -> Vec<Vec<u8>> {
    let path = NamedTempFile::new().expect("a file").into_temp_path();
    let mut file = Acknowledged::open(&path).expect("an empty file can be opened");
    let mut seeds = Vec::new();
    for index in [5, 9] {
        file.raise(LogId::new_term_index(3, index)).expect("the file can be written");
        seeds.push(fs::read(&path).expect("the file is there"));
    }
    seeds
}

/// Positions come from intact slots only, so there are no others than those written.
fn decode(input: &[u8]) -> Outcome {
    let path = NamedTempFile::new().expect("a file").into_temp_path();
    fs::write(&path, input).expect("the file can be written");
    let position = Acknowledged::open(&path).expect("no file is refused").position();
    if let Some(position) = position {
        assert!([5, 9].contains(&position.index), "{position}");
    }
    Outcome::from(&position)
}
