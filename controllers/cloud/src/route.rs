//! Keeps a route of the cloud's network to the Pod range of each node that has a provider ID.
//!
//! This controller owns the condition `NetworkUnavailable` of those nodes. Of two nodes with overlapping ranges, the
//! one that registered first gets the route.

use crate::controller::{Cloud, Controller, Reconciler, queue, retry};
use crate::provider::{Route, RouteTarget, Routes};
use client::{ListOptions, cloud_provider::provider_id};
use controllers::Error;
use controllers::framework::{Action, Context, Ctx, Key, Watch, node_name};
use ipnet::IpNet;
use k8s_openapi::api::core::v1::{Node, NodeCondition};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::sync::Arc;

const CONDITION: &str = "NetworkUnavailable";
const NO_ROUTE: &str = "NoRouteCreated";

pub(crate) const DEF: Controller = Controller {
    names: ["node-route-controller", "route"],
    component: "route_controller",
    watch,
    start: |cloud| {
        cloud.provider.routes()?;
        (!cloud.has_external_manager).then(|| Reconciler {
            queue: queue(cloud.config.route_reconciliation_period),
            workers: 1,
            reconcile: Arc::new(move |ctx, _| Box::pin(reconcile(cloud.clone(), ctx))),
        })
    },
};

fn key() -> Key {
    Key::new("", "routes")
}

fn watch(watch: &mut Watch<'_>) {
    fn inputs(node: &Node) -> (Option<&str>, Vec<IpNet>) {
        (provider_id(node), pod_cidrs(node))
    }
    watch.at_start(key());
    watch.changes::<Node>(|_, old, new| {
        (old.map(inputs) != new.map(inputs)).then(key).into_iter().collect()
    });
}

fn pod_cidrs(node: &Node) -> Vec<IpNet> {
    let texts = node.spec.iter().flat_map(|spec| spec.pod_cidrs.iter().flatten());
    texts.filter_map(|text| text.parse().ok()).map(|cidr: IpNet| cidr.trunc()).collect()
}

/// Each Pod range with the node that its route leads to.
fn owners(nodes: &[Arc<Node>]) -> Vec<(IpNet, &Node)> {
    let mut nodes: Vec<&Node> = nodes.iter().map(|node| &**node).collect();
    nodes.sort_by_key(|&node| {
        (node.metadata.creation_timestamp.as_ref().map(|time| time.0), node_name(node))
    });
    let mut owners: Vec<(IpNet, &Node)> = Vec::new();
    for node in nodes {
        for cidr in pod_cidrs(node) {
            if !owners.iter().any(|(other, _)| other.contains(&cidr) || cidr.contains(other)) {
                owners.push((cidr, node));
            }
        }
    }
    owners
}

fn leads_to(route: &Route, node: &Node) -> bool {
    matches!(&route.target, RouteTarget::Node(name) if name == node_name(node))
}

/// Routes within the cluster's ranges that no node needs. A node without a provider ID keeps any route.
fn stale<'a>(existing: &'a [Route], nodes: &[Arc<Node>], ranges: &[IpNet]) -> Vec<&'a Route> {
    let owners = owners(nodes);
    let is_stale = |route: &&Route| {
        let owner = owners.iter().find(|(cidr, _)| *cidr == route.destination);
        ranges.iter().any(|range| range.contains(&route.destination))
            && owner.is_none_or(|(_, node)| provider_id(node).is_some() && !leads_to(route, node))
    };
    existing.iter().filter(is_stale).collect()
}

async fn reconcile(cloud: Arc<Cloud>, ctx: Arc<Ctx>) -> Result<Action, Error> {
    let Some(routes) = cloud.provider.routes() else { return Ok(Action::AwaitChange) };
    if !cloud.config.configure_cloud_routes {
        clear_failures(&ctx).await?;
        return Ok(Action::RequeueAfter(cloud.config.route_reconciliation_period));
    }
    let ranges = &cloud.config.cluster_cidrs;
    let mut nodes = ctx.cache::<Node>().list();
    let mut listed = routes.list(&nodes).await;
    if listed.as_ref().is_ok_and(|existing| !stale(existing, &nodes, ranges).is_empty()) {
        // The cloud knows no fence, and the cache of a leader that is cut off lacks new nodes.
        let current = ctx.client.list::<Node>("", &ListOptions::default()).await;
        nodes = current.context("list the nodes")?.items.into_iter().map(Arc::new).collect();
        listed = routes.list(&nodes).await;
    }
    let existing = match listed {
        Ok(existing) => existing,
        Err(error) => return retry(error),
    };
    let mut outcome = Ok(Action::RequeueAfter(cloud.config.route_reconciliation_period));
    for route in stale(&existing, &nodes, ranges) {
        match routes.delete(route).await {
            Ok(()) => tracing::info!(destination = %route.destination, "cloud route deleted"),
            Err(error) => outcome = retry(error),
        }
    }
    let owners = owners(&nodes);
    for node in &nodes {
        if provider_id(node).is_none() || pod_cidrs(node).is_empty() {
            continue;
        }
        let created = create_missing(routes, node, &owners, &existing).await;
        if let Err(note) = &created {
            ctx.warning(&**node, "FailedToCreateRoute", note);
        }
        if let Err(error) = set_condition(&ctx, node, created.is_ok()).await {
            outcome = Err(error);
        }
    }
    outcome
}

/// Creates the routes that a node lacks; the error is the text of an event.
async fn create_missing(
    routes: &dyn Routes,
    node: &Node,
    owners: &[(IpNet, &Node)],
    existing: &[Route],
) -> Result<(), String> {
    let name = node_name(node);
    for cidr in pod_cidrs(node) {
        let note = |cause: &str| format!("Could not create route {cidr} for node {name}: {cause}");
        if !owners.iter().any(|(own, owner)| *own == cidr && node_name(owner) == name) {
            return Err(note("the range overlaps that of an older node"));
        }
        if !existing.iter().any(|route| route.destination == cidr && leads_to(route, node)) {
            routes.create(cidr, node).await.map_err(|error| note(&error.to_string()))?;
            tracing::info!(destination = %cidr, node = name, "cloud route created");
        }
    }
    Ok(())
}

async fn set_condition(ctx: &Ctx, node: &Node, is_routed: bool) -> Result<(), Error> {
    let (status, reason, message) = match is_routed {
        true => ("False", "RouteCreated", "RouteController created a route"),
        false => ("True", NO_ROUTE, "RouteController failed to create a route"),
    };
    let mut current = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    if current.any(|one| {
        one.type_ == CONDITION && one.status == status && one.reason.as_deref() == Some(reason)
    }) {
        return Ok(());
    }
    let mut node = node.clone();
    let conditions = node.status.get_or_insert_default().conditions.get_or_insert_default();
    conditions.retain(|one| one.type_ != CONDITION);
    conditions.push(NodeCondition {
        type_: CONDITION.into(),
        status: status.into(),
        reason: Some(reason.into()),
        message: Some(message.into()),
        last_heartbeat_time: Some(Time(ctx.now())),
        last_transition_time: Some(Time(ctx.now())),
    });
    ctx.update_status(&key(), &node).await.map(drop)
}

/// Removes the conditions about missing routes once routes are turned off. Their taint would keep Pods away for ever.
async fn clear_failures(ctx: &Ctx) -> Result<(), Error> {
    let is_failure =
        |one: &NodeCondition| one.type_ == CONDITION && one.reason.as_deref() == Some(NO_ROUTE);
    for node in ctx.cache::<Node>().list() {
        if node.status.iter().flat_map(|status| status.conditions.iter().flatten()).any(is_failure)
        {
            let mut node = Node::clone(&node);
            let conditions = node.status.get_or_insert_default().conditions.get_or_insert_default();
            conditions.retain(|one| !is_failure(one));
            ctx.update_status(&key(), &node).await?;
        }
    }
    Ok(())
}
