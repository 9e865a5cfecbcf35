//! Content of the nftables table by Service, and the changes that an update causes. Pure functions.
//!
//! Endpoints keep their slots: a new one takes a free slot, and when one is removed, the last one
//! moves into the gap. So a change of one endpoint among thousands changes only a few elements.
//!
//! Two Services may contain the same element, for example with the same external IP or the same pod
//! as endpoint. The value of the first one is used; when that is removed, the value of the next.

use crate::layout::{BalancingChain, Set};
use crate::plan::{Action, Backend, Clients, Frontend, Group, Owner, Protocol, Rules};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::Ipv4Addr;

const MAX_KEY_BYTES: usize = 12;

/// Key of an element.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Key {
    pub(crate) set: Set,
    bytes: [u8; MAX_KEY_BYTES],
    length: u8,
}

impl Key {
    /// Creates a key of up to three 4-byte registers.
    fn new<const N: usize>(set: Set, parts: [[u8; 4]; N]) -> Self {
        let mut bytes = [0; MAX_KEY_BYTES];
        for (to, part) in bytes.chunks_exact_mut(4).zip(&parts) {
            to.copy_from_slice(part);
        }
        let length = u8::try_from(N * 4).expect("at most twelve bytes");
        Self { set, bytes, length }
    }

    /// Key of a frontend.
    fn frontend(set: Set, frontend: Frontend) -> Self {
        let protocol = [frontend.protocol as u8, 0, 0, 0];
        Self::new(set, [frontend.address.octets(), protocol, port(frontend.port)])
    }

    /// Converts the key back to a frontend; `None` for other keys.
    pub(crate) fn as_frontend(&self) -> Option<Frontend> {
        let [a, b, c, d, number, _, _, _, high, low, ..] = self.bytes;
        let frontends = [Set::Services, Set::InternalServices, Set::NoEndpointServices];
        let protocols = [Protocol::Tcp, Protocol::Udp, Protocol::Sctp];
        let protocol = protocols.into_iter().find(|protocol| *protocol as u8 == number)?;
        let (address, port) = ([a, b, c, d].into(), u16::from_be_bytes([high, low]));
        frontends.contains(&self.set).then_some(Frontend { address, protocol, port })
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.length)]
    }
}

/// A port, padded to a register.
fn port(port: u16) -> [u8; 4] {
    let [high, low] = port.to_be_bytes();
    [high, low, 0, 0]
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ElementValue {
    /// For sets, which have no values.
    None,
    /// Group id.
    Group(u32),
    Endpoint(Backend),
    /// Load-balancing chain.
    Balance(BalancingChain),
    Reject,
    Drop,
}

impl ElementValue {
    /// Address and port in the kernel's format.
    pub(crate) fn endpoint(backend: Backend) -> Vec<u8> {
        [backend.address.octets(), port(backend.port)].concat()
    }
}

/// Elements of one Service or pod.
#[derive(Debug, Default)]
struct OwnedElements {
    elements: BTreeMap<Key, ElementValue>,
    /// Id and slots of each group.
    groups: BTreeMap<Group, (u32, Vec<Backend>)>,
}

/// Owners of an element, each with its value. The first value is used.
#[derive(Debug)]
struct ElementOwners {
    first: (Owner, ElementValue),
    others: Vec<(Owner, ElementValue)>,
}

/// Pending changes of the kernel's table.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Changes {
    /// Elements to be deleted, including those whose value changes.
    pub(crate) delete: BTreeSet<Key>,
    /// Elements to be added, including those whose value changes.
    pub(crate) add: BTreeMap<Key, ElementValue>,
}

/// Content of the nftables table.
#[derive(Debug, Default)]
pub(crate) struct Table {
    by_owner: HashMap<Owner, OwnedElements>,
    by_key: HashMap<Key, ElementOwners>,
    group_ids: GroupIds,
}

/// Allocates group ids.
#[derive(Debug, Default)]
struct GroupIds {
    next: u32,
    free: Vec<u32>,
}

impl GroupIds {
    fn allocate(&mut self) -> u32 {
        self.free.pop().unwrap_or_else(|| {
            self.next += 1;
            self.next
        })
    }
}

impl Table {
    /// Replaces the elements of a Service or pod. Empty rules remove it.
    pub(crate) fn set(&mut self, owner: &Owner, rules: &Rules, changes: &mut Changes) {
        let before = self.by_owner.remove(owner).unwrap_or_default();
        let after = self.elements_of(rules, before.groups);
        for key in before.elements.keys() {
            if !after.elements.contains_key(key) {
                self.remove_element(owner, *key, changes);
            }
        }
        for (key, value) in &after.elements {
            if before.elements.get(key) != Some(value) {
                self.set_element(owner, *key, *value, changes);
            }
        }
        if !after.elements.is_empty() {
            self.by_owner.insert(owner.clone(), after);
        }
    }

    /// Number of Services and pods with elements.
    pub(crate) fn owner_count(&self) -> usize {
        self.by_owner.len()
    }

    /// All elements with their current values.
    pub(crate) fn elements(&self) -> impl Iterator<Item = (Key, ElementValue)> {
        self.by_key.iter().map(|(key, owners)| (*key, owners.first.1))
    }

    /// Computes the elements of a Service. Its groups keep their ids and its endpoints their slots.
    fn elements_of(
        &mut self,
        rules: &Rules,
        mut before: BTreeMap<Group, (u32, Vec<Backend>)>,
    ) -> OwnedElements {
        let mut after = OwnedElements::default();
        for (group, backends) in &rules.groups {
            let (id, slots) = match before.remove(group) {
                Some((id, slots)) => (id, slots),
                None => (self.group_ids.allocate(), Vec::new()),
            };
            let slots = assign_slots(slots, backends);
            after.add_group(id, &slots, rules.affinity.is_some());
            after.groups.insert(group.clone(), (id, slots));
        }
        self.group_ids.free.extend(before.into_values().map(|(id, _)| id));
        for ((clients, frontend), action) in &rules.frontends {
            after.add_frontend(*clients, *frontend, action, rules.affinity);
        }
        let cluster_ip =
            |ip: &Ipv4Addr| (Key::new(Set::ClusterIps, [ip.octets()]), ElementValue::None);
        after.elements.extend(rules.cluster_ips.iter().map(cluster_ip));
        let hairpin = |ip: &Ipv4Addr| {
            (Key::new(Set::HairpinConnections, [ip.octets(); 2]), ElementValue::None)
        };
        after.elements.extend(rules.local_endpoints.iter().map(hairpin));
        after
    }

    /// Adds or updates an element of a Service.
    fn set_element(&mut self, owner: &Owner, key: Key, value: ElementValue, changes: &mut Changes) {
        let Some(owners) = self.by_key.get_mut(&key) else {
            let first = (owner.clone(), value);
            self.by_key.insert(key, ElementOwners { first, others: Vec::new() });
            changes.record(key, None, Some(value));
            return;
        };
        if owners.first.0 == *owner {
            changes.record(key, Some(owners.first.1), Some(value));
            owners.first.1 = value;
            return;
        }
        match owners.others.iter_mut().find(|(other, _)| other == owner) {
            Some(existing) => existing.1 = value,
            None => owners.others.push((owner.clone(), value)),
        }
    }

    /// Removes an element of a Service.
    fn remove_element(&mut self, owner: &Owner, key: Key, changes: &mut Changes) {
        let Some(owners) = self.by_key.get_mut(&key) else { return };
        if owners.first.0 != *owner {
            owners.others.retain(|(other, _)| other != owner);
            return;
        }
        let before = owners.first.1;
        if owners.others.is_empty() {
            self.by_key.remove(&key);
            changes.record(key, Some(before), None);
        } else {
            owners.first = owners.others.remove(0);
            changes.record(key, Some(before), Some(owners.first.1));
        }
    }
}

impl OwnedElements {
    /// Adds the endpoints of a group.
    fn add_group(&mut self, id: u32, slots: &[Backend], has_affinity: bool) {
        let id = id.to_ne_bytes();
        for (slot, backend) in (0_u32..).zip(slots) {
            let key = Key::new(Set::Endpoints, [id, slot.to_ne_bytes()]);
            self.elements.insert(key, ElementValue::Endpoint(*backend));
            if has_affinity {
                let key = [id, backend.address.octets(), port(backend.port)];
                self.elements.insert(Key::new(Set::AffinityEndpoints, key), ElementValue::None);
            }
        }
    }

    /// Adds a frontend. Its group must exist.
    fn add_frontend(
        &mut self,
        clients: Clients,
        frontend: Frontend,
        action: &Action,
        affinity: Option<u32>,
    ) {
        let (group, masquerade) = match action {
            Action::Balance(group, masquerade) => (group, *masquerade),
            Action::Reject => {
                self.elements
                    .insert(Key::frontend(Set::NoEndpointServices, frontend), ElementValue::Reject);
                return;
            }
            Action::Drop => {
                self.elements
                    .insert(Key::frontend(Set::NoEndpointServices, frontend), ElementValue::Drop);
                return;
            }
        };
        let Some((id, slots)) = self.groups.get(group) else { return };
        let count = u32::try_from(slots.len()).expect("endpoints fit into memory");
        let node_port = frontend.address.is_unspecified();
        let chain = BalancingChain { node_port, clients, masquerade, affinity, count };
        let (chains, groups) = match clients {
            Clients::All => (Set::Services, Set::ServiceGroups),
            Clients::Internal => (Set::InternalServices, Set::InternalGroups),
        };
        let id = *id;
        self.elements.insert(Key::frontend(chains, frontend), ElementValue::Balance(chain));
        self.elements.insert(Key::frontend(groups, frontend), ElementValue::Group(id));
    }
}

impl Changes {
    pub(crate) fn is_empty(&self) -> bool {
        self.delete.is_empty() && self.add.is_empty()
    }

    /// Records a change of an element from its current value.
    fn record(&mut self, key: Key, before: Option<ElementValue>, after: Option<ElementValue>) {
        if before == after {
            return;
        }
        // An element that was added by an uncommitted change does not exist in the kernel.
        let is_uncommitted = self.add.remove(&key).is_some() && !self.delete.contains(&key);
        if before.is_some() && !is_uncommitted {
            self.delete.insert(key);
        }
        if let Some(value) = after {
            self.add.insert(key, value);
        }
    }
}

/// Assigns slots to endpoints. Existing endpoints keep theirs, unless the number of slots
/// decreases below it.
fn assign_slots(before: Vec<Backend>, backends: &BTreeSet<Backend>) -> Vec<Backend> {
    let known: BTreeSet<Backend> = before.iter().copied().collect();
    let mut new = backends.difference(&known).copied();
    let mut slots: Vec<Option<Backend>> = before
        .into_iter()
        .map(|backend| if backends.contains(&backend) { Some(backend) } else { new.next() })
        .collect();
    slots.extend(new.map(Some));
    let mut at = 0;
    while at < slots.len() {
        match slots[at] {
            Some(_) => at += 1,
            None => drop(slots.swap_remove(at)),
        }
    }
    slots.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests;
