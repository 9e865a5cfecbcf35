//! Content of the table, and the transactions that make it follow a view.

use crate::endpoint::{Endpoint, Party, Protocol};
use crate::layout::{Match, Member, Set};
use crate::policy::{Direction, Peer, PodSelection, Policy, Port, Rule};
use crate::view::{Changes, View};
use nftables::{Batch, Element, Value, Verdict, octets};
use std::cell::LazyCell;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use stdx::{HasFamily, IpFamily};

/// Longest name of a policy that fits into the 255 bytes of a chain's name.
const MAX_NAME_BYTES: usize = 150;

/// Definition of a [group](crate::layout).
#[derive(Clone, PartialEq, Eq, Hash)]
enum Group {
    Pods(PodSelection),
    /// Ports of all Pods for egress, of local ones for ingress.
    Ports(Direction, Protocol, String),
}

impl Group {
    fn member(&self, view: &View, party: Party) -> Option<Member> {
        match self {
            Self::Pods(selection) => selection.matches(party).then_some(Member::Peer),
            Self::Ports(Direction::Ingress, ..) if !view.local.contains_key(&party.address) => None,
            Self::Ports(_, protocol, name) => party.pod?.port(name, *protocol).map(Member::Port),
        }
    }
}

struct Members {
    number: u32,
    /// Whether a chain refers to the group.
    is_used: bool,
    /// Missing until the group is filled.
    addresses: Option<HashMap<IpAddr, Member>>,
}

/// Elements by their set.
#[derive(Default)]
struct Elements(BTreeMap<(Set, IpFamily), Vec<Element>>);

impl Elements {
    fn push(&mut self, address: IpAddr, (set, element): (Set, Element)) {
        self.0.entry((set, address.family())).or_default().push(element);
    }

    fn push_member(&mut self, address: IpAddr, group: u32, member: Option<Member>) {
        if let Some(member) = member {
            self.push(address, member.element(address, group));
        }
    }
}

/// Content of the table in the kernel, once the last batch is committed.
#[derive(Default)]
pub(crate) struct Table {
    chains: HashMap<String, Vec<(Match, Verdict)>>,
    /// Chains of isolated Pods.
    isolated: HashMap<(Direction, IpAddr), String>,
    groups: HashMap<Group, Members>,
    last_group: u32,
    logs_denials: bool,
}

impl Table {
    pub(crate) fn new(logs_denials: bool) -> Self {
        Self { logs_denials, ..Self::default() }
    }

    /// Appends the messages that bring the table up to date.
    pub(crate) fn update(&mut self, view: &View, changes: &Changes, batch: &mut Batch) {
        let (mut deleted, mut added) = (Elements::default(), Elements::default());
        let mut unused = Vec::new();
        if changes.chains {
            let (chains, isolated) =
                (std::mem::take(&mut self.chains), std::mem::take(&mut self.isolated));
            self.groups.values_mut().for_each(|members| members.is_used = false);
            for (address, pod) in &view.local {
                Direction::BOTH
                    .into_iter()
                    .for_each(|direction| self.plan_pod(view, *address, pod, direction));
            }
            self.write_chains(&chains, batch);
            unused.extend(chains.into_keys().filter(|name| !self.chains.contains_key(name)));
            for (&(direction, address), _) in
                isolated.iter().filter(|(key, old)| self.isolated.get(*key) != Some(*old))
            {
                deleted.push(address, (Set::Isolated(direction), Element::new(octets(address))));
            }
            for (&(direction, address), chain) in
                self.isolated.iter().filter(|(key, new)| isolated.get(*key) != Some(*new))
            {
                let verdict = Value::Verdict(Verdict::Goto(chain.clone()));
                added.push(
                    address,
                    (Set::Isolated(direction), Element::new(octets(address)).with(verdict)),
                );
            }
        }
        self.update_groups(view, changes, &mut deleted, &mut added);
        deleted.0.iter().for_each(|((set, family), all)| batch.delete(&set.spec(*family), all));
        added.0.iter().for_each(|((set, family), all)| batch.add(&set.spec(*family), all));
        // They may refer to each other.
        unused.iter().for_each(|name| batch.flush_chain(name));
        unused.iter().for_each(|name| batch.delete_chain(name));
    }

    fn write_chains(&self, old: &HashMap<String, Vec<(Match, Verdict)>>, batch: &mut Batch) {
        let changed: Vec<_> =
            self.chains.iter().filter(|(name, rules)| old.get(*name) != Some(*rules)).collect();
        for (name, _) in &changed {
            if old.contains_key(*name) { batch.flush_chain(name) } else { batch.chain(name) }
        }
        for (name, rules) in changed {
            for (condition, verdict) in rules {
                condition
                    .expressions()
                    .into_iter()
                    .for_each(|rule| batch.rule(name, &rule.verdict(verdict)));
            }
        }
    }

    fn update_groups(
        &mut self,
        view: &View,
        changes: &Changes,
        deleted: &mut Elements,
        added: &mut Elements,
    ) {
        for (_, unused) in self.groups.extract_if(|_, members| !members.is_used) {
            for (address, member) in unused.addresses.into_iter().flatten() {
                deleted.push_member(address, unused.number, Some(member));
            }
        }
        let all =
            LazyCell::new(|| Vec::from_iter(view.addresses().map(|address| view.party(address))));
        let changed = Vec::from_iter(changes.addresses.iter().map(|address| view.party(*address)));
        for (group, members) in &mut self.groups {
            let is_new = members.addresses.is_none();
            let addresses = members.addresses.get_or_insert_default();
            for party in if is_new { &*all } else { &changed } {
                let new = group.member(view, *party);
                let old = match new {
                    Some(member) => addresses.insert(party.address, member),
                    None if is_new => None,
                    None => addresses.remove(&party.address),
                };
                if old != new {
                    deleted.push_member(party.address, members.number, old);
                    added.push_member(party.address, members.number, new);
                }
            }
        }
    }

    fn plan_pod(&mut self, view: &View, address: IpAddr, pod: &Endpoint, direction: Direction) {
        let name = format!("pod-{}/{}", direction.name(), pod.uid);
        if !self.chains.contains_key(&name) {
            let mut chain = Vec::new();
            for policy in view.policies_in(&pod.namespace) {
                let Some(rules) = policy.rules_for(pod, direction) else { continue };
                chain.push((
                    Match::Always,
                    Verdict::Jump(self.plan_policy(policy, rules, direction)),
                ));
            }
            if chain.is_empty() {
                return;
            }
            // A Service may lead a Pod back to itself.
            let to_itself =
                |own: &IpAddr| (Match::PeerInRange(direction, (*own).into()), Verdict::Accept);
            chain.extend(pod.addresses.iter().map(to_itself));
            let rest = if self.logs_denials { Match::Logged(direction) } else { Match::Always };
            chain.push((rest, Verdict::Drop));
            self.chains.insert(name.clone(), chain);
        }
        self.isolated.insert((direction, address), name);
    }

    /// Returns the name of a policy's chain. Ports and exceptions have chains of their own, so that the number of rules
    /// is their sum and not their product.
    fn plan_policy(&mut self, policy: &Policy, rules: &[Rule], direction: Direction) -> String {
        let short = if policy.name().len() > MAX_NAME_BYTES {
            format!("_{}", policy.uid())
        } else {
            policy.name().into()
        };
        let name = format!("{}/{}/{short}", direction.name(), policy.namespace());
        if self.chains.contains_key(&name) {
            return name;
        }
        let mut chain = Vec::new();
        for (index, rule) in rules.iter().enumerate() {
            let next = match &rule.ports {
                None => Verdict::Accept,
                Some(ports) => {
                    let ports = ports
                        .iter()
                        .map(|port| (self.plan_port(port, direction), Verdict::Accept))
                        .collect();
                    self.jump(format!("{name}/{index}/ports"), ports)
                }
            };
            let Some(peers) = &rule.peers else {
                chain.push((Match::Always, next));
                continue;
            };
            for (at, peer) in peers.iter().enumerate() {
                chain.push(self.plan_peer(peer, direction, next.clone(), || {
                    format!("{name}/{index}/except-{at}")
                }));
            }
        }
        self.chains.insert(name.clone(), chain);
        name
    }

    fn plan_peer(
        &mut self,
        peer: &Peer,
        direction: Direction,
        next: Verdict,
        name: impl Fn() -> String,
    ) -> (Match, Verdict) {
        match peer {
            Peer::Pods(pods) => {
                (Match::PeerInGroup(direction, self.number(Group::Pods(pods.clone()))), next)
            }
            Peer::Block { range, except } if except.is_empty() => {
                (Match::PeerInRange(direction, *range), next)
            }
            Peer::Block { range, except } => {
                let except =
                    except.iter().map(|one| (Match::PeerInRange(direction, *one), Verdict::Return));
                let rules = except.chain([(Match::Always, next)]).collect();
                (Match::PeerInRange(direction, *range), self.jump(name(), rules))
            }
        }
    }

    fn plan_port(&mut self, port: &Port, direction: Direction) -> Match {
        match port {
            Port::Numbers(protocol, numbers) => Match::Ports(*protocol, numbers.clone()),
            Port::Named(protocol, name) => Match::PortInGroup(
                *protocol,
                self.number(Group::Ports(direction, *protocol, name.clone())),
            ),
        }
    }

    fn jump(&mut self, name: String, rules: Vec<(Match, Verdict)>) -> Verdict {
        self.chains.insert(name.clone(), rules);
        Verdict::Jump(name)
    }

    /// Number of a group, which is created if necessary.
    fn number(&mut self, group: Group) -> u32 {
        let members = self.groups.entry(group).or_insert_with(|| {
            self.last_group += 1;
            Members { number: self.last_group, is_used: true, addresses: None }
        });
        members.is_used = true;
        members.number
    }
}
