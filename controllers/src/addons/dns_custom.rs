//! The optional ConfigMap `coredns-custom`, with additions to the Corefile as in k3s and AKS.
//!
//! Its imports and its mount are not part of the hash of the addon's objects: they are no reason to
//! overwrite the Corefile of an existing cluster, or to restart its DNS Pods.

use api::fields;
use serde_json::{Value, json};

const DIRECTORY: &str = "/etc/coredns/custom";

/// Adds the imports or the mount to the addon's ConfigMap or Deployment.
pub(super) fn add(object: &mut Value) {
    if object["metadata"]["name"] != "coredns" {
        return;
    }
    if let Some(block) = fields::text(object, "/data/Corefile").strip_suffix("}\n") {
        let corefile =
            format!("{block}    import {DIRECTORY}/*.override\n}}\nimport {DIRECTORY}/*.server\n");
        object["data"]["Corefile"] = corefile.into();
    }
    if let Some(pod) = object.pointer_mut("/spec/template/spec") {
        // Further keys of the ConfigMap `coredns` are hosts and zone files.
        fields::remove(&mut pod["volumes"][0], "/configMap/items");
        let volume =
            json!({"name": "custom", "configMap": {"name": "coredns-custom", "optional": true}});
        fields::push(pod, "/volumes", volume);
        let mount = json!({"name": "custom", "mountPath": DIRECTORY, "readOnly": true});
        fields::push(&mut pod["containers"][0], "/volumeMounts", mount);
    }
}
