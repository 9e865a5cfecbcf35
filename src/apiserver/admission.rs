//! Flags of admission plugins.

use anyhow::{Context, Error, Result};
use server::config::Admission;
use std::path::Path;

/// Flags of admission; names are kube-apiserver's.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct AdmissionFlags {
    /// Admission plugins to disable, such as ServiceAccount.
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    disable_admission_plugins: Vec<String>,
    /// Admission plugins to enable. All supported ones are enabled by default.
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    enable_admission_plugins: Vec<String>,
    /// AdmissionConfiguration with the cluster's defaults and exemptions of Pod Security.
    #[arg(long, value_name = "FILE")]
    admission_control_config_file: Option<String>,
    /// Time for which Pods without their own toleration stay on a node that is not ready.
    #[arg(long, default_value_t = 300, value_name = "SECONDS")]
    default_not_ready_toleration_seconds: i64,
    /// Time for which Pods without their own toleration stay on an unreachable node.
    #[arg(long, default_value_t = 300, value_name = "SECONDS")]
    default_unreachable_toleration_seconds: i64,
}

impl AdmissionFlags {
    pub(super) fn apply(&self, config: &mut server::Config) -> Result<()> {
        let disabled = &self.disable_admission_plugins;
        Admission::check_selection(&self.enable_admission_plugins, disabled).map_err(Error::msg)?;
        config.disabled_admission_plugins.clone_from(disabled);
        if let Some(path) =
            self.admission_control_config_file.as_ref().filter(|path| !path.is_empty())
        {
            config.admission = Admission::load(Path::new(path), disabled)
                .context("--admission-control-config-file")?;
        }
        config.not_ready_toleration_seconds = self.default_not_ready_toleration_seconds;
        config.unreachable_toleration_seconds = self.default_unreachable_toleration_seconds;
        Ok(())
    }
}
