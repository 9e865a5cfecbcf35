//! A cloud in memory, whose calls fail or take long on request.

use crate::provider::{
    Definition, Error, Instance, Instances, LoadBalancers, Owner, Provider, Route, RouteTarget,
    Routes,
};
use async_trait::async_trait;
use controllers::framework::node_name;
use ipnet::IpNet;
use k8s_openapi::api::core::v1::{LoadBalancerStatus, Node, Service};
use parking_lot::Mutex;
use serde_json::json;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

thread_local! {
    /// The cloud of the test on this thread.
    pub(super) static CLOUD: std::cell::RefCell<Arc<Mutex<State>>> = Default::default();
}

pub(super) const DEF: Definition = Definition {
    name: "fake",
    initializes_nodes: true,
    validate: |_| Ok(()),
    build: |_| {
        Box::pin(async { Ok(Arc::new(Fake(CLOUD.with_borrow(Arc::clone))) as Arc<dyn Provider>) })
    },
};

#[derive(Default)]
pub(super) struct State {
    pub instances: BTreeMap<String, Instance>,
    pub routes: Vec<Route>,
    /// Load balancers with the names of their nodes.
    pub balancers: BTreeMap<Owner, Vec<String>>,
    /// Result of all calls but the list of routes. A load balancer is created nevertheless.
    pub error: Option<Error>,
    /// Time until a call takes effect, which it does even if its caller is gone.
    pub delay: Duration,
}

struct Fake(Arc<Mutex<State>>);

impl Fake {
    fn check(&self) -> Result<(), Error> {
        self.0.lock().error.clone().map_or(Ok(()), Err)
    }

    async fn call<T: Send + 'static>(
        &self,
        effect: impl FnOnce(&mut State) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (state, delay) = (self.0.clone(), self.0.lock().delay);
        let request = stdx::task::spawn("cloud", async move {
            tokio::time::sleep(delay).await;
            effect(&mut state.lock())
        });
        let response = request.await.unwrap();
        self.check().map(|()| response)
    }
}

impl Provider for Fake {
    fn instances(&self) -> Option<&dyn Instances> {
        Some(self)
    }

    fn routes(&self) -> Option<&dyn Routes> {
        Some(self)
    }

    fn load_balancers(&self) -> Option<&dyn LoadBalancers> {
        Some(self)
    }
}

#[async_trait]
impl Instances for Fake {
    async fn instance(&self, node: &Node) -> Result<Option<Instance>, Error> {
        let name = node_name(node).to_owned();
        self.call(move |state| state.instances.get(&name).cloned()).await
    }
}

#[async_trait]
impl Routes for Fake {
    async fn list(&self, _: &[Arc<Node>]) -> Result<Vec<Route>, Error> {
        Ok(self.0.lock().routes.clone())
    }

    async fn create(&self, destination: IpNet, node: &Node) -> Result<(), Error> {
        let route = Route {
            id: String::new(),
            destination,
            target: RouteTarget::Node(node_name(node).into()),
        };
        self.check().map(|()| self.0.lock().routes.push(route))
    }

    async fn delete(&self, route: &Route) -> Result<(), Error> {
        self.check().map(|()| self.0.lock().routes.retain(|one| one != route))
    }
}

#[async_trait]
impl LoadBalancers for Fake {
    fn class(&self) -> Option<&str> {
        Some("fake")
    }

    async fn ensure(
        &self,
        service: &Service,
        nodes: &[Arc<Node>],
    ) -> Result<LoadBalancerStatus, Error> {
        let (owner, names) =
            (Owner::of(service), nodes.iter().map(|node| node_name(node).to_owned()).collect());
        self.call(move |state| state.balancers.insert(owner, names)).await?;
        Ok(serde_json::from_value(json!({"ingress": [{"ip": "192.0.2.1"}]})).unwrap())
    }

    async fn delete(&self, owner: &Owner) -> Result<(), Error> {
        self.check().map(|()| self.0.lock().balancers.retain(|one, _| one != owner))
    }

    async fn list(&self) -> Result<Vec<Owner>, Error> {
        self.check().map(|()| self.0.lock().balancers.keys().cloned().collect())
    }
}
