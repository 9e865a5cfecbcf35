//! A Pod's part in a graceful node shutdown.

use super::Worker;
use crate::node_shutdown::state::Progress;
use crate::pod::spec;
use crate::pod::worker_state::TerminationCause;
use crate::timestamps::seconds;
use std::time::Duration;

impl Worker {
    /// Stops the Pod within the period of its group. One that terminates already keeps its cause.
    pub(super) fn stop_for_shutdown(&mut self, period: Duration) {
        if self.state.termination.is_some() || !self.is_ending() {
            let grace = seconds(spec::grace_seconds(&self.pod)).min(period);
            self.terminate(TerminationCause::NodeShutdown, grace);
        }
    }

    /// Whether this is a static Pod that starts again after the shutdown. Its mirror Pod must not
    /// get the status of a failed Pod, parts of which would stay.
    pub(super) fn is_suspended(&self) -> bool {
        let cause = self.state.termination.as_ref().map(|termination| &termination.cause);
        cause == Some(&TerminationCause::NodeShutdown) && spec::is_static(&self.pod)
    }

    pub(super) fn resume_after_shutdown(&mut self) {
        if self.is_suspended() {
            self.state.termination = None;
            // Their tasks were aborted.
            self.state.pulls.clear();
            self.status_writer.reset();
        }
    }

    /// Tells a shutdown that the Pod is released, and later that its status is stored.
    pub(super) fn report_to_shutdown(&self) {
        if !self.ctx.node_shutdown.is_active() {
            return;
        }
        let (ctx, uid) = (self.ctx.clone(), self.handle.id.uid.clone());
        let writer = self.status_writer.clone();
        ctx.node_shutdown.record(&uid, Progress::Released);
        stdx::task::spawn("final-status", async move {
            ctx.shutdown.guard(Box::pin(writer.flushed())).await;
            ctx.node_shutdown.record(&uid, Progress::Reported);
        });
    }
}
