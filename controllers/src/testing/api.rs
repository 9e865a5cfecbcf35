//! An API server in memory: objects by their paths, watches that send the existing objects once,
//! and a log of requests.

use super::merge;
use crate::{config::Config, controller::Controller, ctx::Ctx};
use async_trait::async_trait;
use bytes::Bytes;
use client::{Client, Informers, Transport};
use futures::{StreamExt, stream};
use http::{Method, Request, Response, StatusCode};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
    time::Duration,
};
use stdx::{
    Shutdown,
    serve::{Body, BoxError, full},
};
use tokio::sync::Notify;

/// Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct Api {
    state: Arc<Mutex<State>>,
    changed: Arc<Notify>,
}

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Value>,
    /// Paths whose requests never complete.
    unresponsive: HashSet<String>,
    /// Method and path of every request, except those for events.
    requests: Vec<String>,
    /// Number of requests in progress, and its maximum.
    open: usize,
    most_open: usize,
}

impl Api {
    pub(crate) fn put(&self, path: &str, mut object: Value) {
        merge(&mut object, json!({"metadata": {"resourceVersion": "1"}}));
        self.state.lock().objects.insert(path.to_owned(), object);
    }

    /// Lets requests for a path never complete.
    pub(crate) fn hang(&self, path: &str) {
        self.state.lock().unresponsive.insert(path.to_owned());
    }

    /// Number of requests that begin with this method and path.
    pub(crate) fn count(&self, request: &str) -> usize {
        let state = self.state.lock();
        state.requests.iter().filter(|one| one.starts_with(request)).count()
    }

    /// Maximum number of concurrent requests.
    pub(crate) fn most_open(&self) -> usize {
        self.state.lock().most_open
    }

    pub(crate) async fn await_request(&self, request: &str) {
        loop {
            let changed = self.changed.notified();
            if self.count(request) > 0 {
                return;
            }
            changed.await;
        }
    }

    pub(crate) fn get(&self, path: &str) -> Option<Value> {
        self.state.lock().objects.get(path).cloned()
    }

    /// Context of a controller with a client of this server.
    pub(crate) fn ctx(
        &self,
        controller: &Controller,
        config: Config,
        shutdown: &Shutdown,
    ) -> Arc<Ctx> {
        let client = Client::local(Arc::new(self.clone()), "test");
        let informers = Informers::new(client.clone(), shutdown.clone());
        let (name, component) = (controller.name, controller.component);
        Arc::new(Ctx::new(name, component, &client, &informers, &Arc::new(config)))
    }

    fn answer(&self, request: &Request<Bytes>) -> Response<Body> {
        let path = request.uri().path();
        if request.uri().query().is_some_and(|query| query.contains("watch=")) {
            return self.watch(path);
        }
        let mut state = self.state.lock();
        let object = path.trim_end_matches("/status");
        let found = match *request.method() {
            Method::PUT => {
                let written: Value = serde_json::from_slice(request.body()).expect("JSON");
                state.objects.insert(object.to_owned(), written.clone());
                Some(written)
            }
            Method::DELETE
                if state.objects.get(path).is_some_and(|one| names_other_uid(request, one)) =>
            {
                let mut response = Response::new(full("Precondition failed"));
                *response.status_mut() = StatusCode::CONFLICT;
                return response;
            }
            Method::DELETE => {
                let gone = state.objects.remove(path);
                gone.map(|_| json!({"kind": "Status", "status": "Success"}))
            }
            _ => state.objects.get(object).cloned(),
        };
        let code = if found.is_some() { StatusCode::OK } else { StatusCode::NOT_FOUND };
        let missing = json!({"kind": "Status", "status": "Failure", "reason": "NotFound",
            "code": 404});
        let mut response = Response::new(full(found.unwrap_or(missing).to_string()));
        *response.status_mut() = code;
        response
    }

    /// Sends the objects of a collection and then nothing.
    fn watch(&self, collection: &str) -> Response<Body> {
        let state = self.state.lock();
        let there = state.objects.iter().filter(|(path, _)| is_in(path, collection));
        let mut text: String = there
            .map(|(_, object)| format!("{}\n", json!({"type": "ADDED", "object": object})))
            .collect();
        let end = json!({"kind": "X", "metadata": {"resourceVersion": "1",
            "annotations": {"k8s.io/initial-events-end": "true"}}});
        text += &format!("{}\n", json!({"type": "BOOKMARK", "object": end}));
        let first = stream::iter([Ok::<_, BoxError>(Frame::data(Bytes::from(text)))]);
        Response::new(StreamBody::new(first.chain(stream::pending())).boxed_unsync())
    }
}

fn names_other_uid(deletion: &Request<Bytes>, object: &Value) -> bool {
    let options: Value = serde_json::from_slice(deletion.body()).unwrap_or_default();
    options["preconditions"]["uid"].as_str().is_some_and(|uid| object["metadata"]["uid"] != uid)
}

/// Whether a path belongs to a collection across all namespaces.
fn is_in(object: &str, collection: &str) -> bool {
    let Some((folder, _)) = object.rsplit_once('/') else { return false };
    let Some((before, after)) = folder.split_once("/namespaces/") else {
        return folder == collection;
    };
    let plural = after.split_once('/').map_or("", |(_, plural)| plural);
    format!("{before}/{plural}") == collection
}

#[async_trait]
impl Transport for Api {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, client::Error> {
        let path = request.uri().path().to_owned();
        if path.ends_with("/events") {
            return Ok(self.answer(&request));
        }
        {
            let mut state = self.state.lock();
            state.requests.push(format!("{} {path}", request.method()));
            state.open += 1;
            state.most_open = state.most_open.max(state.open);
        }
        self.changed.notify_waiters();
        let hangs = self.state.lock().unresponsive.contains(&path);
        if hangs {
            std::future::pending::<()>().await;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
        self.state.lock().open -= 1;
        Ok(self.answer(&request))
    }

    fn is_local(&self) -> bool {
        true
    }
}
