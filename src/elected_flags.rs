//! Flags of the elected components: controllers and scheduler.

mod autoscaling;
mod eviction;
pub(crate) mod node_cidr_masks;

use anyhow::{Context, Result, bail};
use clap::builder::PossibleValuesParser;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// Flags of scheduler and controllers; names are kube-controller-manager's.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Scheduler and controllers")]
pub(crate) struct ElectedFlags {
    /// Failure detection timeouts: fast, or upstream for the Kubernetes defaults.
    #[arg(long, default_value = "upstream")]
    profile: String,
    #[command(flatten)]
    eviction: eviction::EvictionFlags,
    #[command(flatten)]
    autoscaling: autoscaling::AutoscalingFlags,
    /// Assign a Pod CIDR to each node.
    #[arg(long, default_value_t = true, action = clap::ArgAction::Set, value_name = "BOOL")]
    allocate_node_cidrs: bool,
    /// CIDR range of Pod IPs; for dual stack, one of each IP family with a comma.
    #[arg(long, default_value = "10.244.0.0/16")]
    pub cluster_cidr: stdx::PerFamily<ipnet::IpNet>,
    #[command(flatten)]
    masks: node_cidr_masks::MaskFlags,
    /// DNS domain of the cluster.
    #[arg(long, default_value = "cluster.local")]
    cluster_domain: String,
    /// Number of concurrent reconciliations per controller.
    #[arg(long, default_value_t = 5)]
    concurrent_syncs: usize,
    /// Certificate authority that signs approved CertificateSigningRequests; without it none is signed.
    #[arg(long, value_name = "FILE", requires = "cluster_signing_key_file")]
    cluster_signing_cert_file: Option<PathBuf>,
    /// Private key of the signing authority.
    #[arg(long, value_name = "FILE", requires = "cluster_signing_cert_file")]
    cluster_signing_key_file: Option<PathBuf>,
    /// Maximum lifetime of signed certificates.
    #[arg(long, value_name = "DURATION", default_value = "8760h", value_parser = crate::store::duration::parse)]
    cluster_signing_duration: Duration,
    /// Time without a use after which a generated token Secret is invalidated; it is deleted after twice that time.
    #[arg(long, value_name = "DURATION", default_value = "8760h", value_parser = crate::store::duration::parse)]
    legacy_service_account_token_clean_up_period: Duration,
    /// Addons to disable: dns, local-storage, … Their objects are deleted. Must be the same on all masters.
    #[arg(long, value_delimiter = ',', value_name = "LIST", value_parser = PossibleValuesParser::new(controllers::addon_names()))]
    disable: Vec<String>,
    #[arg(skip)]
    pub external_cloud_provider: bool,
}

impl ElectedFlags {
    /// Defaults to the signing authority of this directory (ca.crt, ca.key) if its key exists.
    pub(crate) fn with_signing_authority(mut self, folder: &Path) -> Self {
        if self.cluster_signing_key_file.is_none() && folder.join("ca.key").exists() {
            self.cluster_signing_cert_file = Some(folder.join("ca.crt"));
            self.cluster_signing_key_file = Some(folder.join("ca.key"));
        }
        self
    }

    /// Files of the signing authority, if there is one.
    pub(crate) fn signing_files(&self) -> Vec<PathBuf> {
        let files = [&self.cluster_signing_cert_file, &self.cluster_signing_key_file];
        files.into_iter().flatten().cloned().collect()
    }

    /// The signing authority.
    fn signing(&self) -> Result<Option<controllers::Signing>> {
        let (Some(cert), Some(key)) =
            (&self.cluster_signing_cert_file, &self.cluster_signing_key_file)
        else {
            return Ok(None);
        };
        let read = |path: &Path| {
            std::fs::read_to_string(path).with_context(|| format!("reading {}", path.display()))
        };
        let authority =
            stdx::pki::Authority::from_pem(&read(cert)?, &read(key)?).with_context(|| {
                format!("{} does not match the certificate authority", key.display())
            })?;
        Ok(Some(controllers::Signing::new(authority)))
    }

    /// Configuration of the controllers.
    pub(crate) fn controllers(
        &self,
        instance: &str,
        root_ca_pem: String,
        services: stdx::PerFamily<ipnet::IpNet>,
    ) -> Result<controllers::Config> {
        let profile = match self.profile.as_str() {
            "fast" => controllers::Profile::Fast,
            "upstream" => controllers::Profile::Upstream,
            other => bail!("--profile must be fast or upstream, not {other:?}"),
        };
        let pods =
            if self.allocate_node_cidrs { self.masks.of(self.cluster_cidr)? } else { Vec::new() };
        let (cluster_cidr, mask) = pods.first().copied().unzip();
        Ok(controllers::Config {
            profile,
            eviction: (&self.eviction).into(),
            autoscaling: (&self.autoscaling).into(),
            cluster_cidr,
            node_cidr_mask: mask.unwrap_or_default(),
            secondary_cluster_cidr: pods.get(1).copied(),
            root_ca_pem,
            signing: self.signing()?,
            signing_duration: self.cluster_signing_duration,
            legacy_token_clean_up_period: self.legacy_service_account_token_clean_up_period,
            concurrency: self.concurrent_syncs,
            instance: instance.to_owned(),
            service_cidr: services.primary(),
            secondary_service_cidr: services.secondary(),
            cluster_domain: self.cluster_domain.clone(),
            external_cloud_provider: self.external_cloud_provider,
            disabled_addons: self.disable.clone(),
            ..controllers::Config::default()
        })
    }
}
