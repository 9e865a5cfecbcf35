//! Health of this machine's services, for `status`, `doctor` and `service`.

use anyhow::{Result, ensure};
use client::Client;
use k8s_openapi::api::core::v1::Node;
use serde::Serialize;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use super::ports::{AGENT_PORT, API_PORT, url};
use super::service::{self, Service};
use super::setup::{client_of, is_ready};
use super::{address, files};
use crate::terminal;

/// Timeout of a request that checks health.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(3);

/// A fault, and the next step for the operator.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Problem {
    pub cause: String,
    pub remedy: String,
}

impl Problem {
    pub(crate) fn new(cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { cause: cause.into(), remedy: remedy.into() }
    }
}

impl std::fmt::Display for Problem {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "  \u{2717} {}\n    {}", self.cause, self.remedy)
    }
}

/// A service and its problem, if it has one.
pub(crate) type Checked = (Service, Result<(), Problem>);

/// Address of the API server or the agent, by the service's config file.
pub(super) fn endpoint(service: Service) -> Result<SocketAddr> {
    let flags = files::read_flags(service.command())?;
    let (ip, port, default_port) = match service {
        Service::Server => ("advertise-address", "secure-port", API_PORT),
        Service::Node => ("node-ip", "port", AGENT_PORT),
    };
    let ips = flags[ip].as_str().and_then(|ips| ips.parse::<stdx::PerFamily<IpAddr>>().ok());
    let ip = ips.map(|ips| ips.primary()).or_else(|| address::source_address(None));
    let port = flags[port].to_string().trim_matches('"').parse().unwrap_or(default_port);
    Ok(SocketAddr::new(ip.unwrap_or(Ipv4Addr::LOCALHOST.into()), port))
}

/// Checks all services that are set up.
pub(crate) async fn of_machine() -> Vec<Checked> {
    let checks =
        service::set_up().into_iter().map(async |service| (service, of_service(service).await));
    futures::future::join_all(checks).await
}

/// Prints a summary and the problems; fails if there is one.
pub(crate) fn print(checked: &[Checked]) -> Result<()> {
    let names: Vec<&str> = checked.iter().map(|(service, _)| service.command()).collect();
    let problems: Vec<&Problem> =
        checked.iter().filter_map(|(_, result)| result.as_ref().err()).collect();
    let state = if problems.is_empty() { "healthy" } else { "degraded" };
    terminal::line(format!("{state}: services of this machine ({})", names.join(", ")));
    problems.iter().for_each(terminal::line);
    ensure!(problems.is_empty(), "this machine is degraded");
    Ok(())
}

/// Checks that a service runs and does its work in the cluster.
pub(super) async fn of_service(service: Service) -> Result<(), Problem> {
    let (name, log) = (service.command(), service.log_command());
    if !nix::unistd::geteuid().is_root() {
        return Err(Problem::new(
            format!("only root can check the {name} service"),
            "run it with sudo",
        ));
    }
    let endpoint = endpoint(service).map_err(|error| {
        Problem::new(format!("{error:#}"), "correct the file, then: trireme service restart")
    })?;
    if !address::is_own(endpoint.ip()) {
        let cause =
            format!("this machine no longer has the address {} of {name}.yaml", endpoint.ip());
        return Err(Problem::new(cause, "give it that address again, or run: trireme set-address"));
    }
    ensure_up(service)?;
    let works = match service {
        Service::Server => {
            api_server(&files::kubeconfig("admin"), &url(endpoint.ip(), endpoint.port())).await
        }
        Service::Node => node().await,
    };
    works.map_err(|error| {
        Problem::new(format!("{error:#}"), format!("see `{log}`, and on a master: trireme status"))
    })
}

/// Problems of the services that are set up but don't run.
pub(crate) fn stopped_services() -> Vec<Problem> {
    service::set_up().into_iter().filter_map(|service| ensure_up(service).err()).collect()
}

fn ensure_up(service: Service) -> Result<(), Problem> {
    if service.is_up() {
        return Ok(());
    }
    let state = service
        .exit_reason()
        .map_or("is not running".to_owned(), |reason| format!("exited: {reason}"));
    Err(Problem::new(
        format!("the {} service {state}", service.command()),
        format!("see `{}`, then: trireme service start", service.log_command()),
    ))
}

/// Checks the readiness of one API server.
pub(crate) async fn api_server(kubeconfig: &std::path::Path, url: &str) -> Result<()> {
    let Err(error) = in_time(client_of(kubeconfig, url)?.text("/readyz")).await else {
        return Ok(());
    };
    let text = stdx::chain(&error);
    let failed: Vec<&str> = text.lines().filter(|line| !line.starts_with("[+]")).collect();
    anyhow::bail!("the API server at {url} is not ready: {}", failed.join("; "))
}

async fn node() -> Result<()> {
    let (client, name) =
        (Client::from_kubeconfig(files::kubeconfig("kubelet"))?, files::own_name()?);
    let node = in_time(client.get::<Node>("", &name)).await;
    let node = anyhow::Context::context(node, "this node gets no state from the masters")?;
    ensure!(is_ready(&node), "node {name} is not Ready");
    Ok(())
}

/// Limits a request to the [`TIMEOUT`].
pub(crate) async fn in_time<T>(
    request: impl Future<Output = Result<T, client::Error>>,
) -> Result<T, client::Error> {
    tokio::time::timeout(TIMEOUT, request).await.unwrap_or(Err(client::Error::Timeout(TIMEOUT)))
}
