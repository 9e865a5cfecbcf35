//! Read-only views from which nodes enforce network policies.
//!
//! A node needs the labels and addresses of all Pods, but must not read their environment, commands or annotations. So
//! `/apis/policy.trireme.dev/v1/` lists and watches three resources, reduced to the fields that policies depend on. The
//! group has permissions of its own, and is not in discovery.

use serde_json::{Value, json};

use crate::fields::{self, list, text};

pub const GROUP: &str = "policy.trireme.dev";

/// Group of the resource that a view shows.
pub fn source_group(resource: &str) -> Option<&'static str> {
    match resource {
        "pods" | "namespaces" => Some(""),
        "networkpolicies" => Some("networking.k8s.io"),
        _ => None,
    }
}

/// The fields of an object that its view has.
pub fn reduce(object: &Value) -> Value {
    let mut view = pick(object, &["apiVersion", "kind"]);
    view["metadata"] = pick(&object["metadata"], &["namespace", "name", "uid", "labels"]);
    let (spec, status) = (&object["spec"], &object["status"]);
    match text(object, "kind") {
        "NetworkPolicy" => fields::copy(&mut view, object, "/spec"),
        "Pod" => {
            view["spec"] = pick(spec, &["hostNetwork"]);
            for key in ["containers", "initContainers"] {
                let with_ports = list(spec, key).iter().filter(|one| fields::has(one, "ports"));
                view["spec"][key] =
                    with_ports.map(|one| pick(one, &["name", "ports", "restartPolicy"])).collect();
            }
            view["status"] = pick(status, &["phase", "podIPs"]);
            let sandbox = list(status, "conditions")
                .iter()
                .filter(|one| one["type"] == "PodReadyToStartContainers");
            view["status"]["conditions"] =
                sandbox.map(|one| pick(one, &["type", "status"])).collect();
        }
        _ => {}
    }
    view
}

fn pick(object: &Value, keys: &[&str]) -> Value {
    let mut picked = json!({});
    for (key, value) in keys.iter().filter_map(|key| Some((*key, object.get(key)?))) {
        picked[key] = value.clone();
    }
    picked
}
