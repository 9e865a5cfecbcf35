//! Generated API requests get the responses that kube-apiserver gave when they were recorded.

use anyhow::Result;
use harness::{Load, Slot};
use requirements::require;
use tokio::process::Command;

#[tokio::test]
async fn recorded_requests_get_the_responses_of_kube_apiserver() -> Result<()> {
    require!(Program("python3"), Program("openssl"));
    replay("tests/differ/run.py").await
}

#[tokio::test]
async fn recorded_sequences_of_writes_store_the_objects_of_kube_apiserver() -> Result<()> {
    require!(Program("python3"), Program("openssl"));
    replay("tests/differ/sequences.py").await
}

async fn replay(script: &str) -> Result<()> {
    let _slot = Slot::isolated(Load::Heavy).await?;
    let output = Command::new("python3")
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .arg(harness::repository_file(script))
        .arg("replay")
        .arg(harness::binary())
        .output()
        .await?;
    let text = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{text}\n{errors}");
    Ok(())
}
