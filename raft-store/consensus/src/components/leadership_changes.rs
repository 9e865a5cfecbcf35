//! Follows openraft's metrics and passes changes of leadership and membership to the components.

use openraft::async_runtime::watch::WatchReceiver;
use std::sync::Arc;
use tokio::sync::watch;

use super::Components;
use crate::{leadership::Leadership, lifecycle::Outcome};

/// Outputs of [`follow`].
pub(crate) struct Publishers {
    pub(crate) leadership: watch::Sender<Leadership>,
    pub(crate) leader: watch::Sender<Option<u64>>,
}

/// Publishes changes of leadership and membership until the core stops, and then ends the member.
///
/// It watches openraft's server metrics only: the others change with every log entry.
pub(crate) async fn follow(components: Arc<Components>, publishers: Publishers) {
    let raft = &components.replica.raft;
    let mut servers = raft.server_metrics();
    let mut members = None;
    let mut applied = components.removed.past.changes();
    loop {
        {
            let now = servers.borrow_and_update();
            let newest = raft.metrics().borrow_watched().current_term;
            publish(&components, &publishers, Leadership::new(&now, newest));
            // Ticks start elections and heartbeats, and would be most of the work of an idle member that needs neither.
            let mut nodes = now.membership_config.membership().nodes();
            let is_alone = nodes.all(|(id, _)| *id == components.replica.id);
            raft.runtime_config().tick(!(is_alone && now.state.is_leader()));
            if members.as_ref() != Some(&now.membership_config) {
                members = Some(now.membership_config.clone());
                components.peers.connect_to_members(now.membership_config.membership());
            }
            if now.membership_config.log_id() == now.committed_membership_config.log_id() {
                components.removed.follow(&now.membership_config);
            }
        }
        let has_stopped = tokio::select! {
            biased;
            changed = servers.changed() => changed.is_err(),
            Ok(()) = applied.changed() => false,
        };
        if has_stopped {
            let metrics = raft.metrics();
            let failure =
                metrics.borrow_watched().running_state.as_ref().err().map(ToString::to_string);
            let reason = failure.unwrap_or_else(|| "the core has stopped".to_owned());
            components.lifecycle.finish(Outcome::Failed(reason));
            return;
        }
    }
}

fn publish(components: &Components, publishers: &Publishers, now: Leadership) {
    let has_changed = publishers.leadership.send_if_modified(|old| replace(old, now));
    if has_changed {
        if let Some(leader) = now.leader {
            components.leader_silence.stream_started(leader);
        }
        let leader = now.leader.map(|id| format!("{id:x}"));
        tracing::info!(term = now.term, leader, "leadership changed");
    }
    publishers.leader.send_if_modified(|old| replace(old, now.leader));
}

/// Whether the new value differs from the old one.
fn replace<T: PartialEq>(old: &mut T, new: T) -> bool {
    let has_changed = *old != new;
    *old = new;
    has_changed
}
