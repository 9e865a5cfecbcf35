//! Configuration of a private dockerd.

use super::PrivateEngine;
use serde_json::json;

/// Content of `daemon.json`.
pub(super) fn configuration(engine: &PrivateEngine) -> String {
    let settings = json!({
        "hosts": [format!("unix://{}", engine.socket().display())],
        "group": "root",
        "data-root": engine.dir.join("root"),
        "exec-root": engine.run_dir.join("state"),
        "live-restore": true,
        // The machine's systemd is out of reach.
        "exec-opts": ["native.cgroupdriver=cgroupfs"],
        "cgroup-parent": format!("{}/docker", engine.cgroup),
        // Pods have the node's Pod network.
        "bridge": "none",
        "iptables": false,
        "ip6tables": false,
        "ip-forward": false,
        "ip-masq": false,
        "userland-proxy": false,
    });
    format!("{settings:#}\n")
}
