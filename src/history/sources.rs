//! The sources of earlier versions: a cluster's API servers, and its backups on this machine.

use anyhow::{Context, Result};
use backup::Backup;
use backup::history::{Catalog, ServedKind, Timeline, Version};
use client::Client;
use server::storage::offline::Decoder;
use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::user_kubeconfig;

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// Kubeconfig of the cluster [default: admin.conf on a master, or ~/.kube/config].
    #[arg(long, env = "KUBECONFIG", value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Data directory of a dev cluster, in place of a kubeconfig.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Directory with backups of this cluster [default: that of this master or dev cluster].
    #[arg(long, value_name = "DIR")]
    backup_dir: Option<PathBuf>,
}

/// A connection to a cluster, and the place of its backups.
pub(crate) struct Sources {
    flags: Flags,
    pub kubeconfig: PathBuf,
    /// Namespace of the context.
    pub namespace: Option<String>,
    config: client::UserConfig,
    pub client: Client,
    pub catalog: Catalog,
    /// The uid of `kube-system`, by which Kubernetes tools tell clusters apart; absent if the user may not read it.
    cluster_id: Option<serde_json::Value>,
}

impl Sources {
    pub(crate) async fn open(flags: Flags) -> Result<Self> {
        let (context, config) =
            user_kubeconfig::open(flags.kubeconfig.as_deref(), flags.data_dir.as_deref()).await?;
        let (kubeconfig, namespace) = (context.file, context.namespace);
        let client =
            config.client().with_context(|| format!("kubeconfig {}", kubeconfig.display()))?;
        let catalog = Catalog::discover(&client).await.context("reading the cluster's kinds")?;
        let system =
            client.request(http::Method::GET, "/api/v1/namespaces/kube-system", None).await;
        let cluster_id = system.ok().map(|system| system["metadata"]["uid"].clone());
        Ok(Self { flags, kubeconfig, namespace, config, client, catalog, cluster_id })
    }

    pub(crate) fn kind(&self, name: &str) -> Result<&ServedKind> {
        self.catalog
            .find(name)
            .with_context(|| format!("the server doesn't have a resource type {name:?}"))
    }

    pub(crate) async fn timeline(&self) -> Result<Timeline> {
        let config = &self.config;
        let masters = config.base.servers.iter().map(|url| config.client_at(url));
        Ok(Timeline::read(&masters.collect::<Result<Vec<_>, _>>()?).await?)
    }

    /// Backups, newest first.
    pub(crate) fn backups(&self) -> Result<Vec<Backup>> {
        // `trireme env` sets KUBECONFIG to a file in the dev cluster's directory.
        let dev = self.kubeconfig.parent().filter(|dir| crate::dev::open(dir).is_ok());
        match &self.flags.backup_dir {
            Some(dir) => Ok(backup::list(std::slice::from_ref(dir))?),
            None => crate::backup::list(dev),
        }
    }

    /// Reads the versions of the wanted keys from a backup, by key and oldest first, and its compacted revision.
    pub(crate) async fn read(
        &self,
        backup: &Backup,
        is_wanted: impl Fn(&[u8]) -> bool + Send + 'static,
    ) -> Result<(Vec<Vec<Version>>, i64)> {
        let system = server::storage::offline::key("", "namespaces", "", "kube-system");
        let wants_system = is_wanted(&system);
        let (file, also) = (backup.clone(), system.clone());
        let read = move || -> Result<_> {
            let opened = file.open()?;
            let stored = store::snapshot::versions(&opened.snapshot(), &|key| {
                key == also || is_wanted(key)
            })?;
            Ok((opened, stored))
        };
        let (opened, (stored, compacted)) = tokio::task::spawn_blocking(read).await??;
        let decoder = Decoder::new(opened.encryption_config())?;
        let mut keys = BTreeMap::<_, Vec<Version>>::new();
        for one in stored {
            let object = match one.version {
                0 => None,
                _ => Some(decoder.decode(&one.key, one.value, one.mod_revision).await?),
            };
            keys.entry(one.key).or_default().push(Version {
                revision: one.mod_revision,
                object,
                backup: Some(backup.manifest.time),
            });
        }
        let id = keys
            .get(&system)
            .and_then(|versions| versions.last()?.object.as_ref())
            .map(|system| &system["metadata"]["uid"]);
        let own = self
            .cluster_id
            .as_ref()
            .context("the namespace kube-system must be readable to tell this cluster's backups")?;
        anyhow::ensure!(id == Some(own), "it is of another cluster");
        keys.retain(|key, _| wants_system || *key != system);
        Ok((keys.into_values().collect(), compacted))
    }
}
