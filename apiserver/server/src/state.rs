//! The components of one replica, each built from just the parts that it needs.
//!
//! Only request handlers and the server's own tasks see the whole. No component refers back to it.

use arc_swap::ArcSwap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use stdx::Shutdown;
use stdx::tls::ClientTls;

use crate::access::{Access, Authorizer, configuration::Settings};
use crate::admission::{self, Initializer, LookupCache, Policies, Turns, Webhooks};
use crate::aggregation;
use crate::audit::Audit;
use crate::backend::{self, agents::Agents};
use crate::config::Config;
use crate::custom;
use crate::error::Error;
use crate::flow_control::FlowControl;
use crate::flows::Flows;
use crate::inflight::Inflight;
use crate::kind::Kinds;
use crate::metrics::Metrics;
use crate::node_loads::NodeLoads;
use crate::protobuf_cache::MessageCache;
use crate::revision_times::RevisionTimes;
use crate::selector_index::SelectorIndexes;
use crate::sessions::Sessions;
use crate::shared_events::SharedEvents;
use crate::storage::{self, Reader, encryption, encryption::Encrypted};
use crate::strategy::Cluster;

/// State that all requests share.
pub(crate) struct ServerState {
    pub config: Arc<Config>,
    /// Listening address.
    pub address: SocketAddr,
    pub storage: storage::Shared,
    /// Served kinds; custom resources change them.
    pub kinds: Arc<ArcSwap<Kinds>>,
    /// Authentication and authorization.
    pub access: Access,
    /// Audit events; `None` if they are off.
    pub audit: Option<Arc<Audit>>,
    /// Priority and fairness; `None` if only the limits on requests in flight apply.
    pub flow_control: Option<Arc<FlowControl>>,
    /// Limits on requests in flight.
    pub inflight: Inflight,
    pub metrics: Metrics,
    /// Encoded events that watchers share.
    pub shared_events: Arc<SharedEvents>,
    pub selector_indexes: SelectorIndexes,
    /// Objects of earlier lists in protobuf.
    pub protobuf_cache: MessageCache,
    /// Objects that admission plugins have read.
    pub lookups: LookupCache,
    /// The bootstrap objects are written.
    pub bootstrapped: AtomicBool,
    /// Health of encryption at rest.
    pub encryption: encryption::Health,
    /// Connections to webhooks and aggregated API servers.
    pub backends: Arc<backend::Pool>,
    /// Aggregated API services.
    pub aggregation: Arc<aggregation::Registry>,
    pub cluster_status: std::sync::OnceLock<crate::cluster_status::Handler>,
    pub faults: std::sync::OnceLock<crate::faults::Handler>,
    /// Definitions of custom resources.
    pub custom: Arc<custom::Registry>,
    pub admission: admission::Chain,
    /// Order in which writes read and update quotas.
    pub quota_turns: Turns,
    /// Sessions of elected components.
    pub sessions: Sessions,
    pub flows: Flows,
    pub node_loads: NodeLoads,
    pub revision_times: RevisionTimes,
    pub shutdown: Shutdown,
    /// Triggered at shutdown, or a [delay](crate::Server::withdraw) before it.
    pub withdrawn: Shutdown,
}

impl ServerState {
    pub(crate) fn new(
        config: Config,
        address: SocketAddr,
        storage: storage::Shared,
        shutdown: Shutdown,
    ) -> Result<Self, Error> {
        let storage = Encrypted::new(storage, &config.encryption, &shutdown)?;
        let encryption = storage.health(&config.encryption);
        let storage: storage::Shared = Arc::new(storage);
        let access = Access::new(&access_settings(&config), storage.clone())?;
        let seats = config.max_requests_inflight + config.max_mutating_requests_inflight;
        let is_shared = config.priority_and_fairness && seats > 0;
        let kinds = Arc::new(ArcSwap::from_pointee(Kinds::built_in()));
        let backends = Arc::new(backend::Pool::new(agents(&config, storage.clone())));
        Ok(Self {
            address,
            sessions: Sessions::new(storage.clone()),
            selector_indexes: SelectorIndexes::new(storage.clone(), shutdown.clone()),
            protobuf_cache: MessageCache::default(),
            lookups: LookupCache::default(),
            access,
            audit: Audit::start(&config.audit)?,
            flow_control: is_shared.then(|| FlowControl::new(seats, config.request_timeout)),
            inflight: Inflight::new(
                config.max_requests_inflight,
                config.max_mutating_requests_inflight,
            ),
            metrics: Metrics::shared(),
            shared_events: Arc::default(),
            bootstrapped: AtomicBool::new(false),
            encryption,
            aggregation: Arc::new(aggregation::Registry::new(storage.clone(), backends.clone())),
            custom: Arc::new(custom::Registry::new(
                storage.clone(),
                kinds.clone(),
                backends.clone(),
            )),
            admission: admission_chain(&config, &backends),
            flows: Flows::new(storage.clone(), backends.clone(), shutdown.clone()),
            node_loads: NodeLoads::default(),
            revision_times: RevisionTimes::default(),
            cluster_status: std::sync::OnceLock::new(),
            faults: std::sync::OnceLock::new(),
            quota_turns: Turns::default(),
            storage,
            kinds,
            backends,
            withdrawn: shutdown.child(),
            shutdown,
            config: Arc::new(config),
        })
    }

    /// The view that strategies get.
    pub(crate) fn cluster(&self) -> Cluster<'_> {
        Cluster {
            storage: Reader::new(&self.storage),
            authorizer: Authorizer::new(&self.access),
            mapper: &*self.kinds,
            sessions: &self.sessions,
            service_cidrs: self.config.service_cidrs(),
            node_ports: self.config.node_ports,
        }
    }
}

fn access_settings(config: &Config) -> Settings<'_> {
    Settings {
        access: &config.access,
        tls: &config.tls,
        issuer: &config.issuer,
        signing_key: &config.signing_key,
        verifying_keys: &config.verifying_keys,
        extend_token_expiration: config.extend_token_expiration,
        token_auth_file: config.token_auth_file.as_deref(),
        bootstrap_tokens: config.bootstrap_tokens,
    }
}

fn agents(config: &Config, storage: storage::Shared) -> Agents {
    let tls = ClientTls {
        ca: config.agent_ca.clone(),
        cert: config.agent_client_cert.clone(),
        key: config.agent_client_key.clone(),
        ..ClientTls::default()
    };
    Agents::new(storage, tls, config.agent_address_types.clone())
}

fn admission_chain(config: &Config, backends: &Arc<backend::Pool>) -> admission::Chain {
    let initializer = Initializer {
        settings: &config.admission,
        toleration_seconds: [
            config.not_ready_toleration_seconds,
            config.unreachable_toleration_seconds,
        ],
        backends,
        webhooks: Webhooks::default(),
        policies: Policies::default(),
    };
    admission::Chain::new(initializer, &config.disabled_admission_plugins)
}
