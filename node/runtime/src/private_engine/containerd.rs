//! Configuration of a private containerd.

use super::PrivateEngine;
use std::path::PathBuf;

/// Content of `config.toml`.
pub(super) fn configuration(engine: &PrivateEngine) -> String {
    // A string of JSON is one of TOML too.
    let quoted = |path: PathBuf| serde_json::Value::from(path.to_string_lossy()).to_string();
    format!(
        r#"version = 2
root = {root}
state = {state}

[grpc]
address = {socket}

[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "trireme.invalid/pause:1"
# Seconds between measurements of writable layers.
stats_collect_period = 2
# Root may lack CAP_SYS_RESOURCE.
restrict_oom_score_adj = true
# The engine's /run/netns is not the node's.
netns_mounts_under_state_dir = true

[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = {plugins}
conf_dir = {networks}

[plugins."io.containerd.grpc.v1.cri".registry]
config_path = {registries}
"#,
        root = quoted(engine.dir.join("root")),
        state = quoted(engine.run_dir.join("state")),
        socket = quoted(engine.socket()),
        registries = quoted(engine.dir.join("certs.d")),
        plugins = quoted(engine.dir.join("cni/bin")),
        networks = quoted(engine.dir.join("cni/net.d")),
    )
}
