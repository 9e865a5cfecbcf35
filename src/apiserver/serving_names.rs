//! Publishes the [names in the serving certificates](controllers::serving_names) of this API server, and removes those
//! of masters that have left the store.

use anyhow::{Context, Result};
use client::Client;
use controllers::serving_names::{NAME, NAMESPACE};
use k8s_openapi::api::core::v1::ConfigMap;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use stdx::FailureLog;
use stdx::pki::Certificate;
use tokio::time::Instant;

/// Prefix of the keys of API servers with an embedded store member.
const MEMBER: &str = "member-";
/// Interval at which certificates and members are compared with what was published; both are local.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Interval at which the ConfigMap is repaired.
const RESYNC_INTERVAL: Duration = Duration::from_secs(600);
/// Attempts while a new cluster lacks the namespace, or other masters write too.
const ATTEMPTS: usize = 25;
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// This server's knowledge about the ConfigMap.
#[derive(PartialEq)]
struct View {
    key: String,
    names: String,
    /// Keys of all members; `None` with an external etcd.
    members: Option<Vec<String>>,
}

impl View {
    fn apply(&self, data: &mut BTreeMap<String, String>) {
        data.insert(self.key.clone(), self.names.clone());
        if let Some(members) = &self.members {
            data.retain(|key, _| !key.starts_with(MEMBER) || members.contains(key));
        }
    }
}

struct Publisher {
    server: Arc<server::Server>,
    store: Option<store::Handle>,
    client: Client,
    published: Option<(View, Instant)>,
}

/// Publishes in the background until the server stops.
pub(crate) fn start(server: Arc<server::Server>, store: Option<store::Handle>) {
    let client =
        Client::local(server.local("system:apiserver", &["system:masters"]), "kube-apiserver");
    let shutdown = server.shutdown.clone();
    let publisher = Publisher { server, store, client, published: None };
    stdx::task::spawn("serving-names", async move {
        shutdown.guard(Box::pin(publisher.run())).await;
    });
}

impl Publisher {
    async fn run(mut self) {
        let mut log = FailureLog::new(format!("writing ConfigMap {NAMESPACE}/{NAME}"));
        let mut failures = 0;
        loop {
            match self.publish().await {
                Ok(()) => {
                    failures = 0;
                    log.succeeded();
                }
                Err(error) if failures < ATTEMPTS && is_race(&error) => {
                    failures += 1;
                    tokio::time::sleep(RETRY_DELAY).await;
                    continue;
                }
                Err(error) => log.failed(format!("{error:#}")),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn publish(&mut self) -> Result<()> {
        if let Some((view, at)) = &self.published
            && at.elapsed() < RESYNC_INTERVAL
            && *view == self.view(false).await?
        {
            return Ok(());
        }
        let old = self.client.find::<ConfigMap>(NAMESPACE, NAME).await?;
        // After the ConfigMap, so that the members include every one that has written to it.
        let view = self.view(true).await?;
        let mut new = old.clone().unwrap_or_default();
        (new.metadata.namespace, new.metadata.name) = (Some(NAMESPACE.into()), Some(NAME.into()));
        view.apply(new.data.get_or_insert_default());
        match old {
            Some(old) if old == new => {}
            Some(_) => drop(self.client.update(&new).await?),
            None => drop(self.client.create(&new).await?),
        }
        self.published = Some((view, Instant::now()));
        Ok(())
    }

    async fn view(&self, linearizable: bool) -> Result<View> {
        let config = &self.server.config;
        let mut names = BTreeSet::new();
        for path in config.sni_certificates.iter().map(|one| &one.cert).chain([&config.tls.cert]) {
            let pem = std::fs::read(path).with_context(|| format!("reading {}", path.display()))?;
            let certificate = Certificate::from_pem(&pem)?;
            names.extend(certificate.ips.iter().map(ToString::to_string));
            names.extend(certificate.dns_names);
        }
        let names = Vec::from_iter(names).join(" ");
        let Some(store) = &self.store else {
            let key = format!("address-{}", config.advertise_address).replace(':', "_");
            return Ok(View { key, names, members: None });
        };
        let key = |id: u64| format!("{MEMBER}{id:x}");
        let members = store.member_list(linearizable).await?;
        let members = Some(members.iter().map(|member| key(member.id)).collect());
        Ok(View { key: key(store.id()), names, members })
    }
}

fn is_race(error: &anyhow::Error) -> bool {
    error.downcast_ref::<client::Error>().is_some_and(|error| matches!(error.code(), 404 | 409))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_of_removed_members_are_released() {
        let keys = ["address-10.0.0.1", "member-2", "member-3"];
        let mut data = BTreeMap::from(keys.map(|key| (key.to_owned(), "old".to_owned())));
        let members = Some(vec!["member-1".to_owned(), "member-2".to_owned()]);
        View { key: "member-1".into(), names: "a b".into(), members }.apply(&mut data);
        View { key: keys[0].into(), names: "c".into(), members: None }.apply(&mut data);
        let expected =
            serde_json::json!({"address-10.0.0.1": "c", "member-1": "a b", "member-2": "old"});
        assert_eq!(serde_json::json!(data), expected);
    }
}
