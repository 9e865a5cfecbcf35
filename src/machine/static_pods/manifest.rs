//! Manifest of a component, derived from the flags in its config file.

use anyhow::Result;
use clap::ValueEnum;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::{Component, DIR, START_VARIABLE, STOP_TIMEOUT};
use crate::component_port::{CONTROLLERS, SCHEDULER};
use crate::machine::files::{self, CONFIG_DIR};
use crate::machine::ports::API_PORT;

/// Priority of the class `system-node-critical`, which no admission plugin fills in for a static Pod.
const NODE_CRITICAL: i32 = 2_000_001_000;
/// Directories that the image or the runtime provides. Of a file directly in one, only the file is mounted.
const IMAGE_DIRS: [&str; 5] = ["/", "/etc", "/usr", "/usr/bin", "/lib"];
/// Flags of `trireme node` with the paths that the proxy uses.
const PROXY_PATHS: [&str; 3] = ["root-dir", "kubeconfig", "proxy-kubeconfig"];

/// Subcommand of a component, which is also the name of its config file.
pub(super) fn command(component: Component) -> &'static str {
    if component == Component::Proxy { "node" } else { "server" }
}

pub(super) fn text(component: Component, flags: &Value, start_id: &str) -> Result<String> {
    let (name, config) = (component.name(), files::config(&format!("{}.yaml", command(component))));
    let (selection, labels) = match component.to_possible_value() {
        Some(value) => (
            format!("--only={}", value.get_name()),
            json!({"component": name, "tier": "control-plane"}),
        ),
        None => ("--only-proxy".to_owned(), json!({"k8s-app": name})),
    };
    // Requests are shares on a busy machine, where all wait for the store. Together they fit on one CPU.
    let (requests, security) = match component {
        Component::Store => (json!({"cpu": "250m", "memory": "100Mi"}), json!({})),
        // It announces the virtual address.
        Component::Apiserver => (
            json!({"cpu": "250m", "memory": "100Mi"}),
            json!({"capabilities": {"add": ["NET_ADMIN", "NET_RAW", "SYS_NICE"]}}),
        ),
        Component::Controllers => (json!({"cpu": "100m"}), json!({})),
        Component::Scheduler => (json!({"cpu": "100m"}), json!({})),
        Component::Proxy => (json!({"cpu": "10m"}), json!({"privileged": true})),
    };
    let (mut volumes, mut mounts) = (Vec::new(), Vec::new());
    for (number, path) in host_paths(component, flags).iter().enumerate() {
        let (name, kind) =
            (format!("host-{number}"), if path.exists() { "" } else { "DirectoryOrCreate" });
        volumes.push(json!({"name": name, "hostPath": {"path": path, "type": kind}}));
        mounts.push(json!({"name": name, "mountPath": path}));
    }
    let container = json!({
        "name": name, "image": runtime::image::node_binary::name(), "imagePullPolicy": "IfNotPresent",
        "args": [command(component), "--config", config, selection],
        "env": [{"name": START_VARIABLE, "value": start_id}],
        "resources": {"requests": requests}, "securityContext": security, "volumeMounts": mounts,
        "readinessProbe": readiness_probe(component, flags), "terminationMessagePolicy": "FallbackToLogsOnError",
    });
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": name, "namespace": "kube-system", "labels": labels},
        "spec": {"hostNetwork": true, "dnsPolicy": "Default", "enableServiceLinks": false,
            "priorityClassName": "system-node-critical", "priority": NODE_CRITICAL,
            "terminationGracePeriodSeconds": STOP_TIMEOUT.as_secs(), "containers": [container], "volumes": volumes},
    });
    let head = format!(
        "# Generated at each start. Change {}, then: trireme service restart",
        config.display()
    );
    Ok(format!("{head}\n{}", serde_yaml_ng::to_string(&pod)?))
}

/// Id of the start that has written a manifest.
pub(super) fn start_id(path: &Path) -> Option<String> {
    let pod: Value = serde_yaml_ng::from_slice(&std::fs::read(path).ok()?).ok()?;
    Some(pod.pointer("/spec/containers/0/env/0/value")?.as_str()?.to_owned())
}

/// Probe of a master's component. There is no liveness probe: restarts don't bring a quorum back.
fn readiness_probe(component: Component, flags: &Value) -> Option<Value> {
    let port = |flag: &str, default: u16| {
        flags[flag].to_string().trim_matches('"').parse().unwrap_or(default)
    };
    let port = match component {
        Component::Store => {
            url::Url::parse(flags["advertise-client-urls"].as_str()?).ok()?.port()?
        }
        Component::Apiserver => port("secure-port", API_PORT),
        Component::Controllers => port("controllers-secure-port", CONTROLLERS.default_port),
        Component::Scheduler => port("scheduler-secure-port", SCHEDULER.default_port),
        Component::Proxy => return None,
    };
    let needs_credentials = component == Component::Store
        || (component == Component::Apiserver && flags["anonymous-auth"] == false);
    let (kind, action) = match needs_credentials {
        true => ("tcpSocket", json!({"port": port})),
        false => ("httpGet", json!({"port": port, "path": "/readyz", "scheme": "HTTPS"})),
    };
    (port != 0).then(|| json!({kind: action, "periodSeconds": 5, "timeoutSeconds": 15}))
}

/// Paths that the Pod shares with the machine. Files are shared by their directories, because they are replaced by
/// renaming.
fn host_paths(component: Component, flags: &Value) -> BTreeSet<PathBuf> {
    let mut paths = BTreeSet::from([CONFIG_DIR.into(), files::state(), DIR.into()]);
    let mut named: Vec<PathBuf> = Vec::new();
    for (flag, value) in flags.as_object().into_iter().flatten() {
        if component == Component::Proxy && !PROXY_PATHS.contains(&flag.as_str()) {
            continue;
        }
        let texts = value.as_array().into_iter().flatten().chain([value]).filter_map(Value::as_str);
        // As in `--tls-sni-cert-key=CERT,KEY:NAME`.
        let parts =
            texts.filter(|text| text.starts_with('/')).flat_map(|text| text.split([',', ':']));
        named.extend(
            parts
                .filter(|part| part.starts_with('/') && !part.starts_with("/dev/"))
                .map(PathBuf::from),
        );
    }
    // The store may have been moved to another disk with a link.
    let state =
        std::fs::read_dir(files::state()).into_iter().flatten().flatten().map(|entry| entry.path());
    let links = state.chain(named.clone()).filter(|path| path.is_symlink());
    named.extend(links.filter_map(|link| link.canonicalize().ok()));
    for path in named {
        let parent = stdx::file::parent(&path).to_owned();
        let is_alone = path.is_dir() || IMAGE_DIRS.iter().any(|dir| parent == Path::new(dir));
        paths.insert(if is_alone { path } else { parent });
    }
    paths.retain(|path| IMAGE_DIRS.iter().all(|dir| path != Path::new(dir)));
    paths
        .iter()
        .filter(|path| !path.ancestors().skip(1).any(|above| paths.contains(above)))
        .cloned()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_paths_in_the_flags_are_mounted_without_hiding_the_image() {
        let flags = json!({"audit-log-path": "/srv/audit/log", "token-auth-file": "/etc/tokens.csv",
            "tls-sni-cert-key": ["/srv/a/crt,/srv/b/key:name"], "listen-peer-urls": "https://a:1/b/c",
            "audit-policy-file": "/etc/trireme/audit/policy.yaml", "static-pod-mounts": ["/"]});
        let expected = [
            "/etc/tokens.csv",
            CONFIG_DIR,
            DIR,
            "/srv/a",
            "/srv/audit",
            "/srv/b",
            "/var/lib/trireme",
        ];
        assert_eq!(host_paths(Component::Apiserver, &flags), expected.map(PathBuf::from).into());
        assert_eq!(host_paths(Component::Proxy, &flags).len(), 3);
    }
}
