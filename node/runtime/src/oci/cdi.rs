//! The Container Device Interface: applies the edits of vendors' spec files to an OCI spec.
//!
//! Files are read for each container that names a device, so a new one needs no restart. A later
//! directory overrides an earlier one; two definitions in one directory are an error.

use super::spec::devices::device_object;
use crate::{ContainerConfig, Error, Result};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};

const SPEC_DIRS: [&str; 2] = ["/etc/cdi", "/var/run/cdi"];
/// Prefix of the annotations in which older plugins name devices.
const ANNOTATION_PREFIX: &str = "cdi.k8s.io/";
const MAX_FILE_BYTES: u64 = 16 << 20;
const HOOKS: [&str; 6] =
    ["prestart", "createRuntime", "createContainer", "startContainer", "poststart", "poststop"];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SpecFile {
    #[serde(skip)]
    path: PathBuf,
    kind: String,
    devices: Vec<Device>,
    /// Edits for a container with any of the devices.
    container_edits: Option<Edits>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Device {
    name: String,
    container_edits: Edits,
}

/// A file with other edits is invalid: its devices would not work.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
struct Edits {
    env: Vec<String>,
    device_nodes: Vec<DeviceNode>,
    mounts: Vec<Mount>,
    hooks: Vec<Hook>,
    additional_gids: Vec<u32>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct DeviceNode {
    path: PathBuf,
    host_path: Option<PathBuf>,
    permissions: Option<String>,
    /// Fields that the OCI spec names alike.
    #[serde(flatten)]
    rest: BTreeMap<String, Value>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Mount {
    host_path: String,
    container_path: String,
    #[serde(default)]
    r#type: String,
    #[serde(default)]
    options: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Hook {
    hook_name: String,
    #[serde(flatten)]
    rest: BTreeMap<String, Value>,
}

/// Adds a container's annotations and CDI devices. `own_dir` has spec files for this node alone.
pub(super) fn apply(mut spec: Value, config: &ContainerConfig, own_dir: &Path) -> Result<Value> {
    let mut names: Vec<&str> = config.cdi_devices.iter().map(String::as_str).collect();
    for (key, value) in &config.annotations {
        if spec["annotations"][key].is_null() {
            spec["annotations"][key] = json!(value);
        }
        if key.starts_with(ANNOTATION_PREFIX) {
            names.extend(value.split(','));
        }
    }
    if !names.is_empty() {
        let dirs = [Path::new(SPEC_DIRS[0]), Path::new(SPEC_DIRS[1]), own_dir];
        inject(&mut spec, &names, &dirs)
            .map_err(|why| Error::Invalid(format!("CDI device injection failed: {why}")))?;
    }
    Ok(spec)
}

type Outcome<T = ()> = std::result::Result<T, String>;

fn inject(spec: &mut Value, names: &[&str], dirs: &[&Path]) -> Outcome {
    let (mut files, mut problems) = (Vec::new(), String::new());
    for entry in dirs.iter().filter_map(|dir| dir.read_dir().ok()).flatten().flatten() {
        let path = entry.path();
        match read(&path) {
            Ok(file) => files.extend(file.map(|file| SpecFile { path, ..file })),
            Err(error) => problems += &format!("; {}: {error}", path.display()),
        }
    }
    let (mut seen_names, mut seen_files) = (HashSet::new(), HashSet::new());
    for name in names.iter().filter(|name| seen_names.insert(**name)) {
        let all =
            files.iter().rev().flat_map(|file| file.devices.iter().map(move |one| (file, one)));
        let mut found =
            all.filter(|(file, one)| name.split_once('=') == Some((&*file.kind, &*one.name)));
        let (file, device) =
            found.next().ok_or_else(|| format!("unresolvable CDI devices {name}{problems}"))?;
        if let Some((other, _)) = found.find(|(other, _)| other.path.parent() == file.path.parent())
        {
            return Err(format!(
                "conflicting device {name} in {:?} and {:?}",
                file.path, other.path
            ));
        }
        let shared = file.container_edits.as_ref().filter(|_| seen_files.insert(&file.path));
        for edits in shared.into_iter().chain([&device.container_edits]) {
            edit(spec, edits).map_err(|why| format!("{}: {why}", file.path.display()))?;
        }
    }
    // A mount must come after those above it.
    if let Some(mounts) = spec["mounts"].as_array_mut() {
        mounts
            .sort_by_key(|one| Path::new(one["destination"].as_str().unwrap_or("")).iter().count());
    }
    Ok(())
}

/// Reads a spec file; `None` for files of other types.
fn read(path: &Path) -> std::io::Result<Option<SpecFile>> {
    let bytes = || match path.metadata()? {
        meta if meta.is_file() && meta.len() <= MAX_FILE_BYTES => std::fs::read(path),
        _ => Err(std::io::Error::other(format!("not a file of at most {MAX_FILE_BYTES} bytes"))),
    };
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("json") => Ok(serde_json::from_slice(&bytes()?)?),
        Some("yaml") => serde_yaml_ng::from_slice(&bytes()?).map_err(std::io::Error::other),
        _ => Ok(None),
    }
}

/// Appends an item to a list, which may be null, in place of those that it replaces.
fn put(list: &mut Value, item: Value, replaces: impl Fn(&Value) -> bool) {
    let mut items = match list.take() {
        Value::Array(items) => items,
        _ => Vec::new(),
    };
    items.retain(|one| !replaces(one));
    items.push(item);
    *list = items.into();
}

fn edit(spec: &mut Value, edits: &Edits) -> Outcome {
    for variable in &edits.env {
        let (name, _) =
            variable.split_once('=').ok_or_else(|| format!("invalid variable {variable:?}"))?;
        let has_name =
            |one: &Value| one.as_str().and_then(|one| one.split('=').next()) == Some(name);
        put(&mut spec["process"]["env"], json!(variable), has_name);
    }
    for mount in &edits.mounts {
        let item = json!({"source": mount.host_path, "destination": mount.container_path,
            "type": mount.r#type, "options": mount.options});
        put(&mut spec["mounts"], item, |one| one["destination"] == mount.container_path);
    }
    for Hook { hook_name, rest } in &edits.hooks {
        if !HOOKS.contains(&hook_name.as_str()) {
            return Err(format!("invalid hook name {hook_name:?}"));
        }
        put(&mut spec["hooks"][hook_name], json!(rest), |_| false);
    }
    for &gid in edits.additional_gids.iter().filter(|gid| **gid != 0) {
        put(&mut spec["process"]["user"]["additionalGids"], json!(gid), |one| *one == gid);
    }
    edits.device_nodes.iter().try_for_each(|node| add_node(spec, node))
}

fn add_node(spec: &mut Value, node: &DeviceNode) -> Outcome {
    let source = node.host_path.as_ref().unwrap_or(&node.path);
    let is_complete =
        node.rest.get("type").is_some_and(|kind| kind == "p" || node.rest.contains_key("major"));
    let mut device = if is_complete {
        json!({"path": node.path, "major": 0, "minor": 0})
    } else {
        device_object(source, &node.path).ok_or_else(|| format!("{source:?} is not a device"))?
    };
    for id in ["uid", "gid"] {
        device[id] = spec["process"]["user"][id].clone();
    }
    for (field, value) in &node.rest {
        device[field] = value.clone();
    }
    let access = node.permissions.as_deref().filter(|text| !text.is_empty()).unwrap_or("rwm");
    if (device["type"] == "b" || device["type"] == "c") && access != "none" {
        let rule = json!({"allow": true, "type": device["type"], "major": device["major"],
            "minor": device["minor"], "access": access});
        put(&mut spec["linux"]["resources"]["devices"], rule, |_| false);
    }
    put(&mut spec["linux"]["devices"], device, |one| one["path"].as_str() == node.path.to_str());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "
cdiVersion: 0.7.0
kind: example.com/gpu
containerEdits:
  hooks: [{hookName: createContainer, path: /hook}]
  mounts: [{hostPath: /lib, containerPath: /opt, options: [bind]}]
devices:
- {name: '0', containerEdits: {deviceNodes: [{path: /dev/gpu, hostPath: /dev/null, permissions: rw}]}}
- {name: '1', containerEdits: {env: [A=new], additionalGids: [0, 44]}}
";

    #[test]
    fn edits_of_devices_and_of_their_file_are_applied_once() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("a.yaml"), FILE).unwrap();
        let config = ContainerConfig {
            cdi_devices: vec!["example.com/gpu=0".into()],
            annotations: [("cdi.k8s.io/x".into(), "example.com/gpu=0,example.com/gpu=1".into())]
                .into(),
            ..ContainerConfig::default()
        };
        let spec = json!({"process": {"env": ["A=old", "AB=1"], "user": {"uid": 7}},
            "mounts": [{"destination": "/opt/data"}]});
        let spec = apply(spec, &config, dir.path()).unwrap();
        assert_eq!(spec["process"]["env"], json!(["AB=1", "A=new"]));
        assert_eq!(spec["process"]["user"]["additionalGids"], json!([44]));
        assert_eq!(spec["hooks"], json!({"createContainer": [{"path": "/hook"}]}));
        assert_eq!(spec["mounts"][0]["destination"], "/opt");
        assert_eq!(spec["linux"]["devices"][0]["uid"], 7);
        let rule = json!({"allow": true, "type": "c", "major": 1, "minor": 3, "access": "rw"});
        assert_eq!(spec["linux"]["resources"]["devices"], json!([rule]));
    }

    #[test]
    fn a_device_needs_one_definition_in_the_last_directory_that_has_it() {
        let [first, last] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let write =
            |dir: &Path, name: &str, text: &str| std::fs::write(dir.join(name), text).unwrap();
        let run = || inject(&mut json!({}), &["example.com/gpu=1"], &[first.path(), last.path()]);
        write(first.path(), "broken.json", "{");
        assert!(run().unwrap_err().contains("broken.json"));
        write(first.path(), "a.yaml", FILE);
        write(first.path(), "b.yaml", FILE);
        assert!(run().unwrap_err().starts_with("conflicting"));
        write(last.path(), "a.yaml", FILE);
        assert_eq!(run(), Ok(()));
    }
}
