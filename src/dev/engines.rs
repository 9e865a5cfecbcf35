//! The containerd or dockerd of each node of a dev cluster: a process `NODE-engine` in the node's network namespace.

use anyhow::{Context, Result, bail};
use runtime::private_engine::PrivateEngine;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::layout::{Cluster, Dir, Host, Role};
use super::processes::Processes;
use crate::node::container_runtime::has_engine;

const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Run the container engine of a node of a dev cluster.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Data directory of the cluster.
    dir: PathBuf,
    /// Name of the node.
    node: String,
}

/// Replaces this process by the engine.
pub(crate) fn run(args: &Args) -> Result<()> {
    let dir = Dir::new(&args.dir)?;
    let cluster = dir.cluster()?;
    let host = cluster.nodes().find(|host| host.name == args.node);
    let engine = host.and_then(|host| of(&dir, &cluster, host));
    let engine = engine.with_context(|| format!("{} is no node with an engine", args.node))?;
    // Containers would inherit the setting of this program.
    let _ = nix::sys::prctl::set_thp_disable(false);
    match engine.exec()? {}
}

/// The engine of a node, if its runtime has one.
pub(crate) fn of(dir: &Dir, cluster: &Cluster, host: &Host) -> Option<PrivateEngine> {
    let (home, state) = (dir.host(&host.name), dir.run_dir().join(&host.name));
    let programs = std::env::current_exe().map(|own| stdx::file::parent(&own).to_owned());
    (host.role == Role::Node && has_engine(&cluster.runtime)).then(|| PrivateEngine {
        driver: cluster.runtime.clone(),
        dir: home.join("engine"),
        run_dir: state.join("engine"),
        cgroup: format!("{}/{}", dir.cgroup(), process_name(host)),
        netns: Some(dir.netns(&host.name)),
        shared: vec![state, home.join("data/agent/pods"), home.join("kubelet")],
        // The engine calls this program as a CNI plugin.
        visible: [home].into_iter().chain(programs).collect(),
    })
}

fn process_name(host: &Host) -> String {
    format!("{}-engine", host.name)
}

/// Flags that connect a node to its engine.
pub(super) fn node_flags(dir: &Dir, cluster: &Cluster, host: &Host) -> Vec<String> {
    let Some(engine) = of(dir, cluster, host) else { return Vec::new() };
    vec![format!("--container-runtime-endpoint=unix://{}", engine.socket().display())]
}

/// Starts all engines and waits for their sockets, to which `NODE/engine.sock` leads users.
pub(super) async fn start(dir: &Dir, cluster: &Cluster, processes: &Arc<Processes>) -> Result<()> {
    let starts = cluster.nodes().map(async |host| {
        let Some(engine) = of(dir, cluster, host) else { return anyhow::Ok(()) };
        let (name, link) = (process_name(host), dir.host(&host.name).join("engine.sock"));
        let _ = std::fs::remove_file(&link);
        stdx::file::create_private_dir(&dir.host(&host.name))
            .and_then(|()| std::os::unix::fs::symlink(engine.socket(), &link))
            .with_context(|| format!("creating {}", link.display()))?;
        processes.add(&name, vec!["engine".into(), dir.path().display().to_string(), host.name.clone()])?;
        let exited = async {
            while !processes.has_exited(&name) {
                tokio::time::sleep(EXIT_POLL_INTERVAL).await;
            }
        };
        let log = dir.log(&name);
        tokio::select! {
            ready = engine.until_listening() => ready.with_context(|| format!("{name} (log: {})", log.display())),
            () = exited => {
                let text = std::fs::read_to_string(&log).unwrap_or_default();
                let last = text.lines().last().unwrap_or("empty log");
                bail!("{name} exited during startup: {last} (log: {})", log.display())
            }
        }
    });
    futures::future::try_join_all(starts).await.map(drop)
}
