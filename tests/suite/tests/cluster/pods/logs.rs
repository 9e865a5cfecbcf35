//! Container logs.

use anyhow::{Context, Result};
use requirements::require;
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
