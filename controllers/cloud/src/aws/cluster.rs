//! The cluster's place in AWS: region, VPC and tag. Settings that are not configured come from the manager's instance.

use parking_lot::Mutex;
use std::collections::BTreeMap;

use super::config::Config;
use super::environment::{Environment, Settings};
use super::error::{Error, Result, invalid};
use super::metadata;
use super::query::Query;
use super::session::Session;
use super::transport::Transport;
use super::xml::{Element, Pairs};

pub(super) const CLUSTER_TAG_PREFIX: &str = "kubernetes.io/cluster/";
const LEGACY_CLUSTER_TAG: &str = "KubernetesCluster";
const IDS_PER_FILTER: usize = 150;

pub(super) struct Cluster {
    pub(super) session: Session,
    pub(super) config: Config,
    pub(super) region: String,
    pub(super) vpc: String,
    /// Name of the cluster in tags.
    pub(super) id: String,
    zones: Mutex<BTreeMap<String, Element>>,
}

impl Cluster {
    pub(super) async fn discover(config: Config, variables: Settings) -> Result<Self> {
        let environment = Environment::load(variables).await?;
        let transport =
            Transport::new(environment.setting("ca_bundle"), environment.setting("max_attempts"))
                .await?;
        let unknown =
            |keys: &str, error| Error::Failed(format!("set {keys} in --cloud-config: {error}"));
        let region = config
            .region
            .as_deref()
            .or(environment.variable("AWS_REGION"))
            .or(environment.variable("AWS_DEFAULT_REGION"))
            .or(environment.setting("region"));
        let region = match region {
            Some(region) => region.to_owned(),
            None => metadata::get(&transport, &environment, "placement/region")
                .await
                .map_err(|error| unknown("Region", error))?,
        };
        if !region.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
            return Err(invalid(format!("{region:?} is not a region")));
        }
        let session = Session::new(&region, &config, &environment, &transport)?;
        let (vpc, id) = match (config.vpc.clone(), config.cluster_id.clone()) {
            (Some(vpc), Some(id)) => (vpc, id),
            (vpc, id) => {
                let own = metadata::get(&transport, &environment, "instance-id").await;
                let own = own.map_err(|error| unknown("VPC and KubernetesClusterID", error))?;
                let found = session.call(describe_instance(&own)).await?;
                let path = "reservationSet/item/instancesSet/item";
                let vpc = vpc.unwrap_or(found.require(&format!("{path}/vpcId"))?.to_owned());
                (
                    vpc,
                    id.map_or_else(
                        || only_cluster(&own, &found.pairs(&format!("{path}/tagSet"))),
                        Ok,
                    )?,
                )
            }
        };
        let cluster = Self { session, config, region, vpc, id, zones: Mutex::default() };
        cluster.check_vpc().await?;
        Ok(cluster)
    }

    /// Fails in the wrong account or region, where all of the cluster's resources would seem deleted.
    pub(super) async fn check_vpc(&self) -> Result<()> {
        if self.session.list(self.in_vpc("DescribeVpcs"), "vpcSet").await?.is_empty() {
            let Self { vpc, region, .. } = self;
            return Err(invalid(format!(
                "VPC {vpc} not found in {region}: check the region and the account of the credentials"
            )));
        }
        Ok(())
    }

    pub(super) fn in_vpc(&self, action: &'static str) -> Query {
        Query::ec2(action).filter("vpc-id", [&self.vpc])
    }

    pub(super) fn tag(&self) -> String {
        format!("{CLUSTER_TAG_PREFIX}{}", self.id)
    }

    /// Whether a resource of EC2 has the cluster's tag, with any value.
    pub(super) fn is_tagged(&self, resource: &Element) -> bool {
        clusters(&resource.pairs("tagSet")).contains(&self.id.as_str())
    }

    /// Descriptions of those instances that are visible in the VPC.
    pub(super) async fn instances(&self, ids: &[&str]) -> Result<Vec<Element>> {
        let mut instances = Vec::new();
        for ids in ids.chunks(IDS_PER_FILTER) {
            let query = self.in_vpc("DescribeInstances").filter("instance-id", ids);
            for mut reservation in self.session.list(query, "reservationSet").await? {
                instances.extend(reservation.take("instancesSet").unwrap_or_default().children);
            }
        }
        Ok(instances)
    }

    /// Description of a zone, which never changes.
    pub(super) async fn zone(&self, name: &str) -> Result<Element> {
        if let Some(zone) = self.zones.lock().get(name) {
            return Ok(zone.clone());
        }
        let all = self.session.call(Query::ec2("DescribeAvailabilityZones")).await?;
        let mut zones = self.zones.lock();
        for zone in all.items("availabilityZoneInfo") {
            zones.insert(zone.require("zoneName")?.to_owned(), zone.clone());
        }
        zones
            .get(name)
            .cloned()
            .ok_or_else(|| Error::Failed(format!("zone {name} not found in {}", self.region)))
    }
}

pub(super) fn describe_instance(id: &str) -> Query {
    Query::ec2("DescribeInstances").set("InstanceId.1", id)
}

/// Clusters that tags name.
pub(super) fn clusters(tags: &Pairs) -> Vec<&str> {
    let mut ids: Vec<&str> =
        tags.keys().filter_map(|key| key.strip_prefix(CLUSTER_TAG_PREFIX)).collect();
    ids.extend(tags.get(LEGACY_CLUSTER_TAG).map(String::as_str));
    ids.dedup();
    ids
}

fn only_cluster(instance: &str, tags: &Pairs) -> Result<String> {
    match clusters(tags)[..] {
        [id] => Ok(id.to_owned()),
        _ => Err(invalid(format!(
            "give instance {instance} exactly one tag {CLUSTER_TAG_PREFIX}ID, or set KubernetesClusterID in --cloud-config"
        ))),
    }
}
