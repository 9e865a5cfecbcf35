//! The cluster's side of the [faults of a drill](drill::faults), and the targets of `trireme drill`.

pub(crate) mod api;
pub(crate) mod executor;
pub(crate) mod orders;
pub(crate) mod survey;

use anyhow::{Context, Result};
use drill::faults::{dev::DevCluster, installed::InstalledCluster};
use drill::target::Target;
use std::{path::Path, sync::Arc};

use crate::machine::files;

pub(crate) fn dev(data_dir: &Path) -> Result<Arc<dyn Target>> {
    Ok(Arc::new(DevCluster::new(crate::dev::open(data_dir)?.0.path())))
}

/// Must precede all connections of this process, which are otherwise lost in a cut of this machine.
pub(crate) fn installed(kubeconfig: &Path) -> Result<Arc<dyn Target>> {
    let config = client::kubeconfig::load(kubeconfig)
        .with_context(|| format!("kubeconfig {}", kubeconfig.display()))?;
    installed_with(config)
}

pub(crate) fn installed_with(config: client::Config) -> Result<Arc<dyn Target>> {
    // Without root, the config files are not even visible.
    let own_host = files::state().exists().then(files::own_name).transpose()?;
    Ok(Arc::new(InstalledCluster::new(config, own_host)?))
}
