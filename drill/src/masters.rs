//! Clients of the API servers, one for each, so that the drill's own requests avoid the hosts of its faults.

use crate::error::{Error, Result, retry};
use crate::target::Topology;
use client::watch::{Event, Start};
use client::{Client, Config, Kind, List, ListOptions, Selection};
use http::Method;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;
use std::{sync::Arc, time::Duration};
use tokio::sync::watch;

pub(crate) const RECONNECT_DELAY: Duration = Duration::from_millis(50);

#[derive(Clone)]
pub(crate) struct Masters {
    /// Clients by host; a single one without a host if only a common address is known.
    pub clients: Arc<Vec<(Option<String>, Client)>>,
    current: watch::Sender<usize>,
}

/// Client of a single server.
pub(crate) fn client_at(config: &Config, url: &str) -> Result<Client> {
    let server = url.parse().map_err(|error| Error::Refused(format!("{url}: {error}")))?;
    Ok(Client::remote(Config {
        servers: vec![server],
        user_agent: "trireme-drill".into(),
        ..config.clone()
    })?)
}

pub(crate) fn full_name(meta: &ObjectMeta) -> String {
    [&meta.namespace, &meta.name].map(|part| part.as_deref().unwrap_or_default()).join("/")
}

/// Creates an object unless it exists.
pub(crate) async fn create(client: &Client, path: &str, object: &Value) -> Result<()> {
    match client.request(Method::POST, path, Some(object)).await {
        Err(error) if !error.is_already_exists() => Err(error.into()),
        _ => Ok(()),
    }
}

impl Masters {
    pub(crate) fn new(config: &Config, topology: &Topology) -> Result<Self> {
        let mut clients = Vec::new();
        for host in topology.hosts.iter().filter(|host| host.is_healthy) {
            if let Some(url) = &host.api_url {
                clients.push((Some(host.name.clone()), client_at(config, url)?));
            }
        }
        if clients.is_empty() {
            clients.push((None, Client::remote(config.clone())?));
        }
        Ok(Self { clients: Arc::new(clients), current: watch::Sender::new(0) })
    }

    pub(crate) fn client(&self) -> &Client {
        &self.clients[*self.current.borrow()].1
    }

    /// Moves requests and watches away from these hosts.
    pub(crate) fn avoid(&self, hosts: &[String]) {
        let is_spared = |at: &usize| !self.clients[*at].0.iter().any(|host| hosts.contains(host));
        let current = *self.current.borrow();
        if !is_spared(&current) {
            self.current.send_replace((0..self.clients.len()).find(is_spared).unwrap_or(current));
        }
    }

    pub(crate) async fn list<K: Kind>(&self, namespace: &str, labels: &str) -> Result<List<K>> {
        let options = ListOptions::labels(labels);
        retry(&format!("listing {}", K::URL_PATH_SEGMENT), || {
            self.client().list(namespace, &options)
        })
        .await
    }

    pub(crate) async fn create(&self, path: &str, object: &Value) -> Result<()> {
        retry(&format!("POST {path}"), || create(self.client(), path, object)).await
    }

    /// Reports every version of the objects after a revision; returns when that has become impossible. An informer
    /// would list again, and hide the versions that it missed.
    pub(crate) async fn follow<K: Kind>(
        &self,
        namespace: &str,
        mut revision: String,
        mut seen: impl FnMut(&K),
    ) {
        let selection = Selection { namespace: namespace.to_owned(), ..Selection::default() };
        let mut moves = self.current.subscribe();
        loop {
            let stream = async {
                let mut watch =
                    self.client().watch::<K>(&selection, &Start::After(revision.clone())).await?;
                while let Some(event) = watch.next().await {
                    revision = match event? {
                        Event::Added(object) | Event::Modified(object) | Event::Deleted(object) => {
                            seen(&object);
                            object.metadata().resource_version.clone().unwrap_or_default()
                        }
                        Event::Bookmark { revision, .. } => revision,
                    };
                }
                Ok(())
            };
            tokio::select! {
                _ = moves.changed() => {}
                ended = stream => if ended == Err(Error::Expired) { return },
            }
            tokio::time::sleep(RECONNECT_DELAY).await;
        }
    }
}
