//! Compiled definitions, in step with the store.

use api::facts::{Gvk, Resource, Subresource, intern, registry};
use api::fields;
use api::schema::{Definition, Pool, Version};
use api::status::Status;
use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stdx::Shutdown;
use tokio::sync::watch;

use super::converter::CustomConverter;
use super::strategy;
use crate::backend;
use crate::error::failed_read;
use crate::kind::{Kind, Kinds, custom::CustomKind};
use crate::storage::{Event, Item, Shared, follow, keys};

/// API group of definitions.
pub(crate) const GROUP: &str = "apiextensions.k8s.io";
/// Resource of definitions.
pub(crate) const PLURAL: &str = "customresourcedefinitions";
/// Longest wait for definitions that were committed at other replicas.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// All definitions.
pub(crate) struct Registry {
    pub(super) storage: Shared,
    /// Served kinds, which the registry replaces.
    pub(super) kinds: Arc<ArcSwap<Kinds>>,
    /// Connections to conversion webhooks.
    backends: Arc<backend::Pool>,
    state: Mutex<State>,
    /// Revision of the last change, for requests that wait for it.
    reached: watch::Sender<i64>,
}

#[derive(Default)]
struct State {
    pool: Pool,
    by_name: BTreeMap<String, Entry>,
}

/// One definition.
#[derive(Clone)]
pub(crate) struct Entry {
    /// The stored object as text: a parsed schema takes ten times as much memory.
    stored: Bytes,
    /// The object without the schemas of its versions.
    pub summary: Arc<Value>,
    pub revision: i64,
    /// Revision of the last change of its spec, as far as this replica knows.
    since: i64,
    kinds: Vec<Arc<Kind>>,
}

impl Registry {
    pub(crate) fn new(
        storage: Shared,
        kinds: Arc<ArcSwap<Kinds>>,
        backends: Arc<backend::Pool>,
    ) -> Self {
        Self { storage, kinds, backends, state: Mutex::default(), reached: watch::Sender::new(0) }
    }

    /// Follows the definitions until shutdown.
    pub(super) fn follow(self: &Arc<Self>, shutdown: &Shutdown) {
        let prefix = keys::prefix(&keys::folder(GROUP, PLURAL), None);
        let following =
            follow::follow(self.storage.clone(), prefix, self.clone(), shutdown.clone());
        stdx::task::spawn("custom-resources", following);
    }

    /// Waits until this replica serves a resource whose definition was committed before the call, or knows that it is
    /// not served. Returns at once when there is no such definition.
    pub(crate) async fn catch_up(&self, group: &str, plural: &str) -> Result<(), Status> {
        let name = format!("{plural}.{group}");
        let key = keys::object(&keys::folder(GROUP, PLURAL), "", &name);
        let found = self.storage.get_latest(&key).await;
        let found = found.map_err(|error| failed_read("lookup of the resource", &error))?;
        let Some(latest) = found.item else { return Ok(()) };
        let mut changes = self.reached.subscribe();
        let settled = || {
            let state = self.state.lock();
            let entry = state.by_name.get(&name);
            entry.is_some_and(|entry| {
                entry.revision >= latest.revision && is_settled(&entry.summary)
            })
        };
        let wait = changes.wait_for(|_| settled());
        if tokio::time::timeout(CATCH_UP_TIMEOUT, wait).await.is_err() {
            tracing::debug!(name, "custom resource definition not established in time");
        }
        Ok(())
    }

    /// Notified when definitions change.
    pub(crate) fn changes(&self) -> watch::Receiver<i64> {
        self.reached.subscribe()
    }

    /// All definitions by name.
    pub(crate) fn definitions(&self) -> BTreeMap<String, Entry> {
        self.state.lock().by_name.clone()
    }
}

/// Applies changes of the store to the registry, and the result to the served kinds.
impl follow::Follower for Arc<Registry> {
    fn replace(&self, items: Vec<Item>) {
        let mut state = self.state.lock();
        let mut before = std::mem::take(&mut state.by_name);
        for item in items {
            let name = name_of(&item.key);
            let known = before.remove(&name);
            state.put(&self.backends, &item.key, (&item.value, item.revision), known);
        }
        before.into_values().for_each(|entry| entry.end());
    }

    fn change(&self, event: Event) {
        let mut state = self.state.lock();
        let known = state.by_name.remove(&name_of(&event.key));
        match &event.value {
            Some(value) => state.put(&self.backends, &event.key, (value, event.revision), known),
            None => known.iter().for_each(Entry::end),
        }
    }

    fn reached(&self, revision: i64, changed: bool) {
        if changed {
            let state = self.state.lock();
            let kinds = state.by_name.values().flat_map(|entry| entry.kinds.iter().cloned());
            self.kinds.store(Arc::new(Kinds::with_custom(kinds)));
        }
        if changed {
            self.reached.send_replace(revision);
        }
    }
}

fn name_of(key: &Bytes) -> String {
    String::from_utf8_lossy(key).rsplit('/').next().unwrap_or_default().to_owned()
}

impl State {
    /// Takes over a stored definition; `known` is what it was before.
    fn put(
        &mut self,
        backends: &Arc<backend::Pool>,
        key: &Bytes,
        (value, revision): (&Bytes, i64),
        known: Option<Entry>,
    ) {
        let object: Value = match serde_json::from_slice(value) {
            Ok(object) => object,
            Err(error) => {
                tracing::error!(%error, name = name_of(key), "stored definition is unreadable");
                known.iter().for_each(Entry::end);
                return;
            }
        };
        let known_spec =
            known.as_ref().filter(|known| known.object().get("spec") == object.get("spec"));
        // Objects that were stored since the schema changed need nothing when they are read.
        let since = known_spec.map_or(revision, |known| known.since);
        let kinds = if is_served(&object) {
            self.compile(backends, &object, ((key.clone(), revision), since), known.as_ref())
        } else {
            Vec::new()
        };
        // A watch converts by the spec that it began with, and would drop fields. As upstream, its client resumes it.
        if known_spec.is_none() || kinds.is_empty() {
            known.iter().for_each(Entry::end);
        }
        let summary = Arc::new(without_schemas(object));
        let entry = Entry { stored: value.clone(), summary, revision, since, kinds };
        self.by_name.insert(name_of(key), entry);
    }

    /// Compiles the served versions of a definition.
    fn compile(
        &mut self,
        backends: &Arc<backend::Pool>,
        object: &Value,
        (source, since): ((Bytes, i64), i64),
        known: Option<&Entry>,
    ) -> Vec<Arc<Kind>> {
        let known = known.filter(|known| known.since == since);
        let same = known.and_then(|known| known.kinds.first()?.custom.clone());
        let definition = match &same {
            Some(custom) => custom.definition.clone(),
            None => Arc::new(Definition::compile(&mut self.pool, object)),
        };
        let converter = Arc::new(CustomConverter::new(backends, &definition, object, since));
        let terminating = fields::has(object, "/metadata/deletionTimestamp");
        let versions = definition.versions.iter().enumerate().filter(|(_, version)| version.served);
        let kinds = versions.map(|(at, version)| {
            let resource = resource(&definition, version, terminating);
            let of = |kind: &&Arc<Kind>| kind.gvk() == resource.gvk();
            let before = known.and_then(|known| known.kinds.iter().find(of)?.custom.clone());
            let custom = CustomKind {
                definition: definition.clone(),
                version: at,
                source: source.clone(),
                terminating,
                served: before.map_or_else(Shutdown::new, |before| before.served),
            };
            Arc::new(Kind {
                folder: keys::folder(resource.group, resource.plural),
                strategy: strategy::of(version),
                converter: Some(converter.clone()),
                custom: Some(custom),
                resource,
            })
        });
        kinds.collect()
    }
}

impl Entry {
    /// Ends the watches of its kinds.
    fn end(&self) {
        for kind in &self.kinds {
            kind.custom.iter().for_each(|custom| custom.served.trigger());
        }
    }

    /// Parses the stored object.
    pub(crate) fn object(&self) -> Value {
        serde_json::from_slice(&self.stored).unwrap_or_default()
    }

    /// Served kinds of the definition, one per version.
    pub(crate) fn kinds(&self) -> &[Arc<Kind>] {
        &self.kinds
    }
}

fn without_schemas(mut definition: Value) -> Value {
    for version in fields::list_mut(&mut definition, "/spec/versions") {
        fields::remove(version, "/schema");
    }
    definition
}

/// Whether a condition of a definition is true.
pub(crate) fn has_condition(definition: &Value, kind: &str) -> bool {
    fields::list(definition, "/status/conditions").iter().any(|condition| {
        fields::text(condition, "/type") == kind && fields::text(condition, "/status") == "True"
    })
}

/// Whether its names were checked: then it is served or has a conflict.
fn is_settled(definition: &Value) -> bool {
    is_served(definition)
        || fields::list(definition, "/status/conditions").iter().any(|condition| {
            fields::text(condition, "/type") == "NamesAccepted"
                && fields::text(condition, "/status") == "False"
        })
}

fn is_served(definition: &Value) -> bool {
    has_condition(definition, "Established")
}

/// Facts about a version of a definition, as built-in resources have them.
fn resource(definition: &Definition, version: &Version, terminating: bool) -> Resource {
    let names = &definition.names;
    let texts = |texts: &[String]| texts.iter().map(|text| intern(text)).collect();
    let (group, name) = (intern(&definition.group), intern(&version.name));
    let kind = intern(&names.kind);
    let mut subresources = Vec::new();
    let mut add = |name: &'static str, kind: Gvk<'static>| {
        let ty = registry().kind(kind.group, kind.version, kind.kind).map(|ty| ty.id());
        subresources.push(Subresource { name, kind, ty, verbs: vec!["get", "patch", "update"] });
    };
    if version.status {
        add("status", Gvk { group, version: name, kind });
    }
    if version.scale.is_some() {
        add("scale", Gvk { group: "autoscaling", version: "v1", kind: "Scale" });
    }
    Resource {
        group,
        version: name,
        kind,
        plural: intern(&names.plural),
        singular: intern(&names.singular),
        namespaced: definition.namespaced,
        verbs: if terminating {
            vec!["delete", "deletecollection", "get", "list", "watch"]
        } else {
            vec!["delete", "deletecollection", "get", "list", "patch", "create", "update", "watch"]
        },
        short_names: texts(&names.short_names),
        categories: texts(&names.categories),
        subresources,
        columns: version.columns.headings(),
        // Types of custom resources live in their definition.
        ty: registry().object_meta().id(),
        list_ty: None,
        list_kind: Some(intern(&names.list_kind)),
    }
}
