//! Reception of a drill's orders by a service of this machine: its agent, or else its API server.

use anyhow::{Context, Result, ensure};
use client::Client;
use drill::faults::installed::{client_with, retry};
use drill::faults::record::{Order, Progress, RESERVATION_TTL, Report};
use http::Method;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use stdx::Shutdown;
use tokio::process::Command;
use tokio::sync::Notify;

use crate::machine::files;
use crate::machine::service::fault::has_systemd;

/// Client of this machine's orders.
pub(super) struct Orders {
    client: Client,
    host: String,
}

impl Orders {
    /// Connects to some API servers and to those of the machine's kubeconfig.
    pub(super) fn open(servers: &[String]) -> Result<Self> {
        let user = if files::config("node.yaml").exists() { "kubelet" } else { "admin" };
        let config = client::kubeconfig::load(&files::kubeconfig(user))?;
        Ok(Self { client: client_with(&config, servers)?, host: files::own_name()? })
    }

    pub(super) async fn current(&self) -> Result<Option<Order>> {
        Ok(retry(
            &self.client,
            Method::GET,
            &format!("orders/{}", self.host),
            None,
            RESERVATION_TTL,
        )
        .await?)
    }

    pub(super) async fn report(&self, id: u32, progress: Progress) -> Result<()> {
        let body = serde_json::to_value(Report { id, progress })?;
        Ok(retry(
            &self.client,
            Method::PUT,
            &format!("orders/{}", self.host),
            Some(body),
            RESERVATION_TTL,
        )
        .await?)
    }
}

/// [`listen`]s if this is the agent of `init` or `join`.
pub(crate) fn of_agent(kubeconfig: &Path, shutdown: &Shutdown) -> Option<Arc<Notify>> {
    (kubeconfig == files::kubeconfig("kubelet") && files::is_member()).then(|| listen(shutdown))
}

/// Looks for an order at each notification.
pub(super) fn listen(shutdown: &Shutdown) -> Arc<Notify> {
    let notify = Arc::new(Notify::new());
    let (notified, shutdown) = (notify.clone(), shutdown.clone());
    stdx::task::spawn("fault-orders", async move {
        let mut last = None;
        while shutdown.guard(notified.notified()).await.is_some() {
            if let Err(error) = Box::pin(receive(&mut last)).await {
                tracing::warn!(error = format!("{error:#}"), "order of a drill not received");
            }
        }
    });
    notify
}

async fn receive(last: &mut Option<u32>) -> Result<()> {
    let orders = Orders::open(&[])?;
    if let Some(order) = orders.current().await?
        && order.hosts.get(&orders.host) == Some(&Progress::Pending)
        && last.replace(order.id) != Some(order.id)
        && let Err(error) = start_executor(order.id).await
    {
        orders.report(order.id, Progress::Failed(format!("{error:#}"))).await?;
    }
    Ok(())
}

/// Starts `trireme fault` so that it outlives this service, and is followed by `--end` however it exits.
async fn start_executor(id: u32) -> Result<()> {
    let program = std::env::current_exe().ok().filter(|program| program.exists());
    let program =
        program.context("the program was replaced; first run: trireme service restart")?;
    let order = format!("--order={id}");
    if has_systemd() {
        let mut command = Command::new("systemd-run");
        command.args([
            "--quiet",
            "--collect",
            &format!("--unit=trireme-fault-{id}"),
            "--property=OOMScoreAdjust=-999",
        ]);
        command
            .arg(format!("--property=ExecStopPost=\"{}\" fault --end {order}", program.display()));
        let output = command
            .arg(program)
            .args(["fault", &order])
            .output()
            .await
            .context("running systemd-run")?;
        ensure!(
            output.status.success(),
            "systemd-run: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
        return Ok(());
    }
    let mut command = Command::new("sh");
    command.args(["-c", r#""$0" fault "$1"; exec "$0" fault --end "$1""#]).arg(program).arg(order);
    // A restarted agent would take this service's raised limit for that of containers.
    command.env(
        runtime::open_files::SOFT_LIMIT_VARIABLE,
        runtime::open_files::of_containers()?.0.to_string(),
    );
    let mut child = command.stdin(Stdio::null()).process_group(0).spawn().context("running sh")?;
    stdx::task::spawn("fault", async move { child.wait().await });
    Ok(())
}
