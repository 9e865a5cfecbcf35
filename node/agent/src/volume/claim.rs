//! Finds the PersistentVolume of a Pod's volume through its claim, and checks that Pod and node may
//! use it.

use crate::ctx::Ctx;
use crate::error::{Error, Result};
use client::selector::NodeTerm;
use k8s_openapi::api::core::v1::{
    Node, NodeSelectorTerm, PersistentVolume, PersistentVolumeClaim, Pod, Volume,
};

/// Name of the volume's claim; `None` for volumes without one.
pub(crate) fn name(pod: &Pod, volume: &Volume) -> Option<String> {
    client::pod::claim(pod, volume).map(|claim| claim.name)
}

pub(crate) async fn find(
    ctx: &Ctx,
    pod: &Pod,
    volume: &Volume,
    claim: &str,
) -> Result<PersistentVolume> {
    let found = read_bound_volume(ctx, pod, volume, claim).await.map_err(|reason| {
        let (volume, namespace) = (&volume.name, namespace(pod));
        Error::Pod(format!(
            "Unable to attach or mount volumes: unmounted volumes=[{volume}], unattached \
             volumes=[], failed to process volumes=[{volume}]: error processing PVC \
             {namespace}/{claim}: {reason}"
        ))
    })?;
    if let Some(terms) = node_selector_terms(&found) {
        let node = ctx.client.find::<Node>("", &ctx.config.name).await?.unwrap_or_default();
        if !terms.iter().any(|term| NodeTerm::compile(term).matches(&node)) {
            let name = found.metadata.name.unwrap_or_default();
            return Err(Error::Pod(format!(
                "MountVolume.NodeAffinity check failed for volume \"{name}\" : no matching \
                 NodeSelectorTerms"
            )));
        }
    }
    Ok(found)
}

/// Reads a PersistentVolume, with the CSI driver of an in-tree kind.
pub(super) async fn read_volume(ctx: &Ctx, name: &str) -> Result<PersistentVolume, client::Error> {
    let volume = ctx.client.get::<PersistentVolume>("", name).await?;
    Ok(client::csi_migration::translate(&volume).into_owned())
}

fn namespace(pod: &Pod) -> &str {
    pod.metadata.namespace.as_deref().unwrap_or_default()
}

/// Reads claim and volume from the API server, because nodes may not watch them.
async fn read_bound_volume(
    ctx: &Ctx,
    pod: &Pod,
    volume: &Volume,
    name: &str,
) -> Result<PersistentVolume, String> {
    let claim = ctx.client.get::<PersistentVolumeClaim>(namespace(pod), name).await;
    let claim = claim
        .map_err(|error| format!("failed to fetch PVC from API server: {}", stdx::chain(&error)))?;
    let name = volume_name(pod, volume, &claim)?;
    let found = read_volume(ctx, &name).await;
    let found = found.map_err(|error| {
        format!("failed to fetch PV {name} from API server: {}", stdx::chain(&error))
    })?;
    check_volume(pod, volume, &claim, &found)?;
    Ok(found)
}

/// Name of the PersistentVolume that a claim is bound to, if the Pod may use the claim.
fn volume_name(
    pod: &Pod,
    volume: &Volume,
    claim: &PersistentVolumeClaim,
) -> Result<String, String> {
    let owners = claim.metadata.owner_references.iter().flatten();
    let mut owners = owners.filter(|owner| owner.controller == Some(true));
    let is_own = owners.any(|owner| Some(&owner.uid) == pod.metadata.uid.as_ref());
    if volume.ephemeral.is_some() && !is_own {
        let (namespace, pod) = (namespace(pod), pod.metadata.name.as_deref().unwrap_or_default());
        let claim = claim.metadata.name.as_deref().unwrap_or_default();
        return Err(format!(
            "PVC {namespace}/{claim} was not created for pod {namespace}/{pod} (pod is not owner)"
        ));
    }
    if claim.metadata.deletion_timestamp.is_some() {
        return Err("PVC is being deleted".into());
    }
    let phase = claim.status.as_ref().and_then(|status| status.phase.as_deref());
    let name = claim.spec.as_ref().and_then(|spec| spec.volume_name.clone()).unwrap_or_default();
    match (phase, name.is_empty()) {
        (Some("Bound"), false) => Ok(name),
        (Some("Bound"), true) => Err("PVC has empty pvc.Spec.VolumeName".into()),
        _ => Err("PVC is not bound".into()),
    }
}

/// Checks that the volume is bound to the claim, and has the `volumeMode` that the Pod's containers
/// use.
fn check_volume(
    pod: &Pod,
    volume: &Volume,
    claim: &PersistentVolumeClaim,
    found: &PersistentVolume,
) -> Result<(), String> {
    let name = found.metadata.name.as_deref().unwrap_or_default();
    let held = found.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref());
    let (held, uid) = (held.and_then(|held| held.uid.as_ref()), claim.metadata.uid.as_ref());
    if held != uid {
        let [held, uid] = [held, uid].map(|uid| uid.map_or("", |uid| uid));
        return Err(format!(
            "found PV object {name} but its pv.Spec.ClaimRef.UID {held} does not point to \
             claim.UID {uid}"
        ));
    }
    let (is_block, name) = (is_block(found), &volume.name);
    let containers = crate::pod::spec::containers(pod);
    let mounts = containers.iter().flat_map(|(_, one)| one.volume_mounts.iter().flatten());
    let devices = containers.iter().flat_map(|(_, one)| one.volume_devices.iter().flatten());
    if is_block && mounts.into_iter().any(|mount| mount.name == *name) {
        return Err(format!(
            "volume {name} has volumeMode Block, but is specified in volumeMounts"
        ));
    }
    if !is_block && devices.into_iter().any(|device| device.name == *name) {
        return Err(format!(
            "volume {name} has volumeMode Filesystem, but is specified in volumeDevices"
        ));
    }
    Ok(())
}

pub(crate) fn is_block(volume: &PersistentVolume) -> bool {
    let spec = volume.spec.as_ref();
    spec.and_then(|spec| spec.volume_mode.as_deref()) == Some("Block")
}

/// Node affinity of a volume; `None` if it has none.
fn node_selector_terms(volume: &PersistentVolume) -> Option<&[NodeSelectorTerm]> {
    let affinity = volume.spec.as_ref()?.node_affinity.as_ref()?;
    Some(&affinity.required.as_ref()?.node_selector_terms)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn of<K: serde::de::DeserializeOwned>(value: Value) -> K {
        serde_json::from_value(value).unwrap()
    }

    fn pod(container: Value) -> Pod {
        of(json!({"metadata": {"name": "web", "namespace": "ns", "uid": "p"},
            "spec": {"containers": [container]}}))
    }

    fn claim(phase: &str, volume: &str) -> PersistentVolumeClaim {
        of(json!({"metadata": {"name": "web-data", "uid": "c"},
            "spec": {"volumeName": volume}, "status": {"phase": phase}}))
    }

    #[test]
    fn a_claim_must_be_bound_and_an_ephemeral_one_must_be_the_pods() {
        let pod = pod(json!({"name": "c"}));
        let shared: Volume =
            of(json!({"name": "data", "persistentVolumeClaim": {"claimName": "x"}}));
        let own: Volume = of(json!({"name": "data", "ephemeral": {}}));
        assert_eq!(name(&pod, &shared).as_deref(), Some("x"));
        assert_eq!(name(&pod, &own).as_deref(), Some("web-data"));
        let of = |volume, phase, name| volume_name(&pod, volume, &claim(phase, name));
        assert_eq!(of(&shared, "Bound", "pv"), Ok("pv".into()));
        assert_eq!(of(&shared, "Pending", ""), Err("PVC is not bound".into()));
        let expected = "PVC ns/web-data was not created for pod ns/web (pod is not owner)";
        assert_eq!(of(&own, "Bound", "pv"), Err(expected.into()));
    }

    #[test]
    fn containers_must_use_a_volume_in_its_mode() {
        let volume: Volume = of(json!({"name": "data"}));
        let pv = |mode: &str, uid: &str| -> PersistentVolume {
            of(json!({"metadata": {"name": "pv"},
                "spec": {"volumeMode": mode, "claimRef": {"uid": uid}}}))
        };
        let check = |container: Value, pv: PersistentVolume| {
            check_volume(&pod(container), &volume, &claim("Bound", "pv"), &pv)
        };
        let mount = json!({"name": "c", "volumeMounts": [{"name": "data", "mountPath": "/d"}]});
        let device = json!({"name": "c", "volumeDevices": [{"name": "data", "devicePath": "/d"}]});
        assert_eq!(check(mount.clone(), pv("Filesystem", "c")), Ok(()));
        assert_eq!(check(device.clone(), pv("Block", "c")), Ok(()));
        assert!(check(mount.clone(), pv("Block", "c")).unwrap_err().contains("volumeMode Block"));
        assert!(check(device, pv("Filesystem", "c")).unwrap_err().contains("volumeDevices"));
        assert!(check(mount, pv("Filesystem", "x")).unwrap_err().contains("does not point to"));
    }
}
