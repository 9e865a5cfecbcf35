//! Rules in the nodes' security groups that admit a load balancer's clients and health checks.
//!
//! As upstream, a rule's description names its load balancer, and all load balancers share the rules for path MTU
//! discovery. A group can't have two rules that differ only in their descriptions, so a Service may depend on the rule of
//! another one, for example with a common port for health checks.

use ipnet::IpNet;
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::Mutex;

use super::ownership::Ownership;
use super::spec::Spec;
use crate::aws::cluster::Cluster;
use crate::aws::error::{Error, Result, invalid};
use crate::aws::query::Query;
use crate::aws::xml::{Element, Pairs};
use crate::provider::{Owner, Resync};

const CLIENT: &str = "kubernetes.io/rule/nlb/client=";
const HEALTH: &str = "kubernetes.io/rule/nlb/health=";
const MTU: &str = "kubernetes.io/rule/nlb/mtu";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rule {
    protocol: String,
    /// First and last port; type and code for ICMP.
    ports: [i32; 2],
    source: IpNet,
}

/// Rules with their descriptions.
pub(super) type Rules = BTreeMap<Rule, String>;

/// Rules for the load balancer `name`, whose health checks come from `subnets`.
pub(super) fn rules(name: &str, spec: &Spec, subnets: &[IpNet]) -> Rules {
    let rule =
        |protocol: &str, port, source| Rule { protocol: protocol.into(), ports: [port; 2], source };
    let mut rules = Rules::new();
    for port in &spec.ports {
        for protocol in port.target_protocol.replace("TLS", "TCP").to_lowercase().split('_') {
            let clients =
                spec.source_ranges.iter().map(|&source| rule(protocol, port.node_port, source));
            rules.extend(clients.map(|rule| (rule, format!("{CLIENT}{name}"))));
        }
    }
    for port in &spec.ports {
        for &subnet in subnets {
            let check = rule("tcp", spec.health_check.port.unwrap_or(port.node_port), subnet);
            // A group has room for 60 rules by default.
            let covers = |one: &Rule| {
                one.protocol == "tcp" && one.ports == check.ports && one.source.contains(&subnet)
            };
            if !rules.keys().any(covers) {
                rules.insert(check, format!("{HEALTH}{name}"));
            }
        }
    }
    rules
}

/// Changes of one group for one load balancer.
#[derive(Debug, Default)]
struct Plan {
    revoke: Rules,
    authorize: Rules,
    authorize_shared: Rules,
    /// Whether a wanted rule has another owner.
    borrows: bool,
}

fn plan(name: &str, current: &Rules, wanted: &Rules) -> Plan {
    let is_ours =
        |text: &String| [CLIENT, HEALTH].iter().any(|kind| text.strip_prefix(kind) == Some(name));
    if wanted.is_empty() && !current.values().any(is_ours) {
        return Plan::default();
    }
    let without = |mut rules: Rules, others: &Rules| {
        rules.retain(|rule, _| !others.contains_key(rule));
        rules
    };
    let mut next = wanted.clone();
    next.extend(
        current
            .clone()
            .into_iter()
            .filter(|(rule, text)| text != MTU && (!is_ours(text) || wanted.contains_key(rule))),
    );
    let clients = next.iter().filter(|(_, text)| text.starts_with(CLIENT));
    let shared: Rules = clients
        .map(|(rule, _)| {
            (Rule { protocol: "icmp".into(), ports: [3, 4], source: rule.source }, MTU.into())
        })
        .collect();
    Plan {
        revoke: without(without(current.clone(), &next), &shared),
        authorize: without(wanted.clone(), current),
        authorize_shared: without(shared, current),
        borrows: wanted.keys().filter_map(|rule| current.get(rule)).any(|text| !is_ours(text)),
    }
}

pub(super) struct SecurityGroups {
    /// Services that depend on a rule of another owner. The lock also serializes changes of shared rules.
    borrowers: Mutex<BTreeSet<Owner>>,
    resync: Resync,
}

impl SecurityGroups {
    pub(super) fn new(resync: Resync) -> Self {
        Self { borrowers: Mutex::default(), resync }
    }

    /// Gives the groups of `instances` these rules, and revokes the Service's other rules in the whole VPC.
    pub(super) async fn set(
        &self,
        cluster: &Cluster,
        ownership: &Ownership,
        instances: &[Element],
        rules: &Rules,
    ) -> Result<()> {
        if cluster.config.disable_security_group_ingress {
            return Ok(());
        }
        let (name, none) = (ownership.owner.load_balancer_name(), Rules::new());
        let mut borrowers = self.borrowers.lock().await;
        borrowers.remove(&ownership.owner);
        // The second round confirms that reads show the changes of the first.
        for _ in 0..2 {
            let groups = cluster
                .session
                .list(cluster.in_vpc("DescribeSecurityGroups"), "securityGroupInfo")
                .await?;
            let selected = select(cluster, &groups, instances)?;
            let mut has_changed = false;
            for group in &groups {
                let id = group.require("groupId")?;
                let plan = plan(
                    &name,
                    &rules_of(group),
                    if selected.contains(id) { rules } else { &none },
                );
                if !plan.revoke.is_empty() {
                    // They wait for the lock, and so see the result even if the response is lost.
                    borrowers
                        .iter()
                        .filter(|one| **one != ownership.owner)
                        .for_each(|one| self.resync.service(&one.namespace, &one.name));
                }
                borrowers.extend(plan.borrows.then(|| ownership.owner.clone()));
                has_changed |= apply(cluster, id, &plan, &ownership.tags).await?;
            }
            if !has_changed {
                return Ok(());
            }
        }
        Err(Error::Pending("changes of security groups are not visible yet".into()))
    }
}

/// For each instance, its group with the cluster's tag, or else its only group.
fn select<'a>(
    cluster: &Cluster,
    groups: &[Element],
    instances: &'a [Element],
) -> Result<BTreeSet<&'a str>> {
    let tagged: BTreeSet<&str> = groups
        .iter()
        .filter(|one| cluster.is_tagged(one))
        .filter_map(|one| one.get("groupId"))
        .collect();
    let mut selected = BTreeSet::new();
    for instance in instances {
        let ids = instance.items("groupSet").filter_map(|one| one.get("groupId"));
        let (with, without): (Vec<&str>, Vec<&str>) = ids.partition(|id| tagged.contains(id));
        let candidates = if with.is_empty() { without } else { with };
        if candidates.len() > 1 {
            let (id, tag) = (instance.require("instanceId")?, cluster.tag());
            return Err(invalid(format!(
                "exactly one security group of instance {id} must have the tag {tag}"
            )));
        }
        selected.extend(candidates);
    }
    Ok(selected)
}

fn rules_of(group: &Element) -> Rules {
    let parse = |permission: &Element, range: &Element| {
        let port = |path| permission.get(path)?.parse().ok();
        let rule = Rule {
            protocol: permission.get("ipProtocol")?.to_owned(),
            ports: [port("fromPort")?, port("toPort")?],
            source: range.get("cidrIp")?.parse().ok()?,
        };
        Some((rule, range.get("description").unwrap_or_default().to_owned()))
    };
    group
        .items("ipPermissions")
        .flat_map(|one| one.items("ipRanges").filter_map(move |range| parse(one, range)))
        .collect()
}

/// Returns whether there was a change. A shared rule comes after a Service's own and goes with them, so it is never left alone.
async fn apply(cluster: &Cluster, group: &str, plan: &Plan, tags: &Pairs) -> Result<bool> {
    let authorize = Query::ec2("AuthorizeSecurityGroupIngress");
    let tagged = authorize
        .clone()
        .set("TagSpecification.1.ResourceType", "security-group-rule")
        .pairs("TagSpecification.1.Tag", tags);
    let mut has_changed = false;
    for (query, rules, stale) in [
        (Query::ec2("RevokeSecurityGroupIngress"), &plan.revoke, "InvalidPermission.NotFound"),
        (tagged, &plan.authorize, "InvalidPermission.Duplicate"),
        (authorize, &plan.authorize_shared, "InvalidPermission.Duplicate"),
    ] {
        if rules.is_empty() {
            continue;
        }
        has_changed = true;
        let query = query
            .set("GroupId", group)
            .each("IpPermissions.#.IpProtocol", rules.keys().map(|rule| &rule.protocol))
            .each("IpPermissions.#.FromPort", rules.keys().map(|rule| rule.ports[0]))
            .each("IpPermissions.#.ToPort", rules.keys().map(|rule| rule.ports[1]))
            .each("IpPermissions.#.IpRanges.1.CidrIp", rules.keys().map(|rule| rule.source))
            .each("IpPermissions.#.IpRanges.1.Description", rules.values());
        if cluster.session.call_allowing(stale, query).await?.is_none() {
            break;
        }
    }
    Ok(has_changed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(port: i32, name: &str) -> (Rule, String) {
        (
            Rule { protocol: "tcp".into(), ports: [port; 2], source: IpNet::default() },
            format!("{CLIENT}{name}"),
        )
    }

    #[test]
    fn the_shared_rule_goes_with_the_last_load_balancer() {
        let mut current = Rules::from([client(1, "a")]);
        current.extend(plan("a", &Rules::new(), &current).authorize_shared);
        assert_eq!(current.len(), 2);
        assert_eq!(plan("a", &current, &Rules::new()).revoke, current);
        current.extend([client(2, "ab")]);
        assert_eq!(plan("a", &current, &Rules::new()).revoke, [client(1, "a")].into());
    }

    #[test]
    fn a_foreign_rule_is_used_and_never_revoked() {
        let current = Rules::from([(client(1, "a").0, "by hand".into())]);
        let created = plan("a", &current, &[client(1, "a")].into());
        assert!(
            created.borrows && created.authorize.is_empty() && created.authorize_shared.is_empty()
        );
        assert!(plan("a", &current, &[client(2, "a")].into()).revoke.is_empty());
    }
}
