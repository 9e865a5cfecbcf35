//! Life cycle of containers.

use super::connection::{CALL_TIMEOUT, poll, present};
use super::images::EngineImages;
use super::inventory::{self, Inventory, has_ended};
use super::requests::{self, ContainerRequest};
use crate::error::Doing;
use crate::{Container, ContainerConfig, ContainerState, Error, Result, Seccomp, signal};
use cri::pb;
use nix::sys::signal::{Signal, kill};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

pub(super) async fn create(
    inventory: &Inventory,
    images: &EngineImages,
    sandbox: &str,
    config: ContainerConfig,
) -> Result<String> {
    let (engine, sandbox) = (&inventory.engine, inventory.sandbox(sandbox)?);
    if !sandbox.ready {
        return Err(Error::Invalid(format!("sandbox {} is not ready", sandbox.id)));
    }
    let (info, mut effective) = (engine.info().await?, config.clone());
    let image = images.for_container(&mut effective).await?;
    let request = ContainerRequest {
        config: &effective,
        sandbox: &sandbox.config,
        image_user: &image.user,
        seccomp_file: write_seccomp_profile(inventory, &config.security.seccomp)?,
        info: &info,
    };
    let request = pb::CreateContainerRequest {
        pod_sandbox_id: sandbox.id.clone(),
        config: Some(request.build(inventory.owner())?),
        sandbox_config: Some(requests::sandbox(&sandbox.config, &info, inventory.owner())?),
    };
    if let Some(dir) = config.log_path.as_deref().map(stdx::file::parent) {
        fs::create_dir_all(dir).doing(|| format!("create {}", dir.display()))?;
    }
    let _creating = inventory.creation.read().await;
    let id = engine.call(engine.client.runtime().create_container(request)).await?.id;
    let container = Container {
        id: id.clone(),
        sandbox: sandbox.id,
        image: image.tags.first().unwrap_or(&config.image).clone(),
        image_id: image.status_id().to_owned(),
        state: ContainerState::Created,
        pid: None,
        created_at: crate::shim::now_nanos(),
        started_at: 0,
        user: Default::default(),
        config,
    };
    inventory.containers.put(&id, container)?;
    Ok(id)
}

/// The CRI takes a custom profile only as a file. Equal profiles share one.
fn write_seccomp_profile(inventory: &Inventory, seccomp: &Seccomp) -> Result<PathBuf> {
    let Seccomp::Profile(profile) = seccomp else { return Ok(PathBuf::new()) };
    let json = profile.to_string().into_bytes();
    let path = inventory::directory(&inventory.config)
        .join(format!("seccomp-{}", registry::digest(&json)));
    crate::image::replace_unsynced(&path, &json)?;
    Ok(path)
}

pub(super) async fn start(inventory: &Inventory, id: &str) -> Result<()> {
    let (engine, state) = (&inventory.engine, inventory.container(id)?.state);
    if state != ContainerState::Created {
        return Err(Error::State { id: id.into(), state: state.word(), wanted: "created" });
    }
    let started =
        engine.call(engine.client.runtime().start_container(pb::Id { id: id.into() })).await;
    // After a failure, the next poll gets the state.
    let _ = inventory.refresh(id).await;
    started.map(drop)
}

pub(super) async fn stop(
    inventory: &Inventory,
    id: &str,
    signal: Option<&str>,
    mut grace: Duration,
) -> Result<()> {
    let found = present(inventory.refresh(id).await)?;
    let Some(container) = found.filter(|one| !has_ended(one)) else { return Ok(()) };
    if container.state == ContainerState::Created {
        // An engine ignores the stop of such a container, which could still be started.
        inventory.delete_container(id).await?;
        inventory
            .record(&Container { state: ContainerState::Exited(inventory::killed()), ..container });
        return Ok(());
    }
    if !grace.is_zero()
        && send(&container, signal.unwrap_or(&container.config.stop_signal)).is_some()
    {
        present(wait_for_exit(inventory, id, grace).await)?;
        grace = Duration::ZERO;
    }
    let request =
        pb::StopContainerRequest { container_id: id.into(), timeout: requests::seconds(grace) };
    let (engine, timeout) = (&inventory.engine, CALL_TIMEOUT.saturating_add(grace));
    present(engine.call_within(timeout, engine.client.runtime().stop_container(request)).await)?;
    match present(wait_for_exit(inventory, id, CALL_TIMEOUT).await)? {
        Some(None) => Err(Error::Timeout("killing a container")),
        _ => Ok(()),
    }
}

/// Sends a signal to the main process, because `StopContainer` knows only the image's. `None` if that is not possible.
fn send(container: &Container, signal: &str) -> Option<()> {
    let (signal, pid) = (Signal::try_from(signal::parse(signal)?).ok()?, container.pid?);
    // The pid may have been reused, or be that of a virtual machine for the whole Pod.
    fs::read_to_string(format!("/proc/{pid}/cgroup"))
        .ok()
        .filter(|groups| groups.contains(&container.id))?;
    kill(nix::unistd::Pid::from_raw(pid), signal).ok()
}

/// Returns the container once it has ended; `None` after the timeout.
pub(super) async fn wait_for_exit(
    inventory: &Inventory,
    id: &str,
    timeout: Duration,
) -> Result<Option<Container>> {
    poll(timeout, || async { Ok(Some(inventory.refresh(id).await?).filter(has_ended)) }).await
}

pub(super) async fn remove(inventory: &Inventory, id: &str) -> Result<()> {
    let Some(container) = present(inventory.refresh(id).await)? else { return Ok(()) };
    if container.state == ContainerState::Running {
        return Err(Error::State { id: id.into(), state: "running", wanted: "stopped" });
    }
    inventory.delete_container(id).await?;
    inventory.containers.remove(id)
}
