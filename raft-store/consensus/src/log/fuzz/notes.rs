//! The notes beside the entries in the log's database.

use std::sync::{Arc, LazyLock};

use futures::FutureExt;
use fuzz::{Outcome, Target};
use parking_lot::Mutex;
use prost::Message as _;

use crate::{
    log::{
        records::{Batch, Records},
        rocksdb::RocksDisk,
    },
    types::Vote,
    wire,
};

pub(crate) const TARGET: Target = Target {
    name: "log-notes",
    seeds,
    decode,
    // A purged position with the highest possible index.
    found: &[b"\x02\0\0\0\0\0\0\0\x01\xff\xff\xff\xff\xff\xff\xff\xff"],
    rounds: 1000,
};

/// Notes that are read when a log is opened. The first byte of an input selects one.
const NAMES: [&str; 3] = ["vote", "committed", "purged"];

/// A log without entries.
static LOG: LazyLock<Mutex<Records>> = LazyLock::new(|| {
    let dir = tempfile::tempdir().expect("a directory");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    let reserve = crate::Reserve::default();
    let opening = RocksDisk::open(dir.path(), &reserve);
    let disk = runtime.expect("a runtime").block_on(opening).expect("a new database opens");
    // Open files outlive their names.
    dir.close().expect("the directory exists");
    Mutex::new(Records::new(Arc::new(disk)))
});

fn seeds() -> Vec<Vec<u8>> {
    let vote = wire::vote(&Vote::new_committed(7, 1)).encode_to_vec();
    let position: Vec<u8> = [7_u64.to_be_bytes(), 300_u64.to_be_bytes()].concat();
    let with = |first: u8, rest: &[u8]| [&[first], rest].concat();
    vec![with(0, &vote), with(1, &position), with(2, &position)]
}

fn decode(input: &[u8]) -> Outcome {
    let Some((first, value)) = input.split_first() else { return Outcome::Refused };
    let name = NAMES[usize::from(*first) % NAMES.len()];
    let log = LOG.lock();
    let write = |value: &[u8]| {
        let mut batch = Batch::default();
        batch.note(name, value);
        let written = log.write(&batch, false).now_or_never().expect("RocksDB blocks");
        written.expect("the database can be written");
    };
    write(value);
    let saved = log.load();
    write(&seeds()[usize::from(*first) % NAMES.len()][1..]);
    Outcome::from(&saved)
}
