//! Turns changed entries of the table into changes of the kernel's elements and chains.

use crate::layout::balancing::BalancingChain;
use crate::layout::{Layout, REJECT_CHAIN, SERVICE_RANGES_CHAIN, Set};
use crate::plan::Frontend;
use crate::table::{Changes, Entry, Key, Scope, Table};
use nftables::{Batch, Element, Expressions, Value, Verdict, concat, octets};
use std::collections::{BTreeMap, BTreeSet};

/// Objects in the kernel for one entry.
#[derive(Default)]
struct Objects {
    elements: BTreeSet<(Set, Element)>,
    /// Name and rules of a chain of its own.
    chain: Option<(String, Vec<Expressions>)>,
    balancing_chain: Option<BalancingChain>,
}

impl Objects {
    fn of(layout: Layout<'_>, key: Key, entry: Option<&Entry>) -> Self {
        let mut objects = Self::default();
        match (key, entry) {
            (Key::Frontend(scope, frontend), Some(entry)) => {
                objects.add_frontend(layout, scope, frontend, entry)
            }
            (Key::SourceRanges(frontend), Some(Entry::Ranges(ranges))) => {
                let name = chain_name("sources", Scope::Address, frontend);
                let jump = Value::Verdict(Verdict::Jump(name.clone()));
                objects.add(Set::SourceRanges, frontend_key(Scope::Address, frontend), jump);
                objects.chain =
                    Some((name, layout.source_range_rules(frontend.address.into(), ranges)));
            }
            // This chain exists even without an entry.
            (Key::ServiceRanges(_), _) => {
                let ranges =
                    if let Some(Entry::Ranges(ranges)) = entry { &ranges[..] } else { &[] };
                objects.chain =
                    Some((SERVICE_RANGES_CHAIN.into(), layout.service_range_rules(ranges)));
            }
            (Key::ClusterIp(ip), Some(_)) => objects.add(Set::ClusterIps, octets(ip), Value::None),
            (Key::ForeignPod(ip), Some(_)) => {
                objects.add(Set::ForeignPods, octets(ip), Value::None)
            }
            (Key::LocalEndpoint(ip), Some(_)) => {
                objects.add(Set::HairpinConnections, octets(ip).repeat(2), Value::None)
            }
            (Key::SourceRanges(_), _) | (_, None) => {}
        }
        objects
    }

    fn add(&mut self, set: Set, key: Vec<u8>, value: Value) {
        self.elements.insert((set, Element::new(key).with(value)));
    }

    fn add_frontend(
        &mut self,
        layout: Layout<'_>,
        scope: Scope,
        frontend: Frontend,
        entry: &Entry,
    ) {
        let key = frontend_key(scope, frontend);
        let Entry::Balance { slots, masquerade, affinity } = entry else {
            let verdict = if *entry == Entry::Drop {
                Verdict::Drop
            } else {
                Verdict::Goto(REJECT_CHAIN.into())
            };
            return self.add(Set::NoEndpoints(scope), key, Value::Verdict(verdict));
        };
        for (slot, backend) in (0_u32..).zip(slots) {
            let backend = concat(&[&octets(backend.address), &backend.port.to_be_bytes()]);
            self.add(
                Set::Endpoints(scope),
                concat(&[&key, &slot.to_ne_bytes()]),
                Value::Bytes(backend),
            );
        }
        if frontend.address.is_loopback() {
            self.add(Set::LoopbackPorts, key.clone(), Value::None);
        }
        let count = u32::try_from(slots.len()).expect("endpoints fit into memory");
        let shared = BalancingChain { scope, masquerade: *masquerade, count };
        self.balancing_chain = Some(shared);
        self.chain = affinity.as_ref().map(|affinity| {
            let rules = shared.affinity_rules(layout, frontend.protocol, slots, affinity);
            (chain_name("affinity", scope, frontend), rules)
        });
        let chain = self.chain.as_ref().map_or_else(|| shared.name(), |own| own.0.clone());
        self.add(Set::Frontends(scope), key, Value::Verdict(Verdict::Goto(chain)));
    }
}

fn frontend_key(scope: Scope, frontend: Frontend) -> Vec<u8> {
    let address = if scope.has_address() { octets(frontend.address) } else { Vec::new() };
    concat(&[&address, &[frontend.protocol as u8], &frontend.port.to_be_bytes()])
}

/// Name of a frontend's chain. `nft` reads no colons in names.
fn chain_name(purpose: &str, scope: Scope, frontend: Frontend) -> String {
    let Frontend { address, protocol, port } = frontend;
    format!("{purpose}-{}{address}/{protocol:?}/{port}", scope.prefix())
        .replace(':', "_")
        .to_lowercase()
}

/// Changes of the kernel's table of one family.
#[derive(Default)]
pub(crate) struct Update {
    /// Elements to be deleted, including those whose value changes.
    pub(crate) delete: BTreeMap<Set, Vec<Element>>,
    /// Elements to be added, including those whose value changes.
    pub(crate) add: BTreeMap<Set, Vec<Element>>,
    balancing_chains: BTreeSet<BalancingChain>,
    /// Chains to be created or filled again.
    chains: Vec<(String, Vec<Expressions>)>,
    unused_chains: Vec<String>,
}

impl Update {
    pub(crate) fn new(layout: Layout<'_>, table: &Table, changes: &Changes) -> Self {
        let mut update = Self::default();
        for (key, before) in changes.iter().filter(|(key, _)| key.family() == layout.family) {
            let (before, after) = (before.as_ref(), table.get(*key));
            if before != after {
                update.replace(Objects::of(layout, *key, before), Objects::of(layout, *key, after));
            }
        }
        update
    }

    fn replace(&mut self, mut before: Objects, after: Objects) {
        for (set, element) in after.elements.into_iter().filter(|one| !before.elements.remove(one))
        {
            self.add.entry(set).or_default().push(element);
        }
        for (set, element) in before.elements {
            self.delete.entry(set).or_default().push(element.with(Value::None));
        }
        self.balancing_chains.extend(after.balancing_chain);
        match after.chain {
            Some(chain) => self.chains.push(chain),
            None => self.unused_chains.extend(before.chain.map(|chain| chain.0)),
        }
    }

    /// Appends the changes to a transaction, and adds the load-balancing chains that it creates to
    /// the existing ones.
    pub(crate) fn write(
        self,
        batch: &mut Batch,
        layout: Layout<'_>,
        existing: &mut BTreeSet<BalancingChain>,
    ) {
        for chain in self.balancing_chains.into_iter().filter(|chain| existing.insert(*chain)) {
            chain.create(batch, layout);
        }
        for (name, rules) in &self.chains {
            batch.chain(name);
            batch.flush_chain(name);
            rules.iter().for_each(|rule| batch.rule(name, rule));
        }
        for (set, elements) in &self.delete {
            batch.delete(&set.spec(layout.family), elements);
        }
        for (set, elements) in &self.add {
            batch.add(&set.spec(layout.family), elements);
        }
        self.unused_chains.iter().for_each(|name| batch.delete_chain(name));
    }
}
