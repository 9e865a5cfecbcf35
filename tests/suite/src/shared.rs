//! A cluster that tests use at the same time, each in a namespace of its own.

use anyhow::Result;
use harness::{Cluster, Load, Options, Slot};
use http::Method;
use std::cell::RefCell;
use std::io::Write as _;
use std::ops::Deref;
use tokio::sync::{OnceCell, RwLock, RwLockReadGuard};

use crate::namespace::Namespace;

/// Number of tests that use the cluster at once, whatever the number of threads: its nodes must hold all their Pods.
const MAX_USERS: u32 = 8;
/// Pods and their owners, owners first.
const WORKLOADS: [&str; 4] =
    ["apps/v1/deployments", "apps/v1/replicasets", "apps/v1/statefulsets", "v1/pods"];

/// A cluster in a `static`. It starts with the first test that acquires it, and runs until
/// [`stop`](Self::stop) or the end of the program.
pub struct SharedCluster {
    options: fn() -> Options,
    running: RwLock<OnceCell<Cluster>>,
}

impl SharedCluster {
    /// A cluster that is not started yet.
    pub const fn new(options: fn() -> Options) -> Self {
        Self { options, running: RwLock::const_with_max_readers(OnceCell::const_new(), MAX_USERS) }
    }

    /// Returns the running cluster, or starts it.
    pub async fn acquire(&'static self) -> Result<ClusterRef> {
        let running = self.running.read().await;
        let start = || async {
            let _slot = Slot::take(Load::Light).await?;
            Cluster::start((self.options)()).await
        };
        running.get_or_try_init(start).await?;
        let cluster = RwLockReadGuard::map(running, |cell| cell.get().expect("started above"));
        Ok(ClusterRef { cluster, namespaces: RefCell::default() })
    }

    /// Waits for the tests that use the cluster, and stops it; fails unless it stops cleanly. A later test gets a new one.
    pub async fn stop(&'static self) -> Result<Cluster> {
        drop(self.acquire().await?);
        let mut cluster = self.running.write().await.take().expect("only one test stops it");
        cluster.stop().await?;
        Ok(cluster)
    }
}

/// One test's reference to a [`SharedCluster`].
pub struct ClusterRef {
    cluster: RwLockReadGuard<'static, Cluster>,
    namespaces: RefCell<Vec<String>>,
}

impl ClusterRef {
    /// Creates a namespace, whose name no other test may use.
    pub async fn namespace(&self, name: &str) -> Result<Namespace> {
        self.namespaces.borrow_mut().push(name.to_owned());
        Namespace::create(self, name).await
    }

    /// Deletes the test's Pods, which would fill the nodes. Deleting a namespace costs requests for every kind.
    pub async fn release(self) -> Result<()> {
        for name in self.namespaces.take() {
            let ns = Namespace::existing(&self, &name)?;
            for resource in WORKLOADS {
                ns.client.request(Method::DELETE, &ns.path(resource), None).await?;
            }
        }
        Ok(())
    }
}

impl Deref for ClusterRef {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl Drop for ClusterRef {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let _ = writeln!(std::io::stderr(), "{}", self.logs());
        }
    }
}
