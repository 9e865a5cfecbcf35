//! Files of ConfigMap, Secret, downward API and projected volumes, before they are written. Pure.

use crate::pod::downward_api::{self, DownwardApiContext};
use crate::pod::{security_context, spec};
use k8s_openapi::api::core::v1::{ConfigMap, DownwardAPIVolumeFile, KeyToPath, Pod, Secret};
use std::collections::BTreeMap;

/// Default of `defaultMode`.
const DEFAULT_MODE: u32 = 0o644;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct File {
    pub(crate) bytes: Vec<u8>,
    pub(crate) mode: u32,
    /// Uid of the owner; `None` for root.
    pub(crate) user: Option<u32>,
}

/// Files of a volume, by path relative to it.
pub(crate) type Payload = BTreeMap<String, File>;

/// Keys of a ConfigMap or Secret that become files.
#[derive(Clone, Copy)]
pub(crate) struct KeyProjection<'a> {
    /// Selected keys with their paths; without any, each key is a file.
    pub(crate) items: Option<&'a [KeyToPath]>,
    /// `defaultMode`.
    pub(crate) mode: Option<i32>,
}

fn mode_of(own: Option<i32>, default: Option<i32>) -> u32 {
    own.or(default).and_then(|mode| u32::try_from(mode).ok()).unwrap_or(DEFAULT_MODE) & 0o777
}

/// The files of a ConfigMap; none if it does not exist.
pub(crate) fn config_map(
    map: Option<&ConfigMap>,
    keys: KeyProjection,
    optional: bool,
) -> Result<Payload, String> {
    let mut data: BTreeMap<String, Vec<u8>> = BTreeMap::new();
    if let Some(map) = map {
        let text = map.data.iter().flatten();
        data.extend(text.map(|(key, value)| (key.clone(), value.clone().into_bytes())));
        let binary = map.binary_data.iter().flatten();
        data.extend(binary.map(|(key, value)| (key.clone(), value.0.clone())));
    }
    project_keys(&data, keys, optional, "config").map_err(|error| format!("configmap {error}"))
}

/// The files of a Secret; none if it does not exist.
pub(crate) fn secret(
    secret: Option<&Secret>,
    keys: KeyProjection,
    optional: bool,
) -> Result<Payload, String> {
    let data = secret.and_then(|secret| secret.data.clone()).unwrap_or_default();
    let data = data.into_iter().map(|(key, value)| (key, value.0)).collect();
    project_keys(&data, keys, optional, "secret")
}

fn project_keys(
    data: &BTreeMap<String, Vec<u8>>,
    keys: KeyProjection,
    optional: bool,
    kind: &str,
) -> Result<Payload, String> {
    let mut payload = Payload::new();
    let Some(items) = keys.items.filter(|items| !items.is_empty()) else {
        for (key, bytes) in data {
            let file = File { bytes: bytes.clone(), mode: mode_of(None, keys.mode), user: None };
            payload.insert(key.clone(), file);
        }
        return Ok(payload);
    };
    for item in items {
        match data.get(&item.key) {
            Some(bytes) => {
                let mode = mode_of(item.mode, keys.mode);
                payload.insert(item.path.clone(), File { bytes: bytes.clone(), mode, user: None });
            }
            None if optional => {}
            None => return Err(format!("references non-existent {kind} key: {}", item.key)),
        }
    }
    Ok(payload)
}

pub(crate) fn downward_api(
    pod: &Pod,
    context: &DownwardApiContext,
    items: &[DownwardAPIVolumeFile],
    mode: Option<i32>,
) -> Result<Payload, String> {
    let mut payload = Payload::new();
    for item in items {
        let text = match (&item.field_ref, &item.resource_field_ref) {
            (Some(selector), _) => downward_api::field(pod, context, selector)?,
            (None, Some(selector)) => {
                let name = selector.container_name.as_deref().unwrap_or_default();
                let container = spec::container(pod, name);
                let (_, container) = container
                    .ok_or_else(|| format!("couldn't find container {name:?} of the pod"))?;
                downward_api::resource(pod, &container, context, selector)?
            }
            (None, None) => String::new(),
        };
        let mode = mode_of(item.mode, mode);
        payload.insert(item.path.clone(), File { bytes: text.into_bytes(), mode, user: None });
    }
    Ok(payload)
}

/// The file of a token, key or certificate: readable for `fsGroup` or the only user of the Pod, if
/// there is one, else for all users.
pub(crate) fn credential(pod: &Pod, text: String, mode: Option<i32>) -> File {
    let user = security_context::common_user(pod);
    let (mode, user) = match (security_context::fs_group(pod), user) {
        (Some(_), _) | (_, Some(_)) => (0o600, user),
        (None, None) => (mode_of(None, mode), None),
    };
    File { bytes: text.into_bytes(), mode, user }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn items_select_keys_and_name_their_files() {
        let map: ConfigMap = serde_json::from_value(json!({
            "data": {"a": "1", "b": "2"}, "binaryData": {"c": "AAE="},
        }))
        .unwrap();
        let all = KeyProjection { items: None, mode: Some(0o400) };
        let files = config_map(Some(&map), all, false).unwrap();
        assert_eq!(files.len(), 3);
        assert_eq!((files["c"].bytes.as_slice(), files["c"].mode), ([0, 1].as_slice(), 0o400));
        let items: Vec<KeyToPath> = serde_json::from_value(json!([
            {"key": "a", "path": "dir/x", "mode": 0o600}, {"key": "no", "path": "y"},
        ]))
        .unwrap();
        let some = KeyProjection { items: Some(&items), mode: None };
        let text = config_map(Some(&map), some, false).unwrap_err();
        assert_eq!(text, "configmap references non-existent config key: no");
        let files = config_map(Some(&map), some, true).unwrap();
        assert_eq!(
            (files["dir/x"].bytes.as_slice(), files["dir/x"].mode),
            (b"1".as_slice(), 0o600)
        );
        assert!(config_map(None, all, true).unwrap().is_empty());
    }
}
