//! Peer-to-peer distribution of images: other nodes as sources of blobs.
//!
//! ```text
//! manifest   registry, with the Pod's credentials: it decides whether the Pod may have the image
//! blobs      other nodes first, then the registry
//! ```
//!
//! A node requests blobs from nodes whose status lists the image, and from two *hubs*, which all
//! nodes choose alike by the image's name. When a hundred nodes pull an image at once, the hubs
//! download it from the registry and pass on the bytes as they arrive.
//!
//! Only with `--image-trust-nodes`, nodes with the image also resolve its tag while the registry is
//! unreachable, unless the pull policy is `Always`.
//!
//! A node serves manifests and blobs only to nodes that prove to have a credential with which the
//! image was pulled here. The proof is bound to both nodes, so that its receiver cannot use it with
//! a third one. Images that can be pulled without credentials need no proof. A proof lets its
//! receiver try passwords offline, so it too is sent only with that flag.

use crate::config::ImageConfig;
use crate::url_host;
use hmac::{Hmac, Mac};
use http::Uri;
use k8s_openapi::api::core::v1::Node;
use registry::hosts::{Identity, Tls};
use registry::{Credential, Endpoint, Reference, digest};
use sha2::Sha256;
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

/// Path of blobs at an agent's server.
pub(crate) const BLOBS_PATH: &str = "images/v2";
pub(crate) const PROOF_HEADER: &str = "x-trireme-image-proof";
/// Nodes with the image that are asked for its blobs.
const MAX_HOLDERS: usize = 3;
const MAX_HUBS: usize = 2;
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);

/// Proof for the node `to` that the node `from` has a credential.
pub(crate) fn proof(key: &str, from: &str, to: &str, repository: &str) -> String {
    hex::encode(mac(key, from, to, repository).finalize().into_bytes())
}

fn mac(key: &str, from: &str, to: &str, repository: &str) -> Hmac<Sha256> {
    let mut mac =
        Hmac::<Sha256>::new_from_slice(key.as_bytes()).expect("HMAC takes any key length");
    mac.update(format!("{from}\n{to}\n{repository}").as_bytes());
    mac
}

/// Verifies a proof against the keys of an image.
pub(crate) fn is_proven<'a>(
    proof: &str,
    mut keys: impl Iterator<Item = &'a String>,
    (from, to, repository): (&str, &str, &str),
) -> bool {
    let Ok(proof) = hex::decode(proof) else { return false };
    keys.any(|key| mac(key, from, to, repository).verify_slice(&proof).is_ok())
}

/// Nodes to request the blobs of an image from, the most promising ones first.
pub(super) fn endpoints(
    config: &ImageConfig,
    own_name: &str,
    nodes: &[Arc<Node>],
    image: &str,
    credential: Option<&Credential>,
) -> Vec<Endpoint> {
    let Some(kubeconfig) = &config.identity else { return Vec::new() };
    let Ok(reference) = Reference::parse(image) else { return Vec::new() };
    let identity = match identity(kubeconfig) {
        Ok(identity) => Arc::new(identity),
        Err(error) => {
            tracing::debug!(error, "images not pulled from other nodes: no client certificate");
            return Vec::new();
        }
    };
    let chosen = choose(nodes, &reference, own_name);
    let key = credential.filter(|_| config.trusts_nodes).map(runtime::image::credential_key);
    let endpoint = |node: &&Arc<Node>| {
        let name = node.metadata.name.as_deref()?;
        let url = format!("https://{}/{BLOBS_PATH}", address(node)?);
        let proof_header = key
            .as_ref()
            .map(|key| (PROOF_HEADER.to_owned(), proof(key, own_name, name, &reference.name())));
        Some(Endpoint {
            url: url.parse().ok()?,
            resolves: false,
            mirror: true,
            tls: Tls { cluster: Some(identity.clone()), ..Tls::default() },
            headers: proof_header.into_iter().collect(),
            dial_timeout: DIAL_TIMEOUT,
            direct: true,
        })
    };
    chosen.iter().filter_map(endpoint).collect()
}

/// Reads this node's client certificate. There is no cache, because the certificate is renewed.
fn identity(kubeconfig: &std::path::Path) -> Result<Identity, String> {
    let config = client::kubeconfig::load(kubeconfig).map_err(|error| stdx::chain(&error))?;
    let ca = config.tls.ca_pem().map_err(|error| stdx::chain(&error))?;
    let identity = config.tls.identity_pem().map_err(|error| stdx::chain(&error))?;
    let (cert, key) = identity.ok_or("the kubeconfig holds no certificate")?;
    Ok(Identity { ca, cert, key })
}

/// Chooses holders and hubs for an image.
fn choose<'a>(nodes: &'a [Arc<Node>], reference: &Reference, own: &str) -> Vec<&'a Arc<Node>> {
    let image = reference.to_string();
    let rank = |node: &Arc<Node>, salt: &str| {
        digest(format!("{salt}\n{}", node.metadata.name.as_deref().unwrap_or_default()).as_bytes())
    };
    let mut all: Vec<&Arc<Node>> = nodes.iter().filter(|node| is_ready(node)).collect();
    // All nodes rank the hubs alike. A hub asks only those before it, so that no two wait for each
    // other.
    all.sort_by_key(|node| Reverse(rank(node, &image)));
    let is_own = |node: &&Arc<Node>| node.metadata.name.as_deref() == Some(own);
    let hubs: Vec<_> =
        all.iter().copied().take(MAX_HUBS).take_while(|node| !is_own(node)).collect();
    let mut holders: Vec<_> =
        all.into_iter().filter(|node| !is_own(node) && has(node, &image)).collect();
    // Each node ranks the holders differently, which spreads the load.
    holders.sort_by_key(|node| rank(node, own));
    holders.truncate(MAX_HOLDERS);
    let more = hubs.into_iter().filter(|hub| !holders.iter().any(|one| Arc::ptr_eq(one, hub)));
    let more: Vec<_> = more.collect();
    holders.extend(more);
    holders
}

fn is_ready(node: &Node) -> bool {
    let conditions = node.status.as_ref().and_then(|status| status.conditions.as_ref());
    conditions.into_iter().flatten().any(|one| one.type_ == "Ready" && one.status == "True")
}

/// Whether a node's status lists an image.
fn has(node: &Node, image: &str) -> bool {
    let images = node.status.as_ref().and_then(|status| status.images.as_ref());
    let names = images.into_iter().flatten().flat_map(|one| one.names.iter().flatten());
    names.into_iter().any(|name| name == image)
}

/// Address and port of a node's HTTPS server.
fn address(node: &Node) -> Option<String> {
    let status = node.status.as_ref()?;
    let address = status.addresses.as_ref()?.iter().find(|one| one.type_ == "InternalIP")?;
    let port = status.daemon_endpoints.as_ref()?.kubelet_endpoint.as_ref()?.port;
    let host = format!("{}:{port}", url_host::bracketed(&address.address));
    host.parse::<Uri>().is_ok().then_some(host)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn node(name: &str, images: &[&str]) -> Arc<Node> {
        let node = json!({"metadata": {"name": name}, "status": {
            "conditions": [{"type": "Ready", "status": "True"}],
            "images": [{"names": images}]}});
        Arc::new(serde_json::from_value(node).unwrap())
    }

    #[test]
    fn holders_come_before_hubs_and_hubs_do_not_wait_for_each_other() {
        let image = Reference::parse("example.org/app:1").unwrap();
        let name = |node: &&Arc<Node>| node.metadata.name.clone().unwrap();
        let nodes: Vec<_> = (0..20).map(|at| node(&format!("n{at}"), &[])).collect();
        let all: Vec<Vec<String>> = (0..20)
            .map(|at| choose(&nodes, &image, &format!("n{at}")).iter().map(name).collect())
            .collect();
        let hubs = all.iter().max_by_key(|chosen| chosen.len()).unwrap();
        assert_eq!(hubs.len(), MAX_HUBS);
        for (at, chosen) in all.iter().enumerate() {
            let own = format!("n{at}");
            let before: Vec<_> = hubs.iter().take_while(|hub| **hub != own).cloned().collect();
            assert_eq!(*chosen, before, "{own}");
        }
        let mut nodes = nodes;
        nodes.push(node("holder", &["example.org/app:1"]));
        assert_eq!(name(&choose(&nodes, &image, "n3")[0]), "holder");
    }

    #[test]
    fn a_proof_is_valid_for_one_pair_of_nodes_and_one_repository() {
        let keys = ["credential:a".to_owned(), "credential:b".to_owned()];
        let proof = proof(&keys[1], "n1", "n2", "example.org/app");
        assert!(is_proven(&proof, keys.iter(), ("n1", "n2", "example.org/app")));
        for other in [
            ("n3", "n2", "example.org/app"),
            ("n1", "n3", "example.org/app"),
            ("n1", "n2", "example.org/other"),
        ] {
            assert!(!is_proven(&proof, keys.iter(), other), "{other:?}");
        }
        assert!(!is_proven(&proof, keys[..1].iter(), ("n1", "n2", "example.org/app")));
        assert!(!is_proven("", keys.iter(), ("n1", "n2", "example.org/app")));
    }

    #[test]
    fn proofs_of_credentials_go_only_to_trusted_nodes() {
        let dir = crate::testing::Dir::new("peers");
        let kubeconfig = json!({"current-context": "a",
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
        "clusters": [{"name": "a",
            "cluster": {"server": "https://127.0.0.1", "certificate-authority-data": "YQ=="}}],
        "users": [{"name": "a",
            "user": {"client-certificate-data": "YQ==", "client-key-data": "YQ=="}}]});
        let file = dir.path().join("kubeconfig");
        std::fs::write(&file, kubeconfig.to_string()).unwrap();
        let mut other = json!(*node("other", &[]));
        other["status"]["addresses"] = json!([{"type": "InternalIP", "address": "127.0.0.1"}]);
        other["status"]["daemonEndpoints"] = json!({"kubeletEndpoint": {"Port": 1}});
        let nodes = [Arc::new(serde_json::from_value(other).unwrap())];
        let proofs = |config: &ImageConfig| {
            endpoints(config, "own", &nodes, "a.test/app", Some(&Credential::default()))[0]
                .headers
                .len()
        };
        let config = ImageConfig { identity: Some(file), ..ImageConfig::new(dir.path()) };
        assert_eq!(proofs(&config), 0);
        assert_eq!(proofs(&ImageConfig { trusts_nodes: true, ..config }), 1);
    }
}
