//! Allocation of devices to containers.

use crate::claims::Claims;
use crate::pb::v1beta1::{Choice, Edits};
use crate::plugin::Plugin;
use crate::state::{Allocation, Count, Endpoint, HEALTHY, State};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, OnceLock};
use std::{io, path::PathBuf};
use tokio::{sync::Notify, time::Instant};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The Pod can't have its devices.
    #[error("{0}")]
    Refused(String),
    /// A later attempt may succeed.
    #[error("{0}")]
    Pending(String),
}

impl From<csi::Error> for Error {
    fn from(error: csi::Error) -> Self {
        match error.failure() {
            csi::Failure::Uncertain => Self::Pending(error.to_string()),
            _ => Self::Refused(error.to_string()),
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Pod {
    pub uid: String,
    pub namespace: String,
    pub name: String,
    /// Containers in the order of their start.
    pub containers: Vec<Container>,
    /// Whether its devices will be free soon.
    pub is_terminating: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Container {
    pub name: String,
    /// Whether it ends before the next one starts.
    pub is_init: bool,
    /// Limits of extended resources, with or without a plugin.
    pub limits: BTreeMap<String, usize>,
}

/// The Pods of the node.
pub trait Pods: Send + Sync {
    /// Pods that run or may run. Those that are only known by their containers have just a uid.
    fn list(&self) -> Vec<Pod>;
    /// Reports that the health of a Pod's devices may have changed.
    fn wake(&self, uid: &str);
}

pub struct Manager {
    pub claims: Claims,
    checkpoint: PathBuf,
    pub(crate) state: Mutex<State>,
    pub(crate) pods: OnceLock<Arc<dyn Pods>>,
    changed: Notify,
}

impl Manager {
    /// Reads the checkpoint. A damaged one must not stop the node's other Pods.
    pub fn open(checkpoint: PathBuf) -> Self {
        let read = std::fs::read(&checkpoint).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        let mut state: State = read.unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::error!(%error, file = %checkpoint.display(), "device allocations lost; drain the node");
            }
            State::default()
        });
        for resource in state.resources.values_mut() {
            resource.stopped_at = Some(Instant::now());
        }
        let claims = Claims::open(checkpoint.with_file_name("resource-claims.json"));
        Self {
            claims,
            checkpoint,
            state: Mutex::new(state),
            pods: OnceLock::new(),
            changed: Notify::new(),
        }
    }

    fn save(&self, state: &State) -> Result<(), Error> {
        let write = || stdx::file::replace(&self.checkpoint, &serde_json::to_vec(state)?, 0o600);
        stdx::task::in_place(write).map_err(|error| {
            Error::Pending(format!("write {}: {error}", self.checkpoint.display()))
        })
    }

    pub fn counts(&self) -> BTreeMap<String, Count> {
        self.state.lock().resources.iter().map(|(name, one)| (name.clone(), one.count())).collect()
    }

    /// Waits until [`Self::counts`] may have changed; for one caller.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Health of a container's devices, by resource and id.
    pub fn health(
        &self,
        uid: &str,
        container: &str,
    ) -> BTreeMap<String, BTreeMap<String, &'static str>> {
        let state = self.state.lock();
        let all = state.of_container(uid, container).into_iter().map(|one| {
            let health = |id: &str| match state.device(&one.resource, id) {
                Some(device) if device.health == HEALTHY => HEALTHY,
                Some(_) => "Unhealthy",
                None => "Unknown",
            };
            (one.resource.clone(), one.ids.iter().map(|id| (id.clone(), health(id))).collect())
        });
        all.collect()
    }

    /// Changes the connected plugins of a resource.
    pub(crate) fn update(&self, name: &str, change: impl FnOnce(&mut Vec<Endpoint>)) {
        let mut state = self.state.lock();
        let before = state.resources.get(name).map(|resource| resource.capacity);
        let resource = state.resources.entry(name.to_owned()).or_default();
        change(&mut resource.endpoints);
        resource.stopped_at = resource.endpoints.is_empty().then(Instant::now);
        if let Some(endpoint) = resource.endpoints.last() {
            resource.capacity = endpoint.devices.len();
            resource.needs_pre_start = endpoint.plugin.needs_pre_start();
        }
        if before != Some(resource.capacity)
            && let Err(error) = self.save(&state)
        {
            tracing::warn!(%error, resource = name, "device capacity not saved");
        }
        let uids: Vec<String> = state.pods.keys().cloned().collect();
        drop(state);
        self.changed.notify_one();
        if let Some(pods) = self.pods.get() {
            uids.iter().for_each(|uid| pods.wake(uid));
        }
    }

    fn plugin(&self, resource: &str) -> Result<Plugin, Error> {
        let state = self.state.lock();
        let endpoint = state.resources.get(resource).and_then(|one| one.endpoints.last());
        let absent =
            || Error::Pending(format!("the device plugin of {resource} is not registered"));
        endpoint.map(|one| one.plugin.clone()).ok_or_else(absent)
    }

    /// Allocates the devices that a Pod lacks. Resources that never had a plugin are skipped.
    pub async fn allocate(&self, pod: &Pod) -> Result<(), Error> {
        for container in &pod.containers {
            for (resource, &count) in &container.limits {
                let is_due = {
                    let state = self.state.lock();
                    let held = state.of_container(&pod.uid, &container.name);
                    state.resources.contains_key(resource)
                        && held.iter().all(|one| one.resource != *resource)
                };
                if is_due && count > 0 {
                    let allocation = self.reserve(&pod.uid, container, resource, count).await?;
                    self.edits(&pod.uid, &allocation).await?;
                }
            }
        }
        Ok(())
    }

    /// Frees the devices of Pods that have ended, and returns [`State::available`] if that is enough.
    fn candidates(
        &self,
        uid: &str,
        resource: &str,
        count: usize,
    ) -> Result<(Vec<String>, Vec<String>), Error> {
        // Listed under the lock, so that the list has the Pod of every allocation.
        let mut state = self.state.lock();
        let pods = self.pods.get().map(|pods| pods.list());
        if let Some(pods) = &pods {
            state.pods.retain(|owner, _| pods.iter().any(|pod| pod.uid == *owner));
        }
        let (reusable, free) = state.available(uid, resource);
        let available = reusable.len() + free.len();
        if available >= count {
            return Ok((reusable, free));
        }
        let text = format!(
            "requested number of devices unavailable for {resource}. Requested: {count}, Available: {available}"
        );
        let leaving = pods.iter().flatten().filter(|pod| pod.is_terminating);
        let is_coming = leaving
            .filter_map(|pod| state.pods.get(&pod.uid))
            .flatten()
            .any(|one| one.resource == resource);
        Err(if is_coming { Error::Pending(text) } else { Error::Refused(text) })
    }

    /// Chooses devices: those of init containers, then the plugin's favourites, then any.
    async fn reserve(
        &self,
        uid: &str,
        container: &Container,
        resource: &str,
        count: usize,
    ) -> Result<Allocation, Error> {
        loop {
            let plugin = self.plugin(resource)?;
            let (reusable, mut free) = self.candidates(uid, resource, count)?;
            if reusable.len() < count {
                let (available, must_include) =
                    ([&reusable[..], &free[..]].concat(), reusable.clone());
                let size = count.try_into().unwrap_or(i32::MAX);
                let preferred = plugin.preferred(Choice { available, must_include, size }).await?;
                let preferred: HashSet<String> = preferred.into_iter().collect();
                free.sort_by_key(|id| !preferred.contains(id));
            }
            let ids: Vec<String> = reusable.into_iter().chain(free).take(count).collect();
            let mut state = self.state.lock();
            let (reusable, free) = state.available(uid, resource);
            let left: HashSet<String> = reusable.into_iter().chain(free).collect();
            // Another Pod may have been faster.
            if ids.iter().all(|id| left.contains(id)) {
                let (is_init, container) = (container.is_init, container.name.clone());
                let allocation =
                    Allocation { container, resource: resource.into(), ids, is_init, edits: None };
                state.pods.entry(uid.into()).or_default().push(allocation.clone());
                return Ok(allocation);
            }
        }
    }

    /// The edits of an allocation, which is in the checkpoint by then.
    async fn edits(&self, uid: &str, allocation: &Allocation) -> Result<Edits, Error> {
        let Allocation { container, resource, ids, edits, .. } = allocation;
        if let Some(edits) = edits {
            return Ok(edits.clone());
        }
        let plugin = self.plugin(resource)?;
        let is_healthy = |id: &String| {
            self.state.lock().device(resource, id).is_some_and(|one| one.health == HEALTHY)
        };
        if !ids.iter().all(is_healthy) {
            let text = format!("previously allocated devices of {resource} are no longer healthy");
            return Err(Error::Pending(text));
        }
        let edits = plugin.allocate(ids.clone()).await?;
        let mut state = self.state.lock();
        self.save(&state)?;
        for one in state.pods.get_mut(uid).into_iter().flatten() {
            if one.container == *container && one.resource == *resource {
                one.edits = Some(edits.clone());
            }
        }
        Ok(edits)
    }

    /// Prepares the devices of a container for its start.
    pub async fn prepare(&self, pod: &Pod, container: &str) -> Result<Vec<Edits>, Error> {
        self.allocate(pod).await?;
        let allocations = self.state.lock().of_container(&pod.uid, container);
        let mut all = Vec::new();
        for one in allocations {
            all.push(self.edits(&pod.uid, &one).await?);
            let needs_call = self
                .state
                .lock()
                .resources
                .get(&one.resource)
                .is_some_and(|one| one.needs_pre_start);
            if needs_call {
                self.plugin(&one.resource)?.pre_start(one.ids).await?;
            }
        }
        Ok(all)
    }
}
