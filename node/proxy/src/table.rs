//! Content of the nftables tables by Service, and the changes that an update causes. Pure functions.
//!
//! Endpoints keep their slots: a new one takes a free slot, and when one is removed, the last one
//! moves into the gap. So a change of one endpoint among thousands changes only a few elements.
//!
//! Two Services may have the same key, for example with the same external IP or the same pod as
//! endpoint. The entry of the first one is used, unless only a later one has endpoints.

use crate::plan::{Action, Backend, Clients, Frontend, Masquerade, Owner, Rules};
use ipnet::IpNet;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use stdx::{HasFamily, IpFamily};

/// Destinations and clients of a frontend. Each scope has maps of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Scope {
    Address,
    InternalAddress,
    NodePort,
    InternalNodePort,
    /// A pod's port on all addresses of the node, including those without node ports.
    HostPort,
}

impl Scope {
    pub(crate) const ALL: [Self; 5] = [
        Self::Address,
        Self::InternalAddress,
        Self::NodePort,
        Self::InternalNodePort,
        Self::HostPort,
    ];

    fn of(owner: &Owner, clients: Clients, frontend: Frontend) -> Self {
        match (frontend.address.is_unspecified(), clients, owner) {
            (false, Clients::All, _) => Self::Address,
            (false, Clients::Internal, _) => Self::InternalAddress,
            (true, _, Owner::Pod(_)) => Self::HostPort,
            (true, Clients::All, _) => Self::NodePort,
            (true, Clients::Internal, _) => Self::InternalNodePort,
        }
    }

    pub(crate) fn has_address(self) -> bool {
        matches!(self, Self::Address | Self::InternalAddress)
    }

    /// Part of the names of maps and chains.
    pub(crate) fn prefix(self) -> &'static str {
        match self {
            Self::Address => "",
            Self::InternalAddress => "internal-",
            Self::NodePort => "nodeport-",
            Self::InternalNodePort => "internal-nodeport-",
            Self::HostPort => "hostport-",
        }
    }
}

/// Subject of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Key {
    Frontend(Scope, Frontend),
    SourceRanges(Frontend),
    ServiceRanges(IpFamily),
    ClusterIp(IpAddr),
    LocalEndpoint(IpAddr),
    ForeignPod(IpAddr),
}

impl Key {
    pub(crate) fn family(self) -> IpFamily {
        match self {
            Self::Frontend(_, frontend) | Self::SourceRanges(frontend) => frontend.address.family(),
            Self::ServiceRanges(family) => family,
            Self::ClusterIp(ip) | Self::LocalEndpoint(ip) | Self::ForeignPod(ip) => ip.family(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Entry {
    /// For keys that are only an address.
    Present,
    Ranges(Vec<IpNet>),
    Balance {
        slots: Vec<Backend>,
        masquerade: Masquerade,
        affinity: Option<Affinity>,
    },
    Reject,
    Drop,
}

impl Entry {
    /// Endpoints by slot.
    pub(crate) fn slots(&self) -> &[Backend] {
        if let Self::Balance { slots, .. } = self { slots } else { &[] }
    }
}

/// Session affinity of a frontend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Affinity {
    pub(crate) seconds: u32,
    /// Ids of the endpoints by slot, equal in all frontends of a Service. An endpoint that returns
    /// gets a new one, so that its former clients stay where they are.
    pub(crate) ids: Vec<u32>,
}

/// Keys that may have changed since the last commit, with their entries at that time.
pub(crate) type Changes = BTreeMap<Key, Option<Entry>>;

/// State of one Service or pod.
#[derive(Debug, Default)]
struct Owned {
    keys: Vec<Key>,
    affinity_ids: BTreeMap<Backend, u32>,
}

/// Content of the nftables tables.
#[derive(Debug, Default)]
pub(crate) struct Table {
    by_owner: HashMap<Owner, Owned>,
    by_key: HashMap<Key, Vec<(Owner, Entry)>>,
    last_affinity_id: u32,
}

impl Table {
    /// Replaces the entries of a Service or pod. Empty rules remove it.
    pub(crate) fn set(&mut self, owner: &Owner, rules: &Rules, changes: &mut Changes) {
        let before = self.by_owner.remove(owner).unwrap_or_default();
        let affinity_ids = self.affinity_ids(rules, &before.affinity_ids);
        let entries = self.entries_of(owner, rules, &affinity_ids);
        for key in before.keys.into_iter().filter(|key| !entries.contains_key(key)) {
            self.set_entry(owner, key, None, changes);
        }
        if !entries.is_empty() {
            let keys = entries.keys().copied().collect();
            self.by_owner.insert(owner.clone(), Owned { keys, affinity_ids });
        }
        for (key, entry) in entries {
            self.set_entry(owner, key, Some(entry), changes);
        }
    }

    /// Number of Services with entries.
    pub(crate) fn service_count(&self) -> usize {
        self.by_owner.keys().filter(|owner| matches!(owner, Owner::Service(_))).count()
    }

    /// The entry in effect.
    pub(crate) fn get(&self, key: Key) -> Option<&Entry> {
        in_effect(self.by_key.get(&key)?)
    }

    /// Changes that fill an empty table.
    pub(crate) fn all(&self) -> Changes {
        self.by_key.keys().map(|key| (*key, None)).collect()
    }

    fn affinity_ids(
        &mut self,
        rules: &Rules,
        before: &BTreeMap<Backend, u32>,
    ) -> BTreeMap<Backend, u32> {
        let mut allocate = || {
            self.last_affinity_id = self.last_affinity_id.wrapping_add(1);
            self.last_affinity_id
        };
        let backends = rules.affinity.iter().flat_map(|_| rules.groups.values().flatten());
        backends.map(|one| (*one, before.get(one).copied().unwrap_or_else(&mut allocate))).collect()
    }

    /// Computes the entries of a Service. Its endpoints keep their slots.
    fn entries_of(
        &self,
        owner: &Owner,
        rules: &Rules,
        affinity_ids: &BTreeMap<Backend, u32>,
    ) -> BTreeMap<Key, Entry> {
        let addresses = (rules.cluster_ips.iter().copied().map(Key::ClusterIp))
            .chain(rules.local_endpoints.iter().copied().map(Key::LocalEndpoint))
            .chain(rules.foreign_pods.iter().copied().map(Key::ForeignPod));
        let mut entries: BTreeMap<_, _> = addresses.map(|key| (key, Entry::Present)).collect();
        let sources =
            rules.restricted.iter().map(|one| (Key::SourceRanges(*one), &rules.source_ranges));
        let services = IpFamily::BOTH.map(|one| (Key::ServiceRanges(one), &rules.service_ranges));
        for (key, ranges) in sources.chain(services) {
            let ranges =
                Vec::from_iter(ranges.iter().copied().filter(|one| one.family() == key.family()));
            // As in kube-proxy, source ranges restrict only the clients of their own family.
            entries.extend((!ranges.is_empty()).then_some((key, Entry::Ranges(ranges))));
        }
        for ((clients, frontend), action) in &rules.frontends {
            let key = Key::Frontend(Scope::of(owner, *clients, *frontend), *frontend);
            let entry = match action {
                Action::Reject => Entry::Reject,
                Action::Drop => Entry::Drop,
                Action::Balance(group, masquerade) => {
                    let backends = rules.groups.get(group).into_iter().flatten().copied();
                    let backends = backends.filter(|one| one.address.family() == key.family());
                    let before = self.get(key).map(Entry::slots).unwrap_or_default();
                    let slots = assign_slots(before.to_vec(), &backends.collect());
                    if slots.is_empty() {
                        continue;
                    }
                    let ids = || slots.iter().map(|backend| affinity_ids[backend]).collect();
                    let affinity = rules.affinity.map(|seconds| Affinity { seconds, ids: ids() });
                    Entry::Balance { slots, masquerade: *masquerade, affinity }
                }
            };
            entries.insert(key, entry);
        }
        entries
    }

    /// Adds, replaces or removes the entry of one owner.
    fn set_entry(&mut self, owner: &Owner, key: Key, entry: Option<Entry>, changes: &mut Changes) {
        let owners = self.by_key.entry(key).or_insert_with(|| Vec::with_capacity(1));
        changes.entry(key).or_insert_with(|| in_effect(owners).cloned());
        match (owners.iter().position(|one| one.0 == *owner), entry) {
            (Some(at), Some(entry)) => owners[at].1 = entry,
            (Some(at), None) => drop(owners.remove(at)),
            (None, entry) => owners.extend(entry.map(|entry| (owner.clone(), entry))),
        }
        if owners.is_empty() {
            self.by_key.remove(&key);
        }
    }
}

fn in_effect(owners: &[(Owner, Entry)]) -> Option<&Entry> {
    owners.iter().map(|one| &one.1).min_by_key(|entry| entry.slots().is_empty())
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
