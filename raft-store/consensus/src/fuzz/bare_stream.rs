//! Frames of a bare stream.

use bytes::BytesMut;
use fuzz::{Outcome, Target};
use proto::peer::ForwardResponse;
use tokio_util::codec::{Decoder as _, Encoder as _};

use crate::net::bare::Frames;

pub(super) const TARGET: Target =
    Target { name: "bare_stream", seeds, decode, found: &[], rounds: 3000 };

fn seeds() -> Vec<Vec<u8>> {
    let response = ForwardResponse { id: 7, answer: "a response".into(), ..Default::default() };
    let mut frames = BytesMut::new();
    for message in [None, Some(response), None, Some(ForwardResponse::default())] {
        Frames::new().encode(message, &mut frames).expect("a small message");
    }
    vec![frames.into()]
}

fn decode(input: &[u8]) -> Outcome {
    let (mut frames, mut input) = (Frames::<ForwardResponse>::new(), BytesMut::from(input));
    let messages = std::iter::from_fn(|| frames.decode_eof(&mut input).transpose());
    Outcome::from(&messages.collect::<Result<Vec<_>, _>>())
}
