//! Sequences of snapshot chunks: nothing may be written outside the directory, and an incomplete
//! snapshot must be rejected.

use fuzz::{Outcome, Target};
use prost::Message as _;
use proto::peer::{self as pb, snapshot_chunk::Part};

use crate::snapshot::Receiver;

pub(super) const TARGET: Target =
    Target { name: "snapshot-chunk", seeds, decode, found: &[], rounds: 300 };

fn data(file: &str, offset: u64, data: &'static str, last: bool) -> Part {
    let crc32c = crc32c::crc32c(data.as_bytes());
    Part::Data(pb::SnapshotData { file: file.to_owned(), offset, data: data.into(), crc32c, last })
}

/// Chunks with length prefixes.
fn seeds() -> Vec<Vec<u8>> {
    let parts = [
        data("CURRENT", 0, "one", false),
        data("CURRENT", 3, "two", true),
        data("sst/000007.sst", 0, "", true),
        Part::End(pb::SnapshotEnd { files: 2, bytes: 6 }),
    ];
    let mut all = Vec::new();
    for part in parts {
        let chunk = pb::SnapshotChunk { part: Some(part) };
        chunk.encode_length_delimited(&mut all).expect("a vector grows as needed");
    }
    vec![all]
}

fn decode(mut input: &[u8]) -> Outcome {
    let root = tempfile::tempdir().expect("a directory");
    let dir = root.path().join("here");
    let mut receiver = Receiver::create(dir.clone()).expect("the directory can be made");
    let outcome = loop {
        let Ok(chunk) = pb::SnapshotChunk::decode_length_delimited(&mut input) else {
            break Outcome::Refused;
        };
        match chunk.part {
            Some(Part::Data(data)) if receiver.write(&data).is_ok() => {}
            Some(Part::End(end)) => break Outcome::from(&receiver.finish(&end)),
            _ => break Outcome::Refused,
        }
    };
    let around: Vec<_> = std::fs::read_dir(&root).expect("a directory").flatten().collect();
    assert!(around.iter().all(|entry| entry.path() == dir), "written outside: {around:?}");
    outcome
}
