//! Tags that tie a resource to its cluster and Service. The request that creates the resource sets them.
//!
//! Upstream's tags have only names, which another cluster or a later Service may have too. So we add UIDs.

use crate::aws::cluster::Cluster;
use crate::aws::error::Result;
use crate::aws::query::Query;
use crate::aws::xml::{Element, Pairs, missing};
use crate::provider::Owner;

pub(super) const CLUSTER_UID: &str = "trireme.dev/cluster-uid";
const SERVICE_UID: &str = "trireme.dev/service-uid";
const SERVICE_NAME: &str = "kubernetes.io/service-name";
const ARNS_PER_REQUEST: usize = 20;

/// A load balancer or a target group.
pub(super) struct Resource {
    pub(super) arn: String,
    pub(super) fields: Element,
    pub(super) tags: Pairs,
}

impl Resource {
    /// Reads the tags of resources, whose ARN is in the field `key`.
    pub(super) async fn load(cluster: &Cluster, all: &[Element], key: &str) -> Result<Vec<Self>> {
        let mut resources = Vec::new();
        for chunk in all.chunks(ARNS_PER_REQUEST) {
            let arns: Vec<&str> =
                chunk.iter().map(|one| one.require(key)).collect::<Result<_>>()?;
            let response = cluster
                .session
                .call(Query::elb("DescribeTags").each("ResourceArns.member.#", &arns))
                .await?;
            for (fields, arn) in chunk.iter().zip(arns) {
                let found =
                    response.items("TagDescriptions").find(|one| one.is("ResourceArn", arn));
                let tags =
                    found.ok_or_else(|| missing(&format!("the tags of {arn}")))?.pairs("Tags");
                resources.push(Self { arn: arn.to_owned(), fields: fields.clone(), tags });
            }
        }
        Ok(resources)
    }

    /// Creates a resource, which the response has in `list`.
    pub(super) async fn create(
        cluster: &Cluster,
        query: Query,
        tags: &Pairs,
        [list, key]: [&str; 2],
    ) -> Result<Self> {
        let response = cluster.session.call(query.pairs("Tags.member", tags)).await?;
        let fields = response.items(list).next().ok_or_else(|| missing(list))?.clone();
        let arn = fields.require(key)?.to_owned();
        tracing::info!(arn, "AWS resource created");
        Ok(Self { arn, fields, tags: tags.clone() })
    }

    /// Sets tags and keeps all others.
    pub(super) async fn add_tags(&self, cluster: &Cluster, tags: &Pairs) -> Result<()> {
        if !includes(&self.tags, tags) {
            let query = Query::elb("AddTags").set("ResourceArns.member.1", &self.arn);
            cluster.session.call(query.pairs("Tags.member", tags)).await?;
        }
        Ok(())
    }

    /// Sets attributes with these actions and keeps all others.
    pub(super) async fn set_attributes(
        &self,
        cluster: &Cluster,
        [describe, modify, key]: [&'static str; 3],
        wanted: &Pairs,
    ) -> Result<()> {
        if wanted.is_empty() {
            return Ok(());
        }
        let current = cluster.session.call(Query::elb(describe).set(key, &self.arn)).await?;
        if !includes(&current.pairs("Attributes"), wanted) {
            cluster
                .session
                .call(Query::elb(modify).set(key, &self.arn).pairs("Attributes.member", wanted))
                .await?;
        }
        Ok(())
    }
}

fn includes(all: &Pairs, some: &Pairs) -> bool {
    some.iter().all(|(key, value)| all.get(key) == Some(value))
}

/// A Service with the tags of its resources.
pub(super) struct Ownership {
    pub(super) owner: Owner,
    pub(super) tags: Pairs,
}

impl Ownership {
    pub(super) fn new(cluster: &Cluster, cluster_uid: &str, owner: Owner) -> Self {
        let tags = [
            (cluster.tag(), "owned".to_owned()),
            (SERVICE_NAME.to_owned(), format!("{}/{}", owner.namespace, owner.name)),
            (CLUSTER_UID.to_owned(), cluster_uid.to_owned()),
            (SERVICE_UID.to_owned(), owner.uid.clone()),
        ];
        Self { owner, tags: tags.into() }
    }

    /// Whether a resource has all tags.
    pub(super) fn owns(&self, tags: &Pairs) -> bool {
        includes(tags, &self.tags)
    }

    /// Whether a resource has upstream's tags and no foreign UID.
    pub(super) fn may_adopt(&self, tags: &Pairs) -> bool {
        self.tags.iter().all(|(key, value)| {
            tags.get(key).map_or(key == CLUSTER_UID || key == SERVICE_UID, |found| found == value)
        })
    }
}

/// The Service that tags name, of whichever cluster.
pub(super) fn owner_of(tags: &Pairs) -> Option<Owner> {
    let (namespace, name) = tags.get(SERVICE_NAME)?.split_once('/')?;
    Some(Owner {
        namespace: namespace.into(),
        name: name.into(),
        uid: tags.get(SERVICE_UID)?.clone(),
    })
}
