//! Compiled webhook configurations, in step with the store.

use api::admission_expressions::Environment;
use api::status::Status;
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stdx::Shutdown;

use super::review::Version;
use crate::admission::Review;
use crate::admission::conditions::Conditions;
use crate::admission::expressions::Variables;
use crate::admission::matching::Matcher;
use crate::backend::Backend;
use crate::fields;
use crate::kind::Kind;
use crate::storage::{self, Event, Item, follow, keys};

/// Timeout of a webhook that names none.
const DEFAULT_TIMEOUT: i64 = 10;

/// One webhook.
#[derive(Debug)]
pub(crate) struct Webhook {
    pub name: String,
    /// Name of its configuration.
    pub configuration: String,
    pub matcher: Matcher,
    pub conditions: Conditions,
    /// Server and path, or what is wrong with the client configuration.
    pub client: Result<(Backend, String), String>,
    pub timeout: Duration,
    pub version: Version,
    /// A failed call lets the write pass (`failurePolicy: Ignore`).
    pub ignores_failure: bool,
    /// Calls have no effects outside, or can do without them (`sideEffects: None` or `NoneOnDryRun`).
    pub takes_dry_run: bool,
    /// The webhook is called again when later plugins have changed it (`reinvocationPolicy: IfNeeded`).
    pub reinvoked: bool,
}

/// Webhooks of all configurations of one kind, by the configurations' names.
#[derive(Default)]
pub(crate) struct Compiled {
    by_configuration: Mutex<BTreeMap<String, Vec<Arc<Webhook>>>>,
    all: ArcSwap<Vec<Arc<Webhook>>>,
}

/// All webhooks.
#[derive(Default)]
pub(crate) struct Webhooks {
    pub mutating: Arc<Compiled>,
    pub validating: Arc<Compiled>,
}

impl Webhooks {
    /// Follows the configurations until shutdown.
    pub(crate) fn start(&self, storage: &storage::Shared, shutdown: &Shutdown) {
        for (name, resource, compiled) in [
            ("mutating-webhooks", "mutatingwebhookconfigurations", &self.mutating),
            ("validating-webhooks", "validatingwebhookconfigurations", &self.validating),
        ] {
            let folder = keys::folder("admissionregistration.k8s.io", resource);
            let prefix = keys::prefix(&folder, None);
            let following =
                follow::follow(storage.clone(), prefix, compiled.clone(), shutdown.clone());
            stdx::task::spawn(name, following);
        }
    }
}

impl Compiled {
    /// Webhooks in the order in which they are called: by configuration, then as listed.
    pub(crate) fn load(&self) -> Arc<Vec<Arc<Webhook>>> {
        self.all.load_full()
    }

    fn set(&self, by_configuration: &BTreeMap<String, Vec<Arc<Webhook>>>) {
        self.all.store(Arc::new(by_configuration.values().flatten().cloned().collect()));
    }
}

impl follow::Follower for Arc<Compiled> {
    fn replace(&self, items: Vec<Item>) {
        let compiled = items.iter().filter_map(|item| compile(&item.value));
        let mut by_configuration = self.by_configuration.lock();
        *by_configuration = compiled.collect();
        self.set(&by_configuration);
    }

    fn change(&self, event: Event) {
        let name =
            String::from_utf8_lossy(&event.key).rsplit('/').next().unwrap_or_default().to_owned();
        let mut by_configuration = self.by_configuration.lock();
        match event.value.as_deref().and_then(compile) {
            Some((name, webhooks)) => by_configuration.insert(name, webhooks),
            None => by_configuration.remove(&name),
        };
        self.set(&by_configuration);
    }
}

/// Compiles a stored configuration.
fn compile(stored: &[u8]) -> Option<(String, Vec<Arc<Webhook>>)> {
    let configuration: Value = match serde_json::from_slice(stored) {
        Ok(configuration) => configuration,
        Err(error) => {
            tracing::error!(%error, "webhook configuration in the store is unreadable");
            return None;
        }
    };
    let name = fields::text(&configuration, "/metadata/name").to_owned();
    let webhooks = fields::list(&configuration, "/webhooks").iter();
    let webhooks = webhooks.filter_map(|webhook| match Webhook::new(&name, webhook) {
        Ok(webhook) => Some(Arc::new(webhook)),
        Err(error) => {
            // Validation refuses such selectors: only a write past the API can bring them here.
            tracing::error!(%error, configuration = name, "webhook is unusable");
            None
        }
    });
    let webhooks = webhooks.collect();
    Some((name, webhooks))
}

impl Webhook {
    fn new(configuration: &str, webhook: &Value) -> Result<Self, api::selector::Error> {
        let seconds = fields::integer(webhook, "/timeoutSeconds").unwrap_or(DEFAULT_TIMEOUT);
        let client = webhook.get("clientConfig").unwrap_or(&Value::Null);
        let effects = fields::text(webhook, "/sideEffects");
        Ok(Self {
            name: fields::text(webhook, "/name").to_owned(),
            configuration: configuration.to_owned(),
            matcher: Matcher::new(webhook)?,
            conditions: Conditions::new(webhook, &Environment::match_conditions()),
            client: Backend::from_client_config(client).map_err(|error| error.to_string()),
            timeout: Duration::from_secs(seconds.unsigned_abs()),
            version: Version::of(webhook),
            ignores_failure: fields::text(webhook, "/failurePolicy") == "Ignore",
            takes_dry_run: matches!(effects, "None" | "NoneOnDryRun"),
            reinvoked: fields::text(webhook, "/reinvocationPolicy") == "IfNeeded",
        })
    }

    /// Returns whether the match conditions hold.
    pub(crate) async fn applies(
        &self,
        review: &Review<'_>,
        kind: &Kind,
        object: Option<&Value>,
    ) -> Result<bool, Status> {
        if self.conditions.is_empty() {
            return Ok(true);
        }
        let variables = Variables::new(review, kind, object).await?;
        let held = variables.evaluate(review, |variables| self.conditions.hold(variables)).await;
        held.map_err(|why| review.forbidden(object, &why))
    }

    /// 400: a dry run must have no effects.
    pub(crate) fn refuse_dry_run(&self) -> Status {
        Status::bad_request(&format!("admission webhook {:?} does not support dry run", self.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::follow::Follower;
    use bytes::Bytes;
    use serde_json::json;

    #[test]
    fn webhooks_are_called_in_the_order_of_their_configurations() {
        let compiled = Arc::<Compiled>::default();
        let event = |name: &str, webhooks: &[&str]| {
            let webhooks: Vec<Value> = webhooks.iter().map(|name| json!({"name": name})).collect();
            let object = json!({"metadata": {"name": name}, "webhooks": webhooks});
            let key = format!("/registry/validatingwebhookconfigurations/{name}");
            Event {
                key: key.into(),
                revision: 1,
                value: Some(Bytes::from(object.to_string())),
                previous: None,
            }
        };
        compiled.change(event("b", &["3", "1"]));
        compiled.change(event("a", &["2"]));
        let names = || compiled.load().iter().map(|one| one.name.clone()).collect::<Vec<_>>();
        assert_eq!(names(), ["2", "3", "1"]);
        compiled.change(Event { value: None, ..event("b", &[]) });
        assert_eq!(names(), ["2"]);
    }
}
