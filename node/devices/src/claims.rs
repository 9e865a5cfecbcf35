//! ResourceClaims that are prepared on this node: upstream's `pkg/kubelet/cm/dra`.
//!
//! Drivers prepare a claim for its first Pod, and unprepare it after its last. The checkpoint has a claim from before
//! the first of these calls until after the last, so a crash may repeat a call, which drivers allow, but never loses one.

use crate::{drivers::Drivers, pb::dra as pb};
use csi::registration::Plugin;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::{io, path::PathBuf, sync::Arc};
use stdx::Shutdown;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Claim {
    pub namespace: String,
    pub name: String,
    pub uid: String,
    /// Drivers of its allocated devices.
    pub drivers: BTreeSet<String>,
}

/// A container's reference to a claim.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Reference {
    pub container: String,
    /// Name of the claim within the Pod.
    pub name: String,
    /// `None` for all requests.
    pub request: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Device {
    pub driver: String,
    pub pool: String,
    pub name: String,
    pub share_id: Option<String>,
    pub cdi_ids: Vec<String>,
    /// Requests or subrequests that it serves; empty for all.
    requests: Vec<String>,
}

/// The devices behind a reference.
pub struct Granted {
    pub claim: Claim,
    pub reference: Reference,
    pub devices: Vec<Device>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Held {
    claim: Claim,
    /// By the uid of the Pod.
    pods: BTreeMap<String, Vec<Reference>>,
    /// `None` until all drivers have responded once.
    devices: Option<Vec<Device>>,
    /// Not saved, because a reboot undoes the work of drivers.
    #[serde(skip)]
    is_prepared: bool,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct State {
    /// By `NAMESPACE/NAME`.
    claims: BTreeMap<String, Held>,
    /// Drivers that may have ResourceSlices for this node.
    publishers: BTreeSet<String>,
}

pub struct Claims {
    pub drivers: Drivers,
    checkpoint: PathBuf,
    state: Mutex<State>,
    /// Calls for one claim take turns.
    turns: Mutex<HashMap<String, Arc<tokio::sync::Mutex<()>>>>,
}

impl Claim {
    fn message(&self) -> pb::Claim {
        let Self { namespace, name, uid, .. } = self.clone();
        pb::Claim { namespace, uid, name }
    }

    /// Checks a driver's result, which is `None` if its response lacks the claim.
    fn check(&self, method: &str, error: Option<&str>) -> Result<(), String> {
        match error {
            Some("") => Ok(()),
            Some(error) => Err(format!("{method} failed for ResourceClaim {}: {error}", self.name)),
            None => Err(format!("{method} skipped ResourceClaim {}", self.name)),
        }
    }
}

impl Device {
    fn serves(&self, request: Option<&str>) -> bool {
        request.is_none()
            || self.requests.is_empty()
            || self.requests.iter().any(|one| one.split('/').next() == request)
    }
}

impl Claims {
    /// Reads the checkpoint. A damaged one must not stop the node's other Pods.
    pub(crate) fn open(checkpoint: PathBuf) -> Self {
        let read = std::fs::read(&checkpoint).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        let state = read.unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::error!(%error, file = %checkpoint.display(), "prepared claims lost; drain the node");
            }
            State::default()
        });
        Self {
            drivers: Drivers::default(),
            checkpoint,
            state: Mutex::new(state),
            turns: Mutex::default(),
        }
    }

    /// Changes the state, if the result can be saved.
    fn change(&self, change: impl FnOnce(&mut State)) -> Result<(), String> {
        let mut state = self.state.lock();
        let mut next = state.clone();
        change(&mut next);
        let write = || stdx::file::replace(&self.checkpoint, &serde_json::to_vec(&next)?, 0o600);
        stdx::task::in_place(write)
            .map_err(|error| format!("write {}: {error}", self.checkpoint.display()))?;
        *state = next;
        Ok(())
    }

    fn turn(&self, key: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut turns = self.turns.lock();
        turns.retain(|_, turn| Arc::strong_count(turn) > 1);
        turns.entry(key.to_owned()).or_default().clone()
    }

    fn held(&self, key: &str) -> Option<Held> {
        self.state.lock().claims.get(key).cloned()
    }

    /// Saves a claim, or removes one without Pods.
    fn save(&self, key: &str, held: &Held) -> Result<(), String> {
        self.change(|state| {
            state.claims.insert(key.to_owned(), held.clone());
            state.claims.retain(|_, held| !held.pods.is_empty());
        })
    }

    pub fn register(
        &self,
        plugin: &Plugin,
        services: &[String],
        stop: Shutdown,
    ) -> Result<(), String> {
        self.drivers.add(plugin.clone(), services, stop)?;
        if self.publishers().contains(&plugin.name) {
            return Ok(());
        }
        self.change(|state| state.publishers.extend([plugin.name.clone()]))
    }

    /// Drivers that have registered with this agent or an earlier one.
    pub fn publishers(&self) -> BTreeSet<String> {
        self.state.lock().publishers.clone()
    }

    /// Records that the slices of a driver are deleted, unless it has come back.
    pub fn forget_publisher(&self, driver: &str) -> Result<(), String> {
        if self.drivers.is_registered(driver) {
            return Ok(());
        }
        self.change(|state| state.publishers.retain(|one| one != driver))
    }

    /// Uids of the Pods that hold claims.
    pub fn pods(&self) -> BTreeSet<String> {
        self.state.lock().claims.values().flat_map(|held| held.pods.keys().cloned()).collect()
    }

    /// Whether the devices of this number of a Pod's claims are known.
    pub fn is_complete(&self, pod: &str, claims: usize) -> bool {
        let is_known = |held: &&Held| held.pods.contains_key(pod) && held.devices.is_some();
        self.state.lock().claims.values().filter(is_known).count() >= claims
    }

    /// Health of the devices of each Pod.
    pub fn health(&self) -> HashMap<String, Vec<(&'static str, Option<String>)>> {
        let mut all = HashMap::<String, Vec<_>>::new();
        for held in self.state.lock().claims.values() {
            let health = held
                .devices
                .iter()
                .flatten()
                .map(|one| self.drivers.health(&one.driver, &one.pool, &one.name));
            for pod in held.pods.keys() {
                all.entry(pod.clone()).or_default().extend(health.clone());
            }
        }
        all
    }

    pub fn of_container(&self, pod: &str, container: &str) -> Vec<Granted> {
        let mut all = Vec::new();
        for held in self.state.lock().claims.values() {
            for reference in
                held.pods.get(pod).into_iter().flatten().filter(|one| one.container == container)
            {
                let devices = held
                    .devices
                    .iter()
                    .flatten()
                    .filter(|one| one.serves(reference.request.as_deref()));
                all.push(Granted {
                    claim: held.claim.clone(),
                    reference: reference.clone(),
                    devices: devices.cloned().collect(),
                });
            }
        }
        all
    }

    /// Prepares a claim for a Pod. `consumers` are the uids for which it is reserved.
    pub async fn prepare(
        &self,
        pod: &str,
        claim: Claim,
        references: Vec<Reference>,
        consumers: &[String],
    ) -> Result<(), String> {
        const METHOD: &str = "NodePrepareResources";
        let key = format!("{}/{}", claim.namespace, claim.name);
        let _turn = self.turn(&key).lock_owned().await;
        let mut held =
            self.held(&key).unwrap_or_else(|| Held { claim: claim.clone(), ..Held::default() });
        let Claim { name, uid, .. } = &held.claim;
        if *uid != claim.uid {
            return Err(format!(
                "old ResourceClaim with same name {name} and different UID {uid} still exists (previous pod force-deleted?!)"
            ));
        }
        // Then the claim may have been allocated again, with other devices than the prepared ones.
        if !held.pods.is_empty() && !consumers.iter().any(|one| held.pods.contains_key(one)) {
            return Err(format!(
                "ResourceClaim {name} is still prepared for a pod that was force-deleted"
            ));
        }
        // Before the claim is saved, so that a Pod whose driver never ran can be deleted.
        let mut connections = Vec::new();
        if !held.is_prepared {
            for driver in &claim.drivers {
                connections.push((driver, self.drivers.connect(driver).await?));
            }
        }
        if held.pods.insert(pod.to_owned(), references).is_none() {
            self.save(&key, &held)?;
        }
        if held.is_prepared {
            return Ok(());
        }
        let devices = held.devices.insert(Vec::new());
        for (driver, connection) in connections {
            let mut response: pb::PrepareResponse =
                connection.call(METHOD, claim.message()).await?;
            let result = response.claims.remove(&claim.uid);
            claim.check(METHOD, result.as_ref().map(|one| &*one.error))?;
            for pb::Device { requests, pool, name, cdi_ids, share_id } in
                result.unwrap_or_default().devices
            {
                devices.push(Device {
                    driver: driver.clone(),
                    pool,
                    name,
                    share_id,
                    cdi_ids,
                    requests,
                });
            }
        }
        held.is_prepared = true;
        self.save(&key, &held)
    }

    /// Releases the claims of a Pod whose containers have stopped.
    pub async fn unprepare(&self, pod: &str) -> Result<(), String> {
        let keys: Vec<String> = {
            let state = self.state.lock();
            state
                .claims
                .iter()
                .filter(|(_, held)| held.pods.contains_key(pod))
                .map(|(key, _)| key.clone())
                .collect()
        };
        let mut result = Ok(());
        for key in keys {
            result = result.and(self.release(pod, &key).await);
        }
        result
    }

    async fn release(&self, pod: &str, key: &str) -> Result<(), String> {
        const METHOD: &str = "NodeUnprepareResources";
        let _turn = self.turn(key).lock_owned().await;
        let Some(mut held) = self.held(key) else { return Ok(()) };
        held.pods.remove(pod);
        if held.pods.is_empty() {
            // A call that fails may have done a part of its work.
            self.state
                .lock()
                .claims
                .entry(key.to_owned())
                .and_modify(|held| held.is_prepared = false);
            let claim = &held.claim;
            for driver in &claim.drivers {
                let connection = self.drivers.connect(driver).await?;
                let response: pb::UnprepareResponse =
                    connection.call(METHOD, claim.message()).await?;
                claim.check(METHOD, response.claims.get(&claim.uid).map(|one| &*one.error))?;
            }
        }
        self.save(key, &held)
    }
}
