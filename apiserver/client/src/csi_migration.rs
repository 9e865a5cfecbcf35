//! PersistentVolumes of the former in-tree plugins, as volumes of the CSI drivers that replace them.
//!
//! Objects stay as they are; each component translates what it reads. Handles must equal those of
//! upstream's `csi-translation-lib`, which the sidecars of drivers use.

use api::fields::text;
use k8s_openapi::api::core::v1::PersistentVolume;
use serde_json::{Value, json};
use std::borrow::Cow;

/// Makes the fields of `csi` from an in-tree source and its PersistentVolume.
type Translation = fn(&Value, &Value) -> Option<Value>;

/// Field of the source, driver, translation.
const KINDS: [(&str, &str, Translation); 7] = [
    ("awsElasticBlockStore", "ebs.csi.aws.com", aws),
    ("azureDisk", "disk.csi.azure.com", azure_disk),
    ("azureFile", "file.csi.azure.com", azure_file),
    ("cinder", "cinder.csi.openstack.org", |disk, _| {
        Some(json!({"volumeHandle": disk["volumeID"]}))
    }),
    (GCE, "pd.csi.storage.gke.io", gce),
    ("portworxVolume", "pxd.portworx.com", portworx),
    ("vsphereVolume", "csi.vsphere.vmware.com", vsphere),
];
const GCE: &str = "gcePersistentDisk";

/// The volume with `spec.csi` in place of an in-tree source; unchanged if it has no translation.
pub fn translate(volume: &PersistentVolume) -> Cow<'_, PersistentVolume> {
    let is_other =
        volume.spec.as_ref().is_some_and(|spec| spec.csi.is_none() && spec.local.is_none());
    let translated = is_other.then(|| translate_json(&json!(volume))).flatten();
    let translated = translated.and_then(|object| serde_json::from_value(object).ok());
    translated.map_or(Cow::Borrowed(volume), Cow::Owned)
}

/// Like [`translate`]; `None` for a volume without a translation.
pub fn translate_json(volume: &Value) -> Option<Value> {
    let (kind, driver, translation) =
        KINDS.into_iter().find(|row| volume["spec"][row.0].is_object())?;
    let mut volume = volume.clone();
    let source = volume["spec"].as_object_mut()?.remove(kind)?;
    let mut csi = translation(&source, &volume)?;
    csi["driver"] = driver.into();
    for field in ["fsType", "readOnly"] {
        csi[field] = source[field].clone();
    }
    volume["spec"]["csi"] = csi;
    // The plugin ignored modes that its driver rejects.
    if kind == GCE && volume["spec"]["accessModes"] != json!(["ReadOnlyMany"]) {
        volume["spec"]["accessModes"] = json!(["ReadWriteOnce"]);
    }
    Some(volume)
}

fn aws(disk: &Value, _: &Value) -> Option<Value> {
    let mut id = text(disk, "/volumeID");
    if let Some(url) = id.strip_prefix("aws://") {
        id = url.split_once('/')?.1.trim_matches('/');
    }
    let partition = disk["partition"].as_i64().unwrap_or(0).to_string();
    Some(json!({"volumeHandle": id, "volumeAttributes": {"partition": partition}}))
}

fn azure_disk(disk: &Value, _: &Value) -> Option<Value> {
    let attributes = json!({"kind": "Managed", "cachingmode": text(disk, "/cachingMode"),
        "fstype": text(disk, "/fsType")});
    let is_managed = disk["kind"].as_str().is_none_or(|kind| kind == "Managed");
    is_managed.then(|| json!({"volumeHandle": disk["diskURI"], "volumeAttributes": attributes}))
}

fn azure_file(share: &Value, volume: &Value) -> Option<Value> {
    let of_claim = volume["spec"]["claimRef"]["namespace"].as_str();
    let namespace = share["secretNamespace"].as_str().or(of_claim)?;
    let (secret, name) = (text(share, "/secretName"), text(share, "/shareName"));
    let account = secret.split_once("azure-storage-account-");
    let account = account.and_then(|(_, rest)| rest.rsplit_once("-secret"));
    let group = annotation(volume, "kubernetes.io/azure-file-resource-group").unwrap_or_default();
    let handle = [
        group,
        account.map_or(secret, |parts| parts.0),
        name,
        text(volume, "/metadata/name"),
        namespace,
    ];
    Some(json!({"volumeHandle": handle.join("#"), "volumeAttributes": {"sharename": name},
        "nodeStageSecretRef": {"name": secret, "namespace": namespace}}))
}

fn gce(disk: &Value, volume: &Value) -> Option<Value> {
    let keys = ["failure-domain.beta.kubernetes.io/zone", "topology.kubernetes.io/zone"];
    let mut labels = keys.into_iter().filter_map(|key| volume["metadata"]["labels"][key].as_str());
    let zones = labels.find(|zones| !zones.is_empty()).unwrap_or("UNSPECIFIED");
    let place = match zones.split_once("__") {
        Some((first, _)) => format!("regions/{}", first.rsplit_once('-')?.0),
        None => format!("zones/{zones}"),
    };
    let handle = format!("projects/UNSPECIFIED/{place}/disks/{}", text(disk, "/pdName"));
    let partition = disk["partition"].as_i64().filter(|number| *number != 0);
    let partition = partition.map(|number| number.to_string()).unwrap_or_default();
    Some(json!({"volumeHandle": handle, "volumeAttributes": {"partition": partition}}))
}

fn portworx(disk: &Value, volume: &Value) -> Option<Value> {
    let [name, namespace] = ["name", "namespace"]
        .map(|part| annotation(volume, &format!("openstorage.io/auth-secret-{part}")));
    let secret = name.and(namespace).map(|_| json!({"name": name, "namespace": namespace}));
    Some(json!({"volumeHandle": disk.get("volumeID")?, "nodeStageSecretRef": secret,
        "nodePublishSecretRef": secret, "nodeExpandSecretRef": secret}))
}

fn vsphere(disk: &Value, _: &Value) -> Option<Value> {
    let policy = disk.get("storagePolicyName").map(|name| json!({"storagepolicyname": name}));
    Some(json!({"volumeHandle": disk.get("volumePath")?, "volumeAttributes": policy}))
}

fn annotation<'a>(volume: &'a Value, key: &str) -> Option<&'a str> {
    volume["metadata"]["annotations"][key].as_str()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handles_are_those_that_the_drivers_expect() {
        let share = json!({"secretName": "azure-storage-account-me-secret", "shareName": "s"});
        for (kind, source, handle) in [
            ("awsElasticBlockStore", json!({"volumeID": "aws://zone/vol-1"}), Some("vol-1")),
            ("awsElasticBlockStore", json!({"volumeID": "vol-1"}), Some("vol-1")),
            ("azureDisk", json!({"diskURI": "/d", "kind": "Managed"}), Some("/d")),
            ("azureDisk", json!({"diskURI": "/d", "kind": "Shared"}), None),
            ("azureFile", share, Some("#me#s#pv#ns")),
            ("cinder", json!({"volumeID": "c"}), Some("c")),
            (GCE, json!({"pdName": "d"}), Some("projects/UNSPECIFIED/regions/eu-w1/disks/d")),
            ("portworxVolume", json!({"volumeID": "p"}), Some("p")),
            ("vsphereVolume", json!({"volumePath": "[a] b"}), Some("[a] b")),
            ("hostPath", json!({"path": "/"}), None),
        ] {
            let labels = json!({"topology.kubernetes.io/zone": "eu-w1-a__eu-w1-b"});
            let volume = json!({"metadata": {"name": "pv", "labels": labels},
                "spec": {kind: source, "claimRef": {"namespace": "ns"}}});
            let volume = translate(&serde_json::from_value(volume).unwrap()).into_owned();
            assert_eq!(volume.spec.unwrap().csi.map(|csi| csi.volume_handle).as_deref(), handle);
        }
    }
}
