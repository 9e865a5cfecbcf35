//! Layout of the nftables table: sets and maps, base chains, and chains that select an endpoint.
//!
//! Two maps decide every new connection, independent of the number of Services. The frontend
//! (address, protocol, port) leads to a *load-balancing chain* and to a group id; the group id and
//! a slot number lead to an endpoint. All frontends with the same number of endpoints and the same
//! options share a load-balancing chain, so adding an endpoint changes two elements and no rule.

pub(crate) mod loopback;

use crate::Config;
use crate::nft::{Batch, Expressions, Meta, Register, SetSpec, Verdict};
use crate::plan::{Clients, Masquerade};

/// Data types, as shown by `nft list`. A concatenation uses six bits per type.
mod data_type {
    pub(super) const ADDRESS: u32 = 7;
    pub(super) const PROTOCOL: u32 = 12;
    pub(super) const PORT: u32 = 13;
    pub(super) const NUMBER: u32 = 19;
    pub(super) const VERDICT: u32 = 0xffff_ff00;
    pub(super) const FRONTEND: u32 = (ADDRESS << 6 | PROTOCOL) << 6 | PORT;
    pub(super) const BACKEND: u32 = ADDRESS << 6 | PORT;
}

const NFT_SET_MAP: u32 = 8;
const NFT_SET_TIMEOUT: u32 = 0x10;
const NFT_SET_EVAL: u32 = 0x20;
/// Maximum number of clients with session affinity.
const MAX_AFFINITY_CLIENTS: u32 = 1 << 20;
/// Name of the map with the endpoints of clients with session affinity.
const AFFINITY_MAP: &str = "affinity";
/// Name of the chain that rejects packets.
pub(crate) const REJECT_CHAIN: &str = "reject-chain";

/// Sets and maps that the proxy fills.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Set {
    /// Frontend to load-balancing chain.
    Services,
    /// Frontend to group id.
    ServiceGroups,
    /// Frontend to load-balancing chain, for internal clients.
    InternalServices,
    /// Frontend to group id, for internal clients.
    InternalGroups,
    /// Group id and slot to endpoint.
    Endpoints,
    /// Group id and endpoint, for groups with session affinity.
    AffinityEndpoints,
    /// Frontend without usable endpoints to reject or drop.
    NoEndpointServices,
    /// Pairs of an address with hairpin, for endpoints of this node that connect to themselves.
    HairpinConnections,
    /// Cluster IPs of all Services.
    ClusterIps,
}

impl Set {
    pub(crate) const ALL: [Self; 9] = [
        Self::Services,
        Self::ServiceGroups,
        Self::InternalServices,
        Self::InternalGroups,
        Self::Endpoints,
        Self::AffinityEndpoints,
        Self::NoEndpointServices,
        Self::HairpinConnections,
        Self::ClusterIps,
    ];

    pub(crate) fn name(self) -> &'static str {
        self.spec().name
    }

    fn spec(self) -> SetSpec {
        use data_type::{ADDRESS, BACKEND, FRONTEND, NUMBER, PORT, VERDICT};
        let (name, key, data) = match self {
            Self::Services => ("services", (FRONTEND, 12), Some((VERDICT, 0))),
            Self::ServiceGroups => ("service-groups", (FRONTEND, 12), Some((NUMBER, 4))),
            Self::InternalServices => ("internal-services", (FRONTEND, 12), Some((VERDICT, 0))),
            Self::InternalGroups => ("internal-groups", (FRONTEND, 12), Some((NUMBER, 4))),
            Self::Endpoints => ("endpoints", (NUMBER << 6 | NUMBER, 8), Some((BACKEND, 8))),
            Self::AffinityEndpoints => {
                ("affinity-endpoints", ((NUMBER << 6 | ADDRESS) << 6 | PORT, 12), None)
            }
            Self::NoEndpointServices => {
                ("no-endpoint-services", (FRONTEND, 12), Some((VERDICT, 0)))
            }
            Self::HairpinConnections => ("hairpin-connections", (ADDRESS << 6 | ADDRESS, 8), None),
            Self::ClusterIps => ("cluster-ips", (ADDRESS, 4), None),
        };
        let flags = if data.is_some() { NFT_SET_MAP } else { 0 };
        SetSpec { name, flags, key_type: key.0, key_bytes: key.1, data, limit: None }
    }
}

/// Options of a load-balancing chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct BalancingChain {
    /// Whether the frontend is a node port.
    pub(crate) node_port: bool,
    pub(crate) clients: Clients,
    pub(crate) masquerade: Masquerade,
    /// Session affinity in seconds.
    pub(crate) affinity: Option<u32>,
    /// Number of endpoints.
    pub(crate) count: u32,
}

/// Frontend: the key of map lookups, in three registers.
const FRONTEND: Register = Register(0);
/// Address of the client.
const CLIENT: Register = Register(4);
/// Group id. It follows the client's address, because both form the key of the affinity map.
const GROUP: Register = Register(5);
/// Slot, following the group id.
const SLOT: Register = Register(6);
/// Address of the client's last endpoint, loaded from the affinity map. It follows the group id,
/// because both are part of the key of a set.
const LAST_ADDRESS: Register = Register(6);
/// Port of the client's last endpoint.
const LAST_PORT: Register = Register(7);
/// Address of the selected endpoint.
const BACKEND_ADDRESS: Register = Register(7);
/// Port of the selected endpoint.
const BACKEND_PORT: Register = Register(8);
/// Register for intermediate values.
const SCRATCH: Register = Register(12);

impl BalancingChain {
    /// Name of the chain, which encodes all options.
    pub(crate) fn name(&self) -> String {
        let port = if self.node_port { "-nodeport" } else { "" };
        let clients = if self.clients == Clients::Internal { "-internal" } else { "" };
        let masquerade = match self.masquerade {
            Masquerade::Never => "",
            Masquerade::External => "-masqexternal",
            Masquerade::Always => "-masq",
        };
        let affinity =
            self.affinity.map(|seconds| format!("-affinity{seconds}")).unwrap_or_default();
        format!("balance{port}{clients}{masquerade}{affinity}-{}", self.count)
    }

    /// Creates the chain with its rules.
    pub(crate) fn create(&self, batch: &mut Batch, config: &Config) {
        let chain = self.name();
        batch.chain(&chain);
        match self.masquerade {
            Masquerade::Never => {}
            Masquerade::External => {
                let from_external = from_external_client(Expressions::new(), config);
                batch.rule(&chain, &set_masquerade_mark(from_external, config));
            }
            Masquerade::Always => {
                batch.rule(&chain, &set_masquerade_mark(Expressions::new(), config))
            }
        }
        if let Some(seconds) = self.affinity {
            let millis = u64::from(seconds) * 1000;
            let last_endpoint = self
                .load_group(Expressions::new().source(CLIENT))
                .lookup(AFFINITY_MAP, CLIENT, LAST_ADDRESS)
                .in_set(Set::AffinityEndpoints.name(), GROUP)
                .update_map(AFFINITY_MAP, CLIENT, LAST_ADDRESS, millis)
                .dnat(LAST_ADDRESS, LAST_PORT);
            batch.rule(&chain, &last_endpoint);
            // A client that is in the map but did not match the rule above has an endpoint that no
            // longer exists.
            let new_endpoint = self
                .select_endpoint(Expressions::new().source(CLIENT))
                .delete_from_map(AFFINITY_MAP, CLIENT, BACKEND_ADDRESS)
                .update_map(AFFINITY_MAP, CLIENT, BACKEND_ADDRESS, millis)
                .dnat(BACKEND_ADDRESS, BACKEND_PORT);
            batch.rule(&chain, &new_endpoint);
        } else {
            let endpoint =
                self.select_endpoint(Expressions::new()).dnat(BACKEND_ADDRESS, BACKEND_PORT);
            batch.rule(&chain, &endpoint);
        }
    }

    /// Loads the group id.
    fn load_group(&self, expressions: Expressions) -> Expressions {
        let groups = match self.clients {
            Clients::All => Set::ServiceGroups,
            Clients::Internal => Set::InternalGroups,
        };
        load_frontend(expressions, self.node_port).lookup(groups.name(), FRONTEND, GROUP)
    }

    /// Selects a random endpoint.
    fn select_endpoint(&self, expressions: Expressions) -> Expressions {
        let expressions = self.load_group(expressions);
        let expressions = match self.count {
            1 => expressions.constant(SLOT, &[0; 4]),
            count => expressions.random(SLOT, count),
        };
        expressions.lookup(Set::Endpoints.name(), GROUP, BACKEND_ADDRESS)
    }
}

/// Loads the frontend from the packet.
fn load_frontend(expressions: Expressions, node_port: bool) -> Expressions {
    let address = if node_port {
        expressions.constant(FRONTEND, &[0; 4])
    } else {
        expressions.destination(FRONTEND)
    };
    address.meta(Register(1), Meta::Protocol).port(Register(2))
}

/// Matches clients that are not pods.
fn from_external_client(expressions: Expressions, config: &Config) -> Expressions {
    let range = config.cluster_cidr;
    expressions
        .source(SCRATCH)
        .mask(SCRATCH, range.netmask())
        .unequal(SCRATCH, &range.network().octets())
}

/// Sets the mark that requests masquerading.
fn set_masquerade_mark(expressions: Expressions, config: &Config) -> Expressions {
    let bit = config.masquerade_mark;
    expressions.meta(SCRATCH, Meta::Mark).bits(SCRATCH, !bit, bit).set_mark(SCRATCH)
}

const NF_IP_PRI_NAT_DST: i32 = -100;
const NF_IP_PRI_FILTER: i32 = 0;
const NF_IP_PRI_NAT_SRC: i32 = 100;
const NF_INET_PRE_ROUTING: u32 = 0;
const NF_INET_LOCAL_IN: u32 = 1;
const NF_INET_FORWARD: u32 = 2;
const NF_INET_LOCAL_OUT: u32 = 3;
const NF_INET_POST_ROUTING: u32 = 4;

/// Replaces the table by a new one without Services.
pub(crate) fn create_table(batch: &mut Batch, config: &Config) {
    // Deleting a missing table would fail, so it is created first. All in one transaction.
    batch.new_table();
    batch.delete_table();
    batch.new_table();
    for set in Set::ALL {
        batch.set(&set.spec());
    }
    batch.set(&SetSpec {
        name: AFFINITY_MAP,
        flags: NFT_SET_MAP | NFT_SET_TIMEOUT | NFT_SET_EVAL,
        key_type: data_type::ADDRESS << 6 | data_type::NUMBER,
        key_bytes: 8,
        data: Some((data_type::BACKEND, 8)),
        limit: Some(MAX_AFFINITY_CLIENTS),
    });
    batch.chain(REJECT_CHAIN);
    batch.rule(REJECT_CHAIN, &Expressions::new().reject());
    add_nat_chains(batch, config);
    add_filter_chains(batch, config);
    add_postrouting_chain(batch, config);
}

/// Chains that send new connections to endpoints.
fn add_nat_chains(batch: &mut Batch, config: &Config) {
    batch.chain("internal-clients");
    add_frontend_lookup(batch, "internal-clients", Set::InternalServices);
    let to_internal = Verdict::Jump("internal-clients".into());
    batch.base_chain("nat-prerouting", "nat", NF_INET_PRE_ROUTING, NF_IP_PRI_NAT_DST);
    // Host ports on loopback are for the node alone. Without a translation, the kernel drops these.
    let to_loopback = Expressions::new()
        .destination(SCRATCH)
        .mask(SCRATCH, [255, 0, 0, 0].into())
        .equal(SCRATCH, &[127, 0, 0, 0]);
    batch.rule("nat-prerouting", &to_loopback.verdict(&Verdict::Accept));
    let range = config.cluster_cidr;
    let from_pods = Expressions::new()
        .source(SCRATCH)
        .mask(SCRATCH, range.netmask())
        .equal(SCRATCH, &range.network().octets());
    batch.rule("nat-prerouting", &from_pods.verdict(&to_internal));
    add_frontend_lookup(batch, "nat-prerouting", Set::Services);
    batch.base_chain("nat-output", "nat", NF_INET_LOCAL_OUT, NF_IP_PRI_NAT_DST);
    batch.rule("nat-output", &Expressions::new().verdict(&to_internal));
    add_frontend_lookup(batch, "nat-output", Set::Services);
}

/// Rules that look up the frontend, first by address, then as a node port.
fn add_frontend_lookup(batch: &mut Batch, chain: &str, map: Set) {
    batch.rule(chain, &load_frontend(Expressions::new(), false).verdict_map(map.name(), FRONTEND));
    batch.rule(chain, &load_frontend(to_local_address(), true).verdict_map(map.name(), FRONTEND));
}

/// Matches packets to an address of this host, except loopback addresses, which can't be redirected
/// to other hosts.
fn to_local_address() -> Expressions {
    Expressions::new()
        .destination(SCRATCH)
        .mask(SCRATCH, std::net::Ipv4Addr::new(255, 0, 0, 0))
        .unequal(SCRATCH, &[127, 0, 0, 0])
        .local_destination(SCRATCH)
}

/// Chains that reject packets to Services without endpoints.
fn add_filter_chains(batch: &mut Batch, config: &Config) {
    let no_endpoints = Set::NoEndpointServices.name();
    batch.base_chain("filter-input", "filter", NF_INET_LOCAL_IN, NF_IP_PRI_FILTER);
    batch.rule(
        "filter-input",
        &load_frontend(Expressions::new(), false).verdict_map(no_endpoints, FRONTEND),
    );
    batch.rule(
        "filter-input",
        &load_frontend(to_local_address(), true).verdict_map(no_endpoints, FRONTEND),
    );
    for (chain, hook) in [("filter-forward", NF_INET_FORWARD), ("filter-output", NF_INET_LOCAL_OUT)]
    {
        batch.base_chain(chain, "filter", hook, NF_IP_PRI_FILTER);
        batch.rule(
            chain,
            &load_frontend(Expressions::new(), false).verdict_map(no_endpoints, FRONTEND),
        );
        let to_cluster_ip = Expressions::new().destination(SCRATCH);
        let to_cluster_ip = to_cluster_ip.in_set(Set::ClusterIps.name(), SCRATCH);
        batch.rule(chain, &to_cluster_ip.verdict(&Verdict::Goto(REJECT_CHAIN.into())));
        if let Some(range) = config.service_cidr {
            let to_unused_ip = Expressions::new()
                .destination(SCRATCH)
                .mask(SCRATCH, range.netmask())
                .equal(SCRATCH, &range.network().octets());
            batch.rule(chain, &to_unused_ip.verdict(&Verdict::Drop));
        }
    }
}

/// The chain that masquerades connections.
fn add_postrouting_chain(batch: &mut Batch, config: &Config) {
    let chain = "nat-postrouting";
    batch.base_chain(chain, "nat", NF_INET_POST_ROUTING, NF_IP_PRI_NAT_SRC);
    let bit = config.masquerade_mark;
    let marked = Expressions::new()
        .meta(SCRATCH, Meta::Mark)
        .bits(SCRATCH, bit, 0)
        .unequal(SCRATCH, &[0; 4])
        .meta(SCRATCH, Meta::Mark)
        .bits(SCRATCH, !bit, 0)
        .set_mark(SCRATCH)
        .masquerade();
    batch.rule(chain, &marked);
    let hairpin = Expressions::new().source(FRONTEND).destination(Register(1));
    batch.rule(chain, &hairpin.in_set(Set::HairpinConnections.name(), FRONTEND).masquerade());
    let range = config.cluster_cidr;
    let leaving = Expressions::new()
        .source(SCRATCH)
        .mask(SCRATCH, range.netmask())
        .equal(SCRATCH, &range.network().octets())
        .destination(SCRATCH)
        .mask(SCRATCH, range.netmask())
        .unequal(SCRATCH, &range.network().octets())
        .masquerade();
    batch.rule(chain, &leaving);
}
