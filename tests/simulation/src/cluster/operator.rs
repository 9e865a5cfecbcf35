//! Steps of an operator. Each advances the simulation until it is done, and fails if it never is.

use proto::etcdserverpb::DeleteRangeRequest;
use store::{Initial, Role};

use super::{Cluster, peer_urls};
use crate::clients::Endpoint;

/// Virtual time for a step, the faults that delay it included.
const STEP_TIMEOUT_MS: u64 = 20_000;
/// Virtual time between two attempts, or two expensive checks.
const RETRY_DELAY_MS: u64 = 50;
/// Virtual time for a member that must not run to exit.
const EXIT_TIMEOUT_MS: u64 = 5_000;
/// Size of an entry that fills a message to a follower.
const LARGE_ENTRY_BYTES: usize = 1 << 20;

/// Outcome of a step; the error describes what did not happen.
pub(super) type Step<T = ()> = Result<T, String>;

impl Cluster {
    pub(super) fn advance(&mut self, millis: u64) {
        (0..millis).for_each(|_| self.step());
    }

    /// Waits for a condition. Like a service manager, starts members that have exited.
    pub(super) fn wait(&mut self, what: &str, mut holds: impl FnMut(&mut Self) -> bool) -> Step {
        let end = self.now + STEP_TIMEOUT_MS;
        while !holds(self) {
            if self.now >= end {
                return Err(format!("timeout until {what}: {}", self.describe()));
            }
            if self.undo.is_empty() {
                self.restart_stopped();
            }
            self.step();
        }
        Ok(())
    }

    /// Waits until all members vote and are connected to each other. Returns the leader.
    pub(super) fn wait_healthy(&mut self) -> Step<usize> {
        let is_healthy = |store: store::Handle| {
            let status = store.status();
            let mut others = status.members.iter().filter(|other| other.id != status.id);
            let connected_ms =
                |id| store.consensus().connected_for(id).map(|for_| for_.as_millis());
            status.role != Role::Learner
                && others.all(|other| connected_ms(other.id) >= Some(RETRY_DELAY_MS.into()))
        };
        self.wait("the cluster is healthy", |cluster| {
            cluster.advance(RETRY_DELAY_MS);
            let mut members = cluster.expected_members().into_iter();
            cluster.has_recovered()
                && members.all(|at| cluster.members[at].handle().is_some_and(is_healthy))
                && !cluster.recorder.with(|evidence| evidence.is_joint())
        })?;
        self.leader().ok_or_else(|| "no leader".to_owned())
    }

    /// Sends a request to the leader until it reports success.
    fn request<F>(&mut self, what: &str, send: impl Fn(store::Handle) -> F) -> Step
    where
        F: Future<Output = bool> + Send + 'static,
    {
        self.wait(what, |cluster| {
            cluster.advance(RETRY_DELAY_MS);
            let leader = cluster.leader().and_then(|at| cluster.endpoints.get(at));
            let Some(Endpoint { runtime, store }) = leader else { return false };
            let sending = runtime.spawn(Box::pin(send(store)));
            cluster.wait(what, |_| sending.is_finished()).is_ok()
                && matches!(futures::FutureExt::now_or_never(sending), Some(Ok(true)))
        })?;
        self.log_event(what);
        Ok(())
    }

    /// Appends large entries without effect, so that a new member gets the log before them in a message of its own.
    pub(super) fn pad_log(&mut self) -> Step {
        let pad = |store: store::Handle| async move {
            let key = vec![b'~'; LARGE_ENTRY_BYTES].into();
            store.delete_range(DeleteRangeRequest { key, ..Default::default() }).await.is_ok()
        };
        (0..2).try_for_each(|_| self.request("the log is padded", pad))
    }

    /// Kills a member, which stays down until [`Self::start_again`].
    pub(super) fn take_down(&mut self, at: usize) {
        self.log_event(&format!("m{at} is taken down"));
        self.kill(at);
        self.disabled.insert(at);
    }

    pub(super) fn start_again(&mut self, at: usize) {
        self.log_event(&format!("m{at} starts"));
        self.disabled.remove(&at);
        self.start(at);
    }

    /// Removes the member with this address, if there is one.
    pub(super) fn remove_address(&mut self, at: usize) -> Step {
        self.request(&format!("m{at} is removed"), |store| async move {
            let Ok(members) = store.member_list(true).await else { return false };
            match members.iter().find(|member| member.peer_urls == peer_urls(at)) {
                Some(member) => store.member_remove(member.id).await.is_ok(),
                None => true,
            }
        })
    }

    /// Adds a member, and starts it on an empty disk.
    pub(super) fn join(&mut self, at: usize) -> Step {
        self.net.power_on(at);
        self.request(&format!("m{at} is added"), |store| async move {
            match store.member_add(peer_urls(at), false).await {
                Ok(_) => true,
                Err(_) => store.member_list(true).await.is_ok_and(|members| {
                    members.iter().any(|member| member.peer_urls == peer_urls(at))
                }),
            }
        })?;
        self.prepare(at, Initial::Existing);
        self.start_again(at);
        Ok(())
    }

    /// Starts members that must exit with this message.
    pub(super) fn expect_exit(&mut self, members: &[usize], message: &str) -> Step {
        members.iter().for_each(|at| self.start_again(*at));
        let end = self.now + EXIT_TIMEOUT_MS;
        while self.now < end && members.iter().any(|at| self.members[*at].is_running()) {
            self.step();
        }
        for at in members {
            let exit = self.exits.remove(at);
            if !exit.as_ref().is_some_and(|why| why.contains(message)) {
                return Err(format!("m{at} did not exit with {message:?}: {exit:?}"));
            }
            self.disabled.insert(*at);
        }
        Ok(())
    }
}
