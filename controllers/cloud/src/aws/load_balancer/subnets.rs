//! Subnets of a new load balancer, by the rules of upstream's `findELBSubnets`.

use std::collections::BTreeMap;

use super::spec::{PREFIX, Spec};
use crate::aws::cluster::{Cluster, clusters};
use crate::aws::error::{Result, invalid};
use crate::aws::xml::Element;

/// Ids of the subnets that the Service names, or else of the best one in each zone. `all` are those of the VPC.
pub(super) async fn choose<'a>(
    cluster: &Cluster,
    spec: &Spec,
    all: &'a [Element],
) -> Result<Vec<&'a str>> {
    if !spec.subnets.is_empty() {
        return named(spec, all);
    }
    let tables =
        cluster.session.list(cluster.in_vpc("DescribeRouteTables"), "routeTableSet").await?;
    let role =
        if spec.is_internal { "kubernetes.io/role/internal-elb" } else { "kubernetes.io/role/elb" };
    let mut best = BTreeMap::new();
    for subnet in all {
        let (id, zone) = (subnet.require("subnetId")?, subnet.require("availabilityZone")?);
        let (tags, is_tagged) = (subnet.pairs("tagSet"), cluster.is_tagged(subnet));
        let is_usable = (is_tagged || clusters(&tags).is_empty())
            && (spec.is_internal || is_public(&tables, id))
            && subnet.get("cidrBlock").is_some()
            && cluster.zone(zone).await?.is("zoneType", "availability-zone");
        if is_usable {
            let rank = (!tags.contains_key(role), !is_tagged, id);
            best.entry(zone).and_modify(|other| *other = rank.min(*other)).or_insert(rank);
        }
    }
    if best.is_empty() {
        return Err(invalid(format!(
            "could not find any suitable subnets in {} for an {} load balancer",
            cluster.vpc,
            spec.scheme()
        )));
    }
    Ok(best.into_values().map(|(_, _, id)| id).collect())
}

/// Ids of the subnets that the Service names.
pub(super) fn named<'a>(spec: &Spec, all: &'a [Element]) -> Result<Vec<&'a str>> {
    let find = |name: &String| {
        let is_meant = |one: &&Element| {
            one.is("subnetId", name) || one.pairs("tagSet").get("Name") == Some(name)
        };
        match all.iter().filter(is_meant).collect::<Vec<_>>()[..] {
            [one] => one.require("subnetId"),
            _ => Err(invalid(format!(
                "{PREFIX}subnets: {name:?} must name exactly one subnet of the VPC"
            ))),
        }
    };
    spec.subnets.iter().map(find).collect()
}

/// Whether a subnet's route table, or else the main one, leads to an internet gateway.
fn is_public(tables: &[Element], subnet: &str) -> bool {
    let associated = |key, value| {
        tables.iter().find(|table| table.items("associationSet").any(|one| one.is(key, value)))
    };
    let table = associated("subnetId", subnet).or_else(|| associated("main", "true"));
    let mut routes = table.into_iter().flat_map(|table| table.items("routeSet"));
    routes.any(|route| route.get("gatewayId").is_some_and(|id| id.starts_with("igw-")))
}
