//! Pulls of container images, and which Pods may use the images on the node.
//!
//! Pods that need the same image with the same credentials share one pull. Access to an image that
//! is on the node follows upstream's rule since 1.35: an image that was pulled with a Secret is for
//! Pods with that Secret or with the same credentials; for all others the registry has to accept
//! theirs. Images from archives, and those that can be pulled without credentials, are for all
//! Pods.

use super::credential_provider::CredentialProviders;
use super::credentials::{self, PullCredential};
use super::peers;
use crate::config::ImageConfig;
use crate::events::Events;
use crate::metrics::measured;
use crate::pod::handle::PodHandle;
use crate::volume::watched_objects::WatchedObjects;
use client::{Client, Informer};
use futures::FutureExt;
use futures::future::{BoxFuture, Shared, WeakShared};
use k8s_openapi::api::core::v1::Node;
use parking_lot::Mutex;
use registry::Reference;
use runtime::{Image, NODE_PODS_ACCESSIBLE, Pull, Runtime};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The error is the message for the Pod's status.
type PullResult = Result<PulledImage, Arc<str>>;
type SharedPull = Shared<BoxFuture<'static, PullResult>>;

/// Pulls with an equal key are shared.
#[derive(PartialEq, Eq, Hash)]
struct PullKey {
    image: String,
    /// Whether other nodes may resolve the tag while the registry is unreachable.
    peers_resolve: bool,
    /// Fingerprints of the credentials.
    credentials: Vec<String>,
}

#[derive(Clone, Debug)]
pub(crate) struct PulledImage {
    pub(crate) image: Image,
    pub(crate) duration: Duration,
}

/// Pulls images for the Pods of a node.
pub(crate) struct ImagePuller {
    pub(crate) config: ImageConfig,
    pub(crate) node_name: String,
    pub(crate) client: Client,
    pub(crate) runtime: Arc<dyn Runtime>,
    /// All nodes, if this one may read them: sources of images beside the registry.
    pub(crate) nodes: Option<Informer<Node>>,
    pub(crate) objects: Arc<WatchedObjects>,
    pub(crate) events: Events,
    pub(crate) providers: CredentialProviders,
    pub(crate) running: RunningPulls,
}

/// Running pulls by key.
#[derive(Default)]
pub(crate) struct RunningPulls(Mutex<HashMap<PullKey, WeakShared<BoxFuture<'static, PullResult>>>>);

impl ImagePuller {
    /// Pulls an image for a Pod.
    pub(crate) async fn pull(
        self: &Arc<Self>,
        pod: &Arc<PodHandle>,
        image: &str,
        policy: &str,
    ) -> PullResult {
        let repository = Reference::parse(image).map_err(|error| error.to_string())?.name();
        let files = credentials::of_node(&self.config.credential_files);
        let mut credentials = self.pull_secrets(pod, &repository).await;
        credentials.extend(files.find(&repository).into_iter().map(|credential| PullCredential {
            credential,
            keys: vec![NODE_PODS_ACCESSIBLE.into()],
        }));
        credentials.extend(self.providers.find(&self.client, &pod.pod(), image).await);
        // The policy `Always` asks whether the registry still has the image.
        let peers_resolve = self.config.trusts_nodes && policy != "Always";
        let key = PullKey {
            image: image.to_owned(),
            peers_resolve,
            credentials: credentials.iter().map(|one| one.credential.fingerprint()).collect(),
        };
        let pull = Pull {
            image: image.to_owned(),
            hosts: registry::Hosts { dirs: self.config.hosts_dirs.clone() },
            mirrors: files,
            peers_resolve,
            ..Pull::default()
        };
        self.join_or_start(key, pull, credentials).await
    }

    async fn pull_secrets(&self, pod: &Arc<PodHandle>, repository: &str) -> Vec<PullCredential> {
        credentials::of_pod(&self.objects, &self.events, pod, repository).await
    }

    /// Keys that a Pod holds for images of a repository.
    pub(crate) async fn keys(&self, pod: &Arc<PodHandle>, repository: &str) -> Vec<String> {
        let credentials = self.pull_secrets(pod, repository).await;
        let keys = credentials.into_iter().flat_map(|credential| credential.keys);
        keys.chain([credentials::service_account_key(&pod.pod())]).collect()
    }

    /// Joins a running pull, or starts one. It is cancelled when no Pod waits for it any more.
    fn join_or_start(
        self: &Arc<Self>,
        key: PullKey,
        pull: Pull,
        credentials: Vec<PullCredential>,
    ) -> SharedPull {
        let mut running = self.running.0.lock();
        running.retain(|_, pull| pull.upgrade().is_some_and(|pull| pull.peek().is_none()));
        if let Some(pull) = running.get(&key).and_then(WeakShared::upgrade) {
            return pull;
        }
        let pull = self.clone().try_credentials(pull, credentials).boxed().shared();
        running.extend(pull.downgrade().map(|weak| (key, weak)));
        pull
    }

    /// Pulls with one credential after the other, as upstream's kubelet does; without any,
    /// anonymously.
    async fn try_credentials(
        self: Arc<Self>,
        pull: Pull,
        credentials: Vec<PullCredential>,
    ) -> PullResult {
        let start = Instant::now();
        let mut credentials: Vec<_> =
            credentials.into_iter().map(|one| (Some(one.credential), one.keys)).collect();
        if credentials.is_empty() {
            credentials.push((None, vec![NODE_PODS_ACCESSIBLE.to_owned()]));
        }
        let mut message = String::new();
        for (credential, keys) in credentials {
            let peers = match &self.nodes {
                Some(nodes) => {
                    let nodes = nodes.list();
                    peers::endpoints(
                        &self.config,
                        &self.node_name,
                        &nodes,
                        &pull.image,
                        credential.as_ref(),
                    )
                }
                None => Vec::new(),
            };
            let attempt = Pull { credential, keys, peers, ..pull.clone() };
            let error = match measured("pull_image", self.runtime.pull(attempt)).await {
                Ok(image) => return Ok(PulledImage { image, duration: start.elapsed() }),
                Err(error) => error,
            };
            message = stdx::chain(&error);
            // Other credentials do not help against an outage.
            if matches!(&error, runtime::Error::Pull { source, .. } if source.is_outage()) {
                break;
            }
        }
        Err(message.into())
    }
}
