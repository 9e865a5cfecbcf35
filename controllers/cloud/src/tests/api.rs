//! An API server in memory, with resource versions, finalizers and watches. Objects are keyed by resource and name.

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, channel::mpsc};
use http::{Method, Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use stdx::serve::{Body, BoxError, full};

#[derive(Default)]
pub(super) struct Api(Mutex<State>);

#[derive(Default)]
struct State {
    revision: u64,
    objects: BTreeMap<(String, String), Value>,
    watches: Vec<(String, mpsc::UnboundedSender<Value>)>,
    is_stalled: bool,
}

impl Api {
    /// Null for a missing object.
    pub(super) fn get(&self, resource: &str, name: &str) -> Value {
        self.0.lock().objects.get(&(resource.into(), name.into())).cloned().unwrap_or_default()
    }

    pub(super) fn list(&self, resource: &str) -> Vec<Value> {
        self.0
            .lock()
            .objects
            .iter()
            .filter(|(key, _)| key.0 == resource)
            .map(|(_, one)| one.clone())
            .collect()
    }

    /// Creates or changes an object with a merge patch.
    pub(super) fn merge(&self, resource: &str, name: &str, patch: Value) {
        let mut object = self.get(resource, name);
        if object.is_null() {
            object = json!({"metadata": {"name": name, "uid": format!("uid-{}", self.0.lock().revision)}});
        }
        self.store(resource, api::patch::merge::apply(&object, &patch));
    }

    pub(super) fn delete(&self, resource: &str, name: &str) {
        self.merge(
            resource,
            name,
            json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}}),
        );
    }

    /// Stops sending changes to watches.
    pub(super) fn stall_watches(&self) {
        self.0.lock().is_stalled = true;
    }

    fn store(&self, resource: &str, mut object: Value) -> Value {
        let mut state = self.0.lock();
        state.revision += 1;
        object["metadata"]["resourceVersion"] = json!(state.revision.to_string());
        let meta = &object["metadata"];
        let key = (resource.to_owned(), meta["name"].as_str().unwrap().to_owned());
        let change = if meta["deletionTimestamp"].is_string() && meta["finalizers"][0].is_null() {
            state.objects.remove(&key);
            "DELETED"
        } else {
            state.objects.insert(key, object.clone()).map_or("ADDED", |_| "MODIFIED")
        };
        for (_, watch) in state.watches.iter().filter(|one| one.0 == resource && !state.is_stalled)
        {
            let _ = watch.unbounded_send(json!({"type": change, "object": object}));
        }
        object
    }

    fn watch(&self, resource: &str) -> Body {
        let (sender, events) = mpsc::unbounded();
        for object in self.list(resource) {
            sender.unbounded_send(json!({"type": "ADDED", "object": object})).unwrap();
        }
        let mut state = self.0.lock();
        let end = json!({"metadata": {"resourceVersion": state.revision.to_string(),
            "annotations": {"k8s.io/initial-events-end": "true"}}});
        sender.unbounded_send(json!({"type": "BOOKMARK", "object": end})).unwrap();
        state.watches.push((resource.to_owned(), sender));
        let frame = |event| Ok::<_, BoxError>(Frame::data(Bytes::from(format!("{event}\n"))));
        StreamBody::new(events.map(frame)).boxed_unsync()
    }

    fn answer(
        &self,
        method: &Method,
        resource: &str,
        name: &str,
        body: Value,
    ) -> Result<Value, (u16, &str)> {
        let stored = self.get(resource, name);
        let version = body
            .pointer("/metadata/resourceVersion")
            .or(body.pointer("/preconditions/resourceVersion"));
        match *method {
            Method::POST => Ok(self.store(resource, body)),
            _ if name.is_empty() => Ok(json!({"items": self.list(resource)})),
            _ if stored.is_null() => Err((404, "NotFound")),
            _ if version.is_some_and(|one| *one != stored["metadata"]["resourceVersion"]) => {
                Err((409, "Conflict"))
            }
            Method::PUT => Ok(self.store(resource, body)),
            Method::DELETE => {
                self.delete(resource, name);
                Ok(stored)
            }
            _ => Ok(stored),
        }
    }
}

#[async_trait]
impl client::Transport for Api {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, client::Error> {
        let parts: Vec<&str> =
            request.uri().path().split('/').skip_while(|part| *part != "v1").skip(1).collect();
        let parts =
            if parts[0] == "namespaces" && parts.len() > 2 { &parts[2..] } else { &parts[..] };
        if request.uri().query().is_some_and(|query| query.contains("watch=")) {
            return Ok(Response::new(self.watch(parts[0])));
        }
        let body = serde_json::from_slice(request.body()).unwrap_or_default();
        let (code, body) =
            match self.answer(request.method(), parts[0], parts.get(1).unwrap_or(&""), body) {
                Ok(object) => (200, object),
                Err((code, reason)) => (
                    code,
                    json!({"kind": "Status", "status": "Failure", "reason": reason, "code": code}),
                ),
            };
        Ok(Response::builder().status(code).body(full(body.to_string())).unwrap())
    }

    fn is_local(&self) -> bool {
        true
    }
}
