//! The provider `aws`: instances, routes and network load balancers, with the tags and names of cloud-provider-aws.

mod cluster;
mod config;
mod credentials;
mod environment;
mod error;
mod ini;
mod instances;
mod load_balancer;
mod metadata;
#[cfg(test)]
mod mock;
mod query;
mod routes;
mod session;
#[cfg(test)]
mod tests;
mod transport;
mod xml;

use async_trait::async_trait;
use ipnet::IpNet;
use k8s_openapi::api::core::v1::{LoadBalancerStatus, Node, Service};
use std::sync::Arc;

use self::{cluster::Cluster, config::Config, load_balancer::Balancers};
use crate::provider::{
    Context, Definition, Error, Instance, Instances, LoadBalancers, Owner, Provider, Route, Routes,
};

pub(crate) const DEF: Definition = Definition {
    name: "aws",
    initializes_nodes: true,
    validate: |text| Ok(Config::parse(text).map(drop)?),
    build: |context| Box::pin(build(context)),
};

struct Aws {
    cluster: Arc<Cluster>,
    balancers: Balancers,
}

async fn build(context: Context) -> Result<Arc<dyn Provider>, Error> {
    let config = Config::parse(&context.config)?;
    let cluster = Arc::new(Cluster::discover(config, environment::variables()).await?);
    tracing::info!(
        region = cluster.region,
        vpc = cluster.vpc,
        cluster = cluster.id,
        "connected to AWS"
    );
    Ok(Arc::new(Aws { balancers: Balancers::new(cluster.clone(), context), cluster }))
}

impl Provider for Aws {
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
impl Instances for Aws {
    async fn instance(&self, node: &Node) -> Result<Option<Instance>, Error> {
        Ok(instances::instance(&self.cluster, node).await?)
    }
}

#[async_trait]
impl Routes for Aws {
    async fn list(&self, nodes: &[Arc<Node>]) -> Result<Vec<Route>, Error> {
        Ok(routes::list(&self.cluster, nodes).await?)
    }

    async fn create(&self, destination: IpNet, node: &Node) -> Result<(), Error> {
        Ok(routes::create(&self.cluster, destination, node).await?)
    }

    async fn delete(&self, route: &Route) -> Result<(), Error> {
        Ok(routes::delete(&self.cluster, route).await?)
    }
}

#[async_trait]
impl LoadBalancers for Aws {
    fn serves(&self, service: &Service) -> bool {
        !load_balancer::is_external(service)
    }

    async fn ensure(
        &self,
        service: &Service,
        nodes: &[Arc<Node>],
    ) -> Result<LoadBalancerStatus, Error> {
        Ok(self.balancers.ensure(service, nodes).await?)
    }

    async fn delete(&self, owner: &Owner) -> Result<(), Error> {
        Ok(self.balancers.delete(owner).await?)
    }

    async fn list(&self) -> Result<Vec<Owner>, Error> {
        Ok(self.balancers.list().await?)
    }
}
