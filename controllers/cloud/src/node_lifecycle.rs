//! Deletes the Nodes of machines that no longer exist, and taints those of stopped machines.
//!
//! The cloud is asked only about nodes that are not ready and have a provider ID: an unknown name proves nothing about
//! a machine. Each write requires that the Node is unchanged since before the question.

use crate::controller::{Cloud, Controller, Reconciler, queue, retry};
use crate::node::is_uninitialized;
use crate::provider::InstanceState;
use client::{DeleteOptions, cloud_provider::provider_id};
use controllers::Error;
use controllers::framework::{
    Action, Context, Ctx, Key, NO_EXECUTE, NO_SCHEDULE, OUT_OF_SERVICE, Watch, node_readiness,
    taints,
};
use k8s_openapi::api::core::v1::{Node, Taint};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::{sync::Arc, time::Duration};

const SHUTDOWN: &str = "node.cloudprovider.kubernetes.io/shutdown";
/// Value that tells this controller's [`OUT_OF_SERVICE`] taint from an administrator's.
const STOPPED: &str = "stopped-in-cloud";
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

pub(crate) const DEF: Controller = Controller {
    names: ["cloud-node-lifecycle-controller", "cloud-node-lifecycle"],
    component: "cloud-node-lifecycle-controller",
    watch,
    // Runs with every provider, so that taints are also removed after a change to another one.
    start: |cloud| {
        Some(Reconciler {
            queue: queue(MAX_RETRY_DELAY),
            workers: cloud.config.concurrent_node_lifecycle_syncs,
            reconcile: Arc::new(move |ctx, key| Box::pin(reconcile(cloud.clone(), ctx, key))),
        })
    },
};

fn watch(watch: &mut Watch<'_>) {
    fn inputs(node: &Node) -> (&str, Option<&str>, &[Taint]) {
        (node_readiness(node), provider_id(node), taints(node))
    }
    watch.changes::<Node>(|_, old, new| {
        new.filter(|new| old.map(inputs) != Some(inputs(new))).map(Key::of).into_iter().collect()
    });
}

async fn reconcile(cloud: Arc<Cloud>, ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let node = ctx.cache::<Node>().get("", &key.name).filter(|node| provider_id(node).is_some());
    let Some(node) = node else { return Ok(Action::AwaitChange) };
    if node_readiness(&node) == "True" {
        set_taints(&ctx, &node, InstanceState::Running).await?;
        return Ok(Action::AwaitChange);
    }
    let Some(instances) = cloud.instances() else { return Ok(Action::AwaitChange) };
    match instances.instance(&node).await {
        Ok(Some(instance)) => set_taints(&ctx, &node, instance.state).await?,
        // The agent is starting, and clouds list a new machine only after a while.
        Ok(None) if is_uninitialized(&node) && node_readiness(&node) != "Unknown" => {}
        Ok(None) if node.metadata.deletion_timestamp.is_some() => return Ok(Action::AwaitChange),
        Ok(None) => delete(&ctx, &key.name, &node).await?,
        Err(error) => return retry(error),
    }
    Ok(Action::RequeueAfter(cloud.config.node_monitor_period))
}

async fn delete(ctx: &Ctx, name: &str, node: &Node) -> Result<(), Error> {
    let unchanged = DeleteOptions {
        uid: node.metadata.uid.clone(),
        resource_version: node.metadata.resource_version.clone(),
        ..DeleteOptions::default()
    };
    let deleted = ctx.client.delete::<Node>("", name, &unchanged).await.context("delete the node");
    match &deleted {
        Ok(_) => {
            tracing::info!(
                provider_id = provider_id(node),
                "node deleted: its machine no longer exists"
            );
            let note =
                format!("Deleting node {name} because it does not exist in the cloud provider");
            ctx.normal(node, "DeletingNode", &note);
        }
        Err(error) if error.is_expected() => {}
        Err(error) => {
            let note = format!("Failed deleting node {name}: {}", stdx::chain(error));
            ctx.warning(node, "DeletingNodeFailed", &note);
        }
    }
    deleted.map(drop)
}

async fn set_taints(ctx: &Ctx, node: &Node, state: InstanceState) -> Result<(), Error> {
    let wanted = wanted_taints(taints(node), state, &Time(ctx.now()));
    if wanted != taints(node) {
        let mut node = node.clone();
        node.spec.get_or_insert_default().taints = Some(wanted);
        ctx.update(&Key::of(&node), &node).await?;
        let (reason, note) = match state {
            InstanceState::Stopped => {
                ("InstanceStopped", "The machine is stopped, so the node is out of service")
            }
            InstanceState::Running => ("InstanceStarted", "The machine is no longer stopped"),
        };
        ctx.normal(&node, reason, note);
    }
    Ok(())
}

fn wanted_taints(current: &[Taint], state: InstanceState, now: &Time) -> Vec<Taint> {
    let mut wanted = current.to_vec();
    for (key, value, effect) in
        [(SHUTDOWN, None, NO_SCHEDULE), (OUT_OF_SERVICE, Some(STOPPED), NO_EXECUTE)]
    {
        match state {
            InstanceState::Running => {
                wanted.retain(|one| one.key != key || one.value.as_deref() != value)
            }
            InstanceState::Stopped
                if current.iter().any(|one| one.key == key && one.effect == effect) => {}
            InstanceState::Stopped => wanted.push(Taint {
                key: key.into(),
                value: value.map(String::from),
                effect: effect.into(),
                time_added: Some(now.clone()),
            }),
        }
    }
    wanted
}
