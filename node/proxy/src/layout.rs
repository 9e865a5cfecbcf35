//! Layout of the nftables table of one IP family: sets, maps and base chains.
//!
//! Two maps decide a new connection, independent of the number of Services. The frontend (address,
//! protocol, port) leads to a *load-balancing chain*; there the frontend and a random slot number
//! lead to an endpoint. All frontends with the same number of endpoints and the same options share
//! a load-balancing chain, so adding an endpoint changes two elements of a frontend and no rule.
//!
//! Only session affinity and source ranges take a chain per frontend.

pub(crate) mod balancing;
pub(crate) mod loopback;

use crate::config::Config;
use crate::plan::Protocol;
use crate::table::Scope;
use ipnet::IpNet;
use nftables::{Batch, Data, DataType, Expressions, Hook, Meta, Register, SetSpec, Verdict};
use std::net::{Ipv4Addr, Ipv6Addr};
use stdx::{HasFamily, IpFamily};

/// Maximum number of clients with session affinity.
const MAX_AFFINITY_CLIENTS: u32 = 1 << 20;
/// Name of the chain that rejects packets.
pub(crate) const REJECT_CHAIN: &str = "reject-chain";
/// Name of the chain that drops packets to the ranges of ServiceCIDR objects.
pub(crate) const SERVICE_RANGES_CHAIN: &str = "service-ranges";
/// First register of every key and value.
const FIRST: Register = Register(0);
const NF_IP_PRI_NAT_DST: i32 = -100;
const NF_IP_PRI_FILTER: i32 = 0;
const NF_IP_PRI_NAT_SRC: i32 = 100;

/// Sets and maps of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Set {
    /// Frontend to load-balancing chain.
    Frontends(Scope),
    /// Frontend and slot to endpoint.
    Endpoints(Scope),
    /// Frontend without usable endpoints to reject or drop.
    NoEndpoints(Scope),
    /// Frontend to the chain that checks the client's address.
    SourceRanges,
    /// Frontends of host ports on loopback.
    LoopbackPorts,
    /// Client and id of its endpoint. Packets fill it.
    Affinity,
    /// Pairs of an address with itself, for endpoints of this node that connect to themselves.
    HairpinConnections,
    /// Cluster IPs of all Services.
    ClusterIps,
    /// Pods of this node with addresses outside the cluster's range.
    ForeignPods,
}

impl Set {
    fn all() -> impl Iterator<Item = Self> {
        let scoped = [Scope::ALL.map(Self::Frontends), Scope::ALL.map(Self::Endpoints)];
        scoped.into_iter().flatten().chain([
            Self::NoEndpoints(Scope::Address),
            Self::NoEndpoints(Scope::NodePort),
            Self::SourceRanges,
            Self::LoopbackPorts,
            Self::Affinity,
            Self::HairpinConnections,
            Self::ClusterIps,
            Self::ForeignPods,
        ])
    }

    fn name(self) -> String {
        match self {
            Self::Frontends(scope) => format!("{}services", scope.prefix()),
            Self::Endpoints(scope) => format!("{}endpoints", scope.prefix()),
            Self::NoEndpoints(scope) => format!("no-endpoint-{}services", scope.prefix()),
            Self::SourceRanges => "source-ranges".into(),
            Self::LoopbackPorts => "loopback-ports".into(),
            Self::Affinity => "affinity".into(),
            Self::HairpinConnections => "hairpin-connections".into(),
            Self::ClusterIps => "cluster-ips".into(),
            Self::ForeignPods => "foreign-pods".into(),
        }
    }

    pub(crate) fn spec(self, family: IpFamily) -> SetSpec {
        let address = DataType::Address(family);
        let fields = [address, DataType::Protocol, DataType::Port];
        let frontend = |scope: Scope| if scope.has_address() { &fields[..] } else { &fields[1..] };
        let set = |key: &[DataType]| SetSpec::new(self.name(), key);
        match self {
            Self::Frontends(scope) | Self::NoEndpoints(scope) => {
                set(frontend(scope)).map(Data::Verdict)
            }
            Self::Endpoints(scope) => set(&[frontend(scope), &[DataType::Generated]].concat())
                .map(Data::Fields(vec![address, DataType::Port])),
            Self::SourceRanges => set(&fields).map(Data::Verdict),
            Self::LoopbackPorts => set(&fields),
            Self::Affinity => set(&[address, DataType::Generated]).dynamic(MAX_AFFINITY_CLIENTS),
            Self::HairpinConnections => set(&[address, address]),
            Self::ClusterIps | Self::ForeignPods => set(&[address]),
        }
    }
}

/// Settings of the table of one family.
#[derive(Clone, Copy)]
pub(crate) struct Layout<'a> {
    config: &'a Config,
    pub(crate) family: IpFamily,
    pods: IpNet,
}

impl<'a> Layout<'a> {
    /// Layouts of all tables.
    pub(crate) fn all(config: &'a Config) -> impl Iterator<Item = Self> {
        config.cluster_cidr.iter().map(move |pods| Self { config, family: pods.family(), pods })
    }

    /// An empty transaction on the table.
    pub(crate) fn batch(self) -> Batch {
        Batch::new(self.family.into(), &self.config.table)
    }

    /// Replaces the table by a new one without Services.
    pub(crate) fn create_table(self, batch: &mut Batch) {
        batch.replace_table();
        for set in Set::all() {
            batch.set(&set.spec(self.family));
        }
        batch.chain(REJECT_CHAIN);
        // The kernel limits ICMP errors, and sends none after a redirect, which a client in the
        // subnet of a load balancer's address causes. A stray segment must not reset its connection.
        let tcp =
            Expressions::new().meta(FIRST, Meta::Protocol).equal(FIRST, &[Protocol::Tcp as u8]);
        batch.rule(REJECT_CHAIN, &tcp.new_connection(FIRST).reset());
        batch.rule(REJECT_CHAIN, &Expressions::new().reject(self.family.into()));
        self.add_nat_chains(batch);
        self.add_filter_chains(batch);
        self.add_postrouting_chain(batch);
    }

    /// Register that follows an address in the first one.
    fn second(self) -> Register {
        FIRST.after(DataType::Address(self.family))
    }

    fn loopback(self) -> IpNet {
        match self.family {
            IpFamily::V4 => IpNet::new_assert(Ipv4Addr::LOCALHOST.into(), 8),
            IpFamily::V6 => IpNet::new_assert(Ipv6Addr::LOCALHOST.into(), 128),
        }
    }

    /// Loads the frontend from the packet. Also returns the register after it.
    fn load_frontend(self, rule: Expressions, scope: Scope) -> (Expressions, Register) {
        let (rule, protocol) = match scope.has_address() {
            true => (rule.destination(self.family, FIRST), self.second()),
            false => (rule, FIRST),
        };
        let port = protocol.after(DataType::Protocol);
        (rule.meta(protocol, Meta::Protocol).port(port), port.after(DataType::Port))
    }

    /// Alternative conditions on the destination address of a scope's packets.
    fn destinations(self, scope: Scope) -> Vec<Expressions> {
        if scope.has_address() {
            return vec![Expressions::new()];
        }
        // Packets to loopback addresses can't be redirected to other hosts.
        let local = Expressions::new()
            .destination_in(FIRST, self.loopback(), false)
            .local_destination(FIRST);
        let ranges = self.config.node_port_addresses.iter();
        let ranges =
            ranges.filter(|range| range.family() == self.family && scope != Scope::HostPort);
        let limited: Vec<_> =
            ranges.map(|range| local.clone().destination_in(FIRST, *range, true)).collect();
        if limited.is_empty() { vec![local] } else { limited }
    }

    /// Adds rules that execute the verdict of the packet's frontend in a map.
    fn add_lookup(self, batch: &mut Batch, chain: &str, scope: Scope, map: Set) {
        for rule in self.destinations(scope) {
            batch.rule(chain, &self.load_frontend(rule, scope).0.verdict_map(&map.name(), FIRST));
        }
    }

    /// Chains that send new connections to endpoints.
    fn add_nat_chains(self, batch: &mut Batch) {
        let internal = "internal-clients";
        batch.chain(internal);
        for scope in [Scope::InternalAddress, Scope::InternalNodePort] {
            self.add_lookup(batch, internal, scope, Set::Frontends(scope));
        }
        let from_pods = vec![
            Expressions::new().source_in(FIRST, self.pods, true),
            Expressions::new().source(self.family, FIRST).in_set(&Set::ForeignPods.name(), FIRST),
        ];
        for (chain, hook, internal_clients) in [
            ("nat-prerouting", Hook::Prerouting, from_pods),
            ("nat-output", Hook::Output, vec![Expressions::new()]),
        ] {
            batch.base_chain(chain, "nat", hook, NF_IP_PRI_NAT_DST);
            if hook == Hook::Prerouting {
                // Host ports on loopback are for the node alone. Without a translation, the kernel drops these.
                let to_loopback = Expressions::new().destination_in(FIRST, self.loopback(), true);
                batch.rule(chain, &to_loopback.verdict(&Verdict::Accept));
            }
            self.add_lookup(batch, chain, Scope::Address, Set::SourceRanges);
            for rule in internal_clients {
                batch.rule(chain, &rule.verdict(&Verdict::Jump(internal.into())));
            }
            for scope in [Scope::Address, Scope::HostPort, Scope::NodePort] {
                self.add_lookup(batch, chain, scope, Set::Frontends(scope));
            }
        }
    }

    /// Chains that reject packets to Services without endpoints.
    fn add_filter_chains(self, batch: &mut Batch) {
        batch.chain(SERVICE_RANGES_CHAIN);
        for (chain, hook) in [
            ("filter-input", Hook::Input),
            ("filter-forward", Hook::Forward),
            ("filter-output", Hook::Output),
        ] {
            batch.base_chain(chain, "filter", hook, NF_IP_PRI_FILTER);
            batch.rule(chain, &Expressions::new().established(FIRST).verdict(&Verdict::Accept));
            self.add_lookup(batch, chain, Scope::Address, Set::NoEndpoints(Scope::Address));
            if hook == Hook::Input {
                self.add_lookup(batch, chain, Scope::NodePort, Set::NoEndpoints(Scope::NodePort));
                continue;
            }
            let to_cluster_ip = Expressions::new()
                .destination(self.family, FIRST)
                .in_set(&Set::ClusterIps.name(), FIRST);
            batch.rule(chain, &to_cluster_ip.verdict(&Verdict::Goto(REJECT_CHAIN.into())));
            let configured = self.config.service_cidr.and_then(|ranges| ranges.get(self.family));
            for rule in self.service_range_rules(configured.as_slice()) {
                batch.rule(chain, &rule);
            }
            batch.rule(
                chain,
                &Expressions::new().verdict(&Verdict::Goto(SERVICE_RANGES_CHAIN.into())),
            );
        }
    }

    /// Rules that drop packets to ranges of Services.
    pub(crate) fn service_range_rules(self, ranges: &[IpNet]) -> Vec<Expressions> {
        let rule = |range: &IpNet| {
            Expressions::new().destination_in(FIRST, *range, true).verdict(&Verdict::Drop)
        };
        ranges.iter().filter(|range| self.config.may_close(range)).map(rule).collect()
    }

    /// Rules that drop the packets to a load balancer's address unless they come from the ranges.
    pub(crate) fn source_range_rules(self, address: IpNet, ranges: &[IpNet]) -> Vec<Expressions> {
        // A node that has the load balancer's address uses it as the source of its own connections.
        let allows_node =
            self.config.node_ip.iter().any(|ip| ranges.iter().any(|range| range.contains(&ip)));
        let allowed = ranges.iter().copied().chain(allows_node.then_some(address));
        let rule =
            |range| Expressions::new().source_in(FIRST, range, true).verdict(&Verdict::Return);
        allowed.map(rule).chain([Expressions::new().verdict(&Verdict::Drop)]).collect()
    }

    /// The chain that masquerades connections.
    fn add_postrouting_chain(self, batch: &mut Batch) {
        let chain = "nat-postrouting";
        batch.base_chain(chain, "nat", Hook::Postrouting, NF_IP_PRI_NAT_SRC);
        let bit = self.config.masquerade_mark;
        let marked = Expressions::new()
            .meta(FIRST, Meta::Mark)
            .bits(FIRST, bit, 0)
            .unequal(FIRST, &[0; 4])
            .meta(FIRST, Meta::Mark)
            .bits(FIRST, !bit, 0)
            .set_mark(FIRST)
            .masquerade();
        batch.rule(chain, &marked);
        let hairpin =
            Expressions::new().source(self.family, FIRST).destination(self.family, self.second());
        batch.rule(chain, &hairpin.in_set(&Set::HairpinConnections.name(), FIRST).masquerade());
        if self.config.pod_network {
            let from_pods = Expressions::new().source_in(FIRST, self.pods, true);
            batch.rule(chain, &from_pods.destination_in(FIRST, self.pods, false).masquerade());
        }
    }
}
