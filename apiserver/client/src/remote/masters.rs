//! List of masters: from the configuration, or from the kubeconfig as it is now.

use super::{Tls, connect::Connector, server::Server};
use crate::{Error, kubeconfig};
use parking_lot::Mutex;
use std::{path::PathBuf, sync::Arc};
use url::Url;

pub(super) struct Masters {
    connector: Arc<Connector>,
    kubeconfig: Option<PathBuf>,
    known: Mutex<Known>,
}

struct Known {
    generation: u64,
    servers: Arc<[Arc<Server>]>,
}

impl Masters {
    pub(super) fn new(urls: Vec<Url>, tls: &Tls, connector: Connector) -> Result<Self, Error> {
        let kubeconfig = match tls {
            Tls::Kubeconfig(path) => Some(path.clone()),
            Tls::Files(_) | Tls::Pem { .. } | Tls::Unverified => None,
        };
        let connector = Arc::new(connector);
        let servers = urls.into_iter().map(|url| Server::new(url, connector.clone()).map(Arc::new));
        let servers = servers.collect::<Result<_, _>>()?;
        let known = Known { generation: connector.generation(), servers };
        Ok(Self { connector, kubeconfig, known: Mutex::new(known) })
    }

    /// Whether there are several masters, or may be after a change of the kubeconfig.
    pub(super) fn may_be_many(&self) -> bool {
        self.kubeconfig.is_some() || self.get().len() > 1
    }

    /// Current masters; at least one.
    pub(super) fn get(&self) -> Arc<[Arc<Server>]> {
        let generation = self.connector.generation();
        let mut known = self.known.lock();
        if known.generation != generation {
            known.generation = generation;
            if let Some(servers) = self.read(&known.servers) {
                known.servers = servers;
            }
        }
        known.servers.clone()
    }

    /// Masters in the kubeconfig; unchanged ones keep their connections.
    fn read(&self, known: &[Arc<Server>]) -> Option<Arc<[Arc<Server>]>> {
        let config = kubeconfig::load(self.kubeconfig.as_ref()?).ok()?;
        let server = |url: Url| match known.iter().find(|server| server.url == url) {
            Some(server) => Ok(server.clone()),
            None => Server::new(url, self.connector.clone()).map(Arc::new),
        };
        let servers: Result<Arc<[_]>, Error> = config.servers.into_iter().map(server).collect();
        servers.ok().filter(|servers| !servers.is_empty())
    }
}
