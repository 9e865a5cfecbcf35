//! `kubectl attach` and `kubectl exec`.

use anyhow::{Context, Result};
use harness::WAIT_TIMEOUT;
use requirements::require;
use serde_json::json;
use std::process::Stdio;
use suite::namespace::{shell, with};
use suite::{KUBECTL, SLEEP};

use crate::CLUSTER;

#[tokio::test(flavor = "multi_thread")]
async fn attach_forwards_stdin_until_it_ends() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("attach").await?;
    let container = with(shell("cat; echo end"), json!({"stdin": true, "stdinOnce": true}));
    ns.pod("cat", json!({"restartPolicy": "Never", "containers": [container]})).await?;
    ns.until_ready("cat").await;
    let output = ns.kubectl.pipe(&["attach", "-i", "cat"], b"hello\n").await?;
    assert!(output.stdout.contains("hello\nend\n"), "{output:?}");
    assert_eq!(ns.until_finished("cat").await.0, "Succeeded");
    assert_eq!(ns.logs("cat", &[]).await?, "hello\nend\n");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn exec_streams_input_output_and_exit_codes() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("exec").await?;
    ns.run("plain", SLEEP).await?;
    ns.until_ready("plain").await;
    // As `kubectl cp` does, with more bytes than any buffer holds.
    let bytes: Vec<u8> = (b'a'..=b'y').cycle().take(3_000_000).collect();
    let copy = ["exec", "-i", "plain", "--", "sh", "-c", "cat > /tmp/big; wc -c < /tmp/big"];
    assert_eq!(ns.kubectl.pipe(&copy, &bytes).await?.stdout.trim(), "3000000");
    assert!(ns.exec("plain", "cat /tmp/big").await?.as_bytes() == bytes);
    assert_eq!(ns.exec("plain", "echo out; echo err >&2").await?, "out\n");
    let missing = ns.kubectl.run(&["exec", "plain", "--", "nonexistent"]).await?;
    assert!(!missing.ok && missing.stderr.contains("executable file not found"), "{missing:?}");
    for (script, code) in [("exit 7", "exit code 7"), ("kill $$", "exit code 143")] {
        let failed = ns.kubectl.run(&["exec", "plain", "--", "sh", "-c", script]).await?;
        assert!(!failed.ok && failed.stderr.contains(code), "{script}: {}", failed.stderr);
    }
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn exec_passes_the_terminal_size() -> Result<()> {
    require!(Containers, KUBECTL, Program("script"));
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("terminal").await?;
    ns.run("plain", SLEEP).await?;
    ns.until_ready("plain").await;
    // `script` gives kubectl a terminal, whose size arrives after the command has started. Until then `stty`
    // prints no size, but succeeds.
    let config = ns.kubectl.kubeconfig.display();
    let size = "sh -c 'until stty size | grep 3; do sleep 0.1; done 2>/dev/null'";
    let exec = format!("kubectl --kubeconfig {config} exec -n terminal -it plain -- {size}");
    let mut script = tokio::process::Command::new("script");
    script.args(["-qec", &format!("stty rows 33 cols 77; {exec}"), "/dev/null"]);
    script.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
    let mut script = script.spawn().context("starting script")?;
    // The end of its input would end the session.
    let stdin = script.stdin.take();
    let output = tokio::time::timeout(WAIT_TIMEOUT, script.wait_with_output()).await??;
    drop(stdin);
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("33 77"), "{text}");
    cluster.release().await
}
