//! The interface between the cloud controllers and a cloud, after upstream's `k8s.io/cloud-provider`.
//!
//! Every call may be repeated, and dropped at any `.await` when its term ends. The controllers retry a failed call
//! with back-off. An error means "unknown": no controller concludes from it that something is absent.

use async_trait::async_trait;
use client::{Client, Informers};
use futures::future::BoxFuture;
use ipnet::IpNet;
use k8s_openapi::api::core::v1::{LoadBalancerStatus, Node, NodeAddress, Service};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use stdx::Shutdown;

/// Error of a provider. Its text appears in events and must contain no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A configuration or an object that the provider can't accept.
    #[error("{0}")]
    Invalid(String),
    /// A failed request, which may have taken effect.
    #[error("{0}")]
    Failed(String),
    /// Unfinished work: the call is repeated after this time, without back-off.
    #[error("{reason}")]
    Retry { reason: String, after: Duration },
}

impl From<client::Error> for Error {
    fn from(error: client::Error) -> Self {
        Self::Failed(stdx::chain(&error))
    }
}

/// The provider of one term, once it is ready for calls.
pub type Building = BoxFuture<'static, Result<Arc<dyn Provider>, Error>>;

/// A row of [`PROVIDERS`](crate::PROVIDERS).
#[derive(Debug)]
pub struct Definition {
    /// Value of `--cloud-provider`.
    pub name: &'static str,
    /// Whether the provider has [`Instances`], so that nodes wait for their initialization.
    pub initializes_nodes: bool,
    /// Checks the text of `--cloud-config` when the process starts, without I/O.
    pub validate: fn(&str) -> Result<(), Error>,
    /// Builds the provider at the start of each term; repeated after an error.
    pub build: fn(Context) -> Building,
}

/// Settings and handles of a provider for one term.
#[derive(Clone)]
pub struct Context {
    /// Text of `--cloud-config`; empty without the flag.
    pub config: String,
    /// `--cluster-name`, which clusters may share.
    pub cluster_name: String,
    /// UID of the namespace `kube-system`, which tells clusters of one name apart.
    pub cluster_uid: String,
    /// Client with the fence of the term.
    pub client: Client,
    /// Informers of the process. They outlive the term, and may lag behind the writes of the term before.
    pub informers: Informers,
    pub resync: Resync,
    /// Triggered at the end of the term.
    pub shutdown: Shutdown,
}

/// Receives the namespace and name of a Service, or `None` for all.
type ResyncHandler = dyn Fn(Option<(&str, &str)>) + Send + Sync;

/// Requests [`LoadBalancers::ensure`] for Services that haven't changed. Never blocks.
#[derive(Clone)]
pub struct Resync(Arc<ResyncHandler>);

impl Resync {
    pub fn new(handler: impl Fn(Option<(&str, &str)>) + Send + Sync + 'static) -> Self {
        Self(Arc::new(handler))
    }

    pub fn service(&self, namespace: &str, name: &str) {
        self.0(Some((namespace, name)));
    }

    pub fn all_services(&self) {
        self.0(None);
    }
}

/// A cloud. A controller runs only if the provider has its part.
pub trait Provider: Send + Sync {
    fn instances(&self) -> Option<&dyn Instances> {
        None
    }

    fn routes(&self) -> Option<&dyn Routes> {
        None
    }

    fn load_balancers(&self) -> Option<&dyn LoadBalancers> {
        None
    }
}

/// Machines and their zones.
#[async_trait]
pub trait Instances: Send + Sync {
    /// Finds a node's machine by `spec.providerID`, or without one by the node's name.
    ///
    /// `None` **deletes the Node**: it is only for a cloud's explicit response that the machine doesn't exist or
    /// is terminated. A provider ID of another cloud or region is [`Error::Invalid`].
    async fn instance(&self, node: &Node) -> Result<Option<Instance>, Error>;
}

/// A machine of the cloud.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Instance {
    pub provider_id: String,
    pub state: InstanceState,
    pub instance_type: Option<String>,
    pub region: Option<String>,
    pub zone: Option<String>,
    /// In the order of preference.
    pub addresses: Vec<NodeAddress>,
    /// Further labels of the Node.
    pub labels: BTreeMap<String, String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum InstanceState {
    /// Processes may run; this includes a machine that is starting or stopping.
    #[default]
    Running,
    /// Powered off, so that its volumes can be detached by force.
    Stopped,
}

/// Routes of the cloud's network to the nodes' Pod ranges.
#[async_trait]
pub trait Routes: Send + Sync {
    /// Lists the cluster's routes to machines, also to deleted ones. `nodes` are all nodes.
    async fn list(&self, nodes: &[Arc<Node>]) -> Result<Vec<Route>, Error>;

    async fn create(&self, destination: IpNet, node: &Node) -> Result<(), Error>;

    /// Deletes a listed route; succeeds if it no longer exists.
    async fn delete(&self, route: &Route) -> Result<(), Error>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The provider's own handle, such as the id of the route's table.
    pub id: String,
    pub destination: IpNet,
    pub target: RouteTarget,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RouteTarget {
    /// The machine of the Node with this name.
    Node(String),
    /// A machine without a Node.
    Other,
    /// No running machine.
    Blackhole,
}

/// Load balancers of Services. Calls for one Service never overlap within a term; calls for different ones may.
#[async_trait]
pub trait LoadBalancers: Send + Sync {
    /// A `spec.loadBalancerClass` that the provider serves, besides Services without a class.
    fn class(&self) -> Option<&str> {
        None
    }

    /// Whether a Service is not left to another controller; upstream's `ImplementedElsewhere`.
    fn serves(&self, _service: &Service) -> bool {
        true
    }

    /// Creates or updates a load balancer. The controller has set the finalizer, and writes the result to the status.
    ///
    /// Called for each Service at the start of a term, after a change of its spec or annotations or of `nodes`
    /// (names, provider IDs, addresses), and on [`Resync`]. As upstream, `nodes` includes nodes that are not ready,
    /// and lacks those excluded from load balancers. It is sorted by name.
    async fn ensure(
        &self,
        service: &Service,
        nodes: &[Arc<Node>],
    ) -> Result<LoadBalancerStatus, Error>;

    /// Deletes all parts of a load balancer, also of a half-made one; succeeds only if none is left.
    async fn delete(&self, owner: &Owner) -> Result<(), Error>;

    /// Lists the Services for which any part of a load balancer exists. The controller **deletes** the load balancers
    /// whose Service is gone, so a shared cloud lists only parts marked with [`Context::cluster_uid`].
    async fn list(&self) -> Result<Vec<Owner>, Error>;
}

/// The Service of a load balancer, which may no longer exist.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Owner {
    pub namespace: String,
    pub name: String,
    pub uid: String,
}

impl Owner {
    pub fn of(service: &Service) -> Self {
        let meta = &service.metadata;
        Self {
            namespace: meta.namespace.clone().unwrap_or_default(),
            name: meta.name.clone().unwrap_or_default(),
            uid: meta.uid.clone().unwrap_or_default(),
        }
    }

    /// Upstream's `DefaultLoadBalancerName`.
    pub fn load_balancer_name(&self) -> String {
        std::iter::once('a').chain(self.uid.chars().filter(|&one| one != '-')).take(32).collect()
    }
}
