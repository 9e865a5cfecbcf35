//! Log directories and links in a `/var/log` that the node shares with another kubelet.

use super::*;
use crate::LogConfig;
use std::fs;
use std::path::Path;

fn shared(dir: &Path) -> LogConfig {
    LogConfig { node_dir: dir.into(), pods_dir: dir.join("pods"), max_bytes: 1 << 20, max_files: 2 }
}

/// One part of the names in a directory, whose entries must all lead to a file or directory.
fn names(dir: &Path, part: usize) -> Vec<String> {
    let names = fs::read_dir(dir).unwrap().flatten().map(|entry| {
        assert!(entry.path().exists(), "{entry:?}");
        entry.file_name().to_string_lossy().split('_').nth(part).unwrap().to_owned()
    });
    let mut names: Vec<_> = names.collect();
    names.sort();
    names
}

#[tokio::test(start_paused = true)]
async fn a_node_keeps_earlier_logs_and_removes_only_its_own() {
    let dir = Dir::new("var-log");
    let (pods, links) = (dir.path().join("pods"), dir.path().join("containers"));
    fs::create_dir_all(pods.join("default_foreign_1")).unwrap();
    fs::create_dir(&links).unwrap();
    std::os::unix::fs::symlink(pods.join("default_foreign_1"), links.join("foreign_default"))
        .unwrap();
    let mut node = Node::start("logs");
    node.create_pod("early", long_running());
    node.until_ready("early").await;
    node.stop_agent().await;
    node.config.shared_logs = Some(shared(dir.path()));
    node.start_agent();
    for name in ["orphan", "web"] {
        node.create_pod(name, long_running());
        node.until_ready(name).await;
    }
    node.stop_agent().await;
    assert_eq!(names(&pods, 1), ["foreign", "orphan", "web"]);
    node.api.delete_now("pods", "default", "orphan");
    node.start_agent();
    stdx::wait::until("the orphan's logs are gone", || async {
        names(&pods, 1) == ["foreign", "web"]
    })
    .await;
    assert_eq!(names(&links, 0), ["early", "foreign", "web"]);
    node.stop_agent().await;
    crate::remove_pod_logs(&node.config.log_dir).unwrap();
    assert_eq!([names(&pods, 1), names(&links, 0)], [["foreign"]; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_crashing_container_keeps_the_logs_of_its_last_two_instances() {
    let dir = Dir::new("var-log");
    let node =
        Node::start_with("crash-logs", |config| config.shared_logs = Some(shared(dir.path())));
    node.create_pod("crash", exiting("Always", 1));
    node.until("crash", |status| {
        (status["containerStatuses"][0]["restartCount"] == 3).then_some(())
    })
    .await;
    let logs = node.config.logs();
    assert_eq!(names(&logs.dir(&logs.recorded()[0].0).join("a"), 0), ["2.log", "3.log"]);
    assert_eq!(names(&dir.path().join("containers"), 0).len(), 2);
}
