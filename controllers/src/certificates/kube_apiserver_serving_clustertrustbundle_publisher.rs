//! Publishes the authority of the API server as the only ClusterTrustBundle of the signer
//! `kubernetes.io/kube-apiserver-serving`.

use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key, copy},
    error::{Context, Error},
    watch::Watch,
};
use k8s_openapi::api::certificates::v1::ClusterTrustBundle;
use sha2::{Digest, Sha256};
use std::{collections::HashSet, sync::Arc};
use stdx::pki::{Certificate, split};

const SIGNER: &str = "kubernetes.io/kube-apiserver-serving";

pub(crate) const DEF: Controller = Controller {
    name: "kube-apiserver-serving-clustertrustbundle-publisher-controller",
    component: "kube-apiserver-serving-clustertrustbundle-publisher",
    account: Some("kube-apiserver-serving-clustertrustbundle-publisher"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.at_start(Key::default());
    watch.maps::<ClusterTrustBundle>(|_, one| Vec::from_iter(is_ours(one).then(Key::default)));
}

fn is_ours(bundle: &ClusterTrustBundle) -> bool {
    bundle.spec.signer_name.as_deref() == Some(SIGNER)
}

/// The certificates that a valid bundle may have: authorities, each once.
fn anchors(pem: &str) -> String {
    let mut seen = HashSet::new();
    let is_authority =
        |pem: &str| Certificate::from_pem(pem.as_bytes()).is_ok_and(|one| one.is_authority);
    split(pem).into_iter().filter(|one| is_authority(one) && seen.insert(one.clone())).collect()
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let pem = anchors(&ctx.config.root_ca_pem);
    if pem.is_empty() {
        return Ok(Action::AwaitChange);
    }
    let name = format!("{}:{}", SIGNER.replace('/', ":"), hex::encode(&Sha256::digest(&pem)[..12]));
    let bundles = ctx.cache::<ClusterTrustBundle>();
    let current = bundles.get("", &name);
    let mut wanted = current.as_ref().map(copy).unwrap_or_default();
    wanted.metadata.name = Some(name);
    wanted.spec.signer_name = Some(SIGNER.into());
    wanted.spec.trust_bundle = pem;
    match current {
        None => drop(ctx.create(&key, &wanted).await.context("publish the trust bundle")?),
        Some(current) if current.spec != wanted.spec => drop(ctx.update(&key, &wanted).await?),
        Some(_) => {}
    }
    for other in bundles.list() {
        if is_ours(&other) && other.metadata.name != wanted.metadata.name {
            ctx.delete(&key, &*other).await.context("delete an outdated trust bundle")?;
        }
    }
    Ok(Action::AwaitChange)
}

#[cfg(test)]
mod tests {
    use super::*;
    use stdx::pki::{Authority, CertSpec};

    #[test]
    fn duplicates_and_leaf_certificates_are_left_out() {
        let authority = Authority::create("ca").unwrap();
        let (ca, leaf) = (authority.cert_pem(), authority.issue(&CertSpec::default()).unwrap());
        assert_eq!(anchors(&[&leaf.cert_pem, ca, ca].concat()), ca);
    }
}
