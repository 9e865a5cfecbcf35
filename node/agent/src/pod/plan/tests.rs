//! Plans for Pods in many states.

use super::*;
use crate::pod::worker_state::{ProbeResults, TerminationCause};
use crate::testing::pod::{PodFixture, TIMESTAMP, exited, one_container};
use runtime::ContainerState::Running;
use runtime::Exit;
use serde_json::{Value, json};

const GRACE: Duration = Duration::from_secs(30);

impl PodFixture {
    /// The steps of the plan, in short; none when there is nothing to do.
    fn steps(&self) -> Vec<String> {
        match plan(self.view()) {
            Plan::Steps(steps) => steps.into_iter().map(short).collect(),
            Plan::Wait(_) | Plan::Finished => Vec::new(),
        }
    }

    /// Seconds until the next plan without an event.
    fn wait_seconds(&self) -> Option<u64> {
        match plan(self.view()) {
            Plan::Wait(at) => at.map(|at| at.duration_since(self.now).as_secs()),
            Plan::Steps(_) | Plan::Finished => None,
        }
    }
}

fn short(step: Step) -> String {
    match step {
        Step::CreateSandbox { attempt } => format!("create sandbox {attempt}"),
        Step::StopSandbox { id } => format!("stop sandbox {id}"),
        Step::RemoveSandbox { id } => format!("remove sandbox {id}"),
        Step::StartContainer { name, attempt, .. } => format!("start {name} {attempt}"),
        Step::StopContainer { id, reason, .. } => format!("stop {id} {reason:?}"),
        Step::RunPreStopHook { id, .. } => format!("hook {id}"),
        Step::RemoveContainer { id } => format!("remove {id}"),
        Step::ActuateResources => "actuate".into(),
        Step::Release => "release".into(),
    }
}

/// Two containers after an init container and a sidecar.
fn with_init_containers() -> Value {
    json!({
        "initContainers": [
            {"name": "init", "image": "i"},
            {"name": "side", "image": "i", "restartPolicy": "Always"},
        ],
        "containers": [{"name": "a", "image": "i"}, {"name": "b", "image": "i"}],
    })
}

/// A Pod whose container `a` runs.
fn running() -> PodFixture {
    PodFixture::new(one_container("Always")).with_sandbox().with("a", 0, Running)
}

#[test]
fn a_new_pod_gets_its_sandbox_first() {
    assert_eq!(PodFixture::new(with_init_containers()).steps(), ["create sandbox 0"]);
}

#[test]
fn init_containers_run_one_by_one_before_the_others() {
    let pod = || PodFixture::new(with_init_containers()).with_sandbox();
    assert_eq!(pod().steps(), ["start init 0"]);
    assert_eq!(pod().with("init", 0, Running).steps(), [""; 0]);
    let initialized = || pod().with("init", 0, exited(0));
    assert_eq!(initialized().steps(), ["start side 0"]);
    assert_eq!(initialized().with("side", 0, Running).steps(), ["start a 0", "start b 0"]);
}

#[test]
fn a_failed_init_container_restarts() {
    let pod = PodFixture::new(with_init_containers()).with_sandbox().with("init", 0, exited(1));
    assert_eq!(pod.steps(), ["start init 1"]);
}

#[test]
fn a_failed_init_container_fails_a_pod_that_never_restarts() {
    let mut spec = with_init_containers();
    spec["restartPolicy"] = "Never".into();
    let pod = PodFixture::new(spec).with_sandbox().with("init", 0, exited(1));
    assert_eq!(pod.steps(), ["release"]);
    assert_eq!(outcome(pod.view()), Some(Outcome::Failed));
}

#[test]
fn exited_containers_restart_by_their_policy() {
    let steps = |policy: &str, code: i32| {
        PodFixture::new(one_container(policy)).with_sandbox().with("a", 3, exited(code)).steps()
    };
    assert_eq!(steps("Always", 0), ["start a 4"]);
    assert_eq!(steps("OnFailure", 1), ["start a 4"]);
    assert_eq!(steps("OnFailure", 0), ["release"]);
    assert_eq!(steps("Never", 1), ["release"]);
}

#[test]
fn a_crashing_container_restarts_after_its_backoff() {
    let mut pod = PodFixture::new(one_container("Always")).with_sandbox().with("a", 1, exited(1));
    pod.state.increase_backoff("a", pod.now);
    assert_eq!((pod.steps(), pod.wait_seconds()), (Vec::new(), Some(10)));
    pod.state.increase_backoff("a", pod.now);
    assert_eq!(pod.wait_seconds(), Some(20));
}

#[test]
fn a_change_of_the_wall_clock_does_not_change_the_backoff() {
    for offset in [-3600, 3600] {
        let finished_at = (TIMESTAMP + offset) * 1_000_000_000;
        let exit = Exit { code: 1, finished_at, ..Exit::default() };
        let mut pod = PodFixture::new(one_container("Always")).with_sandbox().with(
            "a",
            1,
            ContainerState::Exited(exit),
        );
        pod.state.increase_backoff("a", pod.now);
        assert_eq!((pod.steps(), pod.wait_seconds()), (Vec::new(), Some(10)));
    }
}

#[test]
fn a_container_that_fails_its_liveness_probe_is_stopped_once() {
    let mut pod = running();
    assert_eq!(pod.steps(), [""; 0]);
    let results = ProbeResults { liveness: Some(false), ..ProbeResults::default() };
    pod.state.probes.insert("a-0".into(), results);
    assert_eq!(pod.steps(), ["stop a-0 LivenessProbeFailed"]);
    pod.state.stopping.insert("a-0".into(), pod.now + GRACE);
    assert_eq!(pod.steps(), [""; 0]);
}

#[test]
fn a_changed_image_replaces_the_container() {
    let mut pod = running();
    let labels = &mut pod.runtime_pod.containers[0].config.labels;
    labels.insert(crate::labels::CONTAINER_IMAGE.into(), "old".into());
    assert_eq!(pod.steps(), ["stop a-0 ImageChanged"]);
}

/// A Pod whose container has 32 MiB and was allocated 48 MiB.
fn resized(restart_policy: &str) -> PodFixture {
    let policy = json!([{"resourceName": "memory", "restartPolicy": restart_policy}]);
    let resources = json!({"limits": {"memory": "48Mi"}});
    let container =
        json!({"name": "a", "image": "i", "resources": resources, "resizePolicy": policy});
    let spec = json!({"containers": [container]});
    let mut pod = PodFixture::new(spec).with_sandbox().with("a", 0, Running);
    let actuated = serde_json::from_value(json!({"limits": {"memory": "32Mi"}})).unwrap();
    pod.state.resize.actuated.insert("a".into(), Some(actuated));
    pod
}

#[test]
fn allocated_resources_are_actuated_or_restart_the_container() {
    assert_eq!(resized("NotRequired").steps(), ["actuate"]);
    assert_eq!(resized("RestartContainer").steps(), ["stop a-0 Resized"]);
}

#[test]
fn a_failed_resize_is_retried_later() {
    let mut pod = resized("NotRequired");
    pod.state.resize.failure = Some(("failed".into(), pod.now + Duration::from_secs(10)));
    assert_eq!((pod.steps(), pod.wait_seconds()), (Vec::new(), Some(10)));
}

#[test]
fn a_deleted_pod_stops_containers_before_sidecars_and_then_releases_its_resources() {
    let pod = || PodFixture::new(with_init_containers()).with_sandbox().with("init", 0, exited(0));
    let steps = |pod: PodFixture| pod.terminating(TerminationCause::Deleted, GRACE).steps();
    let all = pod().with("side", 0, Running).with("a", 0, Running).with("b", 0, exited(0));
    assert_eq!(steps(all), ["stop a-0 PodTerminates"]);
    let sidecar = pod().with("side", 0, Running).with("a", 0, exited(0));
    assert_eq!(steps(sidecar), ["stop side-0 PodTerminates"]);
    let none = pod().with("side", 0, exited(0)).with("a", 0, exited(143));
    assert_eq!(steps(none), ["release"]);
}

#[test]
fn a_shorter_grace_period_stops_a_container_sooner() {
    let mut pod = running().terminating(TerminationCause::Deleted, GRACE);
    pod.state.stopping.insert("a-0".into(), pod.now + GRACE);
    assert_eq!(pod.steps(), [""; 0]);
    let pod = pod.terminating(TerminationCause::Deleted, Duration::ZERO);
    assert_eq!(pod.steps(), ["stop a-0 PodTerminates"]);
}

#[test]
fn a_sandbox_that_is_not_ready_is_replaced() {
    let mut pod = PodFixture::new(one_container("Always")).with_sandbox().with(
        "a",
        0,
        ContainerState::Unknown,
    );
    pod.runtime_pod.sandbox.as_mut().unwrap().ready = false;
    assert_eq!(pod.steps(), ["stop sandbox s", "create sandbox 1"]);
}

#[test]
fn a_container_that_was_created_but_not_started_is_created_anew() {
    let pod = PodFixture::new(one_container("Always")).with_sandbox().with(
        "a",
        2,
        ContainerState::Created,
    );
    assert_eq!(pod.steps(), ["remove a-2", "start a 2"]);
}

#[test]
fn only_the_last_two_instances_of_a_container_are_kept() {
    let pod = PodFixture::new(one_container("Always"))
        .with_sandbox()
        .with("a", 0, exited(1))
        .with("a", 1, exited(1))
        .with("a", 2, Running);
    assert_eq!(pod.steps(), ["remove a-0"]);
}

#[test]
fn a_container_starts_after_the_post_start_hook_of_the_one_before_it() {
    let spec = json!({"containers": [{"name": "a", "image": "i"}, {"name": "b", "image": "i"}]});
    let mut pod = PodFixture::new(spec).with_sandbox().with("a", 0, Running);
    pod.state.post_start_hooks.insert("a-0".into());
    assert_eq!(pod.steps(), [""; 0]);
    pod.state.post_start_hooks.clear();
    assert_eq!(pod.steps(), ["start b 0"]);
}

#[test]
fn ephemeral_containers_start_while_the_pod_initializes() {
    let mut spec = with_init_containers();
    spec["ephemeralContainers"] = json!([{"name": "debug", "image": "i"}]);
    assert_eq!(
        PodFixture::new(spec).with_sandbox().with("init", 0, Running).steps(),
        ["start debug 0"]
    );
}

#[test]
fn a_completed_container_does_not_run_again_in_a_new_sandbox() {
    let spec = json!({"restartPolicy": "OnFailure", "containers": [{"name": "a"}, {"name": "b"}]});
    let mut pod =
        PodFixture::new(spec).with_sandbox().with("a", 0, exited(0)).with("b", 0, exited(137));
    let old = runtime::Sandbox { id: "old".into(), ..pod.runtime_pod.sandbox.clone().unwrap() };
    for container in &mut pod.runtime_pod.containers {
        container.sandbox.clone_from(&old.id);
    }
    pod.runtime_pod.old_sandboxes.push(old);
    assert_eq!(pod.steps(), ["start b 1"]);
    assert_eq!(pod.with("b", 1, Running).steps(), [""; 0]);
}

#[test]
fn the_pre_stop_hook_of_a_sidecar_begins_at_once_and_ends_before_its_stop() {
    let mut spec = with_init_containers();
    spec["initContainers"][1]["lifecycle"] = json!({"preStop": {"sleep": {"seconds": 5}}});
    let pod = PodFixture::new(spec).with_sandbox().with("side", 0, Running).with("a", 0, Running);
    let mut pod = pod.terminating(TerminationCause::Deleted, GRACE);
    assert_eq!(pod.steps(), ["hook side-0", "stop a-0 PodTerminates"]);
    pod.runtime_pod.containers[1].state = exited(0);
    pod.state.pre_stop_hooks.insert("side-0".into(), false);
    assert_eq!(pod.wait_seconds(), Some(30));
    pod.state.pre_stop_hooks.insert("side-0".into(), true);
    assert_eq!(pod.steps(), ["stop side-0 PodTerminates"]);
}
