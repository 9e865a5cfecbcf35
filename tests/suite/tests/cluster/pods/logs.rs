//! Container logs.

use anyhow::{Context, Result};
use requirements::require;
use suite::wait::until;
use suite::{KUBECTL, SLEEP};
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::CLUSTER;

#[tokio::test(flavor = "multi_thread")]
async fn followed_log_is_complete_across_rotations() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("logs").await?;
    let noisy = "echo early; until [ -f /tmp/go ]; do sleep 0.1; done; seq 1 700000; echo late";
    ns.run("noisy", &format!("{noisy}; {SLEEP}")).await?;
    ns.until_ready("noisy").await;
    let mut follow = ns.kubectl.spawn(&["logs", "noisy", "-f"])?;
    let mut lines = BufReader::new(follow.stdout.take().context("stdout is piped")?).lines();
    assert_eq!(lines.next_line().await?.as_deref(), Some("early"));
    ns.exec("noisy", "touch /tmp/go").await?;
    for number in 1..=700_000 {
        let line = lines.next_line().await?.context("the log ended early")?;
        assert_eq!(line, number.to_string());
    }
    assert_eq!(lines.next_line().await?.as_deref(), Some("late"));
    assert_eq!(ns.logs("noisy", &["--tail=2"]).await?, "700000\nlate\n");
    let whole = ns.logs("noisy", &[]).await?;
    assert!(!whole.starts_with("early"), "rotated files are not read again");
    assert_eq!(ns.logs("noisy", &["--since-time=2099-01-01T00:00:00Z"]).await?, "");
    let timed = ns.logs("noisy", &["--tail=1", "--timestamps"]).await?;
    let (time, text) = timed.split_once(' ').context("a time and a text")?;
    assert!(time.ends_with('Z') && text == "late\n", "{timed}");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_node_serves_the_paths_of_log_collectors_until_the_pod_is_deleted() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("collected").await?;
    ns.run("web", &format!("echo hello; {SLEEP}")).await?;
    let pod = ns.until_ready("web").await;
    let text = |path: &str| pod.pointer(path).and_then(|value| value.as_str()).unwrap_or_default();
    let node = format!("/api/v1/nodes/{}/proxy", text("/spec/nodeName"));
    let get =
        async |path: &str| ns.kubectl.stdout(&["get", "--raw", &format!("{node}/{path}")]).await;
    let (_, id) =
        text("/status/containerStatuses/0/containerID").split_once("://").context("an id")?;
    let (link, uid) = (format!("logs/containers/web_collected_c-{id}.log"), text("/metadata/uid"));
    until("the line is logged", || async {
        get(&link).await.is_ok_and(|log| log.contains("stdout F hello"))
    })
    .await;
    assert!(get(&format!("logs/pods/collected_web_{uid}/c/")).await?.contains(">0.log<"));
    assert!(get("runningpods/").await?.contains(uid));
    assert!(get("configz").await?.contains(r#""containerLogMaxSize":"10Mi""#));
    ns.delete("v1/pods", "web").await?;
    until("the logs are removed", || async {
        get("logs/pods/").await.is_ok_and(|list| !list.contains(uid))
    })
    .await;
    assert!(!get("logs/containers/").await?.contains(id));
    cluster.release().await
}
