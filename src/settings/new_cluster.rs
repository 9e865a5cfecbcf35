//! Flags that give a new cluster its settings.

use anyhow::{Result, ensure};
use std::net::IpAddr;

use super::flags::Assignment;
use super::names;
use super::stored::Values;
use super::table::{API_ADDRESS, ENDPOINT, TLS_SAN};

/// Settings of a new cluster.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Settings that `trireme settings` can change later")]
pub(crate) struct SettingFlags {
    /// Virtual address that follows a healthy master, for kubectl and etcdctl: an unused one in the masters' subnet. A
    /// DNS name here stands for --control-plane-endpoint.
    #[arg(long, value_name = "IP")]
    api_address: Option<String>,
    /// DNS name or load balancer of the API servers, for certificates, kubeconfigs and join strings.
    #[arg(long, value_name = "HOST[:PORT]")]
    control_plane_endpoint: Option<String>,
    /// Value of a setting; can be repeated. See: trireme settings --help
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<Assignment>,
}

impl SettingFlags {
    /// The valid values, with the names of the first master's `--tls-san`.
    pub(crate) fn values(&self, tls_san: &[String]) -> Result<Values> {
        let mut values = Values::from_iter(&self.set);
        let is_name = |text: &str| {
            text.parse::<names::Endpoint>().is_ok_and(|one| one.host.parse::<IpAddr>().is_err())
        };
        let address = self
            .api_address
            .iter()
            .map(|text| (if is_name(text) { ENDPOINT } else { API_ADDRESS }, text));
        for (name, value) in
            address.chain(self.control_plane_endpoint.iter().map(|text| (ENDPOINT, text)))
        {
            ensure!(values.0.insert(name.into(), value.clone()).is_none(), "{name} is given twice");
        }
        // The flag takes any text, which then is in the certificate of this master alone.
        let valid = tls_san.iter().filter(|name| names::certificate_names(name).is_ok()).cloned();
        let all: Vec<String> = values.0.remove(TLS_SAN).into_iter().chain(valid).collect();
        values.0.extend((!all.is_empty()).then(|| (TLS_SAN.to_owned(), all.join(","))));
        let error = values.errors().next();
        error.map_or(Ok(values), Err)
    }
}
