//! Tells users about groups and deadlines, once a second.
//!
//! A waiting gang may have many cycles in that time, and a thousand members. So its cycles write nothing, and this
//! task writes what differs.

use crate::{
    actions::{Actions, wanted_condition},
    backfill::planner,
    gang::{
        groups::Groups,
        status::{self, Update},
    },
    pod_info::PodInfo,
    state::State,
};
use client::{
    Patch,
    events::{self, Type::Warning},
    pod::condition_patch,
};
use futures::future::join_all;
use k8s_openapi::api::core::v1::{ObjectReference, Pod};
use serde_json::json;
use std::{collections::HashSet, sync::Arc, time::Duration};
use stdx::FailureLog;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(1);
const MAX_CONCURRENT_WRITES: usize = 16;
/// Length of a note that the API accepts, in bytes.
const MAX_NOTE_BYTES: usize = 1024;

/// Never returns.
pub(crate) async fn run(actions: Arc<Actions>) {
    let mut log = FailureLog::new("writing the status of a PodGroup or of its Pods");
    loop {
        tokio::time::sleep(INTERVAL).await;
        let updates = {
            let mut state = actions.shared.state.lock();
            warn_of_deadlines(&actions, &mut state);
            status::updates(&mut state.cluster)
        };
        actions.shared.changed.notify_one();
        for chunk in updates.chunks(MAX_CONCURRENT_WRITES) {
            let results = join_all(chunk.iter().map(|update| write(&actions, update))).await;
            for (update, result) in chunk.iter().zip(results) {
                // After a conflict or a deletion, the informer brings a change.
                let result = result.or_else(|error| {
                    if error.is_conflict() || error.is_not_found() { Ok(()) } else { Err(error) }
                });
                log.record(&result);
                let (Update::Group { sample: pod, .. } | Update::Member { pod, .. }) = update;
                if let (Err(_), Some(key)) = (result, &pod.group) {
                    actions.shared.state.lock().cluster.data.get_mut::<Groups>().touch(key);
                }
            }
        }
    }
}

/// The event goes to the Pod or PodGroup, and to its Job.
fn warn_of_deadlines(actions: &Actions, state: &mut State) {
    let mut warned = HashSet::new();
    for (info, note) in
        planner::check_deadlines(&mut state.cluster, &mut state.queue, Instant::now())
    {
        let group =
            Groups::of(&state.cluster.data, &info).and_then(|group| group.object.as_deref());
        let own = group
            .filter(|_| info.is_stand_in())
            .map_or_else(|| events::reference(&*info.pod), events::reference);
        let job = info
            .controller()
            .filter(|owner| owner.kind == "Job" && warned.insert(owner.uid.clone()));
        let job = job.map(|job| ObjectReference {
            api_version: Some(job.api_version.clone()),
            kind: Some(job.kind.clone()),
            namespace: Some(info.namespace.clone()),
            name: Some(job.name.clone()),
            uid: Some(job.uid.clone()),
            ..ObjectReference::default()
        });
        for object in job.into_iter().chain([own]) {
            warn(actions, &info, object, "DeadlineAtRisk", &note);
        }
    }
}

fn warn(actions: &Actions, pod: &PodInfo, object: ObjectReference, reason: &str, note: &str) {
    let note = &note[..note.floor_char_boundary(MAX_NOTE_BYTES)];
    actions.recorder(pod).event(object, Warning, reason, note, "Scheduling");
}

async fn write(actions: &Actions, update: &Update) -> Result<(), client::Error> {
    match update {
        Update::Group { object, sample, warnings } => {
            actions.client.update_status(&**object).await?;
            for one in warnings {
                warn(actions, sample, events::reference(&**object), &one.reason, &one.message);
            }
        }
        Update::Member { pod, message, nominated } => {
            let condition = wanted_condition(&pod.pod, message);
            let is_news = condition.is_some();
            // A write would make the transaction of a gang that has just been placed start again.
            if (!is_news && pod.nominated_node() == nominated.as_deref())
                || actions.shared.state.lock().cluster.cache.is_placed(&pod.uid)
            {
                return Ok(());
            }
            let mut status =
                condition.map(|condition| condition_patch(&pod.pod, condition)).unwrap_or_default();
            status.insert("nominatedNodeName".into(), json!(nominated));
            let patch = json!({"metadata": {"resourceVersion": pod.pod.metadata.resource_version}, "status": status});
            actions
                .client
                .patch_status::<Pod>(&pod.namespace, &pod.name, Patch::Strategic(patch))
                .await?;
            if is_news {
                warn(actions, pod, events::reference(&*pod.pod), "FailedScheduling", message);
            }
        }
    }
    Ok(())
}
