//! Simulated containers: life cycle and configured behaviour.

use super::*;
use crate::contract;

contract::tests!(with_node, life_cycle);

async fn with_node(scenario: impl AsyncFnOnce(&contract::Node)) {
    let dir = tempfile::tempdir().unwrap();
    let config = Config::new("simulated", dir.path());
    scenario(&contract::Node::without_image("simulated", config, dir.path())).await;
}

fn driver() -> Simulated {
    Simulated::new(Config::new("simulated", Path::new("/nonexistent")))
}

fn container(image: &str, command: &[&str]) -> ContainerConfig {
    ContainerConfig {
        name: "main".into(),
        image: image.into(),
        command: command.iter().map(|word| (*word).to_owned()).collect(),
        ..ContainerConfig::default()
    }
}

/// Run time in seconds and exit code of a container in a pod with these annotations; `None` if it
/// runs until stopped.
fn exit(config: &ContainerConfig, annotations: &[(&str, &str)]) -> Option<(f64, i32)> {
    let labels = annotations.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    let behaviour = Behaviour::of(config, Some(&labels.collect()));
    behaviour.exit.map(|(run_time, code)| (run_time.as_secs_f64(), code))
}

#[test]
fn annotations_of_the_pod_define_run_time_and_exit_code() {
    let config = container("nginx", &[]);
    assert_eq!(exit(&config, &[]), None);
    assert_eq!(exit(&config, &[("trireme.io/exit-code", "3")]), Some((0.0, 3)));
    assert_eq!(exit(&config, &[("run-for.trireme.io/main", "1.5s")]), Some((1.5, 0)));
    assert_eq!(exit(&config, &[("run-for.trireme.io/other", "1s")]), None);
}

#[test]
fn environment_variables_take_precedence_over_annotations() {
    let env = vec![("TRIREME_RUN_FOR".into(), "250ms".into())];
    let config = ContainerConfig { env, ..container("nginx", &[]) };
    let annotations = [("trireme.io/exit-code", "2"), ("trireme.io/run-for", "1s")];
    assert_eq!(exit(&config, &annotations), Some((0.25, 2)));
}

#[test]
fn the_tag_of_the_image_defines_run_time_or_exit_code() {
    assert_eq!(exit(&container("demo:exit-4", &[]), &[]), Some((0.0, 4)));
    assert_eq!(exit(&container("demo:run-1m", &[]), &[]), Some((60.0, 0)));
}

#[test]
fn simple_commands_are_simulated() {
    let shell = |script| exit(&container("busybox", &["sh", "-c", script]), &[]);
    assert_eq!(shell("echo hi && sleep 2; exit 5"), Some((2.0, 5)));
    assert_eq!(shell("while true; do sleep 1; done"), None);
    assert_eq!(exit(&container("busybox", &["/bin/false"]), &[]), Some((0.0, 1)));
    assert!(exit(&container("busybox", &["sleep", "infinity"]), &[]).unwrap().0 > 1e8);
}

#[tokio::test(start_paused = true)]
async fn start_and_exit_of_a_container_are_sent_as_events() {
    let driver = driver();
    let mut events = driver.events();
    let sandbox = driver.run_pod_sandbox(SandboxConfig::default()).await.unwrap();
    let config = container("busybox", &["sh", "-c", "sleep 10; exit 2"]);
    let id = driver.create_container(&sandbox.id, config).await.unwrap();
    driver.start_container(&id).await.unwrap();
    assert!(matches!(events.recv().await.unwrap(), Event::Started { .. }));
    assert_eq!(driver.container(&id).unwrap().state, ContainerState::Running);
    assert!(matches!(events.recv().await.unwrap(), Event::Exited { exit, .. } if exit.code == 2));
}

#[tokio::test]
async fn stopping_one_of_ten_thousand_sandboxes_leaves_the_others_running() {
    let driver = driver();
    for number in 0..10_000 {
        let config = SandboxConfig { uid: number.to_string(), ..SandboxConfig::default() };
        let sandbox = driver.run_pod_sandbox(config).await.unwrap();
        let id = driver.create_container(&sandbox.id, container("nginx", &[])).await.unwrap();
        driver.start_container(&id).await.unwrap();
    }
    let sandbox = driver.list_pod_sandboxes().await.unwrap().remove(0);
    driver.stop_pod_sandbox(&sandbox.id).await.unwrap();
    let containers = driver.list_containers().await.unwrap();
    let running = containers.iter().filter(|one| one.state == ContainerState::Running);
    assert_eq!((containers.len(), running.count()), (10_000, 9_999));
}
