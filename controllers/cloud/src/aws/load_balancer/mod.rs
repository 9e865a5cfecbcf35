//! Network load balancers that forward to node ports.
//!
//! Each call compares AWS with the Service, so it can stop anywhere and be repeated. Parts are found by their tags and not
//! through the load balancer, which may be gone before them. A part that becomes visible only after its Service was
//! deleted is found by [`Balancers::list`].

mod listeners;
mod ownership;
mod security_groups;
mod spec;
mod subnets;
mod target_groups;

use client::events::{Recorder, Type};
use ipnet::IpNet;
use k8s_openapi::api::core::v1::{LoadBalancerIngress, LoadBalancerStatus, Node, Service};
use parking_lot::Mutex;
use std::{collections::BTreeSet, sync::Arc, time::Duration};

use self::ownership::{CLUSTER_UID, Ownership, Resource, owner_of};
use self::security_groups::{Rules, SecurityGroups};
pub(super) use self::spec::is_external;
use self::spec::{PREFIX, Spec};
use self::target_groups::Targets;
use super::cluster::Cluster;
use super::error::{Error, Result, invalid};
use super::instances::instance_id;
use super::query::Query;
use super::xml::{Element, Pairs, missing};
use crate::provider::{Context, Owner, Resync};

const ARN: &str = "LoadBalancerArn";
const RECHECK_DELAY: Duration = Duration::from_secs(60);

pub(super) struct Balancers {
    cluster: Arc<Cluster>,
    cluster_uid: String,
    security_groups: SecurityGroups,
    events: Recorder,
    resync: Resync,
    rechecks: Arc<Mutex<BTreeSet<Owner>>>,
}

impl Balancers {
    pub(super) fn new(cluster: Arc<Cluster>, context: Context) -> Self {
        Self {
            cluster,
            cluster_uid: context.cluster_uid,
            security_groups: SecurityGroups::new(context.resync.clone()),
            events: Recorder::new(context.client, "aws-cloud-provider", ""),
            resync: context.resync,
            rechecks: Arc::default(),
        }
    }

    pub(super) async fn ensure(
        &self,
        service: &Service,
        nodes: &[Arc<Node>],
    ) -> Result<LoadBalancerStatus> {
        let (cluster, ownership) = (&*self.cluster, self.ownership(Owner::of(service)));
        let mut spec = Spec::of(service, !cluster.config.disable_security_group_ingress)?;
        spec.tags.extend(ownership.tags.clone());
        if !spec.ignored.is_empty() {
            self.warn(
                service,
                &format!("Ignoring unsupported annotations: {}", spec.ignored.join(", ")),
            );
        }
        let subnets = cluster.session.list(cluster.in_vpc("DescribeSubnets"), "subnetSet").await?;
        let balancer = self.ensure_balancer(service, &ownership, &spec, &subnets).await?;

        let ids: Vec<&str> = nodes
            .iter()
            .filter(|node| spec.selects(node))
            .filter_map(|node| instance_id(cluster, node).ok().flatten())
            .collect();
        let instances = cluster.instances(&ids).await?;
        let running = instances
            .iter()
            .filter(|one| one.is("instanceState/name", "running"))
            .filter_map(|one| one.get("instanceId"))
            .collect();
        let targets = Targets { all: ids.into_iter().collect(), running };
        let name = ownership.owner.load_balancer_name();
        let rules = security_groups::rules(&name, &spec, &ranges(&balancer, &subnets));
        // A full security group must not keep the targets of a working load balancer from being updated.
        let admitted = self.security_groups.set(cluster, &ownership, &instances, &rules).await;

        let mut unused = target_groups::claim(cluster, &ownership, Some(&balancer)).await?;
        let mut wanted = Vec::new();
        for port in &spec.ports {
            let group =
                target_groups::ensure(cluster, &ownership.owner, &spec, port, &mut unused).await?;
            let is_complete = target_groups::set_targets(cluster, &group, &targets).await?;
            if !is_complete || !spec.node_labels.is_empty() {
                self.recheck(ownership.owner.clone());
            }
            wanted.push((port, group));
        }
        admitted?;
        listeners::ensure(cluster, &balancer, &wanted, &unused).await?;
        target_groups::delete(cluster, &unused).await?;
        let actions = ["DescribeLoadBalancerAttributes", "ModifyLoadBalancerAttributes", ARN];
        balancer.set_attributes(cluster, actions, &spec.attributes).await?;
        let hostname = Some(balancer.fields.require("DNSName")?.to_owned());
        Ok(LoadBalancerStatus {
            ingress: Some(vec![LoadBalancerIngress { hostname, ..Default::default() }]),
        })
    }

    pub(super) async fn delete(&self, owner: &Owner) -> Result<()> {
        let (cluster, ownership) = (&*self.cluster, self.ownership(owner.clone()));
        cluster.check_vpc().await?;
        let balancer = self.find(&ownership).await?;
        let groups = target_groups::claim(cluster, &ownership, balancer.as_ref()).await?;
        // First, so that a load balancer with deletion protection keeps its rules.
        if let Some(Resource { arn, .. }) = &balancer {
            cluster
                .session
                .call_allowing(
                    "LoadBalancerNotFound",
                    Query::elb("DeleteLoadBalancer").set(ARN, arn),
                )
                .await?;
            tracing::info!(arn, "AWS resource deleted");
        }
        self.security_groups.set(cluster, &ownership, &[], &Rules::new()).await?;
        target_groups::delete(cluster, &groups).await
    }

    /// Services that have a load balancer, a target group or a rule with all of the cluster's tags.
    pub(super) async fn list(&self) -> Result<Vec<Owner>> {
        let cluster = &*self.cluster;
        let mut balancers =
            cluster.session.list(Query::elb("DescribeLoadBalancers"), "LoadBalancers").await?;
        balancers.retain(|one| one.is("VpcId", &cluster.vpc) && one.is("Type", "network"));
        let mut resources = Resource::load(cluster, &balancers, ARN).await?;
        resources.extend(target_groups::list(cluster, target_groups::NAME_PREFIX).await?);
        let mut tags: Vec<Pairs> = resources.into_iter().map(|one| one.tags).collect();
        if !cluster.config.disable_security_group_ingress {
            let query = Query::ec2("DescribeSecurityGroupRules")
                .filter(&format!("tag:{CLUSTER_UID}"), [&self.cluster_uid]);
            let rules = cluster.session.list(query, "securityGroupRuleSet").await?;
            tags.extend(rules.iter().map(|rule| rule.pairs("tagSet")));
        }
        let ours = |tags| owner_of(tags).filter(|owner| self.ownership(owner.clone()).owns(tags));
        Ok(tags.iter().filter_map(ours).collect::<BTreeSet<_>>().into_iter().collect())
    }

    fn ownership(&self, owner: Owner) -> Ownership {
        Ownership::new(&self.cluster, &self.cluster_uid, owner)
    }

    /// Finds the Service's load balancer; a foreign one with its name is an error.
    async fn find(&self, ownership: &Ownership) -> Result<Option<Resource>> {
        let (cluster, name) = (&*self.cluster, ownership.owner.load_balancer_name());
        let query = Query::elb("DescribeLoadBalancers").set("Names.member.1", &name);
        let Some(response) = cluster.session.call_allowing("LoadBalancerNotFound", query).await?
        else {
            return Ok(None);
        };
        let found =
            Resource::load(cluster, response.items("LoadBalancers").as_slice(), ARN).await?.pop();
        let found = found.ok_or_else(|| missing("LoadBalancers"))?;
        if !ownership.may_adopt(&found.tags) || !found.fields.is("VpcId", &cluster.vpc) {
            return Err(invalid(format!(
                "load balancer {name} is left alone: it is not in {}, or lacks the tags {:?}",
                cluster.vpc, ownership.tags
            )));
        }
        Ok(Some(found))
    }

    async fn ensure_balancer(
        &self,
        service: &Service,
        ownership: &Ownership,
        spec: &Spec,
        subnets: &[Element],
    ) -> Result<Resource> {
        let name = ownership.owner.load_balancer_name();
        let Some(balancer) = self.find(ownership).await? else {
            return self.create(&name, spec, subnets).await;
        };
        if balancer.fields.is("State/Code", "failed") {
            let reason = balancer.fields.get("State/Reason").unwrap_or_default();
            return Err(Error::Failed(format!("load balancer {name} has failed: {reason}")));
        }
        if !balancer.fields.is("Scheme", spec.scheme()) {
            return Err(invalid(format!(
                "load balancer {name} can't become {}: create the Service again",
                spec.scheme()
            )));
        }
        if !is_placed(&balancer, spec, subnets) {
            self.warn(service, "Ignoring changed subnets or addresses: create the Service again");
        }
        balancer.add_tags(&self.cluster, &spec.tags).await?;
        Ok(balancer)
    }

    async fn create(&self, name: &str, spec: &Spec, subnets: &[Element]) -> Result<Resource> {
        let chosen = subnets::choose(&self.cluster, spec, subnets).await?;
        for (annotation, list) in
            [("eip-allocations", &spec.elastic_ips), ("private-ipv4-addresses", &spec.private_ips)]
        {
            if !list.is_empty() && list.len() != chosen.len() {
                return Err(invalid(format!(
                    "{PREFIX}{annotation} needs one entry for each of {}",
                    chosen.join(", ")
                )));
            }
        }
        let query = Query::elb("CreateLoadBalancer")
            .set("Name", name)
            .set("Type", "network")
            .set("Scheme", spec.scheme())
            .each("SubnetMappings.member.#.SubnetId", chosen)
            .each("SubnetMappings.member.#.AllocationId", &spec.elastic_ips)
            .each("SubnetMappings.member.#.PrivateIPv4Address", &spec.private_ips);
        Resource::create(&self.cluster, query, &spec.tags, ["LoadBalancers", ARN]).await
    }

    /// Schedules a check: the controller reacts neither to the start of an instance nor to the labels of nodes.
    fn recheck(&self, owner: Owner) {
        if self.rechecks.lock().insert(owner.clone()) {
            let (rechecks, resync) = (self.rechecks.clone(), self.resync.clone());
            stdx::task::spawn("aws-recheck", async move {
                tokio::time::sleep(RECHECK_DELAY).await;
                rechecks.lock().remove(&owner);
                resync.service(&owner.namespace, &owner.name);
            });
        }
    }

    fn warn(&self, service: &Service, note: &str) {
        self.events.about(service, Type::Warning, "UnsupportedAnnotation", note, "");
    }
}

fn subnet_ids(balancer: &Resource) -> BTreeSet<&str> {
    balancer.fields.items("AvailabilityZones").filter_map(|zone| zone.get("SubnetId")).collect()
}

/// Address ranges of a load balancer's subnets.
fn ranges(balancer: &Resource, subnets: &[Element]) -> Vec<IpNet> {
    let range =
        |id| subnets.iter().find(|one| one.is("subnetId", id))?.get("cidrBlock")?.parse().ok();
    subnet_ids(balancer).into_iter().filter_map(range).collect()
}

/// Whether a load balancer has the subnets and addresses that its Service names.
fn is_placed(balancer: &Resource, spec: &Spec, subnets: &[Element]) -> bool {
    let has = |key, value| {
        let zones = balancer.fields.items("AvailabilityZones");
        zones.flat_map(|zone| zone.items("LoadBalancerAddresses")).any(|one| one.is(key, value))
    };
    subnets::named(spec, subnets)
        .is_ok_and(|ids| ids.is_empty() || BTreeSet::from_iter(ids) == subnet_ids(balancer))
        && spec.elastic_ips.iter().all(|id| has("AllocationId", id))
        && spec.private_ips.iter().all(|ip| has("PrivateIPv4Address", ip))
}
