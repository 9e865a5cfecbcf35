//! The task of an API server that applies the cluster's settings.

use std::collections::BTreeSet;
use std::{net::IpAddr, time::Duration};
use stdx::{FailureLog, Shutdown};
use tokio::{sync::watch, task::JoinHandle};

use super::readiness::Master;
use super::{certificates, cluster_info, rules, virtual_address};
use crate::settings::stored::{self, Values};

/// Interval of retries, and of checks for certificates that were replaced by hand.
const RESYNC_INTERVAL: Duration = Duration::from_secs(30);

/// The running task; the default has none.
#[derive(Default)]
pub(crate) struct Handle(Option<(Shutdown, JoinHandle<()>)>);

impl Handle {
    /// Hands the virtual address to another master, so that no client finds it with a closed port.
    pub(crate) async fn release(self) {
        if let Some((stop, task)) = self.0 {
            stop.trigger();
            let _ = task.await;
        }
    }
}

/// Follows the settings until the API server stops.
pub(crate) fn start(master: Master, server: &server::Server) -> Handle {
    let (config, stop) = (&server.config, server.shutdown.child());
    let service = config.service_cidr.hosts().find(|ip| *ip != config.service_cidr.network());
    let ips = service.into_iter().chain([config.advertise_address, [127, 0, 0, 1].into()]);
    let own =
        ips.map(|ip| ip.to_string()).chain([master.name.clone(), "localhost".into()]).collect();
    let stopped = stop.clone();
    let task = async move {
        let (sender, addresses) = watch::channel(None);
        let saved = stored::load(stdx::file::parent(&master.cert_dir));
        server::set_upstream_metrics(saved.has_upstream_metrics());
        let settings = stored::follow(&master.client, &stopped);
        tokio::join!(
            stopped.guard(cluster_info::keep(&master.client, settings.clone())),
            stopped.guard(keep_names(&master, own, &sender, settings.clone())),
            stopped.guard(keep_metrics(settings)),
            keep_address(&master, saved.virtual_address(), addresses, &stopped),
        );
    };
    Handle(Some((stop, stdx::task::spawn("api-address", Box::pin(task)))))
}

async fn keep_metrics(mut settings: watch::Receiver<Option<Values>>) {
    while settings.changed().await.is_ok() {
        if let Some(values) = &*settings.borrow_and_update() {
            server::set_upstream_metrics(values.has_upstream_metrics());
        }
    }
}

/// Applies the settings to the certificates, and passes the virtual address on once they have it. The master's copy
/// is not enough for that: the address may have been given away while the master was off.
async fn keep_names(
    master: &Master,
    own: BTreeSet<String>,
    address: &watch::Sender<Option<IpAddr>>,
    mut settings: watch::Receiver<Option<Values>>,
) {
    let mut failures = FailureLog::new("application of the cluster's settings");
    loop {
        let values = settings.borrow_and_update().clone();
        if let Some(values) = values {
            let applied = certificates::apply(master, &own, &values);
            let wanted = values.virtual_address();
            address.send_modify(|old| *old = wanted.filter(|_| applied.is_ok() || *old == wanted));
            match applied {
                Ok(()) => failures.succeeded(),
                Err(error) => failures.failed(format!("{error:#}")),
            }
        }
        tokio::select! {
            Ok(()) = settings.changed() => {}
            () = tokio::time::sleep(RESYNC_INTERVAL) => {}
        }
    }
}

/// Runs the election of each address in turn. At a stop the rules stay, for the requests that are still open.
async fn keep_address(
    master: &Master,
    mut previous: Option<IpAddr>,
    mut addresses: watch::Receiver<Option<IpAddr>>,
    stop: &Shutdown,
) {
    stop.guard(addresses.changed()).await;
    while !stop.is_triggered() {
        let (current, done) = (*addresses.borrow(), stop.child());
        if previous.is_some()
            && previous != current
            && let Ok(Err(error)) = tokio::task::spawn_blocking(rules::remove).await
        {
            tracing::warn!(
                error = stdx::chain(&error),
                "rules of the previous virtual address not removed"
            );
        }
        previous = current;
        let changed = async {
            stop.guard(async { addresses.wait_for(|new| *new != current).await.is_ok() }).await;
            done.trigger();
        };
        match current {
            Some(address) => {
                _ = tokio::join!(virtual_address::run(master, address, &done), changed)
            }
            None => changed.await,
        }
    }
}
