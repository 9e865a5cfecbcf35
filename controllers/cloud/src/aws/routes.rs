//! Routes to Pod ranges in the cluster's route table.

use ipnet::IpNet;
use k8s_openapi::api::core::v1::Node;
use std::{collections::BTreeMap, sync::Arc};

use super::cluster::Cluster;
use super::error::{Error, Result, invalid};
use super::instances::{instance_id, interfaces};
use super::query::Query;
use super::xml::Element;
use crate::provider::{Route, RouteTarget};

/// Lists routes to the cluster's instances and to deleted ones; never those to gateways or to foreign instances.
pub(super) async fn list(cluster: &Cluster, nodes: &[Arc<Node>]) -> Result<Vec<Route>> {
    let table = table(cluster).await?;
    let mut targets = BTreeMap::new();
    for node in nodes {
        let target = node.metadata.name.clone().map(RouteTarget::Node);
        targets.extend(instance_id(cluster, node).ok().flatten().map(|id| (id, target)));
    }
    let others: Vec<&str> = table
        .items("routeSet")
        .filter_map(|route| route.get("instanceId"))
        .filter(|id| !targets.contains_key(id))
        .collect();
    let others = cluster.instances(&others).await?;
    for other in &others {
        targets.insert(
            other.require("instanceId")?,
            cluster.is_tagged(other).then_some(RouteTarget::Other),
        );
    }
    let id = table.require("routeTableId")?;
    let convert = |route: &Element| {
        let machine = route.get("instanceId").or(route.get("networkInterfaceId"))?;
        // The route to a stopped instance is a black hole too, but works again after a start.
        let blackhole = route.is("state", "blackhole").then_some(RouteTarget::Blackhole);
        let target = targets.get(machine).cloned().unwrap_or(blackhole)?;
        let destination =
            route.get("destinationCidrBlock").or(route.get("destinationIpv6CidrBlock"))?;
        Some(Route { id: id.to_owned(), destination: destination.parse().ok()?, target })
    };
    Ok(table.items("routeSet").filter_map(convert).collect())
}

/// Creates a route. EC2 accepts a repetition, and rejects a second target for a destination.
pub(super) async fn create(cluster: &Cluster, destination: IpNet, node: &Node) -> Result<()> {
    let id = instance_id(cluster, node)?
        .ok_or_else(|| Error::Pending("the node has no provider ID yet".into()))?;
    let route = query("CreateRoute", table(cluster).await?.require("routeTableId")?, destination);
    let instance = cluster.instances(&[id]).await?.pop();
    let instance = instance
        .ok_or_else(|| Error::Failed(format!("instance {id} not found in {}", cluster.vpc)))?;
    // EC2 accepts an instance in place of its interface only if it has just one.
    let (action, parameter, target) = match interfaces(&instance)[..] {
        [primary, _, ..] => (
            "ModifyNetworkInterfaceAttribute",
            "NetworkInterfaceId",
            primary.require("networkInterfaceId")?,
        ),
        _ => ("ModifyInstanceAttribute", "InstanceId", id),
    };
    cluster
        .session
        .call(Query::ec2(action).set(parameter, target).set("SourceDestCheck.Value", false))
        .await?;
    cluster.session.call(route.set(parameter, target)).await.map(drop)
}

pub(super) async fn delete(cluster: &Cluster, route: &Route) -> Result<()> {
    let query = query("DeleteRoute", &route.id, route.destination);
    cluster.session.call_allowing("InvalidRoute.NotFound", query).await.map(drop)
}

fn query(action: &'static str, table: &str, destination: IpNet) -> Query {
    let parameter = match destination {
        IpNet::V4(_) => "DestinationCidrBlock",
        IpNet::V6(_) => "DestinationIpv6CidrBlock",
    };
    Query::ec2(action).set("RouteTableId", table).set(parameter, destination)
}

async fn table(cluster: &Cluster) -> Result<Element> {
    let mut tables =
        cluster.session.list(cluster.in_vpc("DescribeRouteTables"), "routeTableSet").await?;
    let (configured, vpc) = (cluster.config.route_table.as_deref(), &cluster.vpc);
    tables.retain(|one| {
        configured.map_or_else(|| cluster.is_tagged(one), |id| one.is("routeTableId", id))
    });
    match (tables.len(), configured) {
        (1, _) => Ok(tables.remove(0)),
        (_, Some(id)) => Err(invalid(format!("route table {id} not found in {vpc}"))),
        (count, None) => Err(invalid(format!(
            "{count} route tables in {vpc} have the tag {}: tag exactly one, or set RouteTableID",
            cluster.tag()
        ))),
    }
}
