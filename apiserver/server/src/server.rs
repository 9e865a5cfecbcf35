//! The API server: listener, start and shutdown.

use client::Client;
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

use crate::aggregation;
use crate::apiservers;
use crate::bootstrap;
use crate::chain;
use crate::config::Config;
use crate::custom;
use crate::error::Error;
use crate::identity::{MASTERS, UserInfo};
use crate::local::Local;
use crate::request::Incoming;
use crate::state::ServerState;
use crate::storage;

/// Time for sending the last responses before the process ends.
const FLUSH_DELAY: Duration = Duration::from_secs(1);

/// Replica of the API server.
pub struct Server {
    pub config: Config,
    /// Listening address.
    pub address: SocketAddr,
    pub shutdown: Shutdown,
    pub(crate) state: Arc<ServerState>,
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
                chain::serve(shared.state.clone(), Incoming::from_connection(peer, request))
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
        let state = Arc::new(ServerState::new(config.clone(), address, storage, shutdown.clone())?);
        let (open_requests, serving) = (watch::Sender::new(()), Mutex::new(None));
        Ok(Arc::new(Self { config, address, shutdown, state, open_requests, serving }))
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
            self.state.withdrawn.trigger();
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
        if let Some(audit) = &self.state.audit {
            audit.flush().await;
        }
    }

    /// Serves the API group of [faults](crate::faults). The first handler stays.
    pub fn serve_faults(&self, handler: crate::faults::Handler) {
        self.state.faults.get_or_init(|| handler);
    }

    /// Serves the [state of the masters](crate::cluster_status). The first handler stays.
    pub fn serve_cluster_status(&self, handler: crate::cluster_status::Handler) {
        self.state.cluster_status.get_or_init(|| handler);
    }

    /// Whether webhooks or policies of users exist.
    pub fn has_user_admission(&self) -> bool {
        self.state.admission.has_extensions()
    }

    /// Starts background tasks.
    pub fn run(self: &Arc<Self>) {
        let (state, shutdown) = (&self.state, &self.shutdown);
        let loopback =
            || Client::local(self.local("system:apiserver", &[MASTERS]), "kube-apiserver");
        state.access.rbac.start(&state.storage, shutdown);
        state.access.nodes.start(shutdown);
        if let Some(control) = &state.flow_control {
            control.start(&state.storage, loopback(), shutdown);
        }
        state.admission.start(&state.storage, shutdown);
        custom::start(&state.custom, loopback(), shutdown);
        aggregation::start(&state.aggregation, state.config.clone(), loopback(), shutdown);
        state.sessions.start(shutdown);
        stdx::task::spawn("bootstrap", bootstrap::run(state.clone()));
        stdx::task::spawn("apiservers", apiservers::run(state.clone()));
        let state = state.clone();
        stdx::task::spawn("revision-times", async move {
            state.shutdown.guard(state.revision_times.sample(&state.storage)).await;
        });
    }

    /// Returns a transport for requests of a user from inside the process.
    pub fn local(self: &Arc<Self>, user: &str, groups: &[&str]) -> Arc<dyn client::Transport> {
        let user = UserInfo::new(user, groups).authenticated();
        Arc::new(Local::new(self.state.clone(), user))
    }
}
