//! Processes of containers: their surroundings, limits and exits.

use super::node::{FOREVER, Node, TIMEOUT, command, output};
use crate::{ContainerConfig, ContainerState, Exec, Mount, Resources, SandboxConfig};
use std::fs;
use std::time::Duration;
use stdx::wait::until_some;
use tokio::io::AsyncWriteExt;

pub(crate) async fn a_process_gets_its_host_name_environment_and_user(node: &Node) {
    let mut config = node.shell("echo $(hostname) $GREETING $(id -u) $(pwd); echo oops >&2");
    config.env = vec![("GREETING".into(), "hello".into())];
    config.working_dir = "/bin".into();
    config.security.run_as.uid = Some(1000);
    node.succeeds(config).await;
    node.until_logged("stdout F web-host hello 1000 /bin").await;
    node.until_logged("stderr F oops").await;
}

pub(crate) async fn volumes_are_shared_with_the_node_and_may_be_read_only(node: &Node) {
    let dir = node.dir.join("volume");
    fs::create_dir(&dir).unwrap();
    fs::write(dir.join("in"), "text").unwrap();
    let mut config = node.shell("cp /ro/in /rw/out && ! touch /ro/new && ! touch /new");
    config.security.read_only_root = true;
    for (target, read_only) in [("/ro", true), ("/rw", false)] {
        let source = Some(dir.clone());
        config.mounts.push(Mount { source, target: target.into(), read_only, ..Mount::default() });
    }
    node.succeeds(config).await;
    assert_eq!(fs::read_to_string(dir.join("out")).unwrap(), "text");
}

pub(crate) async fn usage_of_running_containers_is_measured(node: &Node) {
    let sandbox = node.sandbox().await;
    let script = format!("dd if=/dev/zero of=/file bs=1M count=4; {FOREVER}");
    let id = node.start(&sandbox, node.shell(&script)).await;
    node.until_up().await;
    assert!(node.runtime.container_stats(&id).await.unwrap().memory.usage > 0);
    let all = node.runtime.stats().await.unwrap();
    assert!(all.containers[&id].memory.usage > 0);
    assert!(all.sandboxes[&sandbox.id].total.memory.usage > 0);
    until_some("the writable layer has the file and not the image", || async {
        let usage = node.runtime.writable_layer_usage(&id).await.unwrap();
        (4 << 20..5 << 20).contains(&usage.bytes).then_some(())
    })
    .await;
}

pub(crate) async fn a_container_joins_the_process_namespace_of_its_target(node: &Node) {
    let sandbox = node.sandbox().await;
    let pid_target = Some(node.start(&sandbox, node.shell(FOREVER)).await);
    node.until_up().await;
    let config = ContainerConfig { pid_target, ..node.shell("grep -q 'slee[p]' /proc/1/cmdline") };
    let id = node.start(&sandbox, config).await;
    assert_eq!(node.exit(&id).await.code, 0, "{:?}", node.log());
}

pub(crate) async fn a_restarted_agent_restores_running_containers(node: &Node) {
    let sandbox = node.sandbox().await;
    let script = "trap 'echo bye; exit 7' TERM; echo up; while :; do sleep 0.05; done";
    let id = node.start(&sandbox, node.shell(script)).await;
    node.until_up().await;

    let again = node.reopen();
    let found = again.inspect_container(&id).await.unwrap();
    assert_eq!(found.state, ContainerState::Running);
    assert!(found.started_at > 0);
    assert!(again.list_pod_sandboxes().await.unwrap()[0].ready);
    let (text, code) = output(again.exec(&id, command(&["hostname"])).await.unwrap()).await;
    assert_eq!((text.as_str(), code.unwrap()), ("web-host\n", 0));
    again.stop_container(&id, None, TIMEOUT).await.unwrap();
    // Both drivers have received the exit.
    assert_eq!(node.exit(&id).await.code, 7);
    node.until_logged("stdout F bye").await;
    // A third one reads it from disk.
    let third = node.reopen();
    let state = third.inspect_container(&id).await.unwrap().state;
    assert!(matches!(state, ContainerState::Exited(exit) if exit.code == 7));
}

pub(crate) async fn containers_with_a_shared_process_namespace_see_each_other(node: &Node) {
    let config = SandboxConfig { share_processes: true, ..node.sandbox_config() };
    let sandbox = node.runtime.run_pod_sandbox(config).await.unwrap();
    let first = node.start(&sandbox, node.shell("while :; do sleep 7777; done")).await;
    let second = node.start(&sandbox, node.shell("while :; do sleep 8888; done")).await;
    let listed = until_some("the container is listed", || async {
        let session = node.runtime.exec(&second, command(&["ps"])).await.unwrap();
        let (text, _) = output(session).await;
        (text.contains("sleep 7777") && text.contains("sleep 8888")).then_some(text)
    })
    .await;
    assert!(listed.contains("pause"), "{listed}");
    for id in [first, second] {
        node.runtime.stop_container(&id, None, TIMEOUT).await.unwrap();
        assert_eq!(node.exit(&id).await.code, 143);
    }
    node.runtime.remove_pod_sandbox(&sandbox.id).await.unwrap();
}

pub(crate) async fn a_container_that_ignores_its_stop_signal_is_killed_after_the_grace_period(
    node: &Node,
) {
    let sandbox = node.sandbox().await;
    let id =
        node.start(&sandbox, node.shell("trap '' TERM; echo up; while :; do sleep 1; done")).await;
    node.until_up().await;
    let grace = Duration::from_millis(200);
    node.runtime.stop_container(&id, None, grace).await.unwrap();
    let exit = node.exit(&id).await;
    assert_eq!((exit.code, exit.oom_killed), (137, false));
}

pub(crate) async fn exceeding_a_lowered_memory_limit_is_reported_as_oom_kill(node: &Node) {
    let sandbox = node.sandbox().await;
    let mut config = node.shell("read go; x=aaaaaaaa; while :; do x=$x$x; done");
    (config.stdin, config.resources.memory_bytes) = (true, 64 << 20);
    let id = node.start(&sandbox, config).await;
    let resources = Resources { memory_bytes: 24 << 20, ..Resources::default() };
    node.runtime.update_container(&id, &resources).await.unwrap();
    let stats = node.runtime.container_stats(&id).await.unwrap();
    let used = stats.memory.usage;
    assert!(used > 0 && used < 24 << 20, "{stats:?}");
    let exec = Exec { stdin: true, ..Exec::default() };
    let mut session = node.runtime.attach(&id, exec).await.unwrap();
    session.stdin.as_mut().unwrap().write_all(b"\n").await.unwrap();
    let exit = node.exit(&id).await;
    assert_eq!((exit.code, exit.oom_killed), (137, true));
}

pub(crate) async fn a_program_that_cannot_be_executed_is_reported_as_exit(node: &Node) {
    let sandbox = node.sandbox().await;
    for tty in [false, true] {
        let config = ContainerConfig { command: vec!["nonsense".into()], tty, ..node.shell("") };
        let id = node.runtime.create_container(&sandbox.id, config).await.unwrap();
        let error = stdx::chain(&node.runtime.start_container(&id).await.unwrap_err());
        assert!(error.contains("nonsense"), "{error}");
        let container = node.runtime.inspect_container(&id).await.unwrap();
        let ContainerState::Exited(exit) = container.state else { panic!("{:?}", container.state) };
        assert_eq!((exit.code, container.started_at), (128, 0));
        assert!(exit.message.contains("nonsense"), "{}", exit.message);
        node.runtime.remove_container(&id).await.unwrap();
    }
}

pub(crate) async fn capabilities_have_any_case_and_dropping_wins(node: &Node) {
    for (add, drop, mask) in [("net_admin", "all", 0x1000), ("ALL KILL CHOWN", "ALL kill", 1)] {
        let mut config = node.shell(&format!("grep CapEff:.{mask:016x} /proc/self/status"));
        config.security.add_capabilities = add.split(' ').map(str::to_owned).collect();
        config.security.drop_capabilities = drop.split(' ').map(str::to_owned).collect();
        node.succeeds(config).await;
    }
}
