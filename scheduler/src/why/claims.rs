//! The ResourceClaims that the controller has yet to make from a Pod's templates.

use super::template::refusal;
use crate::framework::{Finding, Fix};
use crate::plugins::dynamic_resources::{Devices, NAME};
use crate::{cluster::Cluster, pod_info::PodInfo};
use client::resource_claim::{self as claims, Source};
use client::{Change, Client, Kind};
use http::Method;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::resource::v1::{ResourceClaim, ResourceClaimSpec, ResourceClaimTemplate};
use serde_json::json;
use std::{collections::HashMap, sync::Arc};

#[derive(Default)]
pub(super) struct Templates {
    /// By the name of the Pod's entry.
    specs: HashMap<String, Option<ResourceClaimSpec>>,
    /// Reasons for which a claim can't be made.
    pub(super) obstacles: Vec<Finding>,
}

impl Templates {
    pub(super) async fn read(client: &Client, pod: &Pod) -> Self {
        let (mut all, namespace) =
            (Self::default(), pod.metadata.namespace.as_deref().unwrap_or_default());
        for entry in claims::entries(pod) {
            let Source::Template(name) = claims::source(pod, entry) else { continue };
            let spec = match client.get::<ResourceClaimTemplate>(namespace, name).await {
                Ok(template) => template.spec.and_then(|template| template.spec),
                Err(error) => {
                    let fix = error
                        .is_not_found()
                        .then(|| Fix::advice(format!("create the ResourceClaimTemplate {name}")));
                    all.obstacles.push(Finding { source: NAME, message: error.to_string(), fix });
                    None
                }
            };
            let path = ResourceClaim::resource().collection(namespace) + "?dryRun=All";
            let claim = json!({"metadata": {"generateName": "why-"}, "spec": spec});
            let error = client.request(Method::POST, &path, Some(&claim)).await.err();
            let refused = error.and_then(|error| Some(refusal(&error.status()?.message)));
            // Only a quota has a fix. Other refusals may be about the caller, whose permissions are not the controller's.
            all.obstacles.extend(refused.filter(|finding| finding.fix.is_some()));
            all.specs.insert(entry.name.clone(), spec);
        }
        all
    }

    /// Gives a Pod its claims in this copy of the cluster, under names that no stored claim can have.
    pub(super) fn apply(
        &self,
        cluster: &mut Cluster,
        mut info: PodInfo,
        replica: usize,
    ) -> PodInfo {
        if self.specs.is_empty() {
            return info;
        }
        let pod = Arc::make_mut(&mut info.pod);
        for entry in pod.spec.iter_mut().flat_map(|spec| spec.resource_claims.iter_mut().flatten())
        {
            let Some(spec) = self.specs.get(&entry.name) else { continue };
            let name = Some(format!("{}#{}", entry.name, replica + 1));
            let mut claim = ResourceClaim { spec: spec.clone(), ..ResourceClaim::default() };
            let meta = &mut claim.metadata;
            (meta.namespace, meta.name, meta.uid) =
                (pod.metadata.namespace.clone(), name.clone(), name.clone());
            cluster
                .data
                .get_mut::<Devices>()
                .inventory
                .claim_changed(&Change::Added(Arc::new(claim)));
            (entry.resource_claim_name, entry.resource_claim_template_name) = (name, None);
        }
        info
    }
}
