//! The nftables tables of one node: applies changes of Services and commits them.

use crate::conntrack_cleanup::StaleFlows;
use crate::layout::{Layout, balancing::BalancingChain, loopback};
use crate::plan::{Owner, Rules};
use crate::table::{Changes, Table};
use crate::update::Update;
use crate::{Config, Error, firewall, metrics};
use nftables::{Batch, Monitor, Netfilter};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Instant;
use stdx::IpFamily;

pub(crate) struct Dataplane {
    config: Config,
    netfilter: Netfilter,
    table: Table,
    /// Load-balancing chains in the kernel. They are never deleted, because there is only one for
    /// each combination of options.
    chains: BTreeMap<IpFamily, BTreeSet<BalancingChain>>,
    stale_flows: StaleFlows,
    /// Whether the kernel's table may differ from `table`. It is then replaced.
    is_outdated: bool,
    /// Whether the kernel's table is still that of an earlier process. The audit leaves it alone,
    /// as it may be newer than `table`.
    is_inherited: bool,
    firewall_failures: stdx::FailureLog,
    flow_failures: stdx::FailureLog,
}

impl Dataplane {
    /// Starts without Services. The first commit replaces an existing table.
    pub(crate) fn open(config: Config) -> Result<Self, Error> {
        let netfilter = Netfilter::open()?;
        let (table, chains) = (Table::default(), BTreeMap::new());
        let firewall_failures = stdx::FailureLog::new("opening of the host's firewall for pods");
        Ok(Self {
            config,
            netfilter,
            table,
            chains,
            is_outdated: true,
            is_inherited: false,
            firewall_failures,
            stale_flows: StaleFlows::default(),
            flow_failures: stdx::FailureLog::new("deletion of flows to former endpoints"),
        })
    }

    /// Takes the saved rules of an earlier process, without a commit.
    pub(crate) fn inherit(&mut self, rules: &BTreeMap<Owner, Rules>) -> Result<(), Error> {
        for (owner, rules) in rules {
            self.table.set(owner, rules, &mut Changes::default());
        }
        self.is_inherited = self.has_tables()?;
        Ok(())
    }

    pub(crate) fn monitor(&self) -> Result<Monitor, Error> {
        Ok(Monitor::open(&self.netfilter, &self.config.table)?)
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
        self.stale_flows.note(&self.table, &changes);
        let is_new_table = self.is_outdated;
        if is_new_table {
            changes = self.table.all();
            // Flows that began without the table are stale, whatever their Service.
            self.stale_flows.note(&self.table, &changes);
            self.chains.clear();
        }
        let committed = self.commit(&changes);
        (self.is_outdated, self.is_inherited) = (committed.is_err(), false);
        committed?;
        if is_new_table {
            self.prepare_host();
        }
        self.delete_stale_flows(&BTreeSet::new());
        Ok(())
    }

    /// Commits a transaction for each family, also if that of the other one fails.
    fn commit(&mut self, changes: &Changes) -> Result<(), Error> {
        let mut result = Ok(());
        for layout in Layout::all(&self.config) {
            let (began, mut batch) = (Instant::now(), layout.batch());
            if self.is_outdated {
                layout.create_table(&mut batch);
            }
            let chains = self.chains.entry(layout.family).or_default();
            Update::new(layout, &self.table, changes).write(&mut batch, layout, chains);
            let committed = self.netfilter.commit(batch);
            metrics::record_update(layout.family, began.elapsed(), committed.is_ok());
            result = result.and(committed);
        }
        for family in IpFamily::BOTH {
            if self.is_outdated && self.config.cluster_cidr.get(family).is_none() {
                delete_table(&mut self.netfilter, family, &self.config.table)?;
            }
        }
        Ok(result?)
    }

    /// Deletes the flows to former endpoints, and those of addresses that pods have released.
    pub(crate) fn delete_stale_flows(&mut self, released: &BTreeSet<IpAddr>) {
        // The flows of frontends wait for their commit, or the old rules would create them again.
        let mut none = StaleFlows::default();
        let stale = if self.is_trusted() { &mut self.stale_flows } else { &mut none };
        let deleted = stale.delete(&mut self.netfilter, &self.table, released);
        self.flow_failures.record(&deleted);
    }

    fn has_tables(&mut self) -> Result<bool, Error> {
        for family in self.config.cluster_cidr.families() {
            if !self.netfilter.has_table(family.into(), &self.config.table)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Replaces the table if it was deleted, for example because another program has flushed the
    /// rule set.
    pub(crate) fn audit(&mut self) -> Result<(), Error> {
        if !self.has_tables()? {
            self.invalidate();
        }
        if !self.is_trusted() {
            return self.apply(&BTreeMap::new());
        }
        // Docker may have been started meanwhile, or other rules loaded.
        self.open_firewall();
        Ok(())
    }

    /// Completes new tables with the steps whose failure must not stop Services.
    fn prepare_host(&mut self) {
        for layout in Layout::all(&self.config) {
            let mut batch = layout.batch();
            loopback::add_chains(&mut batch, layout);
            if let Err(error) = self.netfilter.commit(batch) {
                tracing::warn!(error = stdx::chain(&error), "host ports are closed on 127.0.0.1");
            }
        }
        self.open_firewall();
        if self.config.services {
            self.config.conntrack.apply();
        }
    }

    /// Accepts packets of pods in the host's firewall, unless other programs handle all of them.
    fn open_firewall(&mut self) {
        if !self.config.services && !self.config.pod_network {
            return;
        }
        let opened = firewall::open(&mut self.netfilter, self.config.cluster_cidr);
        self.firewall_failures.record(&opened);
    }

    /// Number of Services with rules.
    pub(crate) fn service_count(&self) -> usize {
        self.table.service_count()
    }
}

/// Deletes a table if it exists.
pub(crate) fn delete_table(
    netfilter: &mut Netfilter,
    family: IpFamily,
    name: &str,
) -> Result<(), Error> {
    let mut batch = Batch::new(family.into(), name);
    if netfilter.has_table(family.into(), name)? {
        batch.delete_table();
    }
    Ok(netfilter.commit(batch)?)
}
