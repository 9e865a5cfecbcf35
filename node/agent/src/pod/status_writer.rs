//! Writes a Pod's status to the API server. Only the newest status is written, changes in quick
//! succession are one patch, and a failed patch is retried.

use super::api_object;
use super::spec::{self, PodId};
use super::status::diff;
use client::{Client, Patch};
use k8s_openapi::api::core::v1::{Pod, PodStatus};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use stdx::Shutdown;
use stdx::backoff::Backoff;
use tokio::sync::watch;
use tracing::Instrument;

/// Time that a status which is likely to change again waits for the next one.
const BATCH_DELAY: Duration = Duration::from_millis(100);
const RETRY_DELAY: Duration = Duration::from_millis(100);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(5);

pub(crate) struct StatusWriter {
    client: Client,
    id: PodId,
    /// Whether the API object is only a mirror Pod, which has another uid and may be created anew.
    is_mirrored: bool,
    shutdown: Shutdown,
    state: watch::Sender<State>,
}

struct State {
    phase: Phase,
    /// Status at the API server, with the resource version that it is from.
    stored: (Option<u64>, PodStatus),
    /// Status that was written last. The API server may store it in another form, which is no
    /// reason to write it again.
    written: Option<PodStatus>,
    /// Uid of the object that was written last, to which alone the next patch applies.
    written_uid: Option<String>,
}

enum Phase {
    /// The API server has the newest status.
    Idle,
    /// A task writes this status. If it is not urgent, it waits for more changes.
    Writing { status: Box<PodStatus>, is_urgent: bool },
    /// The API object is gone.
    Stopped,
}

impl State {
    fn is_stored(&self, status: &PodStatus) -> bool {
        self.written.as_ref() == Some(status) || diff(&self.stored.1, status).is_none()
    }

    /// Updates the stored status from a version of the Pod.
    fn observe(&mut self, pod: &Pod) {
        let revision = spec::revision(pod);
        if revision > self.stored.0 {
            self.stored = (revision, pod.status.clone().unwrap_or_default());
        }
    }

    fn is_urgent(&self) -> bool {
        !matches!(self.phase, Phase::Writing { is_urgent: false, .. })
    }

    /// Returns the status to write with its patch; without a difference, nothing more is written.
    fn next_patch(&mut self) -> Option<(PodStatus, Value)> {
        let Phase::Writing { status, is_urgent } = &mut self.phase else { return None };
        *is_urgent = false;
        keep_transition_times(status, &self.stored.1);
        let status = PodStatus::clone(status);
        if self.written.as_ref() != Some(&status)
            && let Some(patch) = diff(&self.stored.1, &status)
        {
            return Some((status, patch));
        }
        self.phase = Phase::Idle;
        None
    }
}

/// Gives unchanged conditions their stored times. The worker takes them from its watch, which lags: two writes with
/// different times would bring each other back for ever.
fn keep_transition_times(status: &mut PodStatus, stored: &PodStatus) {
    for condition in status.conditions.iter_mut().flatten() {
        let mut known = stored.conditions.iter().flatten();
        let same = known.find(|old| old.type_ == condition.type_ && old.status == condition.status);
        if let Some(since) = same.and_then(|same| same.last_transition_time.clone()) {
            condition.last_transition_time = Some(since);
        }
    }
}

impl StatusWriter {
    pub(crate) fn new(client: Client, id: PodId, pod: &Pod, shutdown: Shutdown) -> Arc<Self> {
        let stored = (spec::revision(pod), pod.status.clone().unwrap_or_default());
        let state = State { phase: Phase::Idle, stored, written: None, written_uid: None };
        let is_mirrored = spec::is_static(pod);
        Arc::new(Self { client, id, is_mirrored, shutdown, state: watch::Sender::new(state) })
    }

    /// Updates the stored status from a version of the Pod.
    pub(crate) fn observe(&self, pod: &Pod) {
        self.state.send_modify(|state| state.observe(pod));
    }

    /// Forgets what the API server has, because the mirror Pod was created anew.
    pub(crate) fn reset(&self) {
        self.state.send_modify(|state| {
            state.stored = (None, PodStatus::default());
            state.written = None;
            state.written_uid = None;
        });
    }

    /// Writes a status in the background. One that is not urgent is likely to change again soon.
    pub(crate) fn write(self: &Arc<Self>, status: PodStatus, is_urgent: bool) {
        let mut starts = false;
        self.state.send_if_modified(|state| {
            if matches!(state.phase, Phase::Idle) && state.is_stored(&status) {
                return false;
            }
            match &mut state.phase {
                Phase::Stopped => return false,
                Phase::Idle => {
                    starts = true;
                    state.phase = Phase::Writing { status: Box::new(status), is_urgent };
                }
                Phase::Writing { status: newest, is_urgent: urgent } => {
                    **newest = status;
                    *urgent |= is_urgent;
                }
            }
            true
        });
        if starts {
            let (writer, shutdown) = (self.clone(), self.shutdown.clone());
            let task = async move {
                shutdown.guard(Box::pin(writer.run())).await;
            };
            stdx::task::spawn("pod-status", task.in_current_span());
        }
    }

    /// Drops the status that is not written yet.
    pub(crate) fn stop(&self) {
        self.state.send_modify(|state| state.phase = Phase::Stopped);
    }

    /// Waits until the newest status is written, or the API object is gone.
    pub(crate) async fn flushed(&self) {
        let mut state = self.state.subscribe();
        // Fails only without a sender, which is in `self`.
        let _ = state.wait_for(|state| !matches!(state.phase, Phase::Writing { .. })).await;
    }

    async fn run(self: Arc<Self>) {
        let mut state = self.state.subscribe();
        let mut backoff = Backoff::new(RETRY_DELAY, MAX_RETRY_DELAY);
        let mut failures = stdx::FailureLog::new(format!("status update of pod {}", self.id));
        loop {
            let _ = tokio::time::timeout(BATCH_DELAY, state.wait_for(State::is_urgent)).await;
            let (mut next, mut mirror_uid) = (None, None);
            self.state.send_modify(|state| {
                next = state.next_patch();
                mirror_uid = state.written_uid.clone().filter(|_| self.is_mirrored);
            });
            let Some((status, patch)) = next else { return };
            let mut patch = json!({"status": patch});
            let uid = if self.is_mirrored { mirror_uid.as_ref() } else { Some(&self.id.uid) };
            if let Some(uid) = uid {
                // Rejected if another Pod has the name now.
                patch["metadata"] = json!({"uid": uid});
            }
            let (namespace, name) = (&self.id.namespace, &self.id.name);
            let patched =
                self.client.patch_status::<Pod>(namespace, name, Patch::Strategic(patch)).await;
            let error = match patched {
                Ok(pod) => {
                    backoff.reset();
                    failures.succeeded();
                    if self.record_written(status, &pod) {
                        return;
                    }
                    continue;
                }
                Err(error) => error,
            };
            if mirror_uid.is_some() && (error.is_conflict() || error.is_invalid()) {
                // A new mirror Pod needs the whole status.
                self.reset();
                continue;
            }
            if self.is_object_gone(&error).await {
                self.state.send_modify(|state| state.phase = Phase::Stopped);
                return;
            }
            // The creation of a mirror Pod reports its own failures.
            if !error.is_not_found() {
                failures.failed(stdx::chain(&error));
            }
            if error.retryable() || error.is_not_found() {
                backoff.sleep().await;
            } else {
                tokio::time::sleep(MAX_RETRY_DELAY).await;
            }
        }
    }

    /// Records a successful patch; returns whether the newest status is written.
    fn record_written(&self, written: PodStatus, pod: &Pod) -> bool {
        let mut is_done = false;
        self.state.send_modify(|state| {
            is_done = !matches!(&state.phase, Phase::Writing { status, .. } if **status != written);
            if is_done {
                state.phase = Phase::Idle;
            }
            state.written = Some(written);
            state.written_uid.clone_from(&pod.metadata.uid);
            state.observe(pod);
        });
        is_done
    }

    /// Whether a patch has failed because the Pod's object is gone. A mirror Pod comes back.
    async fn is_object_gone(&self, error: &client::Error) -> bool {
        if self.is_mirrored {
            return false;
        }
        let may_be_replaced = error.is_conflict() || error.is_invalid();
        error.is_not_found()
            || may_be_replaced && matches!(api_object::find(&self.client, &self.id).await, Ok(None))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::api::Api;

    fn pod(uid: &str) -> Value {
        json!({"metadata": {"name": "web", "namespace": "default", "uid": uid}})
    }

    /// A writer for the Pod with a uid, at an API server that has the Pod `stored`.
    fn writer(api: &Api, uid: &str, stored: &str) -> Arc<StatusWriter> {
        api.put("pods", pod(stored));
        let pod: Pod = serde_json::from_value(pod(uid)).unwrap();
        StatusWriter::new(api.client(), spec::id(&pod), &pod, Shutdown::new())
    }

    fn phase(phase: &str) -> PodStatus {
        PodStatus { phase: Some(phase.into()), ..PodStatus::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn statuses_in_quick_succession_are_one_patch() {
        let api = Api::new();
        let writer = writer(&api, "u", "u");
        writer.write(phase("Pending"), false);
        writer.write(phase("Running"), false);
        writer.flushed().await;
        let stored = api.get("pods", "default", "web").unwrap();
        assert_eq!(stored["status"]["phase"], "Running");
        assert_eq!(stored["metadata"]["resourceVersion"], "2", "created and patched once");
    }

    #[tokio::test(start_paused = true)]
    async fn another_pod_of_the_same_name_gets_no_status() {
        let api = Api::new();
        let writer = writer(&api, "old", "new");
        writer.write(phase("Running"), true);
        writer.flushed().await;
        assert!(api.get("pods", "default", "web").unwrap()["status"].is_null());
    }

    #[tokio::test(start_paused = true)]
    async fn a_recreated_mirror_pod_gets_the_whole_status() {
        let api = Api::new();
        let mut writer = writer(&api, "hash", "first");
        Arc::get_mut(&mut writer).unwrap().is_mirrored = true;
        writer.write(phase("Running"), true);
        writer.flushed().await;
        api.put("pods", pod("second"));
        writer.write(PodStatus { message: Some("m".into()), ..phase("Running") }, true);
        writer.flushed().await;
        let stored = api.get("pods", "default", "web").unwrap();
        assert_eq!(stored["status"], json!({"phase": "Running", "message": "m"}));
    }

    #[tokio::test(start_paused = true)]
    async fn another_transition_time_alone_is_not_written() {
        let api = Api::new();
        let writer = writer(&api, "u", "u");
        for since in ["2026-01-01T00:00:01Z", "2026-01-01T00:00:02Z"] {
            let ready = json!({"type": "Ready", "status": "True", "lastTransitionTime": since});
            writer.write(serde_json::from_value(json!({"conditions": [ready]})).unwrap(), true);
            writer.flushed().await;
        }
        let stored = api.get("pods", "default", "web").unwrap();
        assert_eq!(stored["metadata"]["resourceVersion"], "2", "created and patched once");
    }
}
