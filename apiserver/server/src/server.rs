//! The API server: shared state, start and shutdown.

use arc_swap::ArcSwap;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use stdx::Shutdown;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::access::Access;
use crate::admission::LookupCache;
use crate::admission::policy::Policies;
use crate::admission::webhook::Webhooks;
use crate::aggregation::{self, front_proxy::FrontProxy};
use crate::apiservers;
use crate::audit::Audit;
use crate::backend;
use crate::bootstrap;
use crate::chain::{self, Incoming};
use crate::config::Config;
use crate::custom;
use crate::endpoints::health::Health;
use crate::error::Error;
use crate::flow_control::FlowControl;
use crate::identity::UserInfo;
use crate::inflight::Inflight;
use crate::kind::Kinds;
use crate::local::Local;
use crate::metrics::Metrics;
use crate::respond::stored_protobuf::MessageCache;
use crate::rest::watch::shared::SharedEvents;
use crate::selector_index::SelectorIndexes;
use crate::sessions::Sessions;
use crate::storage::{self, encryption, encryption::Encrypted};

/// Time for sending the last responses before the process ends.
const FLUSH_DELAY: Duration = Duration::from_secs(1);

/// Replica of the API server.
pub struct Server {
    pub config: Config,
    /// Listening address.
    pub address: SocketAddr,
    pub(crate) storage: storage::Shared,
    /// Served kinds; custom resources change them.
    pub(crate) kinds: ArcSwap<Kinds>,
    /// Authentication and authorization.
    pub(crate) access: Access,
    /// Audit events; `None` if they are off.
    pub(crate) audit: Option<Arc<Audit>>,
    /// Priority and fairness; `None` if only the limits on requests in flight apply.
    pub(crate) flow_control: Option<Arc<FlowControl>>,
    /// Limits on requests in flight.
    pub(crate) inflight: Inflight,
    pub(crate) metrics: Metrics,
    /// Encoded events that watchers share.
    pub(crate) shared_events: Arc<SharedEvents>,
    pub(crate) selector_indexes: SelectorIndexes,
    /// Objects of earlier lists in protobuf.
    pub(crate) protobuf_cache: MessageCache,
    /// Objects that admission plugins have read.
    pub(crate) lookups: LookupCache,
    /// Health and readiness checks.
    pub(crate) health: Health,
    /// Health of encryption at rest.
    pub(crate) encryption: encryption::Health,
    /// Connections to webhooks and aggregated API servers.
    pub(crate) backends: backend::Pool,
    /// Aggregated API services.
    pub(crate) aggregation: Arc<aggregation::Registry>,
    /// Front proxy identity towards aggregated API servers.
    pub(crate) front_proxy: FrontProxy,
    /// Definitions of custom resources.
    pub(crate) custom: custom::Registry,
    /// Admission webhooks.
    pub(crate) webhooks: Webhooks,
    /// Admission policies of users.
    pub(crate) policies: Policies,
    /// Sessions of elected components.
    pub(crate) sessions: Sessions,
    pub shutdown: Shutdown,
    /// Triggered at shutdown, or a [delay](Self::withdraw) before it.
    pub(crate) withdrawn: Shutdown,
    /// Has a receiver for each request without a response, if there is a shutdown delay.
    open_requests: watch::Sender<()>,
    /// Task that accepts connections.
    serving: Mutex<Option<JoinHandle<()>>>,
}

impl Server {
    /// Listens and starts background tasks. `/readyz` reports when they are ready.
    pub fn start(
        config: Config,
        storage: storage::Shared,
        shutdown: Shutdown,
    ) -> BoxFuture<'static, Result<Arc<Self>, Error>> {
        Box::pin(Self::listen(config, storage, shutdown))
    }

    async fn listen(
        config: Config,
        storage: storage::Shared,
        shutdown: Shutdown,
    ) -> Result<Arc<Self>, Error> {
        let tls = config.tls.load_with_sni(&config.tls_limits, &config.sni_certificates)?;
        let failed = |source| Error::Listen { address: config.listen, source };
        let listener = TcpListener::bind(config.listen).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let server = Self::new(config, address, storage, shutdown)?;
        let shared = server.clone();
        let serving = stdx::serve::listen(
            "API",
            listener,
            Some(tls),
            server.shutdown.clone(),
            move |peer, request| {
                let is_delayed = !shared.config.shutdown_delay.is_zero();
                let open = is_delayed.then(|| shared.open_requests.subscribe());
                chain::serve(shared.clone(), Incoming::from_connection(peer, request))
                    .inspect(|_| drop(open))
            },
        );
        *server.serving.lock() = Some(stdx::task::spawn("apiserver", serving));
        server.run();
        Ok(server)
    }

    /// Creates a server without a listener, for requests from inside the process.
    pub fn new(
        config: Config,
        address: SocketAddr,
        storage: storage::Shared,
        shutdown: Shutdown,
    ) -> Result<Arc<Self>, Error> {
        let storage = Encrypted::new(storage, &config.encryption, &shutdown)?;
        let encryption = storage.health(&config.encryption);
        let storage: storage::Shared = Arc::new(storage);
        let access = Access::new(&config, storage.clone())?;
        let seats = config.max_requests_inflight + config.max_mutating_requests_inflight;
        let is_shared = config.priority_and_fairness && seats > 0;
        Ok(Arc::new(Self {
            address,
            sessions: Sessions::new(storage.clone()),
            selector_indexes: SelectorIndexes::new(storage.clone(), shutdown.clone()),
            protobuf_cache: MessageCache::default(),
            lookups: LookupCache::default(),
            storage,
            kinds: ArcSwap::from_pointee(Kinds::built_in()),
            access,
            audit: Audit::start(&config.audit)?,
            flow_control: is_shared.then(|| FlowControl::new(seats, config.request_timeout)),
            inflight: Inflight::new(
                config.max_requests_inflight,
                config.max_mutating_requests_inflight,
            ),
            metrics: Metrics::shared(),
            shared_events: Arc::default(),
            health: Health::default(),
            encryption,
            aggregation: Arc::default(),
            front_proxy: FrontProxy::default(),
            custom: custom::Registry::default(),
            webhooks: Webhooks::default(),
            policies: Policies::default(),
            backends: backend::Pool::default(),
            withdrawn: shutdown.child(),
            open_requests: watch::Sender::new(()),
            shutdown,
            config,
            serving: Mutex::new(None),
        }))
    }

    /// Fails `/readyz` and leaves the endpoints of the Service `kubernetes`, then goes on serving for the shutdown
    /// delay, so that load balancers notice.
    pub async fn withdraw(&self) {
        let delay = self.config.shutdown_delay;
        if !delay.is_zero() {
            tracing::info!(
                ?delay,
                "API server is not ready, and stops after --shutdown-delay-duration"
            );
            self.withdrawn.trigger();
            tokio::time::sleep(delay).await;
        }
    }

    /// Waits after a shutdown until open requests are complete or timed out.
    pub async fn closed(&self) {
        let serving = self.serving.lock().take();
        if let Some(serving) = serving
            && serving.await.is_err()
        {
            tracing::error!("listener task panicked");
        }
        if !self.open_requests.is_closed() {
            let _ = tokio::time::timeout(self.config.request_timeout, self.open_requests.closed())
                .await;
            tokio::time::sleep(FLUSH_DELAY).await;
        }
        if let Some(audit) = &self.audit {
            audit.flush().await;
        }
    }

    /// Whether webhooks or policies of users exist.
    pub fn has_user_admission(&self) -> bool {
        !self.webhooks.mutating.load().is_empty()
            || !self.webhooks.validating.load().is_empty()
            || !self.policies.mutating.load().is_empty()
            || !self.policies.validating.load().is_empty()
    }

    /// Starts background tasks.
    pub fn run(self: &Arc<Self>) {
        self.access.rbac.start(&self.storage, &self.shutdown);
        self.access.nodes.start(&self.shutdown);
        if let Some(control) = &self.flow_control {
            control.start(self);
        }
        self.webhooks.start(&self.storage, &self.shutdown);
        self.policies.start(&self.storage, &self.shutdown);
        custom::Registry::start(self);
        aggregation::Registry::start(self);
        self.sessions.start(&self.shutdown);
        stdx::task::spawn("bootstrap", bootstrap::run(self.clone()));
        stdx::task::spawn("apiservers", apiservers::run(self.clone()));
    }

    /// Returns a transport for requests of a user from inside the process.
    pub fn local(self: &Arc<Self>, user: &str, groups: &[&str]) -> Arc<dyn client::Transport> {
        let user = UserInfo::new(user, groups).authenticated();
        Arc::new(Local::new(self.clone(), user))
    }
}
