//! Starts of an agent that reaches no API server.

use super::*;
use runtime::Container;

/// Writes the manifest of the Pod `static` with one container.
fn write_manifest(dir: &Dir, container: &str, host_network: bool) {
    let spec =
        json!({"hostNetwork": host_network, "containers": [{"name": container, "image": "web"}]});
    let pod = json!({"metadata": {"name": "static"}, "spec": spec});
    std::fs::write(dir.path().join("pod.json"), pod.to_string()).unwrap();
}

fn start(manifests: &Dir) -> Node {
    Node::start_with("alone", |config| config.manifests = Some(manifests.path().to_owned()))
}

fn id_of(all: &[Container], name: &str) -> Option<String> {
    all.iter().find(|one| one.config.name == name).map(|one| one.id.clone())
}

#[tokio::test(start_paused = true)]
async fn a_static_pod_runs_before_the_first_registration_and_survives_it() {
    let manifests = Dir::new("manifests");
    write_manifest(&manifests, "first", true);
    let node = start(&manifests);
    node.api.set_unreachable(true);
    let before = node.until_running(|all| all.len() == 1).await;
    node.api.set_unreachable(false);
    node.until_ready("static-n1").await;
    assert_eq!(node.until_running(|all| all.len() == 1).await[0].id, before[0].id);
}

#[tokio::test(start_paused = true)]
async fn a_restarted_agent_follows_manifests_and_leaves_other_pods_alone() {
    let manifests = Dir::new("manifests");
    write_manifest(&manifests, "first", false);
    let mut node = start(&manifests);
    node.create_pod("web", long_running());
    let before = node.until_running(|all| all.len() == 2).await;
    node.stop_agent().await;
    node.api.set_unreachable(true);
    node.start_agent();
    for name in ["second", "third", "second"] {
        write_manifest(&manifests, name, false);
        let after = node.until_running(|all| id_of(all, name).is_some()).await;
        assert_eq!((after.len(), id_of(&after, "a")), (2, id_of(&before, "a")));
    }
}

#[tokio::test(start_paused = true)]
async fn static_pods_are_no_orphans_while_their_directory_cannot_be_read() {
    let manifests = Dir::new("manifests");
    write_manifest(&manifests, "first", false);
    let mut node = start(&manifests);
    let before = node.until_running(|all| all.len() == 1).await;
    node.stop_agent().await;
    node.config.manifests = Some(manifests.path().join("pod.json"));
    node.start_agent();
    tokio::time::sleep(stdx::wait::WAIT_TIMEOUT).await;
    assert_eq!(id_of(&node.until_running(|_| true).await, "first"), id_of(&before, "first"));
}
