//! One attempt of a probe: `exec`, `httpGet`, `tcpSocket` or `grpc`.

use super::exec::{self, ExecError};
use super::{grpc, http};
use crate::pod::expansion::expand;
use crate::url_host::bracketed;
use k8s_openapi::api::core::v1::{Container, HTTPGetAction, Probe};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use runtime::Runtime;
use std::net::IpAddr;
use std::time::Duration;

/// A container, and where its probes and hooks connect to.
pub(crate) struct Target {
    pub(crate) id: String,
    pub(crate) ip: IpAddr,
    pub(crate) container: Container,
}

impl Target {
    /// Resolves a port by its number or by its name in the container's spec.
    pub(crate) fn port(&self, port: &IntOrString) -> Result<u16, String> {
        let number = match port {
            IntOrString::Int(number) => Some(*number),
            IntOrString::String(name) => {
                let mut ports = self.container.ports.iter().flatten();
                let named = ports.find(|port| port.name.as_ref() == Some(name));
                named.map(|port| port.container_port).or_else(|| name.parse().ok())
            }
        };
        let number = number.and_then(|number| u16::try_from(number).ok()).filter(|port| *port > 0);
        number.ok_or_else(|| format!("couldn't find port: {port:?}"))
    }

    fn host(&self, own: Option<&String>) -> String {
        own.filter(|host| !host.is_empty()).cloned().unwrap_or_else(|| self.ip.to_string())
    }

    pub(crate) fn request(
        &self,
        action: &HTTPGetAction,
        user_agent: &'static str,
    ) -> Result<http::Get, String> {
        let (host, port) = (self.host(action.host.as_ref()), self.port(&action.port)?);
        http::Get::new(action, &host, port, user_agent).map_err(|error| error.to_string())
    }

    /// Expands only the values that stand in `env`, as upstream's `ExpandContainerCommandOnlyStatic`.
    fn expand(&self, word: &str) -> String {
        expand(word, |name| {
            let variable = self.container.env.iter().flatten().rfind(|one| one.name == name)?;
            Some(variable.value.clone().unwrap_or_default())
        })
    }
}

/// Result of an attempt, with the message for its event.
pub(crate) enum Attempt {
    Success,
    /// Counts as a success.
    Warning(String),
    Failure(String),
}

/// Probes once. An error says nothing about the container, and counts towards no threshold.
pub(crate) async fn check(
    runtime: &dyn Runtime,
    target: &Target,
    probe: &Probe,
    timeout: Duration,
) -> Result<Attempt, String> {
    if let Some(action) = &probe.exec {
        let command = action.command.iter().flatten().map(|word| target.expand(word)).collect();
        return match exec::run(runtime, &target.id, command, timeout).await {
            Ok((0, _)) => Ok(Attempt::Success),
            Ok((_, output)) => Ok(Attempt::Failure(output)),
            Err(error @ ExecError::TimedOut(..)) => Ok(Attempt::Failure(error.to_string())),
            Err(ExecError::NotRun(error)) => Err(error),
        };
    }
    if let Some(action) = &probe.http_get {
        let request = target.request(action, "kube-probe/1.37")?;
        return Ok(
            match request.send(timeout).await.map(|response| (response.status, response.body)) {
                Ok((200..=299, _)) => Attempt::Success,
                Ok((300..=399, body)) => {
                    Attempt::Warning(format!("Probe terminated redirects, Response body: {body}"))
                }
                Ok((code, _)) => {
                    Attempt::Failure(format!("HTTP probe failed with statuscode: {code}"))
                }
                Err(failure) => Attempt::Failure(request.describe(&failure)),
            },
        );
    }
    if let Some(action) = &probe.tcp_socket {
        let (host, port) = (target.host(action.host.as_ref()), target.port(&action.port)?);
        let address = format!("{}:{port}", bracketed(&host));
        return Ok(match tokio::time::timeout(timeout, http::dial(&address)).await {
            Err(_) => Attempt::Failure(format!("dial tcp {address}: i/o timeout")),
            Ok(connected) => connected.err().map_or(Attempt::Success, Attempt::Failure),
        });
    }
    let action = probe.grpc.as_ref().ok_or("missing probe handler")?;
    let port = target.port(&IntOrString::Int(action.port))?;
    let service = action.service.as_deref().unwrap_or_default();
    Ok(grpc::check(target.ip, port, service, timeout)
        .await
        .err()
        .map_or(Attempt::Success, Attempt::Failure))
}
