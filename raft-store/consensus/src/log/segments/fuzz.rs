//! Fuzz target: the body of a frame, and the same bytes as a whole segment.

use std::sync::Arc;

use fuzz::{Outcome, Target};

use super::{
    frame::{self, Content, Frame, HEADER_BYTES},
    index::{Index, Segment},
};
use crate::Write;

pub(crate) const TARGET: Target =
    Target { name: "log-segment", seeds, decode, found: &[], rounds: 1000 };

fn seeds() -> Vec<Vec<u8>> {
    let writes = [
        Write::Put(b"l00000001".into(), b"entry".into()),
        Write::Put(b"mvote".into(), b"7".into()),
        Write::Delete(b"l00000002".into()),
        Write::DeleteRange(b"l".into(), b"l00000002".into()),
    ];
    vec![frame::encode([7; 4], 4, 1, &writes).expect("the writes are small")]
}

/// The changes are decoded whatever the checksums say, which would refuse nearly every input.
fn decode(input: &[u8]) -> Outcome {
    if let Some(content) = Content::decode(&[&[7; 4], input].concat()) {
        assert_eq!(content.frames.len(), 1, "no seed has a second frame");
    }
    if input.len() < HEADER_BYTES + frame::EMPTY_BODY_BYTES {
        return Outcome::Refused;
    }
    let file = tempfile::tempfile().expect("a file");
    let segment = Arc::new(Segment { number: 1, file });
    Outcome::from(&Index::default().apply(&segment, &Frame::encoded(4, input)))
}
