//! An in-memory API server with the lists, watches, patches and deletions that an agent uses.

use api::fields;
use async_trait::async_trait;
use bytes::Bytes;
use client::{Client, Error, Transport};
use futures::stream;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use stdx::serve::{Body, BoxError, full};
use tokio::sync::watch;

/// Time limit of [`Api::until`]; virtual in tests with paused time.
const CONDITION_TIMEOUT: Duration = Duration::from_secs(600);

/// Clones share all objects.
#[derive(Clone)]
pub(crate) struct Api {
    state: Arc<Mutex<State>>,
    revision: watch::Sender<u64>,
}

#[derive(Default)]
struct State {
    objects: BTreeMap<ObjectKey, Value>,
    /// All changes for watches: revision, type, key and object.
    log: Vec<(u64, &'static str, ObjectKey, Value)>,
    revision: u64,
    is_unreachable: bool,
}

/// Resource (`pods`), namespace and name.
type ObjectKey = (String, String, String);

/// Parses a path into its key, whose name is empty for a collection, and its subresource.
fn parse(path: &str) -> (ObjectKey, String) {
    let mut parts = path.trim_matches('/').split('/');
    match parts.next() {
        Some("api") => drop(parts.next()),
        _ => drop((parts.next(), parts.next())),
    }
    let mut rest: Vec<&str> = parts.collect();
    let mut namespace = "";
    if rest.len() > 2 && rest[0] == "namespaces" {
        namespace = rest[1];
        rest.drain(..2);
    }
    let part = |at: usize| (*rest.get(at).unwrap_or(&"")).to_owned();
    ((part(0), namespace.to_owned(), part(1)), part(2))
}

impl Api {
    pub(crate) fn new() -> Self {
        Self { state: Arc::default(), revision: watch::Sender::new(0) }
    }

    pub(crate) fn client(&self) -> Client {
        Client::local(Arc::new(self.clone()), "test")
    }

    /// Makes new requests fail, or succeed again.
    pub(crate) fn set_unreachable(&self, is_unreachable: bool) {
        self.state.lock().is_unreachable = is_unreachable;
    }

    /// Creates or replaces an object.
    pub(crate) fn put(&self, plural: &str, object: Value) -> Value {
        let text = |path: &str| fields::text(&object, path).to_owned();
        let key = (plural.to_owned(), text("/metadata/namespace"), text("/metadata/name"));
        self.write(key, object)
    }

    pub(crate) fn get(&self, plural: &str, namespace: &str, name: &str) -> Option<Value> {
        let key = (plural.to_owned(), namespace.to_owned(), name.to_owned());
        self.state.lock().objects.get(&key).cloned()
    }

    pub(crate) fn list(&self, plural: &str) -> Vec<Value> {
        let state = self.state.lock();
        let own = state.objects.iter().filter(|((kind, ..), _)| kind == plural);
        own.map(|(_, object)| object.clone()).collect()
    }

    /// Deletes an object without a grace period.
    pub(crate) fn delete_now(&self, plural: &str, namespace: &str, name: &str) {
        self.remove(&(plural.to_owned(), namespace.to_owned(), name.to_owned()));
    }

    /// Waits until a condition returns a value. It is checked after every write.
    pub(crate) async fn until<T>(&self, mut condition: impl FnMut(&Self) -> Option<T>) -> T {
        let mut revision = self.revision.subscribe();
        let waiting = async {
            loop {
                revision.borrow_and_update();
                if let Some(found) = condition(self) {
                    return found;
                }
                revision.changed().await.unwrap();
            }
        };
        match tokio::time::timeout(CONDITION_TIMEOUT, waiting).await {
            Ok(found) => found,
            Err(_) => panic!("condition not met; pods are {:#?}", self.list("pods")),
        }
    }

    fn write(&self, key: ObjectKey, mut object: Value) -> Value {
        let mut state = self.state.lock();
        state.revision += 1;
        let revision = state.revision;
        object["metadata"]["resourceVersion"] = revision.to_string().into();
        if object["metadata"]["uid"].is_null() {
            object["metadata"]["uid"] = format!("uid-{revision}").into();
        }
        let known = state.objects.insert(key.clone(), object.clone());
        let kind = if known.is_some() { "MODIFIED" } else { "ADDED" };
        state.log.push((revision, kind, key, object.clone()));
        drop(state);
        self.revision.send_replace(revision);
        object
    }

    fn remove(&self, key: &ObjectKey) {
        let mut state = self.state.lock();
        let Some(mut object) = state.objects.remove(key) else { return };
        state.revision += 1;
        let revision = state.revision;
        object["metadata"]["resourceVersion"] = revision.to_string().into();
        state.log.push((revision, "DELETED", key.clone(), object));
        drop(state);
        self.revision.send_replace(revision);
    }

    fn patch(&self, key: ObjectKey, sub: &str, patch: &Value) -> Response<Body> {
        let (kind, namespace, name) = key.clone();
        let Some(mut object) = self.get(&kind, &namespace, &name) else {
            return failure("NotFound");
        };
        let uid = &patch["metadata"]["uid"];
        if !uid.is_null() && *uid != object["metadata"]["uid"] {
            return failure("Conflict");
        }
        match sub {
            "status" => merge(&mut object["status"], &patch["status"]),
            _ => merge(&mut object, patch),
        }
        respond(200, &self.write(key, object))
    }

    fn delete(&self, key: &ObjectKey, options: &Value) -> Response<Body> {
        let (kind, namespace, name) = key;
        let Some(object) = self.get(kind, namespace, name) else { return failure("NotFound") };
        let uid = &options["preconditions"]["uid"];
        if !uid.is_null() && *uid != object["metadata"]["uid"] {
            return failure("Conflict");
        }
        if options["gracePeriodSeconds"] == 0 {
            self.remove(key);
            return respond(200, &json!({"kind": "Status", "status": "Success"}));
        }
        respond(200, &self.mark(key.clone(), object))
    }

    /// Marks a Pod for deletion, as `kubectl delete` does.
    pub(crate) fn delete_gracefully(&self, namespace: &str, name: &str) {
        let object = self.get("pods", namespace, name).unwrap();
        self.mark(("pods".into(), namespace.into(), name.into()), object);
    }

    fn mark(&self, key: ObjectKey, mut object: Value) -> Value {
        let grace = object["spec"]["terminationGracePeriodSeconds"].as_i64().unwrap_or(30);
        object["metadata"]["deletionTimestamp"] = "2030-01-01T00:00:00Z".into();
        object["metadata"]["deletionGracePeriodSeconds"] = grace.into();
        self.write(key, object)
    }

    fn watch(&self, key: &ObjectKey, query: &HashMap<String, String>) -> Response<Body> {
        let state = self.state.lock();
        let selector = Selector::new(key, query);
        let mut first = String::new();
        let mut next = state.log.len();
        if query.contains_key("sendInitialEvents") {
            for (at, object) in &state.objects {
                if selector.matches(at, object) {
                    first += &line("ADDED", object);
                }
            }
            let metadata = json!({
                "resourceVersion": state.revision.to_string(),
                "annotations": {"k8s.io/initial-events-end": "true"},
            });
            first += &line("BOOKMARK", &json!({"metadata": metadata}));
        } else {
            let since: u64 = query["resourceVersion"].parse().unwrap_or(0);
            next = state.log.iter().take_while(|(revision, ..)| *revision <= since).count();
        }
        drop(state);
        let revision = self.revision.subscribe();
        let follow = Watch { api: self.clone(), revision, next, selector, first: Some(first) };
        let frames = stream::unfold(follow, |mut follow| async move {
            let text = follow.next().await?;
            Some((Ok::<_, BoxError>(Frame::data(Bytes::from(text))), follow))
        });
        Response::new(StreamBody::new(frames).boxed_unsync())
    }
}

/// Selects the objects of a list or watch.
struct Selector {
    kind: String,
    namespace: String,
    fields: Vec<(String, String)>,
}

impl Selector {
    fn new(key: &ObjectKey, query: &HashMap<String, String>) -> Self {
        let text = query.get("fieldSelector").map(String::as_str).unwrap_or_default();
        let fields = text.split(',').filter_map(|one| one.split_once('='));
        let fields = fields.map(|(path, value)| (path.to_owned(), value.to_owned())).collect();
        Self { kind: key.0.clone(), namespace: key.1.clone(), fields }
    }

    fn matches(&self, key: &ObjectKey, object: &Value) -> bool {
        let field = |path: &str| {
            path.split('.').fold(object, |value, part| &value[part]).as_str().unwrap_or_default()
        };
        key.0 == self.kind
            && (self.namespace.is_empty() || key.1 == self.namespace)
            && self.fields.iter().all(|(path, value)| field(path) == value)
    }
}

struct Watch {
    api: Api,
    revision: watch::Receiver<u64>,
    next: usize,
    selector: Selector,
    first: Option<String>,
}

impl Watch {
    async fn next(&mut self) -> Option<String> {
        if let Some(first) = self.first.take().filter(|first| !first.is_empty()) {
            return Some(first);
        }
        loop {
            self.revision.borrow_and_update();
            let mut text = String::new();
            {
                let state = self.api.state.lock();
                for (_, kind, key, object) in &state.log[self.next..] {
                    if self.selector.matches(key, object) {
                        text += &line(kind, object);
                    }
                }
                self.next = state.log.len();
            }
            if !text.is_empty() {
                return Some(text);
            }
            self.revision.changed().await.ok()?;
        }
    }
}

/// Applies a patch: objects are merged, conditions are merged by type, null removes a field, and
/// everything else is replaced.
fn merge(target: &mut Value, patch: &Value) {
    let Value::Object(patch) = patch else {
        target.clone_from(patch);
        return;
    };
    if !target.is_object() {
        *target = json!({});
    }
    for (name, value) in patch {
        match value {
            Value::Null => {
                target.as_object_mut().unwrap().remove(name);
            }
            Value::Array(items) if name == "conditions" => {
                let list = target[name].as_array().cloned().unwrap_or_default();
                let kept = list
                    .into_iter()
                    .filter(|old| items.iter().all(|new| new["type"] != old["type"]));
                let mut all: Vec<Value> = kept.collect();
                all.extend(items.iter().filter(|new| new["$patch"].is_null()).cloned());
                target[name] = all.into();
            }
            Value::Array(items) => {
                target[name] =
                    items.iter().filter(|item| item["$patch"].is_null()).cloned().collect();
            }
            value => merge(&mut target[name], value),
        }
    }
}

fn line(kind: &str, object: &Value) -> String {
    format!("{}\n", json!({"type": kind, "object": object}))
}

fn respond(code: u16, body: &Value) -> Response<Body> {
    let mut response = Response::new(full(body.to_string()));
    *response.status_mut() = StatusCode::from_u16(code).unwrap();
    response
}

fn failure(reason: &str) -> Response<Body> {
    let code = if reason == "NotFound" { 404 } else { 409 };
    let body = json!({
        "kind": "Status", "apiVersion": "v1", "status": "Failure",
        "reason": reason, "message": reason, "code": code,
    });
    respond(code, &body)
}

#[async_trait]
impl Transport for Api {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, Error> {
        if self.state.lock().is_unreachable {
            return Err(Error::Unreachable(None));
        }
        let (key, sub) = parse(request.uri().path());
        let query = request.uri().query().unwrap_or_default();
        let query: HashMap<String, String> =
            url::form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        let body: Value = serde_json::from_slice(request.body()).unwrap_or_default();
        Ok(match *request.method() {
            Method::GET if query.contains_key("watch") => self.watch(&key, &query),
            Method::GET if key.2.is_empty() => {
                let state = self.state.lock();
                let selector = Selector::new(&key, &query);
                let own = state.objects.iter().filter(|(at, one)| selector.matches(at, one));
                let items: Vec<_> = own.map(|(_, object)| object).collect();
                let revision = state.revision.to_string();
                respond(200, &json!({"metadata": {"resourceVersion": revision}, "items": items}))
            }
            Method::GET => match self.get(&key.0, &key.1, &key.2) {
                Some(object) => respond(200, &object),
                None => failure("NotFound"),
            },
            Method::POST if sub == "token" => {
                let at = "2100-01-01T00:00:00Z";
                respond(201, &json!({"status": {"token": "secret", "expirationTimestamp": at}}))
            }
            Method::POST => {
                let mut object = body;
                object["metadata"]["namespace"] = key.1.as_str().into();
                if let Some(prefix) = object["metadata"]["generateName"].as_str() {
                    object["metadata"]["name"] = format!("{prefix}{}", uuid::Uuid::new_v4()).into();
                }
                let name = object["metadata"]["name"].as_str().unwrap_or_default();
                match self.get(&key.0, &key.1, name) {
                    Some(_) => failure("AlreadyExists"),
                    None => respond(201, &self.put(&key.0, object)),
                }
            }
            Method::PATCH => self.patch(key, &sub, &body),
            Method::DELETE => self.delete(&key, &body),
            _ => failure("NotFound"),
        })
    }

    fn is_local(&self) -> bool {
        false
    }
}
