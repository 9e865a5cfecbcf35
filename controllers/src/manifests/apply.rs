//! Server-side apply of objects of any kind, with Namespaces and definitions first.

use super::documents::Object;
use api::fields;
use client::{Client, Patch, Resource};
use http::Method;
use serde_json::Value;
use std::{collections::HashMap, time::Duration};
use tokio::time::Instant;

const DEFINITION: &str = "CustomResourceDefinition";
/// Time for the API server to serve the kind of a new definition.
const DEFINITION_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Number of a file's errors that are reported.
const MAX_ERRORS: usize = 5;

/// Applies the objects of files, each with its field manager. Only failed objects stay in the lists.
pub(super) async fn all(client: &Client, mut files: Vec<(String, &mut Vec<Object>)>) {
    let mut applier = Applier { client, discovery: HashMap::new(), defined: HashMap::new() };
    let mut objects: Vec<(&str, &mut Object)> = Vec::new();
    for (manager, list) in &mut files {
        for object in list.iter_mut() {
            objects.push((manager.as_str(), object));
        }
    }
    objects.sort_by_key(|(_, object)| {
        !matches!(fields::text(&object.value, "/kind"), "Namespace" | DEFINITION)
    });
    for (manager, object) in objects {
        object.error = applier.apply(manager, &object.value).await.err();
    }
    for (_, list) in files {
        list.retain(|object| object.error.is_some());
    }
}

/// The errors of failed objects, if there are any.
pub(super) fn summary(failed: &[Object]) -> Option<String> {
    let describe = |Object { line, value, error }: &Object| {
        let (kind, name) = (fields::text(value, "/kind"), fields::text(value, "/metadata/name"));
        format!("line {line}: {kind} {name}: {}", error.as_deref().unwrap_or_default())
    };
    let mut errors: Vec<String> = failed.iter().take(MAX_ERRORS).map(describe).collect();
    if failed.len() > MAX_ERRORS {
        errors.push(format!("and {} more", failed.len() - MAX_ERRORS));
    }
    (!errors.is_empty()).then(|| errors.join("; "))
}

struct Applier<'a> {
    client: &'a Client,
    /// APIResourceLists by API version.
    discovery: HashMap<String, Value>,
    /// Groups that got a definition, with the time of the last one.
    defined: HashMap<String, Instant>,
}

impl Applier<'_> {
    async fn apply(&mut self, manager: &str, object: &Value) -> Result<(), String> {
        let text = |path| fields::text(object, path);
        let resource = self.resource(text("/apiVersion"), text("/kind")).await?;
        let namespace = Some(text("/metadata/namespace")).filter(|name| !name.is_empty());
        let path = resource.object(namespace.unwrap_or("default"), text("/metadata/name"));
        let mut object = object.clone();
        // The path has the namespace. The other fields come with the output of `kubectl get`.
        for field in [
            "namespace",
            "resourceVersion",
            "uid",
            "managedFields",
            "creationTimestamp",
            "generation",
        ] {
            fields::remove(&mut object, &format!("/metadata/{field}"));
        }
        let patch = Patch::Apply { manager: manager.into(), force: true, object };
        self.client.patch_path(&path, &patch).await.map_err(|error| stdx::chain(&error))?;
        if text("/kind") == DEFINITION {
            self.defined.insert(text("/spec/group").into(), Instant::now());
        }
        Ok(())
    }

    async fn resource(&mut self, api_version: &str, kind: &str) -> Result<Resource, String> {
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let path = format!("/{}/{api_version}", if group.is_empty() { "api" } else { "apis" });
        loop {
            if !self.discovery.contains_key(api_version) {
                let list = match self.client.request(Method::GET, &path, None).await {
                    Err(error) if error.is_not_found() => Value::Null,
                    list => list.map_err(|error| stdx::chain(&error))?,
                };
                self.discovery.insert(api_version.into(), list);
            }
            let all = fields::list(&self.discovery[api_version], "/resources");
            if let Some(found) = all
                .iter()
                .find(|one| one["kind"] == kind && !fields::text(one, "/name").contains('/'))
            {
                return Ok(Resource {
                    group: group.to_owned().into(),
                    version: version.to_owned().into(),
                    plural: fields::text(found, "/name").to_owned().into(),
                    namespaced: fields::flag(found, "/namespaced"),
                });
            }
            if self.defined.get(group).is_none_or(|at| at.elapsed() > DEFINITION_TIMEOUT) {
                return Err(format!("no matches for kind {kind:?} in version {api_version:?}"));
            }
            self.discovery.remove(api_version);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
