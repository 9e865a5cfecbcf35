//! The driver with a real containerd. A script stands in for the CNI plugin, which is in the binary: it reports an
//! address without an interface. The cluster tests have the real one.

use super::connection::Info;
use super::*;
use crate::contract::{self, FOREVER, Node, command, output};
use crate::private_engine::PrivateEngine;
use crate::{ContainerState, IdRange, log};
use futures::FutureExt;
use serde_json::json;
use std::fs;
use std::panic::AssertUnwindSafe;
use stdx::wait::{until_some, wait_until};

const PLUGIN: &str = r#"#!/bin/sh
[ "$CNI_COMMAND" = ADD ] || exit 0
nsenter --net="$CNI_NETNS" busybox ip link set lo up
echo '{"cniVersion": "1.0.0", "interfaces": [{"name": "eth0"}], "ips": [{"address": "192.0.2.1/32", "interface": 0}]}'
"#;

struct Containerd {
    settings: PrivateEngine,
    process: std::process::Child,
}

impl Containerd {
    fn kill(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

async fn with_containerd(scenario: impl AsyncFnOnce(&Node, &mut Containerd)) {
    let dir = tempfile::TempDir::with_prefix("trireme-cri-").unwrap().keep();
    let mut config = Config::new(&format!("cri-{:08x}", rand::random::<u32>()), &dir);
    let settings = PrivateEngine {
        driver: "cri".into(),
        dir: dir.join("engine"),
        run_dir: dir.join("run"),
        cgroup: format!("{}-engine", config.cgroup_parent),
        visible: vec![dir.clone()],
        ..PrivateEngine::default()
    };
    stdx::file::replace(&dir.join("plugin"), PLUGIN.as_bytes(), 0o755).unwrap();
    (config.shim, config.endpoint) =
        (vec![dir.join("plugin").display().to_string()], Some(settings.socket()));
    (config.log_max_bytes, config.log_max_files) = (8 << 10, 2);
    let mut engine = Containerd { process: settings.spawn().unwrap(), settings };
    let run = async {
        let node = Node::open("cri", config.clone(), &dir).await;
        node.runtime.set_network(json!({"type": "trireme"}));
        until_ready(&node).await;
        scenario(&node, &mut engine).await;
    };
    let outcome = AssertUnwindSafe(Box::pin(run)).catch_unwind().await;
    let cleaned = cleanup(config).await;
    engine.kill();
    engine.settings.remove().await.unwrap();
    mounts::remove_tree(&dir).unwrap();
    outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    cleaned.unwrap();
}

async fn until_ready(node: &Node) {
    until_some("the engine is ready", || async { node.runtime.check_ready().await.ok() }).await;
}

#[tokio::test]
async fn containers_outlive_the_engine_and_exits_during_its_absence_are_reported() {
    requirements::require!(Containers, Program("containerd"));
    with_containerd(async |node, engine| {
        let (runtime, sandbox) = (&node.runtime, node.sandbox().await);
        let (stays, ends) = (
            node.start(&sandbox, node.shell(FOREVER)).await,
            node.start(&sandbox, node.shell(FOREVER)).await,
        );
        engine.kill();
        let error = runtime.check_ready().await.unwrap_err().to_string();
        assert!(error.contains(engine.settings.socket().to_str().unwrap()), "{error}");
        assert!(matches!(node.reopen().list_containers().await, Err(Error::Unavailable { .. })));
        assert!(runtime.remove_pod_sandbox(&sandbox.id).await.is_err());
        let container = runtime.inspect_container(&ends).await.unwrap();
        assert_eq!(container.state, ContainerState::Running);
        nix::sys::signal::kill(
            nix::unistd::Pid::from_raw(container.pid.unwrap()),
            nix::sys::signal::SIGKILL,
        )
        .unwrap();
        engine.process = engine.settings.spawn().unwrap();
        until_ready(node).await;
        assert_eq!(node.exit(&ends).await.code, 137);
        assert_eq!(node.run_in(&stays, "hostname").await, "web-host\n");
        assert!(!runtime.has_sandbox_ended(&sandbox.id));
    })
    .await;
}

#[tokio::test]
async fn leftovers_and_cleanup_concern_only_the_nodes_own_sandboxes() {
    requirements::require!(Containers, Program("containerd"));
    with_containerd(async |node, engine| {
        let driver = Cri::new(node.config.clone()).unwrap();
        let (info, own) = (driver.engine.info().await.unwrap(), node.sandbox().await.id);
        let (mut client, mut ids) = (driver.engine.client.runtime(), Vec::new());
        for labels in [Default::default(), driver.inventory.owner()] {
            let mut config = requests::sandbox(&node.sandbox_config(), &info, labels).unwrap();
            config.linux.as_mut().unwrap().cgroup_parent =
                format!("{}/other", engine.settings.cgroup);
            let request = pb::RunPodSandboxRequest { config: Some(config), ..Default::default() };
            ids.push(client.run_pod_sandbox(request).await.unwrap().into_inner().id);
        }
        node.runtime.remove_pod_sandbox(&ids[0]).await.unwrap();
        until_some("the sandbox without a record is removed", || async {
            driver.inventory.sandbox_states().await.unwrap().keys().eq([&own]).then_some(())
        })
        .await;
        cleanup(node.config.clone()).await.unwrap();
        let left = client
            .list_pod_sandbox(pb::ListPodSandboxRequest::default())
            .await
            .unwrap()
            .into_inner()
            .items;
        let left: Vec<_> = left.iter().map(|one| (&one.id, one.state())).collect();
        assert_eq!(left, [(&ids[0], pb::PodSandboxState::Ready)]);
        assert_eq!(fs::read_dir(engine.settings.dir.join("cni/net.d")).unwrap().count(), 0);
        assert_eq!(inventory::last_socket(&node.config), node.config.endpoint);
    })
    .await;
}

#[tokio::test]
async fn logs_are_rotated_and_probes_that_time_out_are_killed() {
    requirements::require!(Containers, Program("containerd"));
    with_containerd(async |node, _| {
        let config = node.shell(FOREVER);
        let path = config.log_path.clone().unwrap();
        let id = node.start(&node.sandbox().await, config).await;
        for _ in 0..2 {
            let before = log::rotated(&path);
            node.run_in(&id, "printf '%9000s\\n' x >/proc/1/fd/1").await;
            wait_until(
                "one new rotated file",
                || matches!(&log::rotated(&path)[..], [one] if !before.contains(one)),
            )
            .await;
        }
        let probe = |timeout, script| {
            node.runtime
                .exec(&id, Exec { timeout: Some(timeout), ..command(&["sh", "-c", script]) })
        };
        let (text, code) = output(probe(contract::TIMEOUT, "echo hi; exit 2").await.unwrap()).await;
        assert_eq!((text.as_str(), code.unwrap()), ("hi\n", 2));
        // As the agent does, which gives up just before the engine.
        let hung = tokio::time::timeout(
            Duration::from_secs(2),
            probe(Duration::from_secs(2), "exec sleep 4242"),
        )
        .await;
        assert!(!matches!(hung, Ok(Ok(_))));
        until_some("the probe is killed", || async {
            (!node.run_in(&id, "ps").await.contains("4242")).then_some(())
        })
        .await;
    })
    .await;
}

#[test]
fn cgroup_driver_and_features_are_those_of_the_engine() {
    let node = Config::new("n", Path::new("/d"));
    let info = |name: &str, version: &str, status, driver| {
        Info::new(&node, Version { name: name.into(), version: version.into() }, status, driver)
            .unwrap()
    };
    let runtimes = json!({"runc": {"options": {"SystemdCgroup": true}}});
    let config = json!({"containerd": {"defaultRuntimeName": "runc", "runtimes": runtimes}});
    let status = pb::StatusResponse {
        info: [("config".into(), config.to_string())].into(),
        ..Default::default()
    };
    let old = info("containerd", "1.6.20~ds1", status.clone(), None);
    let new = info("containerd", "v2.2.0", status, Some(pb::CgroupDriver::Cgroupfs));
    let cri_o = info("cri-o", "1.34.1", Default::default(), Some(pb::CgroupDriver::Systemd));
    let mut pod = SandboxConfig::default();
    let found = [&old, &new, &cri_o]
        .map(|one| (one.cgroups.path(&pod).ends_with(".slice"), one.has_image_volumes()));
    assert_eq!(found, [(true, false), (false, true), (true, true)]);
    pod.user_namespace = Some(IdRange { first: 1 << 16, length: 1 << 16 });
    let error = requests::sandbox(&pod, &old, Default::default()).unwrap_err();
    assert_eq!(error.to_string(), "containerd 1.6.20~ds1 does not support user namespaces");
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn containerd_keeps_the_contract() {
        requirements::require!(Containers, Program("containerd"));
        with_containerd(async |node, _| contract::run_all(node, &[]).await).await;
    }
}
