//! The claim for those extended resources of a Pod that a DeviceClass provides. Names are those of upstream's
//! `extendeddynamicresources.go`.

use crate::capacity::parse;
use crate::inventory::{name, uid};
use api::device_quota::EXTENDED_CLAIM;
use k8s_openapi::api::core::v1::{Container, ContainerExtendedResourceRequest as Mapping, Pod};
use k8s_openapi::api::resource::v1::{
    DeviceClaim, DeviceRequest, ExactDeviceRequest, ResourceClaim, ResourceClaimSpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};

/// Length to which a Pod's name is cut in that of its claim, which the server shortens further.
const MAX_POD_NAME: usize = 63;

/// A container's request for one resource.
struct Need<'a> {
    container: &'a str,
    /// Whether it ends before the next one starts.
    is_init: bool,
    request: String,
    count: i64,
}

/// In the order of their start, each with [`Need::is_init`].
fn containers(pod: &Pod) -> impl Iterator<Item = (&Container, bool)> {
    pod.spec.iter().flat_map(|spec| {
        let inits = spec
            .init_containers
            .iter()
            .flatten()
            .map(|one| (one, one.restart_policy.as_deref() != Some("Always")));
        inits.chain(spec.containers.iter().map(|one| (one, false)))
    })
}

/// Extended resources that a Pod requests, with repetitions.
pub(crate) fn resources(pod: &Pod) -> impl Iterator<Item = &str> {
    let all =
        containers(pod).filter_map(|(one, _)| one.resources.as_ref()?.requests.as_ref()).flatten();
    all.filter(|(name, count)| name.contains('/') && parse(count).sign() > 0)
        .map(|(name, _)| &**name)
}

fn needs<'a>(pod: &'a Pod, resource: &str) -> Vec<Need<'a>> {
    let all = containers(pod).enumerate().filter_map(|(index, (container, is_init))| {
        let requests = container.resources.as_ref()?.requests.as_ref()?;
        let (at, (_, count)) =
            requests.iter().enumerate().find(|(_, (name, _))| *name == resource)?;
        let request = format!("container-{index}-request-{at}");
        Some(Need { container: &container.name, is_init, request, count: parse(count).value() })
    });
    all.filter(|need| need.count > 0).collect()
}

/// Names and counts of the requests for one resource. Init containers borrow the devices of containers that start
/// later, and share one request for the rest.
fn requests(pod: &Pod, resource: &str, mappings: &mut Vec<Mapping>) -> Vec<(String, i64)> {
    let needs = needs(pod, resource);
    let mut map = |need: &Need, to: &Need| {
        mappings.push(Mapping {
            container_name: need.container.into(),
            resource_name: resource.into(),
            request_name: to.request.clone(),
        });
    };
    let (mut requests, mut lacking) = (Vec::new(), Vec::new());
    for need in needs.iter().filter(|need| !need.is_init) {
        map(need, need);
        requests.push((need.request.clone(), need.count));
    }
    for (at, need) in needs.iter().enumerate().filter(|(_, need)| need.is_init) {
        let (mut rest, mut lenders) =
            (need.count, needs[at..].iter().filter(|later| !later.is_init));
        while let Some(lender) = lenders.next().filter(|_| rest > 0) {
            map(need, lender);
            rest -= lender.count;
        }
        lacking.extend((rest > 0).then_some((need, rest)));
    }
    if let Some((largest, rest)) = lacking.iter().rev().max_by_key(|(_, rest)| *rest) {
        lacking.iter().for_each(|(need, _)| map(need, largest));
        requests.push((largest.request.clone(), *rest));
    }
    requests
}

/// Makes the claim for resources, each with its class.
pub(crate) fn claim(
    pod: &Pod,
    resources: &[(&str, &str)],
    mappings: &mut Vec<Mapping>,
) -> ResourceClaim {
    let mut all = Vec::new();
    for (resource, class) in resources {
        for (name, count) in requests(pod, resource, mappings) {
            let exactly = ExactDeviceRequest {
                device_class_name: (*class).into(),
                count: Some(count),
                ..Default::default()
            };
            all.push(DeviceRequest { name, exactly: Some(exactly), first_available: None });
        }
    }
    all.sort_by(|one, other| one.name.cmp(&other.name));
    let owner = OwnerReference {
        api_version: "v1".into(),
        kind: "Pod".into(),
        name: name(pod).into(),
        uid: uid(pod).into(),
        controller: Some(true),
        block_owner_deletion: None,
    };
    let prefix = name(pod).get(..MAX_POD_NAME).unwrap_or(name(pod)).trim_end_matches('.');
    let metadata = ObjectMeta {
        namespace: pod.metadata.namespace.clone(),
        generate_name: Some(format!("{prefix}-extended-resources-")),
        owner_references: Some(vec![owner]),
        annotations: Some([(EXTENDED_CLAIM.into(), "true".into())].into()),
        ..ObjectMeta::default()
    };
    let devices = Some(DeviceClaim { requests: Some(all), ..DeviceClaim::default() });
    ResourceClaim { metadata, spec: Some(ResourceClaimSpec { devices }), status: None }
}
