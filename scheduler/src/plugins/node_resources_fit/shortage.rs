//! Explains a lack of resources with numbers, and finds the requests that would fit.

use crate::{
    framework::{Finding, Fix},
    node_info::NodeInfo,
    pod_info::PodInfo,
    resources::{Resources, milli, whole},
    scoring::Resource,
};
use api::quantity::{Format, Quantity};
use serde_json::json;

const MIB: i64 = 1 << 20;
/// Cost of a change that needs other Pods to go.
const MAKE_ROOM: i64 = 300;

fn is_bytes(resource: &Resource) -> bool {
    *resource != Resource::Cpu && !resource.name().contains('/')
}

fn text(resource: &Resource, amount: i64) -> String {
    match resource {
        Resource::Cpu => (amount as f64 / 1000.0).to_string(),
        _ if is_bytes(resource) && amount % 1024 == 0 => {
            Quantity::from_value(amount, Format::Binary).to_string()
        }
        _ => Quantity::from_value(amount, Format::Decimal).to_string(),
    }
}

/// Rounds bytes down to whole MiB.
fn rounded(resource: &Resource, amount: i64) -> i64 {
    if is_bytes(resource) && amount > MIB { amount / MIB * MIB } else { amount }
}

/// `is_checked` tells whether the filter compares an extended resource.
pub(super) fn explain(
    pod: &PodInfo,
    node: &NodeInfo,
    is_checked: impl Fn(&str) -> bool,
) -> Vec<Finding> {
    let name = &node.name;
    let mut found = Vec::new();
    if node.pods.len() as i64 >= node.allowed_pods {
        let fix = Fix {
            cost: MAKE_ROOM,
            ..Fix::advice(format!("remove a Pod from {name}, or add a node"))
        };
        found.push(
            Finding::new(format!(
                "{name} has {} of at most {} Pods",
                node.pods.len(),
                node.allowed_pods
            ))
            .with(fix),
        );
    }
    let scalars =
        pod.requests.scalars.keys().filter(|name| is_checked(name)).cloned().map(Resource::Scalar);
    for resource in
        [Resource::Cpu, Resource::Memory, Resource::EphemeralStorage].into_iter().chain(scalars)
    {
        let (wanted, all) = (resource.of(&pod.requests), resource.of(&node.allocatable));
        let free = (all - resource.of(&node.requested)).max(0);
        if wanted <= free {
            continue;
        }
        let unit = if resource == Resource::Cpu { "CPU" } else { resource.name() };
        let free = rounded(&resource, free);
        let [needs, has, of, lacks] = [wanted, free, rounded(&resource, all), wanted - free]
            .map(|amount| text(&resource, amount));
        let fix = lower(pod, &resource, unit, free).unwrap_or_else(|| {
            let advice = if wanted > all {
                format!("add a node with {needs} {unit}")
            } else {
                format!("free {lacks} {unit} on {name}, or add a node")
            };
            Fix { cost: MAKE_ROOM + i64::from(wanted > all), ..Fix::advice(advice) }
        });
        found.push(
            Finding::new(format!("needs {needs} {unit}, {name} has {has} free of {of}")).with(fix),
        );
    }
    found
}

/// Lowers all requests by one factor, which lowers their sums and maxima by it, too. `None` if a
/// request would vanish.
fn lower(pod: &PodInfo, resource: &Resource, unit: &str, free: i64) -> Option<Fix> {
    let spec = pod.pod.spec.as_ref()?;
    let overhead = resource.of(&Resources::parse(spec.overhead.as_ref()));
    let (wanted, free) = (resource.of(&pod.requests) - overhead, free - overhead);
    // Huge pages can't be divided freely.
    if free <= 0 || resource.name().starts_with("hugepages-") {
        return None;
    }
    let mut holders = vec![("/spec".to_owned(), &spec.resources)];
    for (list, all) in [
        ("containers", &spec.containers[..]),
        ("initContainers", spec.init_containers.as_deref().unwrap_or_default()),
    ] {
        holders.extend(
            all.iter().enumerate().map(|(at, one)| (format!("/spec/{list}/{at}"), &one.resources)),
        );
    }
    // The limit of an extended resource must equal its request.
    let lists: &[&str] = if matches!(resource, Resource::Scalar(_)) {
        &["requests", "limits"]
    } else {
        &["requests"]
    };
    let mut patch = Vec::new();
    for (path, resources) in holders {
        let request =
            resources.as_ref().and_then(|all| all.requests.as_ref()?.get(resource.name()));
        let old = request.map_or(0, if *resource == Resource::Cpu { milli } else { whole });
        if old == 0 {
            continue;
        }
        let new = i64::try_from(i128::from(old) * i128::from(free) / i128::from(wanted))
            .ok()
            .filter(|new| *new > 0)?;
        let value = text(resource, rounded(resource, new));
        patch.extend(lists.iter().map(|list| {
            let path = format!("{path}/resources/{list}/{}", resource.name().replace('/', "~1"));
            json!({"op": "add", "path": path, "value": value})
        }));
    }
    let description = format!(
        "lower the Pod's {unit} request from {} to {}",
        text(resource, wanted),
        text(resource, free)
    );
    Some(Fix { cost: 100 - free * 100 / wanted, ..Fix::pod(description, patch) })
}
