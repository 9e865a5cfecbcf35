//! Configuration of a gateway.

use crate::credentials::Credentials;
use std::{path::PathBuf, sync::Arc};

pub struct Config {
    pub access: Access,
    /// Name of the cluster, for display.
    pub cluster: String,
    /// Directory from which the page is served in place of the embedded one.
    pub web_dir: Option<PathBuf>,
    pub open_drill_cluster: crate::drills::OpenDrillCluster,
}

/// Source of the users' credentials.
pub enum Access {
    /// One user with a kubeconfig; browsers log in with one-time tokens.
    Local {
        credentials: Arc<dyn Credentials>,
        /// Namespace of the context.
        namespace: Option<String>,
    },
    /// Each user logs in with a bearer token. `masters` must have no credentials.
    Addon { masters: Box<client::UserConfig> },
}
