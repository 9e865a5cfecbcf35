//! Audit webhook: events go as an `EventList` to the server that a kubeconfig names.

use async_trait::async_trait;
use bytes::Bytes;
use rand::RngExt;
use std::time::Duration;

use super::backend::{Record, Sink};
use super::config::WebhookConfig;
use crate::backend::webhook::Webhook as Client;

/// Timeout of one attempt.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Attempts to deliver a batch.
const ATTEMPTS: usize = 5;
/// Growth of the delay between attempts.
const BACKOFF_FACTOR: f64 = 1.5;

pub(crate) struct Webhook {
    client: Client,
    initial_backoff: Duration,
}

impl Webhook {
    pub(crate) fn new(config: &WebhookConfig) -> Result<Self, String> {
        let client = Client::load(&config.config_file, TIMEOUT);
        let client = client.map_err(|error| stdx::chain(&error))?;
        Ok(Self { client, initial_backoff: config.initial_backoff })
    }

    async fn send(&self, body: Bytes) -> Result<(), String> {
        self.client.post(body).await.map(drop).map_err(|error| error.to_string())
    }
}

#[async_trait]
impl Sink for Webhook {
    fn plugin(&self) -> &'static str {
        "webhook"
    }

    fn is_concurrent(&self) -> bool {
        true
    }

    async fn write(&self, records: &[Record]) -> Result<(), String> {
        let items: Vec<&str> = records.iter().map(|record| &*record.json).collect();
        let head = r#"{"kind":"EventList","apiVersion":"audit.k8s.io/v1","metadata":{},"items":["#;
        let body = Bytes::from(format!("{head}{}]}}", items.join(",")));
        let mut delay = self.initial_backoff;
        for _ in 1..ATTEMPTS {
            match self.send(body.clone()).await {
                Ok(()) => return Ok(()),
                Err(error) => tracing::debug!(error, "audit webhook failed, retrying"),
            }
            let jitter = rand::rng().random_range(1.0..1.2);
            tokio::time::sleep(delay.mul_f64(jitter)).await;
            delay = delay.mul_f64(BACKOFF_FACTOR);
        }
        self.send(body).await
    }
}
