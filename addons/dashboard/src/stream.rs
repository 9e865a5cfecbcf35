//! `/gateway/stream`: all subscriptions of a tab on one WebSocket, since browsers open only six connections to a host.
//!
//! The page sends `{id, topic, …parameters}` and `{id, cancel: true}`. It gets `{id, data}`, `{id, error, retrying}`,
//! `{id, end: true}`, and `{}` as a heartbeat.

use crate::gateway::Gateway;
use crate::sink::Sink;
use crate::topics::Topics;
use crate::user::User;
use crate::websocket::{HEARTBEAT_INTERVAL, Socket};
use api::status::Status;
use futures::stream::{SplitSink, SplitStream};
use futures::{SinkExt, StreamExt};
use std::{collections::HashMap, sync::Arc, time::Duration};
use tokio::{sync::mpsc, time::timeout};
use tokio_tungstenite::tungstenite::Message;
use tokio_util::task::AbortOnDropHandle;

pub(crate) const PROTOCOL: &str = "trireme.dashboard.v1";
const MAX_SUBSCRIPTIONS: usize = 100;
/// Messages that wait for the page; further ones hold up their topics.
const QUEUE_LENGTH: usize = 8;
/// Time after which a page that reads nothing is disconnected.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(serde::Deserialize)]
struct Command {
    id: u64,
    #[serde(default)]
    topic: String,
    #[serde(default)]
    cancel: bool,
}

pub(crate) async fn serve(socket: Socket, gateway: Arc<Gateway>, user: User) {
    let (mut output, input) = socket.split();
    let (queue, queued) = mpsc::channel(QUEUE_LENGTH);
    tokio::select! {
        () = read(input, Topics::new(gateway, user), queue) => {}
        () = write(&mut output, queued) => {}
    }
    _ = timeout(HEARTBEAT_INTERVAL, output.close()).await;
}

async fn read(mut input: SplitStream<Socket>, topics: Topics, queue: mpsc::Sender<String>) {
    let mut running: HashMap<u64, AbortOnDropHandle<()>> = HashMap::new();
    while let Some(Ok(message)) = input.next().await {
        let Message::Text(text) = message else { continue };
        let Ok(command) = serde_json::from_str::<Command>(&text) else { return };
        running.retain(|id, task| *id != command.id && !task.is_finished());
        if command.cancel {
            continue;
        }
        let sink = Sink::new(command.id, queue.clone());
        let started = if running.len() < MAX_SUBSCRIPTIONS {
            topics.start(&command.topic, &text, sink.clone())
        } else {
            let message = format!("a tab can follow at most {MAX_SUBSCRIPTIONS} lists and logs");
            Err(Status::too_many_requests(&message, 1))
        };
        match started {
            Ok(topic) => {
                let task =
                    stdx::task::spawn("dashboard-topic", async { sink.finish(topic.await).await });
                running.insert(command.id, AbortOnDropHandle::new(task));
            }
            Err(status) => sink.finish(Err(status)).await,
        }
    }
}

async fn write(output: &mut SplitSink<Socket, Message>, mut queued: mpsc::Receiver<String>) {
    let heartbeat = |_| Some("{}".to_owned());
    while let Some(text) =
        timeout(HEARTBEAT_INTERVAL, queued.recv()).await.unwrap_or_else(heartbeat)
    {
        if !matches!(timeout(WRITE_TIMEOUT, output.send(Message::text(text))).await, Ok(Ok(()))) {
            return;
        }
    }
}
