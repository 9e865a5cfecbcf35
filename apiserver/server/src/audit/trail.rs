//! Trail of one request: its event, from the first stage to the last.

use api::status::Status;
use http::{HeaderMap, Response, header};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use serde_json::Value;
use std::net::IpAddr;
use std::sync::Arc;
use stdx::serve::Body;

use super::event::{self, Event, ObjectReference, ResponseStatus};
use super::policy::{Handling, Level, Stage};
use super::{Audit, metrics};
use crate::attributes::Attributes;
use crate::identity::UserInfo;
use crate::request::Incoming;
use crate::request_info::RequestInfo;

tokio::task_local! {
    /// Trail of the request that the current task handles.
    static CURRENT: Arc<Trail>;
}

/// Event of a request that is still handled. Dropping the trail of a long-running request completes it.
pub(crate) struct Trail {
    audit: Arc<Audit>,
    info: RequestInfo,
    state: Mutex<State>,
}

struct State {
    event: Event,
    /// Decision of the policy; `None` until the user is authenticated.
    handling: Option<Handling>,
    /// Message of a panic.
    panic: Option<String>,
    /// The last event was delivered.
    complete: bool,
}

impl Trail {
    /// Starts the trail of a request.
    pub(crate) fn start(
        audit: &Arc<Audit>,
        request: &Incoming,
        info: &RequestInfo,
        id: &str,
    ) -> Arc<Self> {
        let now = api::meta::now_micro();
        let headers = &request.parts.headers;
        let agent = headers.get(header::USER_AGENT).and_then(|value| value.to_str().ok());
        let uri = &request.parts.uri;
        let target = uri.path_and_query().map_or(uri.path(), |target| target.as_str());
        let object = info.is_resource.then(|| ObjectReference {
            resource: info.resource.clone(),
            namespace: info.namespace.clone(),
            name: info.name.clone(),
            api_group: info.group.clone(),
            api_version: info.version.clone(),
            subresource: info.subresource.as_str().to_owned(),
            ..ObjectReference::default()
        });
        let event = Event {
            kind: "Event",
            api_version: "audit.k8s.io/v1",
            level: Level::None,
            id: id.to_owned(),
            stage: Stage::RequestReceived,
            request_uri: target.to_owned(),
            verb: info.verb_name().to_owned(),
            user: Value::Object(serde_json::Map::new()),
            impersonated_user: None,
            authentication_metadata: None,
            source_ips: source_ips(headers, request.peer.addr.map(|address| address.ip())),
            user_agent: event::user_agent(agent.unwrap_or_default()),
            object_ref: object,
            response_status: None,
            request_object: None,
            response_object: None,
            request_received_timestamp: now.clone(),
            stage_timestamp: now,
            annotations: std::collections::BTreeMap::new(),
        };
        let state = State { event, handling: None, panic: None, complete: false };
        Arc::new(Self { audit: audit.clone(), info: info.clone(), state: Mutex::new(state) })
    }

    /// Applies the policy.
    fn evaluate(&self, user: Option<&UserInfo>) {
        let handling = self.audit.policy.decide(user, &Attributes::of(&self.info)).clone();
        metrics::SHARED.level(handling.level);
        let mut state = self.state.lock();
        state.event.level = handling.level;
        if let Some(user) = user.filter(|_| handling.level > Level::None) {
            state.event.user = event::user(user);
        }
        state.handling = Some(handling);
    }

    /// Changes the event if it is recorded at this level or above.
    fn add(&self, level: Level, change: impl FnOnce(&mut Event, &Handling)) {
        let mut state = self.state.lock();
        let state = &mut *state;
        if let Some(handling) = state.handling.as_ref().filter(|handling| handling.level >= level) {
            change(&mut state.event, handling);
        }
    }

    /// Event of a stage, unless the policy omits it.
    fn at(&self, stage: Stage) -> Option<Event> {
        let mut state = self.state.lock();
        let handling = state.handling.as_ref()?;
        if handling.level == Level::None || handling.omit_stages.contains(&stage) {
            return None;
        }
        state.event.stage = stage;
        if stage != Stage::RequestReceived {
            state.event.stage_timestamp = api::meta::now_micro();
        }
        Some(state.event.clone())
    }

    async fn process(&self, stage: Stage) -> bool {
        match self.at(stage) {
            Some(event) => self.audit.process(event).await,
            None => true,
        }
    }

    /// Records the end of a request, or the start of the response to a long-running one.
    async fn finish(self: Arc<Self>, response: Response<Body>) -> Response<Body> {
        // The request has failed before it had a user.
        let is_early = self.state.lock().handling.is_none();
        if is_early {
            self.evaluate(None);
        }
        let panic = self.state.lock().panic.take();
        self.add(Level::Metadata, |event, _| {
            let status = event.response_status.get_or_insert_default();
            if let Some(text) = &panic {
                status.message = format!("APIServer panic'd: {text}");
            }
            status.code = response.status().as_u16();
        });
        let long_running = self.info.long_running() && panic.is_none();
        let stage = match panic {
            Some(_) => Stage::Panic,
            None if is_early || long_running => Stage::ResponseStarted,
            None => Stage::ResponseComplete,
        };
        if is_early || !long_running {
            self.state.lock().complete = true;
            self.process(stage).await;
            return response;
        }
        self.process(stage).await;
        let (head, body) = response.into_parts();
        let body = body.map_frame(move |frame| {
            let _until_the_end = &self;
            frame
        });
        Response::from_parts(head, body.boxed_unsync())
    }
}

impl Drop for Trail {
    fn drop(&mut self) {
        if self.state.get_mut().complete {
            return;
        }
        // Without a response, the client has closed the connection.
        self.add(Level::Metadata, |event, _| {
            event.response_status.get_or_insert_with(|| ResponseStatus {
                status: "Success".to_owned(),
                message: "Connection closed early".to_owned(),
                code: 200,
                ..ResponseStatus::default()
            });
        });
        let (Some(event), Ok(runtime)) =
            (self.at(Stage::ResponseComplete), tokio::runtime::Handle::try_current())
        else {
            return;
        };
        let audit = self.audit.clone();
        runtime.spawn(async move { audit.process(event).await });
    }
}

/// Runs the handler of a request with its trail, and records the end. Without a trail, only runs the handler.
pub(crate) async fn observe(
    trail: Option<Arc<Trail>>,
    handler: impl Future<Output = Response<Body>>,
) -> Response<Body> {
    let Some(trail) = trail else { return handler.await };
    let response = CURRENT.scope(trail.clone(), handler).await;
    trail.finish(response).await
}

/// Trail of the current request, to be held by a task that continues it.
pub(crate) fn current() -> Option<Arc<Trail>> {
    CURRENT.try_with(Arc::clone).ok()
}

fn add(level: Level, change: impl FnOnce(&mut Event, &Handling)) {
    // Requests without a trail are not recorded.
    let _ = CURRENT.try_with(|trail| trail.add(level, change));
}

/// Whether the current request is recorded at this level or above.
pub(crate) fn is_at(level: Level) -> bool {
    let mut is_at = false;
    add(level, |_, _| is_at = true);
    is_at
}

/// Applies the policy to the authenticated request and records its first stage. Fails if a strict backend can't store
/// the event.
pub(crate) async fn received(user: &UserInfo) -> Result<(), Status> {
    let Some(trail) = current() else { return Ok(()) };
    trail.evaluate(Some(user));
    if trail.process(Stage::RequestReceived).await {
        return Ok(());
    }
    metrics::SHARED.rejected_requests.inc();
    Err(Status::internal("failed to store audit event"))
}

/// Adds an annotation; the first value of a key stays.
pub(crate) fn annotate(key: impl Into<String>, value: impl Into<String>) {
    add(Level::Metadata, |event, _| {
        event.annotations.entry(key.into()).or_insert_with(|| value.into());
    });
}

/// Records the decision of the authorizers.
pub(crate) fn authorized(is_allowed: bool, reason: &str) {
    annotate("authorization.k8s.io/decision", if is_allowed { "allow" } else { "forbid" });
    annotate("authorization.k8s.io/reason", reason);
}

/// Records the user that a request acts as.
pub(crate) fn impersonated(user: &UserInfo) {
    add(Level::Metadata, |event, _| event.impersonated_user = Some(event::user(user)));
}

/// Records the verb that allowed a constrained impersonation.
pub(crate) fn constraint(verb: &str) {
    add(Level::Metadata, |event, _| {
        let impersonation_constraint = verb.to_owned();
        event.authentication_metadata =
            Some(event::AuthenticationMetadata { impersonation_constraint });
    });
}

/// Records the decoded object of a request.
pub(crate) fn request(object: &Value) {
    add(Level::Metadata, |event, handling| {
        let target = event.object_ref.get_or_insert_default();
        for (path, known) in [
            ("/metadata/namespace", &mut target.namespace),
            ("/metadata/name", &mut target.name),
            ("/metadata/uid", &mut target.uid),
            ("/metadata/resourceVersion", &mut target.resource_version),
        ] {
            if known.is_empty() {
                api::fields::text(object, path).clone_into(known);
            }
        }
        if handling.level >= Level::Request {
            event.request_object = if handling.omit_managed_fields {
                event::raw(without_managed_fields(object.clone()).to_string().as_bytes())
            } else {
                event::raw(object.to_string().as_bytes())
            };
        }
    });
}

/// Records the body of a request as it is: a patch, in JSON or YAML.
pub(crate) fn request_body(body: &[u8]) {
    add(Level::Request, |event, _| {
        event.request_object = event::raw(body).or_else(|| {
            let (value, _) = api::codec::parse(body, api::codec::ContentType::Yaml).ok()?;
            event::raw(value.to_string().as_bytes())
        });
    });
}

/// Records a Status that is the response.
pub(crate) fn status(status: &Status) {
    add(Level::Metadata, |event, _| {
        let result = if status.is_success() { "Success" } else { "Failure" };
        event.response_status = Some(ResponseStatus {
            status: result.to_owned(),
            message: status.message.clone(),
            reason: status.reason.clone(),
            details: status.details.clone(),
            code: status.code,
            ..ResponseStatus::default()
        });
    });
}

/// Records the object of the response, as JSON.
pub(crate) fn response(json: &[u8]) {
    add(Level::RequestResponse, |event, handling| {
        event.response_object = if handling.omit_managed_fields {
            let object = serde_json::from_slice(json).map(without_managed_fields);
            object.ok().and_then(|object| event::raw(object.to_string().as_bytes()))
        } else {
            event::raw(json)
        };
    });
}

/// Records a panic of the handler.
pub(crate) fn panicked(text: &str) {
    let _ = CURRENT.try_with(|trail| trail.state.lock().panic = Some(text.to_owned()));
}

/// Removes the managed fields of an object, of a list's items and of a Table's rows.
fn without_managed_fields(mut object: Value) -> Value {
    let remove = |object: &mut Value| drop(api::fields::remove(object, "/metadata/managedFields"));
    remove(&mut object);
    api::fields::list_mut(&mut object, "/items").iter_mut().for_each(remove);
    for row in api::fields::list_mut(&mut object, "/rows") {
        row.get_mut("object").map(remove);
    }
    object
}

/// Addresses of the client and the proxies before this server. All but the last one are as the client says.
fn source_ips(headers: &HeaderMap, peer: Option<IpAddr>) -> Vec<String> {
    let text =
        |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let forwarded = text("x-forwarded-for").split(',');
    let mut ips: Vec<IpAddr> = forwarded.filter_map(|ip| ip.trim().parse().ok()).collect();
    let real = text("x-real-ip").trim().parse().ok();
    ips.extend(real.filter(|ip| !ips.contains(ip)));
    let peer = peer.map(|ip| ip.to_canonical());
    ips.extend(peer.filter(|ip| ips.last() != Some(ip)));
    ips.iter().map(IpAddr::to_string).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn source_addresses_are_those_of_upstream() {
        let ips = |list: &[(&'static str, &str)], peer: &str| {
            let headers = list.iter().map(|(name, value)| {
                (header::HeaderName::from_static(name), value.parse().expect("a header"))
            });
            source_ips(&headers.collect(), peer.parse().ok())
        };
        assert_eq!(ips(&[], "::ffff:10.0.0.1"), ["10.0.0.1"]);
        let proxied = [("x-forwarded-for", "10.0.0.3, bad, 10.0.0.2"), ("x-real-ip", "10.0.0.3")];
        assert_eq!(ips(&proxied, "10.0.0.2"), ["10.0.0.3", "10.0.0.2"]);
        assert_eq!(ips(&[("x-real-ip", "10.0.0.3")], "10.0.0.2"), ["10.0.0.3", "10.0.0.2"]);
    }

    #[test]
    fn managed_fields_are_removed_from_objects_lists_and_tables() {
        let object = json!({"metadata": {"managedFields": [1], "name": "x"}});
        let bare = json!({"metadata": {"name": "x"}});
        assert_eq!(without_managed_fields(object.clone()), bare);
        let list = json!({"items": [object], "metadata": {}, "rows": [{"object": object}]});
        let wanted = json!({"items": [bare], "metadata": {}, "rows": [{"object": bare}]});
        assert_eq!(without_managed_fields(list), wanted);
    }
}
