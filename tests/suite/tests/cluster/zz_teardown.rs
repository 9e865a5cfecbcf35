//! End of the shared cluster. Tests start in the order of their names, so this one starts last. If a filter leaves it
//! out, the harness stops the cluster after the program's end.

use anyhow::Result;
use requirements::require;
use suite::DEV;

use crate::CLUSTER;
use crate::dev::leftovers;

#[tokio::test]
async fn shared_cluster_stops_cleanly_and_leaves_nothing() -> Result<()> {
    require!(DEV);
    let cluster = CLUSTER.stop().await?;
    assert_eq!(leftovers(cluster.dir()), Vec::<String>::new());
    Ok(())
}
