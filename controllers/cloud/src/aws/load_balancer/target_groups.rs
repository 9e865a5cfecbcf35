//! Target groups of a Service, one for each node port, and their instances.

use sha2::{Digest, Sha256};
use std::collections::BTreeSet;

use super::ownership::{Ownership, Resource};
use super::spec::{Port, Spec};
use crate::aws::cluster::Cluster;
use crate::aws::error::{Error, Result};
use crate::aws::query::Query;
use crate::provider::Owner;

pub(super) const NAME_PREFIX: &str = "k8s-";
const ARN: &str = "TargetGroupArn";
const TARGETS_PER_REQUEST: usize = 100;

/// Ids of the instances of a Service's nodes.
pub(super) struct Targets<'a> {
    pub(super) all: BTreeSet<&'a str>,
    /// AWS rejects a request that registers any other instance.
    pub(super) running: BTreeSet<&'a str>,
}

/// Groups of the VPC whose name starts with a prefix.
pub(super) async fn list(cluster: &Cluster, prefix: &str) -> Result<Vec<Resource>> {
    let mut all = cluster.session.list(Query::elb("DescribeTargetGroups"), "TargetGroups").await?;
    all.retain(|one| {
        one.is("VpcId", &cluster.vpc)
            && one.get("TargetGroupName").is_some_and(|name| name.starts_with(prefix))
    });
    Resource::load(cluster, &all, ARN).await
}

/// Groups of a Service. Groups of upstream's manager get our tags, so they are still found once they are detached.
pub(super) async fn claim(
    cluster: &Cluster,
    ownership: &Ownership,
    balancer: Option<&Resource>,
) -> Result<Vec<Resource>> {
    let mut groups = list(cluster, &prefix(&ownership.owner)).await?;
    groups.retain(|group| {
        let mut users = group.fields.items("LoadBalancerArns");
        let is_attached = balancer.is_some_and(|ours| users.any(|arn| arn.text == ours.arn));
        ownership.owns(&group.tags) || (is_attached && ownership.may_adopt(&group.tags))
    });
    for group in &groups {
        group.add_tags(cluster, &ownership.tags).await?;
    }
    Ok(groups)
}

/// Start of the names of upstream's `buildTargetGroupName`.
fn prefix(owner: &Owner) -> String {
    format!(
        "{NAME_PREFIX}{:.8}-{:.8}-",
        owner.namespace.replace('-', ""),
        owner.name.replace('-', "")
    )
}

/// Takes the group for a port out of `unused` and updates it, or creates one.
pub(super) async fn ensure(
    cluster: &Cluster,
    owner: &Owner,
    spec: &Spec,
    port: &Port,
    unused: &mut Vec<Resource>,
) -> Result<Resource> {
    let (node_port, check) = (port.node_port.to_string(), &spec.health_check);
    let fixed = [
        ("Port", node_port.as_str()),
        ("Protocol", port.target_protocol),
        ("HealthCheckProtocol", &check.protocol),
    ];
    let with_check = |action| {
        check.fields.iter().fold(Query::elb(action), |query, (key, value)| query.set(key, value))
    };
    let existing = unused
        .iter()
        .position(|group| fixed.iter().all(|(key, value)| group.fields.is(key, value)));
    let group = if let Some(at) = existing {
        let group = unused.remove(at);
        if !check.fields.iter().all(|(key, value)| group.fields.is(key, value)) {
            cluster.session.call(with_check("ModifyTargetGroup").set(ARN, &group.arn)).await?;
        }
        group.add_tags(cluster, &spec.tags).await?;
        group
    } else {
        // A repeated request has the same name, and so creates no second group.
        let identity =
            format!("{}/{node_port}/{}/{}", owner.uid, port.target_protocol, check.protocol);
        let name = format!("{}{:.10}", prefix(owner), hex::encode(Sha256::digest(identity)));
        let query = fixed
            .iter()
            .fold(with_check("CreateTargetGroup"), |query, (key, value)| query.set(key, value));
        let query =
            query.set("Name", name).set("VpcId", &cluster.vpc).set("TargetType", "instance");
        Resource::create(cluster, query, &spec.tags, ["TargetGroups", ARN]).await?
    };
    let actions = ["DescribeTargetGroupAttributes", "ModifyTargetGroupAttributes", ARN];
    group.set_attributes(cluster, actions, &spec.target_group_attributes).await?;
    Ok(group)
}

/// Registers and deregisters instances; returns whether all are registered.
pub(super) async fn set_targets(
    cluster: &Cluster,
    group: &Resource,
    targets: &Targets<'_>,
) -> Result<bool> {
    let port = group.fields.require("Port")?;
    let health =
        cluster.session.call(Query::elb("DescribeTargetHealth").set(ARN, &group.arn)).await?;
    let current: BTreeSet<&str> = health
        .items("TargetHealthDescriptions")
        .filter(|one| {
            one.is("Target/Port", port)
                && !one.is("TargetHealth/Reason", "Target.DeregistrationInProgress")
        })
        .filter_map(|one| one.get("Target/Id"))
        .collect();
    for (action, ids) in [
        ("RegisterTargets", &targets.running - &current),
        ("DeregisterTargets", &current - &targets.all),
    ] {
        for ids in Vec::from_iter(ids).chunks(TARGETS_PER_REQUEST) {
            let query = Query::elb(action).set(ARN, &group.arn).each("Targets.member.#.Id", ids);
            cluster
                .session
                .call(query.each("Targets.member.#.Port", vec![port; ids.len()]))
                .await?;
        }
    }
    Ok(targets.all.is_subset(&(&current | &targets.running)))
}

pub(super) async fn delete(cluster: &Cluster, groups: &[Resource]) -> Result<()> {
    for Resource { arn, .. } in groups {
        let query = Query::elb("DeleteTargetGroup").set(ARN, arn);
        match cluster.session.call_allowing("TargetGroupNotFound", query).await {
            // A deleted listener releases its group with a delay.
            Err(error) if error.has_code(&["ResourceInUse"]) => {
                return Err(Error::Pending(error.to_string()));
            }
            Err(error) => return Err(error),
            Ok(_) => tracing::info!(arn, "AWS resource deleted"),
        }
    }
    Ok(())
}
