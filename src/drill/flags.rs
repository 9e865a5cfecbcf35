//! Flags of `trireme drill`.

use drill::report::Probe;
use std::{path::PathBuf, time::Duration};
use stdx::go_duration;

use crate::terminal::Output;

/// Make hosts fail, measure the pauses, and check that nothing is lost.
///
/// Each fault ends by itself, and a step that would cost the quorum is refused. Exits with 0 if the drill passed, 1 if
/// it failed, 2 if it was refused or could not start, and 3 if it was inconclusive.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// YAML file with the steps [default: each kind of fault, in about a minute].
    pub(super) scenario: Option<PathBuf>,
    /// Only show the steps and predict their effects.
    #[arg(long)]
    pub(super) plan: bool,
    /// Only delete the objects that a killed drill has left.
    #[arg(long, conflicts_with_all = ["plan", "scenario", "report", "output"])]
    pub(super) clean: bool,
    /// Don't ask for confirmation.
    #[arg(long, short)]
    pub(super) yes: bool,
    /// Seed for the choice of hosts and the moments of faults [default: random].
    #[arg(long, value_name = "NUMBER")]
    pub(super) seed: Option<u64>,
    /// Fail after a longer pause, of any probe (`5s`) or of one (`writes=500ms`); repeatable.
    #[arg(long, value_name = "[PROBE=]DURATION", value_parser = max_pause)]
    pub(super) max_pause: Vec<(Option<Probe>, Duration)>,
    /// Also measure the pauses of this HTTP or HTTPS URL; repeatable.
    #[arg(long, value_name = "URL", value_parser = url)]
    pub(super) probe: Vec<http::Uri>,
    /// Probes to omit: address, scheduling, controllers, services, dns.
    #[arg(long, value_name = "PROBES", value_delimiter = ',', value_parser = optional_probe)]
    pub(super) skip_probe: Vec<Probe>,
    /// Time between two writes at each master, 5ms to 250ms.
    #[arg(long, value_name = "DURATION", default_value = "25ms", value_parser = interval)]
    pub(super) interval: Duration,
    /// Time for the cluster to recover after the end of a fault.
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = go_duration::parse)]
    pub(super) recovery_timeout: Duration,
    /// Run steps that hit more Pods than a PodDisruptionBudget allows.
    #[arg(long)]
    pub(super) ignore_disruption_budgets: bool,
    /// Write the report as one HTML page.
    #[arg(long, value_name = "FILE", conflicts_with = "plan")]
    pub(super) report: Option<PathBuf>,
    /// text or json.
    #[arg(long, short, default_value = "text")]
    pub(super) output: Output,
    /// Data directory of a dev cluster [default: the cluster of this master].
    #[arg(long, env = "TRIREME_DATA_DIR", value_name = "DIR")]
    pub(super) data_dir: Option<PathBuf>,
    /// Kubeconfig of an installed cluster or, with --commands, of any Kubernetes; overrides --data-dir.
    #[arg(long, value_name = "FILE")]
    pub(super) kubeconfig: Option<PathBuf>,
    /// YAML file with the hosts of any Kubernetes or etcd, and shell commands for their faults.
    #[arg(long, value_name = "FILE")]
    pub(super) commands: Option<PathBuf>,
    /// Client URLs of all etcd members. With --kubeconfig they only tell the leader and the quorum.
    #[arg(long, value_name = "URLS", value_delimiter = ',', requires = "commands")]
    pub(super) endpoints: Vec<String>,
    /// Certificate authority of the endpoints.
    #[arg(long, value_name = "FILE", requires = "endpoints")]
    pub(super) cacert: Option<PathBuf>,
    /// Client certificate for the endpoints.
    #[arg(long, value_name = "FILE", requires_all = ["key", "cacert"])]
    pub(super) cert: Option<PathBuf>,
    /// Key of the client certificate.
    #[arg(long, value_name = "FILE", requires = "cert")]
    pub(super) key: Option<PathBuf>,
    /// Image with the entrypoint `trireme`, for the probes of Services and DNS [default: the node image; none with --commands].
    #[arg(long)]
    pub(super) image: Option<String>,
}

fn url(text: &str) -> Result<http::Uri, String> {
    let url = text.parse::<http::Uri>().map_err(|error| error.to_string())?;
    match (url.scheme_str(), url.authority()) {
        (_, Some(authority)) if authority.as_str().contains('@') => {
            Err("credentials are not supported".into())
        }
        (Some("http" | "https"), _) => Ok(url),
        _ => Err("must begin with http:// or https://".into()),
    }
}

fn probe(text: &str) -> Result<Probe, String> {
    let named = Probe::NAMED.into_iter().find(|probe| probe.to_string() == text);
    named.ok_or_else(|| {
        format!("the probes are {}", Probe::NAMED.map(|probe| probe.to_string()).join(", "))
    })
}

fn optional_probe(text: &str) -> Result<Probe, String> {
    match probe(text)? {
        Probe::Writes | Probe::Watches => Err("the checks need this probe".into()),
        probe => Ok(probe),
    }
}

fn max_pause(text: &str) -> Result<(Option<Probe>, Duration), String> {
    let Some((name, limit)) = text.rsplit_once('=') else {
        return Ok((None, go_duration::parse(text)?));
    };
    let probe = url(name).map(|url| Probe::Url(url.to_string())).or_else(|_| probe(name))?;
    Ok((Some(probe), go_duration::parse(limit)?))
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = go_duration::parse(text)?;
    (5..=250)
        .contains(&interval.as_millis())
        .then_some(interval)
        .ok_or_else(|| "must be 5ms to 250ms".into())
}
