//! Flags of a node in a cloud; names are the kubelet's.

use clap::builder::PossibleValue;

#[derive(Debug, clap::Args)]
pub(super) struct CloudArgs {
    /// Accept Pods only after a cloud controller manager has initialized the node, and leave its addresses to that.
    #[arg(long, value_name = "NAME", value_parser = [PossibleValue::new("external"), PossibleValue::new("").hide(true)])]
    cloud_provider: Option<String>,
    /// Identifier of this machine in its cloud, such as aws:///eu-west-1a/i-0123 [default: found by the node's name].
    #[arg(long, value_name = "ID")]
    provider_id: Option<String>,
}

impl CloudArgs {
    pub(super) fn apply(&self, config: &mut agent::Config) {
        config.external_cloud_provider = self.cloud_provider.as_deref() == Some("external");
        config.provider_id = self.provider_id.clone().filter(|id| !id.is_empty());
    }
}
