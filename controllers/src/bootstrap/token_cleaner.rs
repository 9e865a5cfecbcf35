//! Deletes expired bootstrap tokens.

use super::{is_token, record};
use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key},
    error::{Context, Error},
    watch::Watch,
};
use k8s_openapi::api::core::v1::Secret;
use std::{sync::Arc, time::Duration};

pub(crate) const DEF: Controller = Controller {
    name: "token-cleaner-controller",
    component: "token-cleaner",
    account: Some("token-cleaner"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.maps::<Secret>(|_, secret| {
        is_token(secret).then(|| Key::of(secret)).into_iter().collect()
    });
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let Some(secret) = ctx.cache::<Secret>().get(&key.namespace, &key.name) else {
        return Ok(Action::AwaitChange);
    };
    let expiration = record(&secret).and_then(|record| record.expiration);
    let Some(expiration) = expiration else { return Ok(Action::AwaitChange) };
    let left = expiration.duration_since(ctx.now());
    if left.is_positive() {
        return Ok(Action::RequeueAfter(Duration::try_from(left).unwrap_or_default()));
    }
    ctx.delete(&key, &*secret).await.context("delete an expired bootstrap token")?;
    Ok(Action::AwaitChange)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        config::Config,
        testing::{Api, object},
    };
    use api::bootstrap_token::Record;
    use jiff::{SignedDuration, Timestamp};
    use stdx::Shutdown;

    #[tokio::test(start_paused = true)]
    async fn only_expired_tokens_are_deleted() {
        let api = Api::default();
        let hour = SignedDuration::from_hours(1);
        let ends = [("aaaaaa", Timestamp::now() - hour), ("bbbbbb", Timestamp::now() + hour)];
        let path =
            |id: &str| format!("/api/v1/namespaces/kube-system/secrets/bootstrap-token-{id}");
        for (id, end) in ends {
            let record = Record {
                token: format!("{id}.0123456789abcdef").parse().expect("a token"),
                description: String::new(),
                expiration: Some(end),
                usages: Vec::new(),
                extra_groups: Vec::new(),
            };
            api.put(&path(id), record.to_secret().expect("a good token"));
        }
        let ctx = api.ctx(&DEF, Config::default(), &Shutdown::new());
        ctx.cache::<Secret>().synced().await;
        for (id, _) in ends {
            let secret: Secret = object(api.get(&path(id)).expect("a Secret"));
            reconcile(ctx.clone(), Key::of(&secret)).await.expect("no error");
        }
        assert!(api.get(&path("aaaaaa")).is_none());
        assert!(api.get(&path("bbbbbb")).is_some());
    }
}
