//! The notes beside the entries in the log.

use std::{io, sync::Arc};

use futures::{FutureExt, future::BoxFuture};
use fuzz::{Outcome, Target};
use prost::Message as _;

use crate::{LogDisk, Visit, Write, log::records::Records, types::Vote, wire};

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

/// A log in memory that has only this key and value.
#[derive(Debug)]
struct OneNote(String, Vec<u8>);

impl LogDisk for OneNote {
    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        Ok((key == self.0.as_bytes()).then(|| self.1.clone()))
    }

    fn last(&self, _: &[u8]) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
        Ok(None)
    }

    fn visit(&self, _: &[u8], _: &[u8], _: Visit<'_>) -> io::Result<()> {
        Ok(())
    }

    fn write<'a>(&'a self, _: &'a [Write], _: bool) -> BoxFuture<'a, io::Result<()>> {
        async { Err(io::ErrorKind::ReadOnlyFilesystem.into()) }.boxed()
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let vote = wire::vote(&Vote::new_committed(7, 1)).encode_to_vec();
    let position: Vec<u8> = [7_u64.to_be_bytes(), 300_u64.to_be_bytes()].concat();
    let with = |first: u8, rest: &[u8]| [&[first], rest].concat();
    vec![with(0, &vote), with(1, &position), with(2, &position)]
}

fn decode(input: &[u8]) -> Outcome {
    let Some((first, value)) = input.split_first() else { return Outcome::Refused };
    let name = NAMES[usize::from(*first) % NAMES.len()];
    Outcome::from(&Records::new(Arc::new(OneNote(format!("m{name}"), value.to_vec()))).load())
}
