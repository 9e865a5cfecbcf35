//! Signs the kubeconfig in `cluster-info` with every bootstrap token for signing. A joining machine
//! with such a token can verify the cluster's authority.

use super::{CLUSTER_INFO, KUBECONFIG, NAMESPACE, cluster_info_key, is_token, record};
use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key, copy},
    error::Error,
    watch::Watch,
};
use api::bootstrap_token::{Record, SIGNATURE_PREFIX, SIGNING};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The only key is `kube-public/cluster-info`.
pub(crate) const DEF: Controller = Controller {
    name: "bootstrap-signer-controller",
    component: "bootstrap-signer",
    account: Some("bootstrap-signer"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.maps::<ConfigMap>(|_, map| {
        let key = Key::of(map);
        (key == cluster_info_key()).then_some(key).into_iter().collect()
    });
    watch.maps::<Secret>(|_, secret| is_token(secret).then(cluster_info_key).into_iter().collect());
}

/// The data with the signatures of all valid tokens, and the time at which the first of them
/// expires.
fn plan(
    data: &BTreeMap<String, String>,
    tokens: &[Record],
    now: Timestamp,
) -> (BTreeMap<String, String>, Option<Timestamp>) {
    let mut data = data.clone();
    let Some(text) = data.get(KUBECONFIG).cloned() else { return (data, None) };
    data.retain(|key, _| !key.starts_with(SIGNATURE_PREFIX));
    let valid = tokens.iter().filter(|token| token.is_for(SIGNING) && !token.is_expired(now));
    let mut end: Option<Timestamp> = None;
    for Record { token, expiration, .. } in valid {
        data.insert(format!("{SIGNATURE_PREFIX}{}", token.id), token.sign(&text));
        end = end.into_iter().chain(*expiration).min();
    }
    (data, end)
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let Some(map) = ctx.cache::<ConfigMap>().get(NAMESPACE, CLUSTER_INFO) else {
        return Ok(Action::AwaitChange);
    };
    let secrets = ctx.cache::<Secret>().list_ns(api::bootstrap_token::NAMESPACE);
    let tokens: Vec<Record> = secrets.iter().filter_map(|secret| record(secret)).collect();
    let now = ctx.now();
    let current = map.data.clone().unwrap_or_default();
    let (wanted, end) = plan(&current, &tokens, now);
    if wanted != current {
        let mut map = copy(&map);
        map.data = Some(wanted);
        ctx.update(&key, &map).await?;
    }
    Ok(end.map_or(Action::AwaitChange, |end| {
        let left = Duration::try_from(end.duration_since(now)).unwrap_or_default();
        Action::RequeueAfter(left + Duration::from_secs(1))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_the_valid_tokens_have_a_signature() {
        let now = Timestamp::now();
        let hour = jiff::SignedDuration::from_hours(1);
        let token = |id: &str, expiration: Timestamp, usage: &str| Record {
            token: format!("{id}.0123456789abcdef").parse().expect("a token"),
            description: String::new(),
            expiration: Some(expiration),
            usages: vec![usage.into()],
            extra_groups: Vec::new(),
        };
        let tokens = [
            token("aaaaaa", now + hour, SIGNING),
            token("bbbbbb", now - hour, SIGNING),
            token("cccccc", now + hour, "authentication"),
        ];
        let data = [("kubeconfig", "text"), ("jws-kubeconfig-dddddd", "old"), ("other", "x")];
        let data = data.into_iter().map(|(key, text)| (key.to_owned(), text.to_owned())).collect();
        let (signed, end) = plan(&data, &tokens, now);
        let keys: Vec<&str> = signed.keys().map(String::as_str).collect();
        assert_eq!(keys, ["jws-kubeconfig-aaaaaa", "kubeconfig", "other"]);
        assert!(tokens[0].token.has_signed("text", &signed["jws-kubeconfig-aaaaaa"]));
        assert_eq!(end, Some(now + hour));
        assert_eq!(plan(&signed, &tokens, now).0, signed);
    }
}
