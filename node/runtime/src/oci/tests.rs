//! Tests with real containers and shims.

mod handlers;
mod security;
mod stop;
mod user_namespaces;

use crate::contract::{self, FOREVER, TIMEOUT, command, output};
use crate::image::DEMO;
use crate::*;
use std::path::{Path, PathBuf};
use stdx::wait::until_some;
use tempfile::TempDir;

contract::tests!(with_node);

async fn with_node(scenario: impl AsyncFnOnce(&contract::Node)) {
    requirements::require!(Containers);
    let node = Node::new("contract").await;
    scenario(&node.driver).await;
    node.cleanup().await;
}

const CRUN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/crun.sh");

/// A node with its own directories and cgroups. Remove it with [`Node::cleanup`].
struct Node {
    driver: contract::Node,
    dir: TempDir,
    is_removed: bool,
}

impl std::ops::Deref for Node {
    type Target = contract::Node;

    fn deref(&self) -> &Self::Target {
        &self.driver
    }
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
        let driver = contract::Node::open("oci", config, dir.path()).await;
        Self { driver, dir, is_removed: false }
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

#[tokio::test]
async fn changed_resource_limits_apply_and_survive_a_restart_of_the_agent() {
    requirements::require!(Containers);
    let node = Node::new("limits").await;
    let limited = |memory_bytes| Resources { memory_bytes, ..Resources::default() };
    let config =
        SandboxConfig { uid: "u".into(), resources: limited(32 << 20), ..Default::default() };
    let sandbox = node.runtime.run_pod_sandbox(config).await.unwrap();
    let mut config = node.shell(FOREVER);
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
