//! Tests with real containers and shims.

mod exec;
mod security;
mod stop;

use crate::image::{DEMO, build_busybox};
use crate::*;
use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use stdx::wait::until_some;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const TIMEOUT: Duration = Duration::from_secs(20);

/// A node with its own directories and cgroups. Remove it with [`Node::cleanup`].
struct Node {
    runtime: Arc<dyn Runtime>,
    config: Config,
    dir: TempDir,
    is_removed: bool,
}

impl Drop for Node {
    /// Cleans up after a failed test.
    fn drop(&mut self) {
        if self.is_removed {
            return;
        }
        let config = self.config.clone();
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.map(|runtime| runtime.block_on(cleanup(config)))
        });
        let is_unmounted = matches!(thread.join(), Ok(Ok(Ok(()))));
        self.dir.disable_cleanup(!is_unmounted);
    }
}

impl Node {
    async fn new(name: &str) -> Self {
        Self::with_runtime(name, |_| "runc".into()).await
    }

    /// Creates a node whose OCI runtime may be in the node's directory.
    async fn with_runtime(name: &str, runtime: impl Fn(&Path) -> PathBuf) -> Self {
        let busybox = Path::new("/usr/bin/busybox");
        let shim = std::env::current_exe().unwrap();
        let shim = shim.ancestors().nth(2).unwrap().join("examples/shim");
        assert!(shim.exists(), "{} is missing: cargo build -p runtime --examples", shim.display());
        let node = format!("test-{name}-{:08x}", rand::random::<u32>());
        // The name of the node identifies leftover mounts.
        let dir = TempDir::with_prefix(format!("trireme-{node}-")).unwrap();
        let config = Config {
            shim: vec![shim.to_string_lossy().into_owned()],
            runtime: runtime(dir.path()),
            ..Config::new(&node, dir.path())
        };
        let runtime = open("oci", config.clone()).unwrap();
        let archive = dir.path().join("demo.tar");
        build_busybox(busybox, &archive).unwrap();
        runtime.import_image(&archive).await.unwrap();
        Self { runtime, config, dir, is_removed: false }
    }

    async fn sandbox(&self) -> Sandbox {
        let config = SandboxConfig {
            name: "web".into(),
            namespace: "default".into(),
            uid: "uid-1".into(),
            hostname: "web-host".into(),
            ..SandboxConfig::default()
        };
        self.runtime.run_pod_sandbox(config).await.unwrap()
    }

    fn shell(&self, script: &str) -> ContainerConfig {
        ContainerConfig {
            name: "main".into(),
            image: DEMO.into(),
            command: ["sh", "-c", script].map(str::to_owned).to_vec(),
            log_path: Some(self.dir.path().join("main.log")),
            ..ContainerConfig::default()
        }
    }

    async fn start(&self, sandbox: &Sandbox, config: ContainerConfig) -> String {
        let id = self.runtime.create_container(&sandbox.id, config).await.unwrap();
        self.runtime.start_container(&id).await.unwrap();
        id
    }

    async fn exit(&self, id: &str) -> Exit {
        until_some("the container has exited", || async {
            match self.runtime.inspect_container(id).await.unwrap().state {
                ContainerState::Exited(exit) => Some(exit),
                _ => None,
            }
        })
        .await
    }

    /// Waits for the line `up`. A signal right after the start may reach `runc init` instead of the program.
    async fn until_up(&self) {
        stdx::wait::wait_until("the container is up", || self.log().contains("stdout F up")).await;
    }

    /// Lines of the log, without timestamps.
    fn log(&self) -> HashSet<String> {
        let text = std::fs::read_to_string(self.dir.path().join("main.log")).unwrap_or_default();
        text.lines().map(|line| line.split_once(' ').unwrap().1.to_owned()).collect()
    }

    async fn cleanup(mut self) {
        self.is_removed = true;
        // The directory stays as long as it may contain mounts.
        self.dir.disable_cleanup(true);
        cleanup(self.config.clone()).await.unwrap();
        let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap();
        assert!(!mounts.contains(&self.config.node), "leftover mounts");
        assert!(!self.config.state_dir.exists());
        let tree = cgroup::Hierarchy::detect().unwrap();
        assert!(!tree.exists(&self.config.cgroup_parent), "leftover cgroups");
        self.dir.disable_cleanup(false);
    }
}

fn command(words: &[&str]) -> Exec {
    let command = words.iter().map(|word| (*word).to_owned()).collect();
    Exec { command, stdout: true, stderr: true, ..Exec::default() }
}

async fn output(mut session: Session) -> (String, Result<i32>) {
    let mut text = String::new();
    session.stdout.take().unwrap().read_to_string(&mut text).await.unwrap();
    (text, session.exit.await.unwrap())
}

#[tokio::test]
async fn output_events_and_exit_code_of_a_container_are_reported() {
    requirements::require!(Containers);
    let node = Node::new("run").await;
    let mut events = node.runtime.events();
    let sandbox = node.sandbox().await;
    let script = "hostname; echo $GREETING; echo oops >&2; id -u; ip -o link | wc -l; exit 3";
    let mut config = node.shell(script);
    config.env = vec![("GREETING".into(), "hello".into())];
    config.security.run_as.uid = Some(1000);
    let id = node.start(&sandbox, config).await;
    let exit = node.exit(&id).await;
    assert_eq!((exit.code, exit.signal, exit.oom_killed), (3, None, false));
    let expected =
        ["stdout F web-host", "stdout F hello", "stderr F oops", "stdout F 1000", "stdout F 1"];
    assert_eq!(node.log(), expected.map(str::to_owned).into());
    let first = events.recv().await.unwrap();
    assert_eq!(first, Event::Started { id: id.clone(), sandbox: sandbox.id.clone() });
    assert!(matches!(events.recv().await.unwrap(), Event::Exited { exit, .. } if exit.code == 3));
    node.runtime.remove_container(&id).await.unwrap();
    assert!(node.runtime.list_containers().await.unwrap().is_empty());
    node.runtime.remove_pod_sandbox(&sandbox.id).await.unwrap();
    node.cleanup().await;
}

#[tokio::test]
async fn a_restarted_agent_restores_running_containers() {
    requirements::require!(Containers);
    let node = Node::new("again").await;
    let sandbox = node.sandbox().await;
    let script = "trap 'echo bye; exit 7' TERM; echo up; while :; do sleep 0.05; done";
    let id = node.start(&sandbox, node.shell(script)).await;
    node.until_up().await;

    let again = open("oci", node.config.clone()).unwrap();
    let found = again.inspect_container(&id).await.unwrap();
    assert_eq!(found.state, ContainerState::Running);
    assert!(found.pid.is_some() && found.started_at > 0);
    assert!(again.list_pod_sandboxes().await.unwrap()[0].ready);
    let (text, code) = output(again.exec(&id, command(&["hostname"])).await.unwrap()).await;
    assert_eq!((text.as_str(), code.unwrap()), ("web-host\n", 0));
    again.stop_container(&id, None, TIMEOUT).await.unwrap();
    // Both drivers have received the exit.
    assert_eq!(node.exit(&id).await.code, 7);
    assert!(node.log().contains("stdout F bye"));
    // A third one reads it from disk.
    let third = open("oci", node.config.clone()).unwrap();
    let state = third.inspect_container(&id).await.unwrap().state;
    assert!(matches!(state, ContainerState::Exited(exit) if exit.code == 7));
    node.cleanup().await;
}

#[tokio::test]
async fn an_unknown_runtime_handler_is_rejected() {
    requirements::require!(Containers);
    let node = Node::new("handler").await;
    let make = async |handler: &str| {
        let config =
            SandboxConfig { uid: "u".into(), handler: handler.into(), ..Default::default() };
        node.runtime.run_pod_sandbox(config).await
    };
    assert!(make("runc").await.unwrap().ready);
    let error = make("gvisor").await.unwrap_err().to_string();
    assert_eq!(error, "failed to get sandbox runtime: no runtime for \"gvisor\" is configured");
    node.cleanup().await;
}

#[tokio::test]
async fn containers_with_a_shared_process_namespace_see_each_other() {
    requirements::require!(Containers);
    let node = Node::new("share").await;
    let config =
        SandboxConfig { uid: "u".into(), share_processes: true, ..SandboxConfig::default() };
    let sandbox = node.runtime.run_pod_sandbox(config).await.unwrap();
    let first = node.start(&sandbox, node.shell("while :; do sleep 7777; done")).await;
    let second = node.start(&sandbox, node.shell("while :; do sleep 8888; done")).await;
    let listed = until_some("the container is listed", || async {
        let session = node.runtime.exec(&second, command(&["ps"])).await.unwrap();
        let (text, _) = output(session).await;
        (text.contains("sleep 7777") && text.contains("sleep 8888")).then_some(text)
    })
    .await;
    assert!(listed.contains("--pause"), "{listed}");
    for id in [first, second] {
        node.runtime.stop_container(&id, None, TIMEOUT).await.unwrap();
        assert_eq!(node.exit(&id).await.code, 143);
    }
    node.runtime.remove_pod_sandbox(&sandbox.id).await.unwrap();
    node.cleanup().await;
}

#[tokio::test]
async fn a_container_that_ignores_its_stop_signal_is_killed_after_the_grace_period() {
    requirements::require!(Containers);
    let node = Node::new("kill").await;
    let sandbox = node.sandbox().await;
    let id =
        node.start(&sandbox, node.shell("trap '' TERM; echo up; while :; do sleep 1; done")).await;
    node.until_up().await;
    let grace = Duration::from_millis(200);
    node.runtime.stop_container(&id, None, grace).await.unwrap();
    let exit = node.exit(&id).await;
    assert_eq!((exit.code, exit.signal), (137, Some(9)));
    node.cleanup().await;
}

#[tokio::test]
async fn a_container_that_was_never_started_can_be_removed() {
    requirements::require!(Containers);
    let node = Node::new("unstarted").await;
    let sandbox = node.sandbox().await;
    for tty in [false, true] {
        let config = ContainerConfig { tty, ..node.shell("true") };
        let id = node.runtime.create_container(&sandbox.id, config).await.unwrap();
        node.runtime.remove_container(&id).await.unwrap();
    }
    node.cleanup().await;
}

#[tokio::test]
async fn exceeding_a_lowered_memory_limit_is_reported_as_oom_kill() {
    requirements::require!(Containers);
    let node = Node::new("oom").await;
    let sandbox = node.sandbox().await;
    let mut config = node.shell("read go; x=aaaaaaaa; while :; do x=$x$x; done");
    (config.stdin, config.resources.memory_bytes) = (true, 64 << 20);
    let id = node.start(&sandbox, config).await;
    let resources = Resources { memory_bytes: 24 << 20, ..Resources::default() };
    node.runtime.update_container(&id, &resources).await.unwrap();
    let stats = node.runtime.container_stats(&id).await.unwrap();
    let used = stats.memory.usage;
    assert!(used > 0 && used < 24 << 20 && stats.processes > 0, "{stats:?}");
    let exec = Exec { stdin: true, ..Exec::default() };
    let mut session = node.runtime.attach(&id, exec).await.unwrap();
    session.stdin.as_mut().unwrap().write_all(b"\n").await.unwrap();
    let exit = node.exit(&id).await;
    assert_eq!((exit.code, exit.oom_killed), (137, true));
    node.cleanup().await;
}

#[tokio::test]
async fn the_writable_layer_counts_written_files_and_not_the_image() {
    requirements::require!(Containers);
    let node = Node::new("layer").await;
    let sandbox = node.sandbox().await;
    let script = "dd if=/dev/zero of=/file bs=1M count=4";
    let id = node.start(&sandbox, node.shell(script)).await;
    node.exit(&id).await;
    let usage = node.runtime.writable_layer_usage(&id).await.unwrap();
    assert!((4 << 20..5 << 20).contains(&usage.bytes), "{usage:?}");
    node.cleanup().await;
}

#[tokio::test]
async fn changed_resource_limits_apply_and_survive_a_restart_of_the_agent() {
    requirements::require!(Containers);
    let node = Node::new("limits").await;
    let limited = |memory_bytes| Resources { memory_bytes, ..Resources::default() };
    let config =
        SandboxConfig { uid: "u".into(), resources: limited(32 << 20), ..Default::default() };
    let sandbox = node.runtime.run_pod_sandbox(config).await.unwrap();
    let mut config = node.shell("while :; do sleep 1; done");
    config.resources = limited(32 << 20);
    let id = node.start(&sandbox, config).await;
    node.runtime.update_pod_sandbox(&sandbox.id, &limited(48 << 20)).await.unwrap();
    node.runtime.update_container(&id, &limited(48 << 20)).await.unwrap();
    let pod = format!("{}/podu", node.config.cgroup_parent);
    for group in [pod.clone(), format!("{pod}/{id}")] {
        let v1 = format!("/sys/fs/cgroup/memory{group}/memory.limit_in_bytes");
        let v2 = format!("/sys/fs/cgroup{group}/memory.max");
        let limit = std::fs::read_to_string(v1).or_else(|_| std::fs::read_to_string(v2)).unwrap();
        assert_eq!(limit.trim(), (48 << 20).to_string(), "{group}");
    }
    let again = open("oci", node.config.clone()).unwrap();
    let container = again.inspect_container(&id).await.unwrap();
    assert_eq!(container.config.resources, limited(48 << 20));
    assert_eq!(again.list_pod_sandboxes().await.unwrap()[0].config.resources, limited(48 << 20));
    node.cleanup().await;
}

#[tokio::test]
async fn port_forward_reaches_a_server_on_the_loopback_interface() {
    requirements::require!(Containers);
    let node = Node::new("demo").await;
    let sandbox = node.sandbox().await;
    // Also shows that the loopback interface of the sandbox is up.
    let config = ContainerConfig { command: Vec::new(), ..node.shell("") };
    let id = node.start(&sandbox, config).await;
    let mut stream = until_some("the port is forwarded", || async {
        node.runtime.port_forward(&sandbox.id, 8080).await.ok()
    })
    .await;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.0 200") || answer.starts_with("HTTP/1.1 200"), "{answer}");
    assert!(answer.contains("It serves."));
    node.runtime.stop_container(&id, None, TIMEOUT).await.unwrap();
    node.cleanup().await;
}

#[tokio::test]
async fn a_program_that_cannot_be_executed_is_reported_as_exit() {
    requirements::require!(Containers);
    let node = Node::new("not-executable").await;
    let sandbox = node.sandbox().await;
    for tty in [false, true] {
        let config = ContainerConfig { command: vec!["nonsense".into()], tty, ..node.shell("") };
        let id = node.runtime.create_container(&sandbox.id, config).await.unwrap();
        let error = node.runtime.start_container(&id).await.unwrap_err().to_string();
        assert!(error.contains("executable file not found"), "{error}");
        let container = node.runtime.inspect_container(&id).await.unwrap();
        let ContainerState::Exited(exit) = container.state else { panic!("{:?}", container.state) };
        assert_eq!((exit.code, container.started_at), (128, 0));
        assert!(exit.message.contains("executable file not found"), "{}", exit.message);
        node.runtime.remove_container(&id).await.unwrap();
    }
    node.cleanup().await;
}

#[tokio::test]
async fn a_failed_creation_returns_the_reason_and_leaves_no_files() {
    requirements::require!(Containers);
    let node = Node::new("create-failed").await;
    let sandbox = node.sandbox().await;
    let create = async |config| node.runtime.create_container(&sandbox.id, config).await;
    let config = ContainerConfig { image: "nowhere:1".into(), ..node.shell("") };
    assert!(create(config).await.unwrap_err().is_not_found());
    let mut config = node.shell("true");
    config.security.run_as.non_root = true;
    let error = create(config).await.unwrap_err().to_string();
    assert!(error.contains("runAsNonRoot"), "{error}");
    assert_eq!(std::fs::read_dir(node.config.data_dir.join("containers")).unwrap().count(), 0);
    node.cleanup().await;
}

#[tokio::test]
async fn containers_get_the_open_files_limit_from_before_it_was_raised() {
    use nix::sys::resource::{Resource, getrlimit, setrlimit};
    requirements::require!(Containers);
    let node = Node::new("files").await;
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, 1000, hard).unwrap();
    open_files::raise();
    assert_eq!(getrlimit(Resource::RLIMIT_NOFILE).unwrap(), (hard, hard));
    let sandbox = node.sandbox().await;
    let id = node.start(&sandbox, node.shell("ulimit -Sn; while :; do sleep 1; done")).await;
    until_some("the container logs", || async {
        node.log().contains("stdout F 1000").then_some(())
    })
    .await;
    // The soft limit of an exec is not predictable: `runc exec` 1.1 sets it before or after its Go
    // runtime raises it in the new process.
    let exec = command(&["sh", "-c", "ulimit -Hn"]);
    let (text, _) = output(node.runtime.exec(&id, exec).await.unwrap()).await;
    assert_eq!(text, format!("{hard}\n"));
    node.cleanup().await;
}

#[tokio::test]
async fn seccomp_profiles_are_applied() {
    requirements::require!(Containers);
    let node = Node::new("calls").await;
    let sandbox = node.sandbox().await;
    let script = "grep Seccomp: /proc/self/status | tr '\\t' ' '; unshare -U true && echo free";
    let run = async |seccomp: Seccomp, privileged: bool| {
        let mut config = node.shell(script);
        config.log_path = Some(node.dir.path().join("calls.log"));
        config.security = SecurityContext { seccomp, privileged, ..SecurityContext::default() };
        let id = node.start(&sandbox, config).await;
        node.exit(&id).await;
        node.runtime.remove_container(&id).await.unwrap();
        let log = std::fs::read_to_string(node.dir.path().join("calls.log")).unwrap();
        std::fs::remove_file(node.dir.path().join("calls.log")).unwrap();
        (log.contains("Seccomp: 2"), log.contains("free"))
    };
    assert_eq!(run(Seccomp::RuntimeDefault, false).await, (true, false));
    assert_eq!(run(Seccomp::Unconfined, false).await, (false, true));
    assert_eq!(run(Seccomp::RuntimeDefault, true).await, (false, true), "privileged");
    let own = serde_json::json!({"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [
        {"names": ["unshare"], "action": "SCMP_ACT_ERRNO"}]});
    assert_eq!(run(Seccomp::Profile(own), false).await, (true, false));
    node.cleanup().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_image_with_127_layers_can_be_mounted() {
    use crate::image::tests::{Item, docker_archive, tar_of};
    requirements::require!(Containers);
    let node = Node::new("layers").await;
    let mut demo =
        tar::Archive::new(std::fs::File::open(node.dir.path().join("demo.tar")).unwrap());
    let is_layer = |entry: &tar::Entry<'_, _>| entry.path().unwrap().ends_with("layer.tar");
    let mut layer = demo.entries().unwrap().map(Result::unwrap).find(is_layer).unwrap();
    let mut bottom = Vec::new();
    std::io::Read::read_to_end(&mut layer, &mut bottom).unwrap();
    let more = (1..127).map(|at| {
        let (name, text) = (format!("layer-{at}"), at.to_string());
        tar_of(&[Item::File(&name, &text), Item::File("newest", &text)])
    });
    let layers: Vec<Vec<u8>> = std::iter::once(bottom).chain(more).collect();
    let archive = node.dir.path().join("many.tar");
    docker_archive(&archive, "example.org/many:1", &layers, None);
    node.runtime.import_image(&archive).await.unwrap();
    let sandbox = node.sandbox().await;
    let mut config = node.shell("cat /layer-1 /newest; ls / | grep -c layer-");
    config.image = "example.org/many:1".into();
    let id = node.start(&sandbox, config).await;
    assert_eq!(node.exit(&id).await.code, 0);
    assert!(node.log().iter().any(|line| line.ends_with("1126126")), "{:?}", node.log());
    node.cleanup().await;
}
