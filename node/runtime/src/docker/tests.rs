//! Tests with a private dockerd.

use crate::contract::{self, FOREVER};
use crate::image::DEMO;
use crate::private_engine::PrivateEngine;
use crate::{Config, ContainerConfig, ContainerState, Error};
use requirements::require;
use std::process::{Child, Command};
use stdx::wait::{until_some, wait_until};
use tempfile::TempDir;

/// An engine that is killed with all its containers at the end of the test.
struct Engine {
    settings: PrivateEngine,
    process: Child,
    dir: TempDir,
}

impl Engine {
    async fn start() -> (Self, contract::Node) {
        let dir = TempDir::with_prefix("trireme-docker-").unwrap();
        let name = format!("test-docker-{:08x}", rand::random::<u32>());
        let settings = PrivateEngine {
            driver: "docker".into(),
            dir: dir.path().join("engine"),
            run_dir: dir.path().join("run"),
            cgroup: format!("/trireme/{name}"),
            ..PrivateEngine::default()
        };
        let shim =
            std::env::current_exe().unwrap().ancestors().nth(2).unwrap().join("examples/shim");
        let config = Config {
            shim: vec![shim.display().to_string()],
            endpoint: Some(settings.socket()),
            state_dir: dir.path().join("state"),
            cgroup_parent: format!("{}/pods", settings.cgroup),
            ..Config::new(&name, dir.path())
        };
        let engine = Self { process: settings.spawn().unwrap(), settings, dir };
        let node = contract::Node::open("docker", config, engine.dir.path()).await;
        (engine, node)
    }

    /// Runs Docker's client, as another user of the engine would.
    fn docker(&self, line: &str) -> String {
        let mut command = Command::new("docker");
        command.arg(format!("--host=unix://{}", self.settings.socket().display()));
        let output =
            command.env("DOCKER_CONFIG", self.dir.path()).args(line.split(' ')).output().unwrap();
        assert!(
            output.status.success(),
            "docker {line}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        let remove = || tokio::runtime::Runtime::new().unwrap().block_on(self.settings.remove());
        let removed = std::thread::scope(|scope| scope.spawn(remove).join());
        let _ = self.process.kill().and_then(|()| self.process.wait());
        self.dir.disable_cleanup(!matches!(removed, Ok(Ok(()))));
    }
}

#[tokio::test]
async fn an_absent_engine_is_reported_with_its_socket() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("absent.sock");
    let config = Config { endpoint: Some(socket.clone()), ..Config::new("n", dir.path()) };
    let runtime = crate::open("docker", config).unwrap();
    let message = runtime.check_ready().await.unwrap_err().to_string();
    assert!(message.contains(&format!("unix://{}", socket.display())), "{message}");
    assert!(matches!(runtime.list_containers().await, Err(Error::Unavailable { .. })));
}

#[tokio::test]
async fn containers_and_images_of_other_users_are_never_touched() {
    require!(Containers, Program("dockerd"), Program("docker"));
    let (engine, node) = Engine::start().await;
    let own = node.start(&node.sandbox().await, node.shell(FOREVER)).await;
    let collectable = async || {
        node.runtime
            .list_images()
            .await
            .unwrap()
            .into_iter()
            .filter(|one| !one.pinned)
            .flat_map(|one| one.tags)
            .collect::<Vec<_>>()
    };
    // This image and its containers inherit the node's labels.
    engine.docker(&format!("commit --pause=false {own} copy:1"));
    assert_eq!(collectable().await, [DEMO]);
    let running = engine.docker("run --detach --network=none copy:1");
    let created = engine.docker(&format!("create --network=none {DEMO}"));
    assert!(collectable().await.is_empty());
    assert_eq!(node.reopen().list_containers().await.unwrap().len(), 1);
    node.runtime.remove_container(&running).await.unwrap();
    node.runtime.remove_pod_sandbox(&running).await.unwrap();
    assert!(node.runtime.remove_image("copy:1").await.unwrap_err().to_string().contains("in use"));
    super::cleanup(node.config.clone(), false).await.unwrap();
    assert_eq!(engine.docker("ps --quiet --no-trunc"), running);
    assert_eq!(engine.docker("ps --quiet --no-trunc --all"), format!("{created}\n{running}"));
    assert_eq!(
        engine.docker("images --format={{.Repository}}:{{.Tag}}"),
        format!("copy:1\n{DEMO}")
    );
}

mod slow {
    use super::*;
    use crate::{Mount, NamespaceMode, SandboxConfig, Seccomp};

    #[tokio::test]
    async fn the_contract_holds() {
        require!(Containers, Program("dockerd"));
        let (_engine, node) = Engine::start().await;
        contract::run_all(&node, &[]).await;
    }

    #[tokio::test]
    async fn output_and_exit_without_an_agent_are_recorded_exactly_once() {
        require!(Containers, Program("dockerd"), Program("docker"));
        let (engine, mut node) = Engine::start().await;
        let sandbox = node.sandbox().await;
        let script = r"stty -opost 2>&-; printf '\1%040000d\n' 0; echo up; until [ -e /go ]; do sleep 0.1; done; seq 3000; printf '\377end'; exit 3";
        let numbers: Vec<String> = (1..=3000).map(|number| number.to_string()).collect();
        let expected = [
            format!("\x01{}\nup\n{}\n", "0".repeat(40_000), numbers.join("\n")).as_bytes(),
            b"\xffend",
        ]
        .concat();
        for tty in [false, true] {
            let config = ContainerConfig { tty, ..node.shell(script) };
            let (path, id) = (config.log_path.clone().unwrap(), node.start(&sandbox, config).await);
            node.until_up().await;
            // The new driver does nothing before its first call.
            node.runtime = node.reopen();
            engine.docker(&format!("exec --detach {id} touch /go"));
            engine.docker(&format!("wait {id}"));
            assert_eq!(node.exit(&id).await.code, 3);
            let ((sender, mut chunks), mut log) = (tokio::sync::mpsc::channel(64), Vec::new());
            crate::log::follow(&path, Default::default(), || false, sender).await.unwrap();
            while let Some(chunk) = chunks.recv().await {
                log.extend_from_slice(&chunk);
            }
            let expected = if tty {
                String::from_utf8_lossy(&expected).into_owned().into_bytes()
            } else {
                expected.clone()
            };
            assert!(log == expected, "tty {tty}: {} bytes, not {}", log.len(), expected.len());
        }
    }

    #[tokio::test]
    async fn a_sandbox_outlives_its_stopped_pause_container_but_not_a_removed_one() {
        require!(Containers, Program("dockerd"), Program("docker"));
        let (engine, node) = Engine::start().await;
        let sandbox = node.sandbox().await;
        let first = node.start(&sandbox, node.shell(FOREVER)).await;
        engine.docker(&format!("kill {}", sandbox.id));
        let second = node.start(&sandbox, node.shell(FOREVER)).await;
        assert_eq!(node.exit(&first).await.code, 137);
        assert_eq!(
            node.runtime.inspect_container(&second).await.unwrap().state,
            ContainerState::Running
        );
        engine.docker(&format!("rm --force {second} {}", sandbox.id));
        assert_eq!(node.exit(&second).await.code, 137);
        assert!(node.runtime.create_container(&sandbox.id, node.shell("true")).await.is_err());
        assert!(!node.runtime.list_pod_sandboxes().await.unwrap()[0].ready);
    }

    #[tokio::test]
    async fn no_line_is_lost_when_the_engine_rotates_its_log() {
        require!(Containers, Program("dockerd"));
        let (_engine, mut node) = Engine::start().await;
        (node.config.log_max_bytes, node.config.log_max_files) = (64 << 10, 100);
        node.runtime = node.reopen();
        let config = node.shell("for range in '1 3' '4 9' '10 300' '301 30000'; do seq $range; sleep 1; done; echo up; sleep 1000");
        let path = config.log_path.clone().unwrap();
        node.start(&node.sandbox().await, config).await;
        node.until_up().await;
        let files = crate::log::rotated(&path).into_iter().chain([path]);
        let log: String = files.map(|file| std::fs::read_to_string(file).unwrap()).collect();
        let numbers: Vec<u32> =
            log.lines().filter_map(|line| line.rsplit(' ').next()?.parse().ok()).collect();
        assert!(numbers.iter().copied().eq(1..=30_000), "{} lines", numbers.len());
    }

    #[tokio::test]
    async fn an_abandoned_exec_is_killed() {
        require!(Containers, Program("dockerd"), Program("docker"));
        let (engine, node) = Engine::start().await;
        let id = node.start(&node.sandbox().await, node.shell(FOREVER)).await;
        let session = node.runtime.exec(&id, contract::command(&["sleep", "7777"])).await.unwrap();
        until_some("the exec runs", || async { node.run_in(&id, "ps").await.find("sleep 7777") })
            .await;
        drop(session);
        wait_until("the exec is gone", || {
            !engine.docker(&format!("exec {id} ps")).contains("sleep 7777")
        })
        .await;
    }

    #[tokio::test]
    async fn security_settings_sysctls_and_host_namespaces_are_applied() {
        require!(Containers, Program("dockerd"));
        let (_engine, mut node) = Engine::start().await;
        let sysctls = [("kernel.shm_rmid_forced", "1"), ("net.ipv4.tcp_syncookies", "0")];
        node.sandbox_template.sysctls =
            sysctls.map(|(name, value)| (name.into(), value.into())).into();
        let script = "echo $(id -G; cd /proc; cat sys/kernel/shm_rmid_forced sys/net/ipv4/tcp_syncookies; \
            grep -E '^(NoNewPrivs|Seccomp):' self/status; stat -fc %T /t; grep -c ' /proc/sys ' mounts)";
        let mut config = node.shell(script);
        config.mounts.push(Mount { target: "/t".into(), ..Mount::default() });
        let security = &mut config.security;
        (security.run_as.uid, security.run_as.groups) = (Some(1000), vec![7]);
        (security.no_new_privileges, security.seccomp, security.unmasked_proc) =
            (true, Seccomp::RuntimeDefault, true);
        node.succeeds(config).await;
        assert_eq!(
            node.log(),
            ["stdout F 1000 7 1 0 NoNewPrivs: 1 Seccomp: 2 tmpfs 0".to_owned()].into()
        );

        let host = NamespaceMode::Node;
        node.sandbox_template =
            SandboxConfig { network: host, ipc: host, pid: host, ..SandboxConfig::default() };
        node.succeeds(node.shell("for name in pid ipc uts; do readlink /proc/self/ns/$name; done"))
            .await;
        let own = |name| {
            format!(
                "stdout F {}",
                std::fs::read_link(format!("/proc/self/ns/{name}")).unwrap().display()
            )
        };
        assert_eq!(node.log(), ["pid", "ipc", "uts"].map(own).into());
    }
}
