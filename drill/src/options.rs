//! Settings of a drill.

use crate::{report::Probe, scenario::Scenario};
use std::time::Duration;
use tonic::transport::Channel;

/// API through which a drill observes its cluster.
#[derive(Clone)]
pub enum Api {
    /// Credentials for every API server. The first server is probed as the common address, unless it is a host's.
    Kubernetes(Box<client::Config>),
    /// Connections to the members, by their names.
    Etcd(Vec<(String, Channel)>),
}

#[derive(Clone)]
pub struct Options {
    pub api: Api,
    /// Name of the cluster in the report.
    pub cluster: String,
    pub scenario: Scenario,
    pub seed: u64,
    /// Time between two writes at each server; the other probes take multiples.
    pub interval: Duration,
    /// Time for hosts and probes to work, at the start and after each fault.
    pub recovery_timeout: Duration,
    /// Longest pause that passes, for one probe or for all others.
    pub max_pauses: Vec<(Option<Probe>, Duration)>,
    pub urls: Vec<http::Uri>,
    pub skipped: Vec<Probe>,
    /// Image whose entrypoint is `trireme`; without one, the drill runs no containers.
    pub image: Option<String>,
    pub ignores_budgets: bool,
}

impl Options {
    pub(crate) fn max_pause(&self, probe: &Probe) -> Option<Duration> {
        let limit = |wanted| self.max_pauses.iter().rfind(|(probe, _)| probe.as_ref() == wanted);
        limit(Some(probe)).or(limit(None)).map(|(_, limit)| *limit)
    }
}
