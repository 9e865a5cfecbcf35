//! Environment variables of a container: from Services, `envFrom` and `env`, where later ones win.
//!
//! [`references`] lists the objects to read, and [`environment`] takes them as
//! [`EnvSources`].

use super::downward_api::{self, DownwardApiContext};
use super::expansion::expand;
use k8s_openapi::api::core::v1::{ConfigMap, Container, EnvVar, EnvVarSource, Pod, Secret};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// Inputs of an environment. Objects that do not exist are `None`.
#[derive(Clone, Debug, Default)]
pub(crate) struct EnvSources {
    pub(crate) config_maps: HashMap<String, Option<Arc<ConfigMap>>>,
    pub(crate) secrets: HashMap<String, Option<Arc<Secret>>>,
    /// Variables for Services ([`super::service_env`]).
    pub(crate) services: Vec<(String, String)>,
    pub(crate) downward_api: DownwardApiContext,
    /// Directory with the Pod's volumes, for `fileKeyRef`.
    pub(crate) pod_dir: std::path::PathBuf,
}

/// Names of ConfigMaps and of Secrets that a container's environment refers to.
pub(crate) fn references(container: &Container) -> (BTreeSet<String>, BTreeSet<String>) {
    let (mut maps, mut secrets) = (BTreeSet::new(), BTreeSet::new());
    for from in container.env_from.iter().flatten() {
        maps.extend(from.config_map_ref.iter().map(|source| source.name.clone()));
        secrets.extend(from.secret_ref.iter().map(|source| source.name.clone()));
    }
    for source in container.env.iter().flatten().filter_map(|var| var.value_from.as_ref()) {
        maps.extend(source.config_map_key_ref.iter().map(|source| source.name.clone()));
        secrets.extend(source.secret_key_ref.iter().map(|source| source.name.clone()));
    }
    (maps, secrets)
}

/// Variables in the order of their first occurrence, with their last value.
#[derive(Default)]
struct Variables {
    variables: Vec<(String, String)>,
    positions: HashMap<String, usize>,
}

impl Variables {
    fn set(&mut self, name: String, value: String) {
        match self.positions.get(&name) {
            Some(at) => self.variables[*at].1 = value,
            None => {
                self.positions.insert(name.clone(), self.variables.len());
                self.variables.push((name, value));
            }
        }
    }

    fn get(&self, name: &str) -> Option<&String> {
        self.positions.get(name).map(|at| &self.variables[*at].1)
    }
}

/// The environment of a container. The error is the message for its status.
pub(crate) fn environment(
    pod: &Pod,
    container: &Container,
    sources: &EnvSources,
) -> Result<Vec<(String, String)>, String> {
    let mut env = Variables::default();
    let namespace = pod.metadata.namespace.as_deref().unwrap_or_default();
    for from in container.env_from.iter().flatten() {
        let prefix = from.prefix.as_deref().unwrap_or_default();
        if let Some(reference) = &from.config_map_ref {
            let optional = reference.optional.unwrap_or(false);
            if let Some(map) = sources.config_map(&reference.name, optional)? {
                for (key, value) in map.data.iter().flatten() {
                    env.set(format!("{prefix}{key}"), value.clone());
                }
            }
        }
        if let Some(reference) = &from.secret_ref {
            let optional = reference.optional.unwrap_or(false);
            if let Some(secret) = sources.secret(&reference.name, optional)? {
                for (key, value) in secret.data.iter().flatten() {
                    let value = String::from_utf8_lossy(&value.0).into_owned();
                    env.set(format!("{prefix}{key}"), value);
                }
            }
        }
    }
    for variable in container.env.iter().flatten() {
        let value = match &variable.value_from {
            Some(source) => sources.value(pod, namespace, container, source)?,
            None => Some(expanded_value(variable, &env, &sources.services)),
        };
        if let Some(value) = value {
            env.set(variable.name.clone(), value);
        }
    }
    for (name, value) in &sources.services {
        if !env.positions.contains_key(name) {
            env.set(name.clone(), value.clone());
        }
    }
    Ok(env.variables)
}

/// The expanded value of a variable without `valueFrom`.
fn expanded_value(variable: &EnvVar, env: &Variables, services: &[(String, String)]) -> String {
    let text = variable.value.as_deref().unwrap_or_default();
    expand(text, |name| {
        let service = || services.iter().find(|(key, _)| key == name).map(|(_, value)| value);
        env.get(name).or_else(service).cloned()
    })
}

impl EnvSources {
    fn config_map(&self, name: &str, optional: bool) -> Result<Option<&ConfigMap>, String> {
        let found = self.config_maps.get(name).and_then(Option::as_deref);
        match found {
            None if !optional => Err(format!("configmap \"{name}\" not found")),
            found => Ok(found),
        }
    }

    fn secret(&self, name: &str, optional: bool) -> Result<Option<&Secret>, String> {
        let found = self.secrets.get(name).and_then(Option::as_deref);
        match found {
            None if !optional => Err(format!("secret \"{name}\" not found")),
            found => Ok(found),
        }
    }

    /// The value of `valueFrom`; `None` omits the variable.
    fn value(
        &self,
        pod: &Pod,
        namespace: &str,
        container: &Container,
        source: &EnvVarSource,
    ) -> Result<Option<String>, String> {
        if let Some(selector) = &source.field_ref {
            return downward_api::field(pod, &self.downward_api, selector).map(Some);
        }
        if let Some(selector) = &source.resource_field_ref {
            let named = selector.container_name.as_deref().filter(|name| !name.is_empty());
            let other = named.and_then(|name| super::spec::container(pod, name));
            let container = other.as_ref().map_or(container, |(_, container)| container.as_ref());
            return downward_api::resource(pod, container, &self.downward_api, selector).map(Some);
        }
        if let Some(key) = &source.config_map_key_ref {
            let optional = key.optional.unwrap_or(false);
            let Some(map) = self.config_map(&key.name, optional)? else { return Ok(None) };
            let value = map.data.as_ref().and_then(|data| data.get(&key.key)).cloned();
            return match value {
                None if !optional => Err(format!(
                    "couldn't find key {} in ConfigMap {namespace}/{}",
                    key.key, key.name
                )),
                value => Ok(value),
            };
        }
        if let Some(key) = &source.secret_key_ref {
            let optional = key.optional.unwrap_or(false);
            let Some(secret) = self.secret(&key.name, optional)? else { return Ok(None) };
            let value = secret.data.as_ref().and_then(|data| data.get(&key.key));
            return match value.map(|value| String::from_utf8_lossy(&value.0).into_owned()) {
                None if !optional => {
                    Err(format!("couldn't find key {} in Secret {namespace}/{}", key.key, key.name))
                }
                value => Ok(value),
            };
        }
        if let Some(selector) = &source.file_key_ref {
            return super::env_file::value(pod, &self.pod_dir, selector);
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn env_of(container: serde_json::Value, sources: &EnvSources) -> Result<String, String> {
        let pod: Pod = serde_json::from_value(json!({
            "metadata": {"name": "p", "namespace": "n"}, "spec": {"containers": [container]},
        }))
        .unwrap();
        let env = environment(&pod, &pod.spec.as_ref().unwrap().containers[0], sources)?;
        let env: Vec<_> = env.iter().map(|(name, value)| format!("{name}={value}")).collect();
        Ok(env.join(" "))
    }

    fn sources() -> EnvSources {
        let map: ConfigMap = serde_json::from_value(json!({"data": {"a": "1", "b": "2"}})).unwrap();
        EnvSources {
            config_maps: HashMap::from([("m".into(), Some(Arc::new(map))), ("no".into(), None)]),
            services: vec![("WEB_PORT".into(), "tcp://x".into()), ("S".into(), "s".into())],
            ..EnvSources::default()
        }
    }

    #[test]
    fn later_variables_win_and_may_refer_to_earlier_ones() {
        let container = json!({
            "name": "c",
            "envFrom": [{"prefix": "P_", "configMapRef": {"name": "m"}}],
            "env": [
                {"name": "P_a", "value": "own"},
                {"name": "X", "value": "$(P_a)-$(WEB_PORT)-$(none)"},
                {"name": "S", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
                {"name": "K", "valueFrom": {"configMapKeyRef": {"name": "m", "key": "b"}}},
            ],
        });
        let env = env_of(container, &sources()).unwrap();
        let expected = "P_a=own P_b=2 X=own-tcp://x-$(none) S=p K=2 WEB_PORT=tcp://x";
        assert_eq!(env, expected);
    }

    #[test]
    fn missing_sources_are_errors_unless_optional() {
        let key = |name: &str, optional: bool| {
            json!({"name": "c", "env": [{"name": "K", "valueFrom": {"configMapKeyRef": {
                "name": name, "key": "z", "optional": optional,
            }}}]})
        };
        let text = env_of(key("no", false), &sources()).unwrap_err();
        assert_eq!(text, "configmap \"no\" not found");
        let text = env_of(key("m", false), &sources()).unwrap_err();
        assert_eq!(text, "couldn't find key z in ConfigMap n/m");
        assert!(!env_of(key("m", true), &sources()).unwrap().contains("K="));
    }
}
