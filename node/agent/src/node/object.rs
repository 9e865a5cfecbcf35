//! Builds the Node object: labels, capacity, allocatable resources and status. Pure.

use super::allocatable::withheld;
use super::machine::Machine;
use crate::config::Config;
use crate::resource_list::{self, ResourceList};
use api::quantity::{Format, Quantity as Exact};
use k8s_openapi::api::core::v1::{
    ContainerImage, DaemonEndpoint, Node, NodeAddress, NodeDaemonEndpoints, NodeSpec, NodeStatus,
    NodeSystemInfo,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use runtime::Image;
use std::collections::BTreeMap;

/// Maximum number of images in a status, as upstream.
const MAX_IMAGES: usize = 50;
/// Sorted names of upstream's `nodedeclaredfeatures` that the agent has.
const DECLARED_FEATURES: [&str; 4] = [
    "ExtendWebSocketsToKubelet",
    "InPlacePodLevelResourcesVerticalScaling",
    "InPlacePodVerticalScalingInitContainers",
    "RestartAllContainersOnContainerExits",
];

/// Resources of the machine, and those that the settings add or replace.
pub(crate) fn capacity(config: &Config, machine: Machine) -> ResourceList {
    let mut capacity = BTreeMap::from([
        ("cpu".to_owned(), Quantity(machine.cpus.to_string())),
        ("memory".to_owned(), Quantity(format!("{}Ki", machine.memory_bytes / 1024))),
        ("ephemeral-storage".to_owned(), Quantity(format!("{}Ki", machine.disk_bytes / 1024))),
        ("pods".to_owned(), Quantity(config.max_pods.to_string())),
        ("hugepages-2Mi".to_owned(), Quantity("0".into())),
        ("hugepages-1Gi".to_owned(), Quantity("0".into())),
    ]);
    let binary = |bytes: u64| Exact::from_value(bytes.try_into().unwrap_or(0), Format::Binary);
    for (size, bytes) in machine.huge_pages {
        capacity.insert(format!("hugepages-{}", binary(size)), Quantity(binary(bytes).to_string()));
    }
    capacity.extend(config.capacity.clone());
    capacity
}

/// Capacity less what must stay free. Capacities of the settings are allocatable as a whole.
pub(crate) fn allocatable(config: &Config, capacity: &ResourceList) -> ResourceList {
    let mut allocatable = capacity.clone();
    let amount = |name: &str| resource_list::integer_value_of(Some(capacity), name).unwrap_or(0);
    let (memory, disk) = (amount("memory"), amount("ephemeral-storage"));
    let cpu = resource_list::milli_value_of(Some(capacity), "cpu").unwrap_or(0);
    let huge_pages = capacity.keys().filter(|name| resource_list::huge_page_size(name).is_some());
    let huge_pages: i64 = huge_pages.map(|name| amount(name)).sum();
    let withheld = withheld(&config.resources, memory, disk);
    let left = |all: i64, withheld: i64| all.saturating_sub(withheld).max(0);
    for (name, text) in [
        (
            "cpu",
            Exact::from_milli_value(left(cpu, withheld.milli_cpus), Format::Decimal).to_string(),
        ),
        ("memory", format!("{}Ki", left(memory - huge_pages, withheld.memory_bytes) / 1024)),
        ("ephemeral-storage", left(disk, withheld.disk_bytes).to_string()),
    ] {
        if !config.capacity.contains_key(name) {
            allocatable.insert(name.to_owned(), Quantity(text));
        }
    }
    allocatable
}

pub(crate) fn labels(config: &Config) -> BTreeMap<String, String> {
    let arch = super::machine::architecture();
    let mut labels = BTreeMap::from([
        ("kubernetes.io/hostname".to_owned(), config.name.clone()),
        ("kubernetes.io/os".to_owned(), "linux".to_owned()),
        ("kubernetes.io/arch".to_owned(), arch.to_owned()),
        ("beta.kubernetes.io/os".to_owned(), "linux".to_owned()),
        ("beta.kubernetes.io/arch".to_owned(), arch.to_owned()),
    ]);
    labels.extend(config.labels.clone());
    labels
}

pub(crate) fn node(config: &Config, status: NodeStatus) -> Node {
    Node {
        metadata: ObjectMeta {
            name: Some(config.name.clone()),
            labels: Some(labels(config)),
            ..ObjectMeta::default()
        },
        spec: Some(NodeSpec {
            taints: Some(config.taints.clone()).filter(|taints| !taints.is_empty()),
            ..NodeSpec::default()
        }),
        status: Some(status),
    }
}

/// The status without conditions.
pub(crate) fn status(
    config: &Config,
    capacity: &ResourceList,
    info: &NodeSystemInfo,
    images: &[Image],
) -> NodeStatus {
    let address = |type_: &str, address: String| NodeAddress { address, type_: type_.into() };
    let internal = config.node_ips().iter().map(|ip| address("InternalIP", ip.to_string()));
    let port = config.listen.map(|at| DaemonEndpoint { port: i32::from(at.port()) });
    NodeStatus {
        addresses: Some(internal.chain([address("Hostname", config.name.clone())]).collect()),
        allocatable: Some(allocatable(config, capacity)),
        capacity: Some(capacity.clone()),
        daemon_endpoints: Some(NodeDaemonEndpoints { kubelet_endpoint: port }),
        images: Some(image_list(images)).filter(|images| !images.is_empty()),
        node_info: Some(info.clone()),
        declared_features: Some(DECLARED_FEATURES.map(String::from).into()),
        ..NodeStatus::default()
    }
}

/// Images for the status, largest first.
fn image_list(images: &[Image]) -> Vec<ContainerImage> {
    let mut list: Vec<ContainerImage> = images
        .iter()
        .map(|image| ContainerImage {
            names: Some([&image.digests[..], &image.tags].concat())
                .filter(|names| !names.is_empty()),
            size_bytes: i64::try_from(image.size).ok(),
        })
        .collect();
    list.sort_by_key(|image| std::cmp::Reverse(image.size_bytes));
    list.truncate(MAX_IMAGES);
    list
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservations_thresholds_and_huge_pages_are_not_allocatable() {
        let mut config = Config::new("n", "10.0.0.1".parse().unwrap(), "/tmp/x".as_ref());
        config.resources.reserved = "cpu=250m,memory=412Mi,ephemeral-storage=600".parse().unwrap();
        let huge_pages = [(2 << 20, 256 << 20)].into();
        let machine =
            Machine { cpus: 2, memory_bytes: 1 << 30, disk_bytes: 1_024_000, pids: 1, huge_pages };
        let all = allocatable(&config, &capacity(&config, machine));
        let found = ["cpu", "memory", "ephemeral-storage", "hugepages-2Mi"]
            .map(|name| all[name].0.as_str());
        assert_eq!(found, ["1750m", "262144Ki", "921000", "256Mi"]);
    }

    #[test]
    fn capacities_in_the_settings_replace_those_of_the_machine() {
        let mut config =
            Config::new("n", "10.0.0.1".parse().unwrap(), std::path::Path::new("/tmp/x"));
        config.capacity.insert("cpu".into(), Quantity("8".into()));
        config.listen = Some("10.0.0.1:10250".parse().unwrap());
        let machine =
            Machine { cpus: 2, memory_bytes: 1 << 30, disk_bytes: 10 << 30, ..Machine::default() };
        let capacity = capacity(&config, machine);
        assert_eq!(capacity["cpu"].0, "8");
        assert_eq!(capacity["memory"].0, "1048576Ki");
        let status = status(&config, &capacity, &NodeSystemInfo::default(), &[]);
        assert_eq!(status.allocatable.unwrap()["memory"].0, "946176Ki");
        let port = status.daemon_endpoints.unwrap().kubelet_endpoint.unwrap().port;
        assert_eq!(port, 10250);
    }
}
