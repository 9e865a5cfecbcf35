//! Results of the verbs, before their encoding.

use api::status::Status;
use bytes::Bytes;
use serde_json::Value;
use stdx::serve::Body;

/// Result of a verb.
pub(crate) enum Payload {
    /// Stored object.
    Stored {
        value: Bytes,
        revision: i64,
    },
    Object(Value),
    List(List),
    Status(Box<Status>),
    /// Streamed body.
    Stream(Body),
}

/// List of stored objects.
#[derive(Default)]
pub(crate) struct List {
    /// Stored bytes with revisions.
    pub items: Vec<(Bytes, i64)>,
    /// Storage keys, one for each item.
    pub keys: Vec<Bytes>,
    /// `metadata.resourceVersion`
    pub revision: i64,
    /// `metadata.continue`
    pub continue_token: String,
    /// `metadata.remainingItemCount`
    pub remaining: Option<usize>,
}

/// Result of a verb with its HTTP status.
pub(crate) struct Answer {
    pub code: u16,
    pub payload: Payload,
}

impl Answer {
    pub(crate) fn object(value: Value) -> Self {
        Self { code: 200, payload: Payload::Object(value) }
    }

    pub(crate) fn stored(value: Bytes, revision: i64) -> Self {
        Self { code: 200, payload: Payload::Stored { value, revision } }
    }

    pub(crate) fn code(mut self, code: u16) -> Self {
        self.code = code;
        self
    }
}
