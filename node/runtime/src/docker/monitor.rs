//! Keeps the records of containers equal to the engine's state, across restarts of agent and engine.

use super::api::running_pid;
use super::{Node, logs};
use crate::shim::now_nanos;
use crate::{Container, ContainerState, Error, Event, Exit, Result};
use futures::StreamExt;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use stdx::FailureLog;

const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Exit code of a container that has vanished, as in the kubelet's `ContainerStatusUnknown`.
const LOST_EXIT_CODE: i32 = 137;

/// Takes over the containers of an earlier run.
pub(super) async fn restore(node: &Arc<Node>) -> Result<()> {
    for container in node.engine.list().await? {
        let Some(id) = container.id.as_ref().filter(|_| node.engine.is_own(&container)) else {
            continue;
        };
        // The agent has ended between the creation and the record.
        if !node.containers.exists(id)
            && !node.sandboxes.exists(id)
            && let Err(error) = node.engine.remove(id).await
        {
            tracing::warn!(
                container = id,
                error = stdx::chain(&error),
                "incomplete container not removed"
            );
        }
    }
    for id in
        node.sandboxes.select(|record| record.sandbox.ready.then(|| record.sandbox.id.clone()))
    {
        if !node.ready_marker(&id).exists() {
            warn_unless_saved(
                &id,
                node.sandboxes.update(&id, |record| record.sandbox.ready = false),
            );
        }
    }
    let mut running = Vec::new();
    for container in node.containers.all().into_iter().filter(|one| !has_exited(one)) {
        if refresh(node, &container).await? {
            running.push(container);
        }
    }
    running.into_iter().for_each(|container| watch(node, container));
    Ok(())
}

pub(super) fn has_exited(container: &Container) -> bool {
    matches!(container.state, ContainerState::Exited(_) | ContainerState::Unknown)
}

/// Follows a started container until its exit.
pub(super) fn watch(node: &Arc<Node>, container: Container) {
    let node = node.clone();
    stdx::task::spawn("docker-container", async move {
        node.closed.run_until_cancelled(Box::pin(until_recorded_exit(&node, &container))).await;
    });
}

async fn until_recorded_exit(node: &Node, container: &Container) {
    let id = container.id.as_str();
    let mut failures = FailureLog::new(format!("inspection of container {id}"));
    loop {
        // Whatever ends the wait, the state tells what has happened.
        let waited = node.engine.call("wait", |docker| async move {
            docker.wait_container(id, None).boxed().next().await;
            Ok(())
        });
        tokio::select! {
            _ = waited => {}
            never = follow_log(node, container) => match never {},
        }
        match refresh(node, container).await {
            Ok(false) => return,
            // The node's condition reports an absent engine.
            Err(Error::Unavailable { .. }) => {}
            other => failures.record(&other),
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn follow_log(node: &Node, container: &Container) -> Infallible {
    let mut failures = FailureLog::new(format!("log of container {}", container.id));
    loop {
        match logs::follow(node, container).await {
            Err(Error::Unavailable { .. }) => {}
            other => failures.record(&other),
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Records the engine's state of a container and returns whether it runs. Its log is complete before its exit is known.
async fn refresh(node: &Node, container: &Container) -> Result<bool> {
    let id = &container.id;
    let Some(state) = node.engine.state(id).await? else {
        record_exit(
            node,
            id,
            Exit { code: LOST_EXIT_CODE, finished_at: now_nanos(), ..Exit::default() },
        );
        return Ok(false);
    };
    let has_started = record_start(node, id, &state);
    if !has_started || running_pid(&state).is_some() {
        return Ok(has_started);
    }
    let copied = logs::catch_up(node, container).await;
    // The end of the engine looks like the end of the log.
    node.engine.ping().await?;
    if let Err(error) = copied {
        tracing::warn!(
            container = id,
            error = stdx::chain(&error),
            "log of a container is incomplete"
        );
    }
    let exit = Exit {
        code: state.exit_code.and_then(|code| code.try_into().ok()).unwrap_or(LOST_EXIT_CODE),
        oom_killed: state.oom_killed == Some(true),
        finished_at: nanos(state.finished_at.as_deref()).unwrap_or_else(now_nanos),
        ..Exit::default()
    };
    record_exit(node, id, exit);
    Ok(false)
}

/// Converts a time of the engine, which has the year 1 for none.
fn nanos(time: Option<&str>) -> Option<i64> {
    time?.parse::<jiff::Timestamp>().ok()?.as_nanosecond().try_into().ok()
}

/// Records the process of a container, and returns whether it has ever had one.
pub(super) fn record_start(node: &Node, id: &str, state: &bollard::models::ContainerState) -> bool {
    let Some(started_at) = nanos(state.started_at.as_deref()) else { return false };
    let saved = node.containers.update(id, |container| {
        (container.started_at, container.pid) = (started_at, running_pid(state));
        if container.state != ContainerState::Running {
            container.state = ContainerState::Running;
            let _ = node
                .events
                .send(Event::Started { id: id.into(), sandbox: container.sandbox.clone() });
        }
    });
    warn_unless_saved(id, saved);
    true
}

pub(super) fn record_exit(node: &Node, id: &str, exit: Exit) {
    let saved = node.containers.update(id, |container| {
        (container.state, container.pid) = (ContainerState::Exited(exit.clone()), None);
        let _ = node.events.send(Event::Exited {
            id: id.into(),
            sandbox: container.sandbox.clone(),
            exit,
        });
    });
    warn_unless_saved(id, saved);
}

/// A full disk must not keep Pods from ending. The next run reads the state from the engine.
pub(super) fn warn_unless_saved(id: &str, saved: Result<()>) {
    if let Err(error) = saved {
        tracing::warn!(
            container = id,
            error = stdx::chain(&error),
            "state of a container not saved"
        );
    }
}

/// Waits for the exit of a container and returns its code.
pub(super) async fn exit_code(node: &Node, id: &str) -> i32 {
    let mut events = node.events.subscribe();
    loop {
        match node.containers.get(id).map(|container| container.state) {
            Some(ContainerState::Exited(exit)) => return exit.code,
            Some(ContainerState::Unknown) | None => return LOST_EXIT_CODE,
            Some(_) => drop(events.recv().await),
        }
    }
}
