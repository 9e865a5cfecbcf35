//! Maintains `kube-public/cluster-info`: a kubeconfig without user, with the cluster's authority
//! and the API servers.
//!
//! A ConfigMap without the annotation [`MANAGED`] belongs to the cluster's administrator, for
//! example to name a load balancer, and is left alone.

use super::{CLUSTER_INFO, KUBECONFIG, NAMESPACE, cluster_info_key};
use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key, copy},
    error::{Context, Error},
    watch::Watch,
};
use k8s_openapi::{
    api::{core::v1::ConfigMap, discovery::v1::EndpointSlice},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use std::sync::Arc;

/// Annotation of a ConfigMap that this controller maintains.
const MANAGED: &str = "trireme.dev/managed";
/// Namespace and name of the API servers' EndpointSlice.
const API_SERVERS: (&str, &str) = ("default", "kubernetes");

/// The only key is `kube-public/cluster-info`.
pub(crate) const DEF: Controller = Controller {
    name: "cluster-info-controller",
    component: "cluster-info",
    account: None,
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.maps::<ConfigMap>(|_, map| {
        let key = Key::of(map);
        (key == cluster_info_key()).then_some(key).into_iter().collect()
    });
    watch.maps::<EndpointSlice>(|_, slice| {
        let is_api_server = Key::of(slice) == Key::new(API_SERVERS.0, API_SERVERS.1);
        is_api_server.then(cluster_info_key).into_iter().collect()
    });
}

/// URLs of the API servers, sorted.
fn servers(slice: &EndpointSlice) -> Vec<String> {
    let port = slice.ports.iter().flatten().find_map(|port| port.port).unwrap_or(443);
    let url = |address: &String| {
        if address.contains(':') {
            format!("https://[{address}]:{port}")
        } else {
            format!("https://{address}:{port}")
        }
    };
    let mut urls: Vec<String> = slice
        .endpoints
        .iter()
        .flatten()
        .flat_map(|endpoint| &endpoint.addresses)
        .map(url)
        .collect();
    urls.sort();
    urls
}

fn plan(current: Option<&Arc<ConfigMap>>, kubeconfig: String) -> Option<ConfigMap> {
    let Some(current) = current else {
        let metadata = ObjectMeta {
            namespace: Some(NAMESPACE.into()),
            name: Some(CLUSTER_INFO.into()),
            annotations: Some([(MANAGED.into(), "true".into())].into()),
            ..ObjectMeta::default()
        };
        let data = Some([(KUBECONFIG.into(), kubeconfig)].into());
        return Some(ConfigMap { metadata, data, ..ConfigMap::default() });
    };
    let annotations = current.metadata.annotations.as_ref();
    let is_managed = annotations.is_some_and(|all| all.contains_key(MANAGED));
    let written = current.data.as_ref().and_then(|data| data.get(KUBECONFIG));
    if !is_managed || written == Some(&kubeconfig) {
        return None;
    }
    let mut map = copy(current);
    map.data.get_or_insert_default().insert(KUBECONFIG.into(), kubeconfig);
    Some(map)
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let slice = ctx.cache::<EndpointSlice>().get(API_SERVERS.0, API_SERVERS.1);
    let servers = slice.map(|slice| servers(&slice)).unwrap_or_default();
    if servers.is_empty() || ctx.config.root_ca_pem.is_empty() {
        return Ok(Action::AwaitChange);
    }
    let kubeconfig = client::kubeconfig::cluster_info(&servers, &ctx.config.root_ca_pem);
    let current = ctx.cache::<ConfigMap>().get(NAMESPACE, CLUSTER_INFO);
    match plan(current.as_ref(), kubeconfig) {
        None => {}
        Some(map) if current.is_some() => {
            ctx.update(&key, &map).await?;
        }
        Some(map) => {
            ctx.create(&key, &map).await.context("create cluster-info")?;
        }
    }
    Ok(Action::AwaitChange)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::object;
    use serde_json::json;

    #[test]
    fn the_servers_are_the_endpoints() {
        let slice: EndpointSlice = object(json!({"addressType": "IPv4", "ports": [{"port": 6443}],
            "endpoints": [{"addresses": ["10.0.0.2"]}, {"addresses": ["10.0.0.1"]}]}));
        assert_eq!(servers(&slice), ["https://10.0.0.1:6443", "https://10.0.0.2:6443"]);
    }

    #[test]
    fn an_unmanaged_config_map_is_left_alone() {
        let made = plan(None, "a".into()).expect("it was missing");
        let made = Arc::new(made);
        assert_eq!(plan(Some(&made), "a".into()), None);
        let changed = plan(Some(&made), "b".into()).expect("the servers changed");
        assert_eq!(changed.data.expect("data")["kubeconfig"], "b");
        let mut foreign = copy(&made);
        foreign.metadata.annotations = None;
        assert_eq!(plan(Some(&Arc::new(foreign)), "b".into()), None);
    }
}
