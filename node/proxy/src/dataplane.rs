//! The nftables table of one node: applies changes of Services and commits them.

use crate::conntrack_cleanup::delete_stale_flows;
use crate::firewall;
use crate::layout::{self, BalancingChain, REJECT_CHAIN};
use crate::nft::{Batch, Element, Monitor, Netfilter, Value, Verdict};
use crate::plan::{Owner, Rules};
use crate::table::{Changes, ElementValue, Key, Table};
use crate::{Config, Error};
use std::collections::{BTreeMap, HashSet};

pub(crate) struct Dataplane {
    config: Config,
    netfilter: Netfilter,
    table: Table,
    /// Load-balancing chains in the kernel. They are never deleted, because there is only one for
    /// each combination of options.
    chains: HashSet<BalancingChain>,
    /// Whether the kernel's table may differ from `table`. It is then replaced.
    is_outdated: bool,
    /// Whether the kernel's table is still that of an earlier process. The audit leaves it alone,
    /// as it may be newer than `table`.
    is_inherited: bool,
    firewall_failures: stdx::FailureLog,
}

impl Dataplane {
    /// Starts without Services. The first commit replaces an existing table.
    pub(crate) fn open(config: Config) -> Result<Self, Error> {
        let netfilter = Netfilter::open()?;
        let (table, chains) = (Table::default(), HashSet::new());
        let firewall_failures = stdx::FailureLog::new("opening of the host's firewall for pods");
        Ok(Self {
            config,
            netfilter,
            table,
            chains,
            is_outdated: true,
            is_inherited: false,
            firewall_failures,
        })
    }

    /// Takes the saved rules of an earlier process, without a commit.
    pub(crate) fn inherit(&mut self, rules: &BTreeMap<Owner, Rules>) -> Result<(), Error> {
        for (owner, rules) in rules {
            self.table.set(owner, rules, &mut Changes::default());
        }
        self.is_inherited = self.netfilter.has_table(&self.config.table)?;
        Ok(())
    }

    pub(crate) fn monitor(&self) -> Result<Monitor, Error> {
        Monitor::open(&self.netfilter, &self.config.table)
    }

    /// Makes the next commit or audit replace the table, because another program has changed it.
    pub(crate) fn invalidate(&mut self) {
        if self.is_trusted() {
            tracing::warn!(
                table = self.config.table,
                "nftables table was changed by another program, creating it again"
            );
        }
        (self.is_outdated, self.is_inherited) = (true, false);
    }

    /// Whether an audit would keep the table in the kernel.
    pub(crate) fn is_trusted(&self) -> bool {
        self.is_inherited || !self.is_outdated
    }

    /// Replaces the rules of Services and commits the changes.
    ///
    /// After an error, the next commit replaces the whole table.
    pub(crate) fn apply(&mut self, rules: &BTreeMap<Owner, Rules>) -> Result<(), Error> {
        let mut changes = Changes::default();
        for (owner, rules) in rules {
            self.table.set(owner, rules, &mut changes);
        }
        let mut batch = Batch::new(&self.config.table);
        let mut new_chains = HashSet::new();
        if self.is_outdated {
            layout::create_table(&mut batch, &self.config);
            let all: BTreeMap<Key, ElementValue> = self.table.elements().collect();
            self.chains.clear();
            self.add_elements(&mut batch, &mut new_chains, &all);
        } else if !changes.is_empty() {
            let deleted = changes.delete.iter().map(|key| (*key, Value::None));
            for (set, elements) in by_set(deleted) {
                batch.delete(set, &elements);
            }
            self.add_elements(&mut batch, &mut new_chains, &changes.add);
        }
        let is_new_table = self.is_outdated;
        let committed = self.netfilter.commit(batch);
        (self.is_outdated, self.is_inherited) = (committed.is_err(), false);
        committed?;
        if is_new_table {
            self.add_loopback_chains();
            self.open_firewall();
        }
        self.chains.extend(new_chains);
        let deleted = delete_stale_flows(&mut self.netfilter, rules, &changes, is_new_table);
        if let Err(error) = deleted {
            let error = stdx::chain(&error);
            tracing::warn!(error, "failed to delete flows to endpoints that no longer exist");
        }
        Ok(())
    }

    /// Replaces the table if it was deleted, for example because another program has flushed the
    /// rule set.
    pub(crate) fn audit(&mut self) -> Result<(), Error> {
        if !self.netfilter.has_table(&self.config.table)? {
            self.invalidate();
        }
        if !self.is_trusted() {
            return self.apply(&BTreeMap::new());
        }
        // Docker may have been started meanwhile, or other rules loaded.
        self.open_firewall();
        Ok(())
    }

    /// Uses a transaction of its own, so that Services work on a kernel that rejects these rules.
    fn add_loopback_chains(&mut self) {
        let mut batch = Batch::new(&self.config.table);
        layout::loopback::add_chains(&mut batch, &self.config);
        if let Err(error) = self.netfilter.commit(batch) {
            tracing::warn!(error = stdx::chain(&error), "host ports are closed on 127.0.0.1");
        }
    }

    /// Accepts packets of pods in the host's firewall.
    fn open_firewall(&mut self) {
        let opened = firewall::open(&mut self.netfilter, self.config.cluster_cidr);
        self.firewall_failures.record(&opened);
    }

    /// Number of Services and pods with rules.
    pub(crate) fn owner_count(&self) -> usize {
        self.table.owner_count()
    }

    /// Adds elements, after the chains that they refer to.
    fn add_elements(
        &self,
        batch: &mut Batch,
        new_chains: &mut HashSet<BalancingChain>,
        elements: &BTreeMap<Key, ElementValue>,
    ) {
        for value in elements.values() {
            if let ElementValue::Balance(chain) = value
                && !self.chains.contains(chain)
                && new_chains.insert(*chain)
            {
                chain.create(batch, &self.config);
            }
        }
        let elements = elements.iter().map(|(key, value)| (*key, to_kernel(value)));
        for (set, elements) in by_set(elements) {
            batch.add(set, &elements);
        }
    }
}

/// Groups elements by set.
fn by_set(elements: impl Iterator<Item = (Key, Value)>) -> BTreeMap<&'static str, Vec<Element>> {
    let mut sets: BTreeMap<&'static str, Vec<Element>> = BTreeMap::new();
    for (key, value) in elements {
        let element = Element { key: key.bytes().to_vec(), value };
        sets.entry(key.set.name()).or_default().push(element);
    }
    sets
}

/// Value of an element in the kernel's format.
fn to_kernel(value: &ElementValue) -> Value {
    match value {
        ElementValue::None => Value::None,
        ElementValue::Group(id) => Value::Bytes(id.to_ne_bytes().to_vec()),
        ElementValue::Endpoint(backend) => Value::Bytes(ElementValue::endpoint(*backend)),
        ElementValue::Balance(chain) => Value::Verdict(Verdict::Goto(chain.name())),
        ElementValue::Reject => Value::Verdict(Verdict::Goto(REJECT_CHAIN.to_owned())),
        ElementValue::Drop => Value::Verdict(Verdict::Drop),
    }
}
