//! The dashboard: a page (`web/`), and the gateway between that page and the masters.
//!
//! The gateway has no rights of its own. Every request to a master carries the user's credentials: those of a
//! kubeconfig, or the token of the login. It fails over as every client does, so the page outlives a master.
//!
//! | route | module |
//! |---|---|
//! | `/static/…`, and the page at all other paths | `assets` |
//! | `/k8s/API-PATH` | `passthrough`; `exec` for the terminal |
//! | `/gateway/stream`, one WebSocket for all live data | `stream`, with the table in `topics` |
//! | `/gateway/…` | `calls` |

mod api_path;
mod assets;
mod call;
mod calls;
mod config;
mod credentials;
mod drills;
mod exec;
mod failure;
mod gateway;
mod history;
mod list_watch;
mod logs;
mod map;
mod origin;
mod overview;
mod passthrough;
mod response;
mod routes;
mod sessions;
mod sink;
mod stream;
mod token_logins;
mod topics;
mod upstream;
mod user;
mod watch;
mod websocket;
mod why;

pub use config::{Access, Config};
pub use credentials::Credentials;
pub use drills::{DrillCluster, OpenDrillCluster};

use futures::future::BoxFuture;
use gateway::Gateway;
use std::sync::Arc;
use stdx::{Shutdown, serve::Security};
use tokio::net::TcpListener;

/// Handle of a gateway.
#[derive(Clone)]
pub struct Dashboard(Arc<Gateway>);

impl Dashboard {
    /// Connects to no master yet.
    pub fn new(config: Config, shutdown: Shutdown) -> Self {
        Self(Arc::new(Gateway::new(config, shutdown)))
    }

    /// Issues a token for one login; `None` if users log in with their own tokens.
    pub fn one_time_token(&self) -> Option<String> {
        self.0.one_time_token()
    }

    /// Serves until shutdown.
    pub fn serve(&self, listener: TcpListener) -> BoxFuture<'static, ()> {
        let gateway = self.0.clone();
        Box::pin(async move {
            let (shared, shutdown) = (gateway.clone(), gateway.shutdown.clone());
            let service = move |_, request| routes::respond(shared.clone(), request);
            stdx::serve::listen("dashboard", listener, Security::Plain, shutdown, service).await;
            gateway.drills.close().await;
        })
    }
}
