//! Publishes the CA certificate of the API server as the ConfigMap `kube-root-ca.crt` in every
//! namespace, for Pods to verify the API server.

use super::serviceaccount::is_active;
use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key},
    error::{Context, Error},
    watch::Watch,
};
use k8s_openapi::{
    api::core::v1::{ConfigMap, Namespace},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use std::{collections::BTreeMap, sync::Arc};

const NAME: &str = "kube-root-ca.crt";
const ENTRY: &str = "ca.crt";
const DESCRIPTION: &str = "kubernetes.io/description";
const TEXT: &str = "Contains a CA bundle that can be used to verify the kube-apiserver when using \
    internal endpoints such as the internal service IP or kubernetes.default.svc. No other usage \
    is guaranteed across distributions of Kubernetes clusters.";

/// Its keys are names of namespaces.
pub(crate) const DEF: Controller = Controller {
    name: "root-ca-certificate-publisher-controller",
    component: "root-ca-certificate-publisher",
    account: Some("root-ca-cert-publisher"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.primary::<Namespace>();
    watch.changes::<ConfigMap>(|_, old, new| {
        let is_published = |map: &&ConfigMap| map.metadata.name.as_deref() == Some(NAME);
        // A new ConfigMap was created by this controller, or is checked after its next change.
        let Some(map) = old.filter(is_published) else { return Vec::new() };
        let namespace = new.unwrap_or(map).metadata.namespace.as_deref().unwrap_or_default();
        vec![Key::new("", namespace)]
    });
}

#[derive(Debug, PartialEq)]
enum Change {
    Create(ConfigMap),
    Update(ConfigMap),
}

fn plan(namespace: &str, current: Option<&ConfigMap>, pem: &str) -> Option<Change> {
    let data: BTreeMap<String, String> = [(ENTRY.to_owned(), pem.to_owned())].into();
    let annotations: BTreeMap<String, String> = [(DESCRIPTION.to_owned(), TEXT.to_owned())].into();
    let Some(current) = current else {
        let metadata = ObjectMeta {
            name: Some(NAME.into()),
            namespace: Some(namespace.into()),
            annotations: Some(annotations),
            ..ObjectMeta::default()
        };
        return Some(Change::Create(ConfigMap {
            metadata,
            data: Some(data),
            ..ConfigMap::default()
        }));
    };
    let description = current.metadata.annotations.as_ref().and_then(|all| all.get(DESCRIPTION));
    let same = current.data.as_ref() == Some(&data) && current.binary_data.is_none();
    if same && description.map(String::as_str) == Some(TEXT) {
        return None;
    }
    let mut new = current.clone();
    new.data = Some(data);
    new.binary_data = None;
    new.metadata.annotations.get_or_insert_default().extend(annotations);
    Some(Change::Update(new))
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let Some(namespace) = ctx.cache::<Namespace>().get("", &key.name) else {
        return Ok(Action::AwaitChange);
    };
    if !is_active(&namespace) || ctx.config.root_ca_pem.is_empty() {
        return Ok(Action::AwaitChange);
    }
    let current = ctx.cache::<ConfigMap>().get(&key.name, NAME);
    match plan(&key.name, current.as_deref(), &ctx.config.root_ca_pem) {
        None => {}
        Some(Change::Create(map)) => match ctx.create(&key, &map).await {
            Err(error) if error.is_already_exists() || error.is_namespace_terminating() => {}
            made => {
                made.ignore_not_found("publish the CA certificate")?;
            }
        },
        Some(Change::Update(map)) => {
            ctx.update(&key, &map).await?;
        }
    }
    Ok(Action::AwaitChange)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_changes_of_the_data_are_reverted_and_labels_kept() {
        let Some(Change::Create(mut map)) = plan("ns", None, "PEM") else { panic!("missing") };
        assert_eq!(plan("ns", Some(&map), "PEM"), None);
        map.metadata.labels = Some([("l".to_owned(), "1".to_owned())].into());
        map.data.as_mut().expect("data").insert("more".into(), "x".into());
        let Some(Change::Update(fixed)) = plan("ns", Some(&map), "PEM") else { panic!("changed") };
        assert_eq!(fixed.data.as_ref().map(BTreeMap::len), Some(1));
        assert_eq!(fixed.metadata.labels.as_ref().map(BTreeMap::len), Some(1));
    }
}
