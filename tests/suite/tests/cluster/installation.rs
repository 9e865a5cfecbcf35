//! Smoke test of `trireme init` and `trireme join` on isolated machines. `slow::machines` has the package and failures.

use anyhow::Result;
use harness::site::Site;
use requirements::require;
use suite::machines::{MACHINES, form_cluster, install, kubectl, run_pod, until_healthy};
use suite::wait::until;

#[tokio::test(flavor = "multi_thread")]
async fn master_and_node_join_with_the_commands_that_init_prints() -> Result<()> {
    require!(Containers, MACHINES);
    let site = Site::new().await?;
    let first = site.machine("m1", 1, 1).await?;
    let (second, node) = (site.machine("m2", 1, 2).await?, site.machine("n3", 2, 3).await?);
    install(&first, None).await?;
    install(&second, Some(&first)).await?;
    install(&node, Some(&first)).await?;
    form_cluster(&first, &[(&second, "server"), (&node, "node")]).await?;
    until_healthy(&first, 2).await;
    assert_eq!(kubectl(&second, "get nodes -o name").await?, "node/m1\nnode/m2\nnode/n3\n");
    run_pod(&first, &node).await?;
    until("the second master reads the log of the Pod", || async {
        kubectl(&second, "logs web").await.is_ok_and(|log| log == "hello\n")
    })
    .await;
    Ok(())
}
