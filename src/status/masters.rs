//! Health and leadership of the masters alone, for the guard of a drill.

use anyhow::Result;

use super::{ask, member, tls};
use crate::machine::health;
use crate::target_cluster::TargetCluster;

#[derive(Default)]
pub(crate) struct State {
    /// Whether its member serves linearizable reads and its API server is ready.
    pub is_healthy: bool,
    pub is_leader: bool,
}

/// Asks all masters of the target; the states are in their order.
pub(crate) async fn states(target: &TargetCluster) -> Result<Vec<State>> {
    let tls = &tls(&target.store_pki)?;
    let asked = target.masters.iter().map(|master| async move {
        let Some((status, true)) = ask(master, tls).await else { return State::default() };
        State {
            is_healthy: health::api_server(&target.kubeconfig, &master.api_url).await.is_ok(),
            is_leader: member(master, Some((status, String::new()))).role == "leader",
        }
    });
    Ok(futures::future::join_all(asked).await)
}
