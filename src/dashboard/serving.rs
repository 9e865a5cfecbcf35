//! A running gateway, for `trireme dashboard` and `trireme dev`.

use anyhow::{Context, Result};
use dashboard::{Config, Dashboard};
use nix::sys::signal::{SigSet, Signal};
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use stdx::Shutdown;
use tokio::{net::TcpListener, task::JoinHandle};

/// With the same port, bookmarks and the page's preferences outlive a run.
const DEFAULT_PORT: u16 = 8480;

/// Without a port it takes the default one, or any if that is in use.
pub(crate) async fn listen(address: IpAddr, port: Option<u16>) -> Result<TcpListener> {
    let wanted = SocketAddr::new(address, port.unwrap_or(DEFAULT_PORT));
    match TcpListener::bind(wanted).await {
        Err(error) if error.kind() == ErrorKind::AddrInUse => match port {
            None => Ok(TcpListener::bind((address, 0)).await?),
            Some(port) => {
                anyhow::bail!("port {port} on {address} is in use: select another one with --port")
            }
        },
        result => result.with_context(|| format!("listening on {wanted}")),
    }
}

pub(crate) struct Serving {
    dashboard: Dashboard,
    address: SocketAddr,
    shutdown: Shutdown,
    task: JoinHandle<()>,
}

impl Serving {
    pub(crate) fn start(config: Config, listener: TcpListener) -> Result<Self> {
        let (address, shutdown) = (listener.local_addr()?, Shutdown::new());
        let dashboard = Dashboard::new(config, shutdown.clone());
        let task = stdx::task::spawn("dashboard", dashboard.serve(listener));
        Ok(Self { dashboard, address, shutdown, task })
    }

    /// A URL with a new one-time token, if the gateway has such tokens.
    pub(crate) fn url(&self) -> String {
        url(&self.dashboard, self.address)
    }

    /// Prints a new URL for each line of standard input.
    pub(crate) fn print_url_on_enter(&self, print: fn(String)) {
        let (dashboard, address) = (self.dashboard.clone(), self.address);
        // Not one of the runtime's threads, for which the exit would wait.
        std::thread::spawn(move || {
            // In a background job the read then fails, where it would stop the process.
            if SigSet::from(Signal::SIGTTIN).thread_block().is_ok() {
                let lines = std::io::stdin().lines().map_while(Result::ok);
                lines.for_each(|_| print(url(&dashboard, address)));
            }
        });
    }

    /// Waits for open requests, and for the end of a drill's fault.
    pub(crate) async fn stop(self) {
        self.shutdown.trigger();
        _ = self.task.await;
    }
}

/// The token is in the fragment, which browsers neither send nor pass on as a referrer.
fn url(dashboard: &Dashboard, address: SocketAddr) -> String {
    let fragment = dashboard.one_time_token().map(|token| format!("#token={token}"));
    format!("http://{address}/{}", fragment.unwrap_or_default())
}
