//! The life cycle of a Pod's containers.

use super::api::{model, running_pid};
use super::{Node, accounts, images, logs, monitor, node_image, spec};
use crate::engine::blocking;
use crate::oci::{CREATE_FAILED_EXIT_CODE, users};
use crate::shim::now_nanos;
use crate::{
    Container, ContainerConfig, ContainerState, DiskUsage, Error, Exit, Resources, Result, Sandbox,
    disk_usage, signal,
};
use bollard::query_parameters::{InspectContainerOptionsBuilder, KillContainerOptionsBuilder};
use nix::libc::{SIGKILL, SIGTERM};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Time for a process to exit after SIGKILL.
const KILL_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn create(
    node: &Node,
    sandbox: &Sandbox,
    mut config: ContainerConfig,
) -> Result<String> {
    let api = node.engine.api().await?;
    let record = images::inspect(node, config.image_id.as_ref().unwrap_or(&config.image)).await?;
    let record = record.ok_or_else(|| Error::NotFound(format!("image {:?}", config.image)))?;
    let own = match node_image::has_id(node, &record.image.id) {
        true => Some(node_image::prepare(node).await?),
        false => None,
    };
    let root = match own {
        Some(own) => own.layer.clone(),
        None => accounts::fetch(node, &record.image.id).await?,
    };
    let user = users::resolve(&root, &record.config.user, &config.security.run_as)?;
    if let Some(target) = &config.pid_target {
        node.container_in(target, &ContainerState::Running)?;
    }
    if config.stop_signal.is_empty() {
        config.stop_signal = record.config.stop_signal.clone().unwrap_or_else(|| "SIGTERM".into());
    }
    let mut container = Container {
        id: String::new(),
        sandbox: sandbox.id.clone(),
        image: record.image.tags.first().unwrap_or(&config.image).clone(),
        image_id: record.image.status_id().to_owned(),
        state: ContainerState::Created,
        pid: None,
        created_at: now_nanos(),
        started_at: 0,
        user: (user.uid, user.gid, user.groups),
        config,
    };
    let cgroup = api.cgroups.name(&sandbox.config);
    let input = spec::Input {
        node: &node.config,
        sandbox,
        cgroup: &cgroup,
        image: &record,
        node_image: own,
        version: api.version,
    };
    let body = input.build(&container)?;
    logs::writer(node, &container)?;
    let id = node
        .engine
        .create(&[&container.config.name, &sandbox.config.name, &sandbox.config.namespace], body)
        .await?;
    container.id.clone_from(&id);
    if let Err(error) = node.containers.put(&id, container) {
        return node.engine.remove(&id).await.and(Err(error));
    }
    Ok(id)
}

/// Starts a container. An error of the OCI runtime is also recorded as its exit.
pub(super) async fn start(node: &Arc<Node>, id: &str) -> Result<()> {
    let container = node.container_in(id, &ContainerState::Created)?;
    let started = node.engine.start(id).await;
    if let Err(Error::Oci { message, .. }) = &started {
        let exit = Exit {
            code: CREATE_FAILED_EXIT_CODE,
            finished_at: now_nanos(),
            message: message.clone(),
            ..Exit::default()
        };
        monitor::record_exit(node, id, exit);
        return started;
    }
    let state = node.engine.state(id).await;
    if let Ok(Some(state)) = &state {
        monitor::record_start(node, id, state);
    }
    // Without a response the container may be running all the same.
    monitor::watch(node, container);
    started.and(state.map(drop))
}

pub(super) async fn stop(
    node: &Node,
    id: &str,
    signal: Option<&str>,
    grace: Duration,
) -> Result<()> {
    let Some(container) = node.containers.get(id).filter(|one| !monitor::has_exited(one)) else {
        return Ok(());
    };
    if container.state == ContainerState::Created {
        // The removal also ends a start that is under way.
        node.engine.remove(id).await?;
        monitor::record_exit(
            node,
            id,
            Exit { code: 128 + SIGKILL, finished_at: now_nanos(), ..Exit::default() },
        );
        return Ok(());
    }
    if !grace.is_zero() {
        kill(
            node,
            id,
            signal::parse(signal.unwrap_or(&container.config.stop_signal)).unwrap_or(SIGTERM),
        )
        .await?;
        if timeout(grace, monitor::exit_code(node, id)).await.is_ok() {
            return Ok(());
        }
    }
    kill(node, id, SIGKILL).await?;
    let exited = timeout(KILL_TIMEOUT, monitor::exit_code(node, id)).await;
    exited.map(drop).map_err(|_| Error::Timeout("killing the container"))
}

async fn kill(node: &Node, id: &str, signal: i32) -> Result<()> {
    let options = KillContainerOptionsBuilder::new().signal(&signal.to_string()).build();
    let sent = node
        .engine
        .call("kill", |docker| async move { docker.kill_container(id, Some(options)).await })
        .await;
    if sent.is_err() && node.engine.state(id).await?.as_ref().and_then(running_pid).is_none() {
        return Ok(());
    }
    sent
}

pub(super) async fn remove(node: &Node, id: &str) -> Result<()> {
    if node.containers.get(id).is_none() {
        return Ok(());
    }
    stop(node, id, None, Duration::ZERO).await?;
    node.engine.remove(id).await?;
    let _ = std::fs::remove_file(logs::cursor_path(node, id));
    node.containers.remove(id)
}

pub(super) async fn update(node: &Node, id: &str, resources: &Resources) -> Result<()> {
    node.container(id)?;
    let body = model(spec::limits(resources))?;
    node.engine
        .call("update", |docker| async move { docker.update_container(id, *body).await })
        .await?;
    node.containers.update(id, |container| container.config.resources = resources.clone())
}

pub(super) async fn writable_layer_usage(node: &Node, id: &str) -> Result<DiskUsage> {
    node.container(id)?;
    let inspect = |size| {
        let options = InspectContainerOptionsBuilder::new().size(size).build();
        node.engine.call("inspect", move |docker| async move {
            let found = docker.inspect_container(id, Some(options)).await?;
            Ok((
                found.graph_driver.and_then(|mut driver| driver.data.remove("UpperDir")),
                found.size_rw,
            ))
        })
    };
    if let Some(dir) = inspect(false).await?.0 {
        return blocking(move || Ok(disk_usage::measure(dir.as_ref()))).await;
    }
    // Other storage drivers than overlay2 report only bytes.
    Ok(DiskUsage { bytes: inspect(true).await?.1.unwrap_or(0).max(0).unsigned_abs(), inodes: 0 })
}
