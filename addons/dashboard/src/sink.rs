//! Output of one subscription.

use api::status::Status;
use serde::Serialize;
use serde_json::json;
use tokio::sync::mpsc;

#[derive(Clone)]
pub(crate) struct Sink {
    id: u64,
    queue: mpsc::Sender<String>,
}

impl Sink {
    pub(crate) fn new(id: u64, queue: mpsc::Sender<String>) -> Self {
        Self { id, queue }
    }

    /// Waits while the page is behind.
    pub(crate) async fn send(&self, data: &impl Serialize) {
        match serde_json::to_string(data) {
            Ok(data) => self.push(format!(r#"{{"id":{},"data":{data}}}"#, self.id)).await,
            Err(error) => self.retrying(&Status::internal(&error.to_string())).await,
        }
    }

    /// Reports a failure that the next data ends.
    pub(crate) async fn retrying(&self, status: &Status) {
        let message = json!({"id": self.id, "error": status.to_value(), "retrying": true});
        self.push(message.to_string()).await;
    }

    /// Sends the last message.
    pub(crate) async fn finish(self, result: Result<(), Status>) {
        let message = match result {
            Ok(()) => json!({"id": self.id, "end": true}),
            Err(status) => json!({"id": self.id, "error": status.to_value(), "retrying": false}),
        };
        self.push(message.to_string()).await;
    }

    async fn push(&self, message: String) {
        // The queue closes with the socket, which cancels the topic.
        _ = self.queue.send(message).await;
    }
}
