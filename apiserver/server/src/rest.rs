//! Request verbs, one file each, for all kinds. A verb turns a [`Call`], which is an authorized request, into an
//! [`Answer`].

pub mod before;
pub mod commit;
pub mod continue_token;
pub mod create;
pub mod delete;
pub mod delete_collection;
pub mod delete_options;
pub mod get;
pub mod input;
pub mod list;
pub mod list_options;
pub mod patch;
pub mod predicate;
pub mod review;
pub mod subresource;
pub mod unstored;
pub mod update;
pub mod watch;
pub mod write_options;

use api::status::Status;
use bytes::Bytes;
use http::{HeaderMap, Response, header};
use parking_lot::Mutex;
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use stdx::serve::Body;

use crate::audit;
use crate::conversion;
use crate::custom;
use crate::document;
use crate::identity::UserInfo;
use crate::kind::Kind;
use crate::negotiate::{Form, Offer};
use crate::request_info::{RequestInfo, Subresource, Verb};
use crate::respond;
use crate::server::Server;
use crate::storage::Item;
use crate::strategy::Ctx;

/// Retries of a write whose definition changes while it runs.
const DEFINITION_RETRIES: usize = 4;

/// Authorized request for a resource.
pub struct Call {
    pub server: Arc<Server>,
    pub info: RequestInfo,
    pub kind: Arc<Kind>,
    /// Authenticated user.
    pub user: UserInfo,
    pub headers: HeaderMap,
    pub body: Bytes,
    /// Negotiated representation of the response.
    pub form: Form,
    /// Warnings for the client.
    pub warnings: Mutex<Vec<String>>,
    /// The request has committed a transaction.
    pub has_written: AtomicBool,
}

/// Result of a verb.
pub enum Payload {
    /// Stored object.
    Stored {
        value: Bytes,
        revision: i64,
    },
    Object(Value),
    List(List),
    Status(Box<Status>),
    /// Streamed body.
    Stream(Body),
    Empty,
}

/// List of stored objects.
#[derive(Default)]
pub struct List {
    /// Stored bytes with revisions.
    pub items: Vec<(Bytes, i64)>,
    /// `metadata.resourceVersion`
    pub revision: i64,
    /// `metadata.continue`
    pub continue_token: String,
    /// `metadata.remainingItemCount`
    pub remaining: Option<usize>,
}

/// Result of a verb with its HTTP status.
pub struct Answer {
    pub code: u16,
    pub payload: Payload,
}

impl Answer {
    pub fn object(value: Value) -> Self {
        Self { code: 200, payload: Payload::Object(value) }
    }

    pub fn stored(value: Bytes, revision: i64) -> Self {
        Self { code: 200, payload: Payload::Stored { value, revision } }
    }

    pub fn code(mut self, code: u16) -> Self {
        self.code = code;
        self
    }
}

impl Call {
    /// Context for strategies.
    pub fn ctx(&self, dry_run: bool) -> Ctx<'_> {
        Ctx {
            server: &self.server,
            kind: &self.kind,
            user: &self.user,
            subresource: &self.info.subresource,
            headers: &self.headers,
            dry_run,
        }
    }

    /// Derives a request of the same user for another kind or object.
    pub fn derived(&self, kind: Arc<Kind>, info: RequestInfo) -> Self {
        Self {
            server: self.server.clone(),
            info,
            kind,
            user: self.user.clone(),
            headers: self.headers.clone(),
            body: self.body.clone(),
            form: self.form,
            warnings: Mutex::default(),
            has_written: AtomicBool::default(),
        }
    }

    /// Adds a `Warning` header to the response.
    pub fn warn(&self, text: impl Into<String>) {
        let text = text.into();
        let mut warnings = self.warnings.lock();
        if !warnings.contains(&text) {
            warnings.push(text);
        }
    }

    pub fn user_agent(&self) -> &str {
        self.headers.get(header::USER_AGENT).and_then(|value| value.to_str().ok()).unwrap_or("")
    }

    /// Decodes a stored object, converted to the version of this request.
    pub async fn decode(&self, item: &Item) -> Result<Value, Status> {
        let object = document::decode(&item.value, item.revision);
        let object = object.map_err(|error| Status::internal(&error.to_string()))?;
        match &self.kind.converter {
            Some(converter) if !converter.is_current(&self.kind, &item.value, item.revision) => {
                conversion::object_to(&self.kind, object).await
            }
            _ => Ok(object),
        }
    }

    /// Decodes an object if there is one.
    pub async fn decode_found(&self, item: Option<&Item>) -> Result<Option<Value>, Status> {
        match item {
            Some(item) => self.decode(item).await.map(Some),
            None => Ok(None),
        }
    }

    /// 404 for the object of this request.
    pub fn not_found(&self) -> Status {
        let resource = &self.kind.resource;
        Status::not_found(resource.group, resource.plural, &self.info.name)
    }

    /// Storage key of an object of this kind.
    pub fn key(&self, namespace: &str, name: &str) -> Bytes {
        let namespace = if self.kind.resource.namespaced { namespace } else { "" };
        crate::storage::keys::object(&self.kind.folder, namespace, name)
    }

    /// Namespace of the request's objects; empty for cluster scope.
    pub fn namespace(&self) -> &str {
        if self.kind.resource.namespaced { &self.info.namespace } else { "" }
    }
}

/// Representations that a kind supports.
pub fn offer(kind: &Kind, info: &RequestInfo) -> Offer {
    let watch = info.verb == Verb::Watch;
    let tables = !kind.is_built_in()
        || match info.subresource {
            Subresource::None => kind.resource.allows("get"),
            Subresource::Status => kind.strategy.rules().has_status_tables,
            Subresource::Scale => true,
            _ => false,
        };
    Offer { protobuf: kind.is_built_in(), yaml: !watch, metadata: true, tables, watch }
}

/// Runs the verb and encodes its result.
pub async fn serve(call: &Call) -> Response<Body> {
    let custom = call.kind.custom.as_ref().map(|custom| custom.version().deprecation.as_deref());
    if let Some(warning) = custom.unwrap_or(call.kind.strategy.rules().deprecation) {
        call.warn(warning);
        audit::annotate("k8s.io/deprecated", "true");
    }
    let mut answer = answer(call).await;
    for _ in 0..DEFINITION_RETRIES {
        if !answer.as_ref().is_err_and(custom::is_outdated) {
            break;
        }
        let Some(again) = with_present_definition(call).await else { break };
        answer = self::answer(&again).await;
        again.warnings.lock().drain(..).for_each(|warning| call.warn(warning));
    }
    respond::answer(call, answer.map_err(|status| settled(call, status)))
}

async fn answer(call: &Call) -> Result<Answer, Status> {
    if call.info.subresource.is_none() { verb(call).await } else { subresource::serve(call).await }
}

/// Repeats a request for the kind as its definition is now.
async fn with_present_definition(call: &Call) -> Option<Call> {
    let (server, info) = (&call.server, &call.info);
    server.custom.catch_up(server, &info.group, &info.resource).await;
    let kind = server.kinds.load().get(&info.group, &info.version, &info.resource)?;
    Some(call.derived(kind, info.clone()))
}

/// Turns a 503, which invites a retry, into a 500 when the request has already written something.
fn settled(call: &Call, status: Status) -> Status {
    if status.code == 503 && call.has_written.load(Ordering::Relaxed) {
        return Status::new(500, "", &status.message);
    }
    status
}

async fn verb(call: &Call) -> Result<Answer, Status> {
    if let Some(answer) = unstored::serve(call).await {
        return answer;
    }
    match call.info.verb {
        Verb::Create => create::create(call).await,
        Verb::Get => get::get(call).await,
        Verb::List => list::list(call).await,
        Verb::Watch => watch::watch(call).await,
        Verb::Update => update::update(call).await,
        Verb::Patch => patch::patch(call).await,
        Verb::Delete => delete::delete(call).await,
        Verb::DeleteCollection => delete_collection::delete_collection(call).await,
        _ => Err(not_allowed()),
    }
}

pub fn not_allowed() -> Status {
    Status::new(
        405,
        "MethodNotAllowed",
        "the server does not allow this method on the requested resource",
    )
}
