//! States and events of sandboxes and containers. These scenarios need no real processes.

use super::node::{FOREVER, Node, TIMEOUT, command};
use crate::{ContainerConfig, ContainerState, Event, SandboxConfig};

pub(crate) async fn output_events_and_exit_code_of_a_container_are_reported(node: &Node) {
    let mut events = node.runtime.events();
    let sandbox = node.sandbox().await.id;
    let id = node.runtime.create_container(&sandbox, node.shell("echo hi; exit 3")).await.unwrap();
    let created = node.runtime.inspect_container(&id).await.unwrap();
    assert_eq!((created.state, created.started_at), (ContainerState::Created, 0));
    node.runtime.start_container(&id).await.unwrap();
    let exit = node.exit(&id).await;
    assert_eq!((exit.code, exit.signal, exit.oom_killed), (3, None, false));
    node.until_logged("stdout F hi").await;
    let mut seen = Vec::new();
    while !matches!(seen.last(), Some(Event::Exited { .. })) {
        let event = events.recv().await.unwrap();
        let (Event::Started { id: of, .. } | Event::Exited { id: of, .. }) = &event;
        if *of == id {
            seen.push(event);
        }
    }
    let started = Event::Started { id: id.clone(), sandbox: sandbox.clone() };
    assert_eq!(seen, [started, Event::Exited { id, sandbox, exit }]);
}

pub(crate) async fn lists_return_the_settings_of_the_caller(node: &Node) {
    let labels = std::collections::BTreeMap::from([("a.io/b".to_owned(), "c d".to_owned())]);
    let config = SandboxConfig { attempt: 2, labels: labels.clone(), ..node.sandbox_config() };
    let sandbox = node.runtime.run_pod_sandbox(config.clone()).await.unwrap();
    let wanted = ContainerConfig { labels: labels.clone(), ..node.shell(FOREVER) };
    let id = node.start(&sandbox, wanted.clone()).await;
    let [listed] = node.runtime.list_pod_sandboxes().await.unwrap().try_into().unwrap();
    assert_eq!((&listed.id, listed.ready), (&sandbox.id, true));
    assert_eq!((listed.config.uid, listed.config.attempt), (config.uid, 2));
    assert_eq!(listed.config.labels, labels);
    let [listed] = node.runtime.list_containers().await.unwrap().try_into().unwrap();
    assert_eq!(
        (listed.id, listed.sandbox, listed.state),
        (id, sandbox.id, ContainerState::Running)
    );
    assert_eq!((listed.config.name, listed.config.attempt), (wanted.name, wanted.attempt));
    assert_eq!((listed.config.labels, listed.config.log_path), (labels, wanted.log_path));
    let image = node.runtime.resolve_image(&wanted.image).await.unwrap().unwrap();
    assert!(image.is(&listed.image_id), "{image:?} is not {}", listed.image_id);
}

pub(crate) async fn stopping_and_removing_are_idempotent_and_include_containers(node: &Node) {
    let (runtime, sandbox) = (&node.runtime, node.sandbox().await);
    let id = node.start(&sandbox, node.shell(FOREVER)).await;
    for _ in 0..2 {
        runtime.stop_pod_sandbox(&sandbox.id).await.unwrap();
        assert_eq!(node.exit(&id).await.code, 137);
        assert!(!runtime.list_pod_sandboxes().await.unwrap()[0].ready);
        runtime.stop_container(&id, None, TIMEOUT).await.unwrap();
    }
    assert!(runtime.exec(&id, command(&["true"])).await.is_err());
    for _ in 0..2 {
        runtime.remove_pod_sandbox(&sandbox.id).await.unwrap();
        assert!(runtime.list_pod_sandboxes().await.unwrap().is_empty());
        assert!(runtime.inspect_container(&id).await.unwrap_err().is_not_found());
        runtime.stop_pod_sandbox(&sandbox.id).await.unwrap();
        runtime.stop_container(&id, None, TIMEOUT).await.unwrap();
        runtime.remove_container(&id).await.unwrap();
    }
}

pub(crate) async fn an_unknown_runtime_handler_is_rejected(node: &Node) {
    let config = SandboxConfig { handler: "missing".into(), ..node.sandbox_config() };
    let error = stdx::chain(&node.runtime.run_pod_sandbox(config).await.unwrap_err());
    assert!(error.contains("no runtime for \"missing\" is configured"), "{error}");
    assert!(node.runtime.list_pod_sandboxes().await.unwrap().is_empty());
}

pub(crate) async fn a_container_that_was_never_started_can_be_removed(node: &Node) {
    let sandbox = node.sandbox().await;
    for tty in [false, true] {
        let config = ContainerConfig { tty, ..node.shell("true") };
        let id = node.runtime.create_container(&sandbox.id, config).await.unwrap();
        node.runtime.remove_container(&id).await.unwrap();
        assert!(node.runtime.list_containers().await.unwrap().is_empty());
    }
}
