//! Instances of nodes.
//!
//! EC2 shows a terminated instance for about an hour. Afterwards it responds with "not found", as it does for an
//! instance of another account or region, and for one that has just been launched. So a Node gets its account as a
//! label, and "not found" counts only in that account and region, and only for a Node that isn't new.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{Node, NodeAddress};
use stdx::IpFamily;

use super::cluster::{Cluster, describe_instance};
use super::config::region_of;
use super::error::{Error, Result, invalid};
use super::query::Query;
use super::xml::{Element, missing};
use crate::provider::{Instance, InstanceState};

pub(super) const ACCOUNT_LABEL: &str = "trireme.dev/aws-account";
const REGION_LABEL: &str = "topology.kubernetes.io/region";
const ZONE_ID_LABEL: &str = "topology.k8s.aws/zone-id";
const NOT_FOUND: &str = "InvalidInstanceID.NotFound";
/// Time that EC2's guide to eventual consistency allows for a new instance to become visible.
const PROPAGATION_TIME: SignedDuration = SignedDuration::from_mins(5);

/// Finds a node's instance; `None` if it is certainly gone.
pub(super) async fn instance(cluster: &Cluster, node: &Node) -> Result<Option<Instance>> {
    let id = match instance_id(cluster, node)? {
        Some(id) => id.to_owned(),
        None => find_by_name(cluster, node.metadata.name.as_deref().unwrap_or_default()).await?,
    };
    let response =
        cluster.session.call_allowing(NOT_FOUND, describe_instance(&id)).await?.unwrap_or_default();
    let found = response.find("reservationSet/item/instancesSet/item");
    let Some(found) = found.filter(|one| one.is("instanceId", &id)) else {
        return confirm_absence(cluster, node, &id).await.map(|()| None);
    };
    let state = match found.require("instanceState/name")? {
        "terminated" => return Ok(None),
        // The processes of a hibernated instance continue later, with their volumes mounted.
        "stopped"
            if !found.get("stateReason/code").is_some_and(|code| code.contains("Hibernat")) =>
        {
            InstanceState::Stopped
        }
        _ => InstanceState::Running,
    };
    let zone = found.require("placement/availabilityZone")?;
    let details = cluster.zone(zone).await?;
    let labels = [
        (ZONE_ID_LABEL, details.require("zoneId")?),
        (ACCOUNT_LABEL, response.require("reservationSet/item/ownerId")?),
    ];
    Ok(Some(Instance {
        provider_id: provider_id(node).map_or_else(|| format!("aws:///{zone}/{id}"), str::to_owned),
        state,
        instance_type: found.get("instanceType").map(str::to_owned),
        region: Some(cluster.region.clone()),
        zone: Some(zone.to_owned()),
        addresses: cluster
            .config
            .node_families
            .iter()
            .flat_map(|&family| addresses(found, family))
            .collect(),
        labels: labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
    }))
}

fn provider_id(node: &Node) -> Option<&str> {
    node.spec.as_ref()?.provider_id.as_deref().filter(|id| !id.is_empty())
}

/// Instance of a provider ID in upstream's forms `aws:///ZONE/ID`, `aws:////ID` and `ID`; `None` without one.
pub(super) fn instance_id<'a>(cluster: &Cluster, node: &'a Node) -> Result<Option<&'a str>> {
    let Some(whole) = provider_id(node) else { return Ok(None) };
    let path = whole.strip_prefix("aws://").unwrap_or(whole).trim_matches('/');
    let (zone, id) = path.split_once('/').map_or((None, path), |(zone, id)| (Some(zone), id));
    if !is_instance_id(id) {
        return Err(invalid(format!(
            "provider ID {whole:?} is not of the form aws:///ZONE/INSTANCE"
        )));
    }
    if zone.is_some_and(|zone| region_of(zone) != Some(&cluster.region)) {
        return Err(invalid(format!(
            "provider ID {whole:?} is not in the region {}",
            cluster.region
        )));
    }
    Ok(Some(id))
}

fn is_instance_id(text: &str) -> bool {
    let digits = text.strip_prefix("i-").unwrap_or_default();
    digits.len() >= 8 && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Finds the instance with this host name. DHCP options may have replaced or removed the domain of EC2.
async fn find_by_name(cluster: &Cluster, name: &str) -> Result<String> {
    let host = name.split('.').next().unwrap_or(name);
    if is_instance_id(host) {
        return Ok(host.to_owned());
    }
    let names = [
        format!("{host}.{}.compute.internal", cluster.region),
        format!("{host}.ec2.internal"),
        name.to_owned(),
    ];
    let states = ["pending", "running", "shutting-down", "stopping", "stopped"];
    let query = cluster
        .in_vpc("DescribeInstances")
        .filter("private-dns-name", names)
        .filter("instance-state-name", states);
    let reservations = cluster.session.list(query, "reservationSet").await?;
    let found: Vec<&Element> =
        reservations.iter().flat_map(|one| one.items("instancesSet")).collect();
    match found[..] {
        [one] => Ok(one.require("instanceId")?.to_owned()),
        _ => Err(Error::Failed(format!(
            "{} instances in {} have the private DNS name {name}: give the node a --provider-id",
            found.len(),
            cluster.vpc
        ))),
    }
}

async fn confirm_absence(cluster: &Cluster, node: &Node, id: &str) -> Result<()> {
    let doubt =
        |reason: &str| Err(Error::Failed(format!("instance {id} was not found, but {reason}")));
    let created = node.metadata.creation_timestamp.as_ref();
    if created.is_none_or(|time| Timestamp::now().duration_since(time.0) < PROPAGATION_TIME) {
        return doubt("may be too new");
    }
    let labels = node.metadata.labels.clone().unwrap_or_default();
    let Some((account, region)) = labels.get(ACCOUNT_LABEL).zip(labels.get(REGION_LABEL)) else {
        return doubt("its account is unknown: delete the Node if the instance is gone");
    };
    // Both responses must be for the same credentials.
    let session = &cluster.session;
    let credentials = session.credentials.get().await?;
    let caller = session.call_as(&credentials, &Query::sts("GetCallerIdentity")).await?;
    if !caller.is("Account", account) || *region != cluster.region {
        return doubt(&format!("belongs to account {account} in {region}"));
    }
    match session.call_as(&credentials, &describe_instance(id)).await {
        Err(error) if error.has_code(&[NOT_FOUND]) => Ok(()),
        Err(error) => Err(error),
        Ok(response) => match response.find("reservationSet") {
            Some(list) if list.children.is_empty() => Ok(()),
            Some(_) => doubt("a second response differs"),
            None => Err(missing("reservationSet")),
        },
    }
}

/// Network interfaces in use, the primary one first.
pub(super) fn interfaces(instance: &Element) -> Vec<&Element> {
    let mut all: Vec<&Element> =
        instance.items("networkInterfaceSet").filter(|one| one.is("status", "in-use")).collect();
    let index = |one: &Element| one.get("attachment/deviceIndex")?.parse().ok();
    all.sort_by_key(|one| index(one).unwrap_or(u32::MAX));
    all
}

/// Addresses in the order of upstream's `getInstanceNodeAddress`.
fn addresses(instance: &Element, family: IpFamily) -> Vec<NodeAddress> {
    let interfaces = interfaces(instance).into_iter();
    let all: Vec<(&str, Option<&str>)> = match family {
        IpFamily::V6 => interfaces
            .map(|one| ("InternalIP", one.get("ipv6AddressesSet/item/ipv6Address")))
            .collect(),
        IpFamily::V4 => {
            let private = interfaces.flat_map(|one| one.items("privateIpAddressesSet"));
            let others = [
                ("ExternalIP", "ipAddress"),
                ("InternalDNS", "privateDnsName"),
                ("Hostname", "privateDnsName"),
                ("ExternalDNS", "dnsName"),
            ];
            let others = others.map(|(kind, path)| (kind, instance.get(path)));
            private.map(|one| ("InternalIP", one.get("privateIpAddress"))).chain(others).collect()
        }
    };
    all.into_iter()
        .filter_map(|(kind, address)| {
            Some(NodeAddress { type_: kind.into(), address: address?.into() })
        })
        .collect()
}
