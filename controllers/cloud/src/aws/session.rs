//! Calls to the services of one region, with current credentials and paging.

use aws_credential_types::Credentials;
use tokio::sync::Semaphore;

use super::config::Config;
use super::credentials::Cache;
use super::environment::Environment;
use super::error::{Error, Result};
use super::query::{Endpoint, Query, Service};
use super::transport::Transport;
use super::xml::Element;

/// A call keeps its place during back-off, so throttling slows down all callers.
const MAX_CONCURRENT_CALLS: usize = 8;
const MAX_PAGES: usize = 1000;
/// Codes for expired or revoked credentials.
const REJECTED: &[&str] =
    &["ExpiredToken", "RequestExpired", "AuthFailure", "InvalidClientTokenId"];

pub(super) struct Session {
    pub(super) credentials: Cache,
    ec2: Endpoint,
    elb: Endpoint,
    sts: Endpoint,
    places: Semaphore,
}

impl Session {
    pub(super) fn new(
        region: &str,
        config: &Config,
        environment: &Environment,
        transport: &Transport,
    ) -> Result<Self> {
        let endpoint =
            |service| Endpoint::new(service, region, config, environment, transport.clone());
        let sts = endpoint(Service::Sts)?;
        Ok(Self {
            credentials: Cache::new(
                environment.variables.clone(),
                sts.clone(),
                config.role_arn.clone(),
            ),
            ec2: endpoint(Service::Ec2)?,
            elb: endpoint(Service::Elb)?,
            sts,
            places: Semaphore::new(MAX_CONCURRENT_CALLS),
        })
    }

    pub(super) async fn call(&self, query: Query) -> Result<Element> {
        match self.call_as(&self.credentials.get().await?, &query).await {
            Err(error) if error.has_code(REJECTED) => {
                self.call_as(&self.credentials.get().await?, &query).await
            }
            done => done,
        }
    }

    /// As [`Self::call`]; `None` for the error with this code.
    pub(super) async fn call_allowing(&self, code: &str, query: Query) -> Result<Option<Element>> {
        match self.call(query).await {
            Err(error) if error.has_code(&[code]) => Ok(None),
            done => done.map(Some),
        }
    }

    pub(super) async fn call_as(
        &self,
        credentials: &Credentials,
        query: &Query,
    ) -> Result<Element> {
        let endpoint = match query.service {
            Service::Ec2 => &self.ec2,
            Service::Elb => &self.elb,
            Service::Sts => &self.sts,
        };
        let _place = self.places.acquire().await;
        let result = endpoint.send(query, Some(credentials)).await;
        if result.as_ref().is_err_and(|error| error.has_code(REJECTED)) {
            self.credentials.invalidate(credentials).await;
        }
        result
    }

    /// Items of `list` on all pages. An empty page need not be the last.
    pub(super) async fn list(&self, query: Query, list: &str) -> Result<Vec<Element>> {
        let (mut query, parameter, field) = match (query.service, query.action) {
            (Service::Elb, _) => (query, "Marker", "NextMarker"),
            (_, "DescribeRouteTables") => (query.set("MaxResults", 100), "NextToken", "nextToken"),
            _ => (query.set("MaxResults", 1000), "NextToken", "nextToken"),
        };
        let mut items = Vec::new();
        for _ in 0..MAX_PAGES {
            let mut page = self.call(query.clone()).await?;
            items.extend(page.take(list).unwrap_or_default().children);
            let Some(token) = page.get(field) else { return Ok(items) };
            query = query.set(parameter, token);
        }
        Err(Error::Failed(format!("{}: more than {MAX_PAGES} pages", query.action)))
    }
}
