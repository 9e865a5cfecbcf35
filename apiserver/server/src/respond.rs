//! Encodes responses: objects, lists, Tables, PartialObjectMetadata and errors, in the negotiated media type.

mod json_list;
mod list_body;
pub(crate) mod stored_protobuf;
mod yaml;

use api::codec;
use api::facts::{Ty, registry, split_api_version};
use api::status::Status;
use bytes::{BufMut, Bytes, BytesMut};
use http::{HeaderMap, HeaderValue, Response, header};
use serde_json::{Map, Value, json};
use stdx::serve::{Body, full};

use self::list_body::ListBody;
use crate::answer::{Answer, List, Payload};
use crate::audit::{self, policy::Level};
use crate::call::Call;
use crate::conversion;
use crate::document;
use crate::fields;
use crate::gzip::gzip_bytes;
use crate::kind::Kind;
use crate::negotiate::{Encoding, Form, Shape, not_acceptable};
use crate::request_info::Verb;
use crate::shared_events::Include;

/// Size above which bodies are compressed for clients that accept gzip.
const GZIP_FROM: usize = 128 * 1024;
/// Number of objects above which a list is encoded beside the runtime's threads.
const LARGE_LIST: usize = 100;

/// Encodes the result of a verb.
pub(crate) fn answer(call: &Call, answer: Result<Answer, Status>) -> Response<Body> {
    let mut response = match answer {
        Ok(answer) => written(call, answer),
        Err(status) => failure(call.form, &status),
    };
    let warnings = call.warnings.lock();
    let is_long =
        warnings.iter().map(|warning| warning.chars().count()).sum::<usize>() > MAX_WARNINGS;
    let mut written = 0;
    for warning in warnings.iter() {
        let text: String =
            warning.chars().take(if is_long { MAX_WARNING } else { MAX_WARNINGS }).collect();
        warn(&mut response, &text);
        written += text.chars().count();
        if written >= MAX_WARNINGS {
            break;
        }
    }
    response
}

/// Characters of all warnings of a response.
const MAX_WARNINGS: usize = 4096;
/// Characters of each warning if together they are too long.
const MAX_WARNING: usize = 256;

/// Adds a `Warning` header.
pub(crate) fn warn(response: &mut Response<Body>, warning: &str) {
    let text = format!("299 - {}", quoted(warning));
    if let Ok(value) = HeaderValue::from_str(&text) {
        response.headers_mut().append(header::WARNING, value);
    }
}

/// Quotes a warning for the header.
fn quoted(text: &str) -> String {
    let clean: String = text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    format!("\"{}\"", clean.replace('\\', "\\\\").replace('"', "\\\""))
}

fn written(call: &Call, answer: Answer) -> Response<Body> {
    let form = call.form;
    let bytes = match answer.payload {
        Payload::Stream(body) => {
            let kind = if call.info.verb == Verb::Watch {
                form.encoding.stream_type()
            } else {
                "text/plain"
            };
            return respond(answer.code, kind, body);
        }
        Payload::Stored { value, revision } => stored(call, &value, revision),
        Payload::Object(object) => object_bytes(call, object),
        Payload::List(list) => {
            return list_response(call, answer.code, list)
                .unwrap_or_else(|error| failure(form, &error));
        }
        Payload::Status(status) => {
            audit::status(&status);
            encode(form, &status.to_value(), None)
        }
    };
    match bytes {
        Ok(bytes) => respond_bytes(answer.code, form.encoding.media_type(), bytes, &call.headers),
        Err(status) => failure(form, &status),
    }
}

/// Encodes a stored object.
fn stored(call: &Call, value: &[u8], revision: i64) -> Result<Bytes, Status> {
    if call.form == Form::default() {
        let mut object = BytesMut::with_capacity(value.len() + 64);
        document::append(&mut object, value, revision);
        audit::response(&object);
        object.put_u8(b'\n');
        return Ok(object.freeze());
    }
    if let Some(encoded) = stored_protobuf::object(call.form, &call.kind, value, revision) {
        return Ok(encoded);
    }
    object_bytes(call, tree(value, revision)?)
}

/// Parses a stored object.
fn tree(value: &[u8], revision: i64) -> Result<Value, Status> {
    let object = document::decode(value, revision);
    object.map_err(|error| Status::internal(&error.to_string()))
}

/// Encodes an object in the negotiated shape.
fn object_bytes(call: &Call, object: Value) -> Result<Bytes, Status> {
    let form = call.form;
    let own = is_own(call, &object);
    match form.shape {
        Shape::Table if own => {
            let include = include(call)?;
            let revision = object.pointer("/metadata/resourceVersion").cloned();
            let mut table = table(&call.kind, vec![object], include);
            if let Some(revision) = revision {
                table["metadata"]["resourceVersion"] = revision;
            }
            encode(form, &table, None)
        }
        Shape::Partial if object.get("metadata").is_some() && !is_status(&object) => {
            encode(form, &partial(object), None)
        }
        Shape::PartialList if own || object["kind"] == "Scale" => {
            let (group, kind) = if own {
                (internal_group(call), call.kind.resource.kind)
            } else {
                ("autoscaling", "Scale")
            };
            let text = format!(
                "you requested PartialObjectMetadataList, but the requested object is not a list \
                 (*{group}.{kind})"
            );
            Err(not_acceptable(&text))
        }
        Shape::Table if object.get("kind").and_then(Value::as_str) == Some("Scale") => {
            let mut table = scale_table(&object);
            if !call.kind.is_built_in() {
                table["columnDefinitions"][0]["format"] = "name".into();
                table["columnDefinitions"][3]["type"] = "date".into();
            }
            match include(call)? {
                Include::Object => table["rows"][0]["object"] = object,
                Include::None => table["rows"][0]["object"] = Value::Null,
                Include::Metadata => {}
            }
            encode(form, &table, None)
        }
        _ => {
            let ty = own.then(|| call.kind.ty());
            encode(form, &object, ty)
        }
    }
}

/// Name of upstream's internal package of the group, which error messages contain.
fn internal_group(call: &Call) -> &'static str {
    let group = call.kind.strategy.rules().group_in_errors.unwrap_or(call.kind.resource.group);
    match group.split('.').next().unwrap_or_default() {
        "" => "core",
        group => group,
    }
}

fn is_status(object: &Value) -> bool {
    object.get("kind").and_then(Value::as_str) == Some("Status")
}

/// Converts a Scale to a Table.
fn scale_table(scale: &Value) -> Value {
    let column = |name: &str, kind: &str| json!({"name": name, "type": kind, "format": "", "description": name, "priority": 0});
    let number = |path: &str| fields::integer(scale, path).unwrap_or(0);
    let created = fields::text(scale, "/metadata/creationTimestamp").parse::<jiff::Timestamp>();
    let age = created.map(|at| jiff::Timestamp::now().as_second() - at.as_second()).unwrap_or(0);
    let cells = json!([
        fields::text(scale, "/metadata/name"),
        number("/spec/replicas"),
        number("/status/replicas"),
        format!("{age}s"),
    ]);
    json!({
        "kind": "Table", "apiVersion": "meta.k8s.io/v1",
        "metadata": {"resourceVersion": fields::text(scale, "/metadata/resourceVersion")},
        "columnDefinitions": [column("Name", "string"), column("Desired", "integer"),
            column("Available", "integer"), column("Age", "string")],
        "rows": [{"cells": cells, "object": partial(scale.clone())}],
    })
}

/// Whether a document is of the path's kind and no Scale or Status.
fn is_own(call: &Call, object: &Value) -> bool {
    object.get("kind").and_then(Value::as_str) == Some(call.kind.resource.kind)
}

/// Parses `includeObject`.
fn include(call: &Call) -> Result<Include, Status> {
    match call.info.query.text("includeObject") {
        "" | "Metadata" => Ok(Include::Metadata),
        "None" => Ok(Include::None),
        "Object" => Ok(Include::Object),
        other => Err(Status::bad_request(&format!(
            "Unable to convert to Table as requested: includeObject: Invalid value: {other:?}: must be \
             'Metadata', 'Object', 'None', or empty"
        ))),
    }
}

/// Responds with a list in the negotiated shape.
fn list_response(call: &Call, code: u16, list: List) -> Result<Response<Body>, Status> {
    let (media_type, headers) = (call.form.encoding.media_type(), &call.headers);
    let is_large = list.items.len() > LARGE_LIST;
    let mut body: ListBody = if json_list::applies(call, &list) {
        json_list::body(call, list)?
    } else if let Some(ty) = stored_protobuf::list_type(call.form, &call.kind) {
        beside_runtime_if(is_large, || stored_protobuf::list(call, ty, &list))?
    } else {
        return beside_runtime_if(is_large, || {
            Ok(respond_bytes(code, media_type, list_of_trees(call, &list)?, headers))
        });
    };
    let limit = if audit::is_at(Level::RequestResponse) { usize::MAX } else { GZIP_FROM };
    let whole = body.whole_within(limit).map_err(|error| Status::internal(&error.to_string()))?;
    if let Some(bytes) = whole {
        audit::response(&bytes);
        return Ok(respond_bytes(code, media_type, bytes, headers));
    }
    let compresses = accepts_gzip(headers);
    let response = respond(code, media_type, body.into_body(compresses));
    Ok(if compresses { marked_as_gzip(response) } else { response })
}

fn beside_runtime_if<T>(is_long: bool, work: impl FnOnce() -> T) -> T {
    if is_long { stdx::task::in_place(work) } else { work() }
}

/// Encodes a list from its parsed objects.
fn list_of_trees(call: &Call, list: &List) -> Result<Bytes, Status> {
    let resource = &call.kind.resource;
    let metadata = metadata(list);
    let trees = list.items.iter().map(|(value, revision)| tree(value, *revision));
    let mut trees = trees.collect::<Result<Vec<Value>, Status>>()?;
    match call.form.shape {
        Shape::Table => {
            let mut table = table(&call.kind, trees, include(call)?);
            table["metadata"] = metadata;
            encode(call.form, &table, None)
        }
        Shape::Partial => {
            let group = internal_group(call);
            let text = format!(
                "you requested PartialObjectMetadata, but the requested object is a list \
                 (*{group}.{})",
                list_kind(&call.kind)
            );
            Err(not_acceptable(&text))
        }
        Shape::PartialList => {
            let items: Vec<Value> = trees.into_iter().map(partial).collect();
            let items = if items.is_empty() { Value::Null } else { items.into() };
            let list = json!({"kind": "PartialObjectMetadataList", "apiVersion": "meta.k8s.io/v1",
                "metadata": metadata, "items": items});
            encode(call.form, &list, None)
        }
        Shape::Full => {
            if call.kind.is_built_in() {
                for map in trees.iter_mut().filter_map(Value::as_object_mut) {
                    map.remove("kind");
                    map.remove("apiVersion");
                }
            }
            let metadata = complete_metadata(&call.kind, metadata);
            let list = json!({"kind": list_kind(&call.kind), "apiVersion": resource.api_version(),
                "metadata": metadata, "items": trees});
            encode(call.form, &list, call.kind.list_ty())
        }
    }
}

fn list_kind(kind: &Kind) -> String {
    kind.resource.list_kind.map_or_else(|| format!("{}List", kind.resource.kind), str::to_owned)
}

/// Metadata of a list.
fn metadata(list: &List) -> Value {
    let mut metadata = Map::new();
    metadata.insert("resourceVersion".into(), list.revision.to_string().into());
    if !list.continue_token.is_empty() {
        metadata.insert("continue".into(), list.continue_token.as_str().into());
    }
    if let Some(remaining) = list.remaining {
        metadata.insert("remainingItemCount".into(), remaining.into());
    }
    Value::Object(metadata)
}

/// Metadata of a list of whole objects: those of custom resources always have `continue`, as upstream's.
fn complete_metadata(kind: &Kind, mut metadata: Value) -> Value {
    if !kind.is_built_in() && metadata.get("continue").is_none() {
        metadata["continue"] = "".into();
    }
    metadata
}

/// Converts an object to PartialObjectMetadata.
pub(crate) fn partial(object: Value) -> Value {
    let mut object = conversion::without_stand_ins(object);
    let metadata = object.get_mut("metadata").map(Value::take).unwrap_or_default();
    let mut partial = json!({"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1"});
    partial["metadata"] = metadata;
    partial
}

/// Appends the JSON of [`partial`] for a stored object, if possible without parsing it.
pub(crate) fn append_partial(
    out: &mut BytesMut,
    stored: &[u8],
    revision: i64,
) -> Result<(), serde_json::Error> {
    match document::raw_metadata(stored).filter(|json| !conversion::may_have_stand_ins(json)) {
        Some(metadata) => {
            out.put_slice(
                br#"{"kind":"PartialObjectMetadata","apiVersion":"meta.k8s.io/v1","metadata":"#,
            );
            document::append_metadata(out, metadata, revision);
            out.put_u8(b'}');
            Ok(())
        }
        None => serde_json::to_writer(out.writer(), &partial(document::decode(stored, revision)?)),
    }
}

/// Converts objects to a Table.
pub(crate) fn table(kind: &Kind, mut objects: Vec<Value>, include: Include) -> Value {
    api::table::sort(&kind.resource, &mut objects);
    if objects.is_empty() {
        return api::table::table(&kind.resource, &[], jiff::Timestamp::now());
    }
    let rows = objects.into_iter().map(|object| row(kind, object, include)).collect();
    api::table::with_rows(&kind.resource.columns, rows)
}

/// Converts an object to a row of a Table.
fn row(kind: &Kind, mut object: Value, include: Include) -> Value {
    let now = jiff::Timestamp::now();
    let mut row = api::table::row_of(&kind.resource, &object, now);
    if let Some(custom) = &kind.custom {
        row["cells"] = custom.version().columns.cells(&object, now).into();
    }
    if let Some(convert) = kind.strategy.rules().convert
        && object["apiVersion"] != kind.resource.api_version()
    {
        object = convert(object, kind.gvk());
    }
    row["object"] = match include {
        Include::None => Value::Null,
        Include::Metadata => partial(object),
        Include::Object => object,
    };
    row
}

/// Sets the version `meta.k8s.io/v1beta1` of a Table or partial metadata, and of the partial metadata within.
pub(crate) fn as_beta(value: &mut Value) {
    if value.get("apiVersion").and_then(Value::as_str) != Some("meta.k8s.io/v1") {
        return;
    }
    value["apiVersion"] = "meta.k8s.io/v1beta1".into();
    for key in ["rows", "items"] {
        for entry in fields::list_mut(value, &format!("/{key}")) {
            let object = if key == "rows" { entry.get_mut("object") } else { Some(entry) };
            object.into_iter().for_each(as_beta);
        }
    }
}

/// Encodes a document. Protobuf needs `ty` where apiVersion and kind don't determine the type.
pub(crate) fn encode(form: Form, value: &Value, ty: Option<Ty<'_>>) -> Result<Bytes, Status> {
    if form.is_beta {
        let mut value = value.clone();
        as_beta(&mut value);
        return encode(Form { is_beta: false, ..form }, &value, ty);
    }
    if audit::is_at(Level::RequestResponse) {
        audit::response(value.to_string().as_bytes());
    }
    match form.encoding {
        Encoding::Json if form.pretty => {
            let mut out = serde_json::to_vec_pretty(value).map_err(unwritable)?;
            out.push(b'\n');
            Ok(out.into())
        }
        Encoding::Json => {
            let mut out = serde_json::to_vec(value).map_err(unwritable)?;
            out.push(b'\n');
            Ok(out.into())
        }
        Encoding::Yaml => Ok(yaml::write(value).into()),
        Encoding::Protobuf => match ty {
            Some(ty) => Ok(codec::encode_protobuf(ty, value).into()),
            None => {
                protobuf(value).ok_or_else(|| Status::internal("no protobuf form of this kind"))
            }
        },
    }
}

fn unwritable(error: serde_json::Error) -> Status {
    Status::internal(&error.to_string())
}

/// Encodes a document as protobuf by its apiVersion and kind.
pub(crate) fn protobuf(value: &Value) -> Option<Bytes> {
    let text = |key| value.get(key).and_then(Value::as_str).unwrap_or_default();
    let (group, version) = split_api_version(text("apiVersion"));
    let kind = text("kind");
    let ty = registry().kind(group, version, kind);
    let ty = ty.or_else(|| registry().kind("meta.k8s.io", "v1", kind));
    let meta = format!("io.k8s.apimachinery.pkg.apis.meta.v1.{kind}");
    let ty = ty.or_else(|| registry().find(&meta))?;
    Some(codec::encode_protobuf(ty, value).into())
}

/// Encodes an error; there are no Tables of errors.
pub(crate) fn failure(form: Form, status: &Status) -> Response<Body> {
    let form = Form { shape: Shape::Full, ..form };
    let value = status.to_value();
    audit::status(status);
    let (kind, bytes) = match encode(form, &value, None) {
        Ok(bytes) => (form.encoding.media_type(), bytes),
        Err(_) => ("application/json", value.to_string().into()),
    };
    let mut response = respond(status.code, kind, full(bytes));
    if let Some(seconds) = status.retry_after() {
        response.headers_mut().insert(header::RETRY_AFTER, seconds.into());
    }
    response
}

/// Builds a response and compresses large bodies.
pub(crate) fn respond_bytes(
    code: u16,
    kind: &str,
    bytes: Bytes,
    request: &HeaderMap,
) -> Response<Body> {
    let compresses = bytes.len() > GZIP_FROM && accepts_gzip(request);
    match compresses.then(|| gzip_bytes(&bytes)).flatten() {
        Some(compressed) => marked_as_gzip(respond(code, kind, full(compressed))),
        None => respond(code, kind, full(bytes)),
    }
}

fn accepts_gzip(request: &HeaderMap) -> bool {
    let accepts = request.get_all(header::ACCEPT_ENCODING).iter();
    accepts.filter_map(|value| value.to_str().ok()).any(|text| text.contains("gzip"))
}

fn marked_as_gzip(mut response: Response<Body>) -> Response<Body> {
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.insert(header::VARY, HeaderValue::from_static("Accept-Encoding"));
    response
}

pub(crate) fn respond(code: u16, kind: &str, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() =
        http::StatusCode::from_u16(code).unwrap_or(http::StatusCode::INTERNAL_SERVER_ERROR);
    if let Ok(kind) = HeaderValue::from_str(kind) {
        response.headers_mut().insert(header::CONTENT_TYPE, kind);
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_cut_from_stored_bytes_equals_parsed_metadata() {
        let stand_in = json!({"deprecated.daemonset.template.generation": "1"});
        for metadata in [
            json!({}),
            json!({"name": "a", "labels": {"b": "}\"{"}}),
            json!({"name": "a", "annotations": stand_in}),
        ] {
            let object = json!({"kind": "K", "apiVersion": "v1", "metadata": metadata, "spec": {}});
            let (stored, mut out) = (document::encode(&object), BytesMut::new());
            append_partial(&mut out, &stored, 7).expect("JSON");
            let parsed = partial(document::decode(&stored, 7).expect("JSON"));
            assert_eq!(serde_json::from_slice::<Value>(&out).expect("JSON"), parsed);
        }
    }
}
