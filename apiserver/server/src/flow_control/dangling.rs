//! Condition `Dangling` of FlowSchemas: whether their priority level is missing. The replica that leads the store writes it.

use client::{Client, Patch};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use stdx::Shutdown;
use tokio::sync::watch;

use super::FlowControl;
use super::objects::Objects;
use crate::fields;

const FIELD_MANAGER: &str = "api-priority-and-fairness-config-consumer-v1";
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Keeps the conditions up to date until shutdown.
pub(super) async fn run(
    control: Arc<FlowControl>,
    client: Client,
    mut leading: watch::Receiver<bool>,
    shutdown: Shutdown,
) {
    let mut failures = stdx::FailureLog::new("update of the conditions of FlowSchemas");
    loop {
        let leads = *leading.borrow_and_update();
        let outdated = if leads { control.objects.lock().outdated() } else { Vec::new() };
        let written = async {
            let mut failed = false;
            for (name, condition) in outdated {
                if let Err(error) = write(&client, &name, &condition).await
                    && !error.is_not_found()
                {
                    failures.failed(format!("{name}: {error}"));
                    failed = true;
                }
            }
            failed
        };
        let Some(failed) = shutdown.guard(written).await else { return };
        if !failed {
            failures.succeeded();
        }
        let wait = async {
            tokio::select! {
                () = control.changed.notified() => {}
                changed = leading.changed() => if changed.is_err() { std::future::pending().await },
                () = tokio::time::sleep(RETRY_DELAY), if failed => {}
            }
        };
        if shutdown.guard(wait).await.is_none() {
            return;
        }
    }
}

async fn write(client: &Client, name: &str, condition: &Value) -> Result<(), client::Error> {
    const GROUP_VERSION: &str = "flowcontrol.apiserver.k8s.io/v1";
    let object = json!({"apiVersion": GROUP_VERSION, "kind": "FlowSchema",
        "metadata": {"name": name}, "status": {"conditions": [condition]}});
    let patch = Patch::Apply { manager: FIELD_MANAGER.to_owned(), force: true, object };
    let path = format!("/apis/{GROUP_VERSION}/flowschemas/{name}/status");
    client.patch_path(&path, &patch).await.map(drop)
}

impl Objects {
    /// Names of FlowSchemas whose condition is missing or wrong, with the new condition.
    fn outdated(&self) -> Vec<(String, Value)> {
        let levels = self.level_names();
        let wanted = self.schemas.iter().filter_map(|(name, schema)| {
            let level = fields::text(schema, "/spec/priorityLevelConfiguration/name");
            let references = format!(
                "This FlowSchema references the PriorityLevelConfiguration object named {level:?}"
            );
            let (status, reason, message) = if levels.contains(level) {
                ("False", "Found", format!("{references} and it exists"))
            } else {
                ("True", "NotFound", format!("{references} but there is no such object"))
            };
            let conditions = fields::list(schema, "/status/conditions").iter();
            let mut conditions = conditions.filter(|one| fields::text(one, "/type") == "Dangling");
            let is_same = conditions.any(|one| {
                fields::text(one, "/status") == status
                    && fields::text(one, "/reason") == reason
                    && fields::text(one, "/message") == message
            });
            let condition = json!({"type": "Dangling", "status": status, "reason": reason,
                "message": message, "lastTransitionTime": api::meta::now_rfc3339()});
            (!is_same).then(|| (name.clone(), condition))
        });
        wanted.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schema_without_its_level_is_dangling() {
        let mut objects = Objects::bootstrap();
        let condition = |objects: &Objects, name: &str| {
            let found = objects.outdated().into_iter().find(|(schema, _)| schema == name);
            found.map(|(_, condition)| condition["status"].clone())
        };
        assert!(objects.outdated().is_empty(), "bootstrap objects have their condition");
        let lost = json!({"spec": {"priorityLevelConfiguration": {"name": "lost"}}});
        objects.schemas.insert("new".to_owned(), lost);
        assert_eq!(condition(&objects, "new"), Some("True".into()));
        objects.levels.insert("lost".to_owned(), json!({"metadata": {"name": "lost"}}));
        assert_eq!(condition(&objects, "new"), Some("False".into()));
    }
}
