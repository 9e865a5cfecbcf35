//! Exits of containers: stop signals, and shims that die first.

use super::*;

fn kill_shim(id: &str) {
    use nix::sys::signal::{Signal, kill};
    let pids = std::fs::read_dir("/proc").unwrap().flatten().filter_map(|entry| {
        let command = std::fs::read_to_string(entry.path().join("cmdline")).ok()?;
        let is_shim = command.contains("examples/shim") && command.contains(id);
        entry.file_name().to_str()?.parse().ok().filter(|_| is_shim)
    });
    let pids: Vec<i32> = pids.collect();
    assert_eq!(pids.len(), 1, "shims of {id}");
    kill(nix::unistd::Pid::from_raw(pids[0]), Signal::SIGKILL).unwrap();
}

#[tokio::test]
async fn a_container_whose_shim_died_is_killed_before_its_exit_is_reported() {
    requirements::require!(Containers);
    let node = Node::new("lost").await;
    let sandbox = node.sandbox().await;
    let id = node.start(&sandbox, node.shell("while :; do sleep 1; done")).await;
    let pid = node.runtime.inspect_container(&id).await.unwrap().pid.unwrap();
    let program = PathBuf::from(format!("/proc/{pid}/exe"));
    assert!(program.read_link().is_ok());
    kill_shim(&id);
    until_some("the container's state is unknown", || async {
        let state = node.runtime.inspect_container(&id).await.unwrap().state;
        (state == ContainerState::Unknown).then_some(())
    })
    .await;
    assert!(program.read_link().is_err(), "the container is still running");
    node.runtime.stop_container(&id, None, TIMEOUT).await.unwrap();
    node.runtime.remove_container(&id).await.unwrap();
    node.cleanup().await;
}

#[tokio::test]
async fn a_real_time_signal_can_be_the_stop_signal() {
    requirements::require!(Containers);
    let node = Node::new("rt").await;
    let sandbox = node.sandbox().await;
    for name in ["SIGRTMIN+3", "37"] {
        let script = "trap 'exit 7' 37; echo up; while :; do sleep 0.05; done";
        let log = node.dir.path().join(format!("{name}.log"));
        let stop_signal = name.to_owned();
        let config =
            ContainerConfig { stop_signal, log_path: Some(log.clone()), ..node.shell(script) };
        let id = node.start(&sandbox, config).await;
        until_some("the container has started", || async {
            std::fs::read_to_string(&log).ok()?.contains("up").then_some(())
        })
        .await;
        node.runtime.stop_container(&id, None, TIMEOUT).await.unwrap();
        assert_eq!(node.exit(&id).await.code, 7, "{name}");
    }
    node.cleanup().await;
}

#[tokio::test]
async fn death_by_a_real_time_signal_is_reported() {
    requirements::require!(Containers);
    let node = Node::new("rt-death").await;
    // The init process of a namespace can't be killed by a signal from inside, other processes can.
    let config = SandboxConfig { uid: "s".into(), share_processes: true, ..Default::default() };
    let shared = node.runtime.run_pod_sandbox(config).await.unwrap();
    let id = node.start(&shared, node.shell("kill -37 $$; sleep 1000")).await;
    let exit = node.exit(&id).await;
    assert_eq!((exit.code, exit.signal), (128 + 37, Some(37)));
    node.cleanup().await;
}

#[tokio::test]
async fn a_container_is_killed_when_its_stop_signal_cannot_be_sent() {
    let node = Node::with_runtime("no-kill", |dir| {
        use std::os::unix::fs::PermissionsExt;
        std::fs::create_dir_all(dir).unwrap();
        let program = dir.join("runc-without-kill");
        let script = "#!/bin/sh\ncase \" $* \" in *\" kill \"*) exit 1;; esac\nexec runc \"$@\"\n";
        std::fs::write(&program, script).unwrap();
        std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
        program
    });
    requirements::require!(Containers);
    let node = node.await;
    let sandbox = node.sandbox().await;
    let id = node.start(&sandbox, node.shell("echo up; while :; do sleep 1; done")).await;
    node.until_up().await;
    node.runtime.stop_container(&id, Some("SIGRTMIN+3"), TIMEOUT).await.unwrap();
    assert_eq!(node.exit(&id).await.code, 137);
    node.cleanup().await;
}

#[tokio::test]
async fn an_oom_kill_of_a_container_with_a_terminal_is_reported() {
    requirements::require!(Containers);
    let node = Node::new("tty-oom").await;
    let mut config = node.shell("x=aaaaaaaa; while :; do x=$x$x; done");
    (config.tty, config.resources.memory_bytes) = (true, 24 << 20);
    let id = node.start(&node.sandbox().await, config).await;
    assert!(node.exit(&id).await.oom_killed);
    node.cleanup().await;
}

#[tokio::test]
async fn orphans_in_the_process_namespace_of_the_node_are_reaped() {
    requirements::require!(Containers);
    let mut node = Node::new("orphans").await;
    node.driver.sandbox_template.pid = NamespaceMode::Node;
    let script = "pid=$(sleep 0.1 & echo $!); while [ -e /proc/$pid ]; do sleep 0.05; done";
    node.succeeds(node.shell(script)).await;
    node.cleanup().await;
}
