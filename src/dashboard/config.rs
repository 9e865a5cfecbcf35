//! Configurations of the gateway.

use anyhow::Result;
use dashboard::{Access, Config};
use futures::future::LocalBoxFuture;
use std::{path::PathBuf, sync::Arc};

use super::credentials::ContextCredentials;
use crate::drill::dashboard::{open_in_addon, open_on_machine};
use crate::user_kubeconfig::UserContext;

/// Configuration for the user of a kubeconfig.
pub(super) async fn local_config(files: Vec<PathBuf>, context: Option<&str>) -> Result<Config> {
    let context = UserContext::load(&files, context)?;
    let (cluster, namespace) = (context.name.clone(), context.namespace.clone());
    let credentials = Arc::new(ContextCredentials::new(files, context).await?);
    Ok(Config {
        access: Access::Local { credentials, namespace },
        cluster,
        web_dir: None,
        open_drill_cluster: open_on_machine,
    })
}

/// Configuration for users with tokens.
pub(super) fn addon_config(masters: client::UserConfig, cluster: String) -> Config {
    Config {
        access: Access::Addon { masters: Box::new(masters) },
        cluster,
        web_dir: None,
        open_drill_cluster: open_in_addon,
    }
}

pub(crate) fn dev_config(kubeconfig: PathBuf) -> LocalBoxFuture<'static, Result<Config>> {
    Box::pin(local_config(vec![kubeconfig], None))
}
