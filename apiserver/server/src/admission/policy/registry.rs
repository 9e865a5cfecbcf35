//! Policies with their bindings, in step with the store.

use api::selector;
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use stdx::Shutdown;

use super::compiled::{Binding, Policy};
use crate::storage::{self, Event, Item, follow, keys};

/// A policy and its bindings, by their names.
pub(crate) type Bound = (Arc<Policy>, Vec<Arc<Binding>>);

/// All policies.
#[derive(Default)]
pub(crate) struct Policies {
    pub mutating: Arc<Compiled>,
    pub validating: Arc<Compiled>,
}

/// Policies of one kind that have bindings.
#[derive(Default)]
pub(crate) struct Compiled {
    objects: Mutex<Objects>,
    bound: ArcSwap<Vec<Bound>>,
}

#[derive(Default)]
struct Objects {
    policies: BTreeMap<String, Arc<Policy>>,
    bindings: BTreeMap<String, Arc<Binding>>,
}

/// Policies or bindings as a follower of the store.
struct Follower<T> {
    compiled: Arc<Compiled>,
    compile: fn(&Value) -> Result<T, selector::Error>,
    objects: fn(&mut Objects) -> &mut BTreeMap<String, Arc<T>>,
}

impl Policies {
    /// Follows policies and bindings until shutdown.
    pub(crate) fn start(&self, storage: &storage::Shared, shutdown: &Shutdown) {
        for (prefix, compiled) in [("mutating", &self.mutating), ("validating", &self.validating)] {
            let follow = |resource: &str| {
                let folder = keys::folder("admissionregistration.k8s.io", resource);
                keys::prefix(&folder, None)
            };
            let policies = Follower {
                compiled: compiled.clone(),
                compile: Policy::new,
                objects: |objects| &mut objects.policies,
            };
            let bindings = Follower {
                compiled: compiled.clone(),
                compile: Binding::new,
                objects: |objects| &mut objects.bindings,
            };
            let key = follow(&format!("{prefix}admissionpolicies"));
            let following = follow::follow(storage.clone(), key, policies, shutdown.clone());
            stdx::task::spawn("admission-policies", following);
            let key = follow(&format!("{prefix}admissionpolicybindings"));
            let following = follow::follow(storage.clone(), key, bindings, shutdown.clone());
            stdx::task::spawn("admission-policy-bindings", following);
        }
    }
}

impl Compiled {
    /// Policies that have bindings, in the order of their names.
    pub(crate) fn load(&self) -> Arc<Vec<Bound>> {
        self.bound.load_full()
    }

    fn update(&self, objects: &Objects) {
        let bound = objects.policies.values().map(|policy| {
            let own = objects.bindings.values().filter(|binding| binding.policy == policy.name);
            (policy.clone(), own.cloned().collect::<Vec<_>>())
        });
        self.bound.store(Arc::new(bound.filter(|(_, bindings)| !bindings.is_empty()).collect()));
    }
}

impl<T> Follower<T> {
    fn compile(&self, stored: &[u8]) -> Option<Arc<T>> {
        let object = serde_json::from_slice::<Value>(stored);
        let compiled = match object.as_ref().map(self.compile) {
            Ok(Ok(compiled)) => return Some(Arc::new(compiled)),
            Ok(Err(error)) => error.to_string(),
            Err(error) => error.to_string(),
        };
        tracing::error!(error = compiled, "admission policy or binding in the store is unusable");
        None
    }
}

fn name_of(key: &[u8]) -> String {
    String::from_utf8_lossy(key).rsplit('/').next().unwrap_or_default().to_owned()
}

impl<T: Send + Sync + 'static> follow::Follower for Follower<T> {
    fn replace(&self, items: Vec<Item>) {
        let compiled: BTreeMap<String, Arc<T>> = items
            .iter()
            .filter_map(|item| Some((name_of(&item.key), self.compile(&item.value)?)))
            .collect();
        let mut objects = self.compiled.objects.lock();
        *(self.objects)(&mut objects) = compiled;
        self.compiled.update(&objects);
    }

    fn change(&self, event: Event) {
        let compiled = event.value.as_deref().and_then(|stored| self.compile(stored));
        let mut objects = self.compiled.objects.lock();
        let own = (self.objects)(&mut objects);
        match compiled {
            Some(compiled) => own.insert(name_of(&event.key), compiled),
            None => own.remove(&name_of(&event.key)),
        };
        self.compiled.update(&objects);
    }
}
