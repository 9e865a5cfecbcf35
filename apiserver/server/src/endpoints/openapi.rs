//! OpenAPI documents: v3 per group and version, and one v2 document. They are embedded in compressed form and sent
//! unchanged to clients that accept gzip.

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http::{HeaderValue, Method, Response, header};
use serde_json::{Value, json};
use std::io::Write;
use std::sync::OnceLock;
use stdx::serve::{Body, empty, full};

use super::{Request, TEXT};
use crate::aggregation;
use crate::custom::documents;
use crate::gzip::gzip_bytes;
use crate::negotiate::wishes;
use crate::respond;
use crate::state::ServerState;

/// Media types of the v2 document as protobuf: in `Accept` and in the response.
const V2_PROTOBUF: (&str, &str) = (
    "application/com.github.proto-openapi.spec.v2@v1.0+protobuf",
    "application/com.github.proto-openapi.spec.v2.v1.0+protobuf",
);
const JSON: &str = "application/json";
/// Cache policy of documents whose URL has their hash.
const IMMUTABLE: &str = "public, immutable";

/// Serves a path below `/openapi`; `None` for unknown ones.
pub(super) fn serve(request: &Request, path: &str) -> Option<Response<Body>> {
    if path == "/openapi/v2" {
        return Some(v2(request));
    }
    if path == "/openapi/v3" {
        let mut index = api::openapi::v3_index();
        for ((group, version), hash) in documents::openapi_hashes(&request.server.custom) {
            let path = format!("apis/{group}/{version}");
            index["paths"][&path] = api::openapi::index_entry(&path, &hash);
        }
        for (path, url) in aggregation::openapi::index(&request.server.aggregation) {
            index["paths"][path] = json!({ "serverRelativeURL": url });
        }
        let index = index.to_string();
        return Some(respond::respond_bytes(200, TEXT, index.into(), request.headers()));
    }
    let below = path.strip_prefix("/openapi/v3/")?;
    Some(v3(request, below))
}

fn v2(request: &Request) -> Response<Body> {
    let wishes = wishes(request.headers());
    // Clients request the first of the two protobuf types; the second one appears in responses only.
    let chosen = wishes.iter().find_map(|wish| {
        [(JSON, false), (V2_PROTOBUF.0, true)].into_iter().find(|(media, _)| wish.allows(media))
    });
    match chosen {
        Some((media, protobuf)) => match merged_v2(&request.server) {
            Some((value, hash)) => compressed_v2(request, (media, protobuf), &value, &hash),
            None if protobuf => document(request, V2_PROTOBUF.1, v2_protobuf(), "v2", None),
            None => document(request, JSON, api::openapi::v2_gz(), "v2", None),
        },
        None => empty_response(406),
    }
}

/// The v2 document with the custom resources and those of aggregated servers, and its hash; `None` if there are none.
fn merged_v2(server: &ServerState) -> Option<(Value, String)> {
    let hashes = aggregation::openapi::v2_hashes(&server.aggregation);
    let custom = documents::openapi_v2(&server.custom);
    if hashes.is_empty() {
        return custom;
    }
    let (mut document, hash) = custom.unwrap_or_else(|| (api::openapi::v2(), String::new()));
    aggregation::openapi::merge_v2(&server.aggregation, &mut document);
    Some((document, api::openapi::hash(format!("{hash} {hashes:?}").as_bytes())))
}

fn compressed_v2(
    request: &Request,
    (media, protobuf): (&str, bool),
    value: &Value,
    hash: &str,
) -> Response<Body> {
    let plain = if protobuf {
        api::codec::encode_openapi_v2(value).unwrap_or_default()
    } else {
        value.to_string().into_bytes()
    };
    let media = if protobuf { V2_PROTOBUF.1 } else { media };
    match gzip_bytes(&plain) {
        Some(gz) => document(request, media, gz, hash, None),
        None => empty_response(500),
    }
}

/// Compressed v2 document as protobuf, built at the first call.
fn v2_protobuf() -> &'static [u8] {
    static DOCUMENT: OnceLock<Vec<u8>> = OnceLock::new();
    DOCUMENT.get_or_init(|| {
        let plain = api::codec::encode_openapi_v2(&api::openapi::v2());
        let plain = plain.expect("the embedded document can be encoded");
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        let written = encoder.write_all(&plain).and_then(|()| encoder.finish());
        written.expect("writing to memory succeeds")
    })
}

fn v3(request: &Request, below: &str) -> Response<Body> {
    let found = match api::openapi::v3(below) {
        Some(found) => Some((Bytes::from_static(found.gz), found.hash.clone())),
        None => custom_v3(request, below),
    };
    let Some((gz, current)) = found else { return empty_response(404) };
    let hash = request.info.query.text("hash");
    if !hash.is_empty() && hash != current {
        let to = format!("/openapi/v3/{below}?hash={current}");
        let mut response = respond::respond(301, JSON, empty());
        if let Ok(to) = HeaderValue::from_str(&to) {
            response.headers_mut().insert(header::LOCATION, to);
        }
        return response;
    }
    document(request, JSON, gz, &current, (!hash.is_empty()).then_some(IMMUTABLE))
}

/// Document of a group-version of custom resources or of an aggregated server, such as `apis/example.com/v1`.
fn custom_v3(request: &Request, below: &str) -> Option<(Bytes, String)> {
    let (group, version) = below.strip_prefix("apis/")?.split_once('/')?;
    match documents::openapi(&request.server.custom, group, version) {
        Some(found) => Some((found.gz, found.hash)),
        None => aggregation::openapi::converted(&request.server.aggregation, group, version),
    }
}

/// Embedded document: compressed, or decompressed for clients without gzip.
fn document(
    request: &Request,
    media: &str,
    gz: impl Into<Bytes>,
    tag: &str,
    cache: Option<&'static str>,
) -> Response<Body> {
    let gz: Bytes = gz.into();
    let headers = request.headers();
    let etag = format!("\"{tag}\"");
    let unchanged = headers.get(header::IF_NONE_MATCH).is_some_and(|tag| *tag == etag)
        || (headers.contains_key(header::IF_MODIFIED_SINCE)
            && !headers.contains_key(header::IF_NONE_MATCH)
            && *request.method() == Method::GET
            && is_future(headers.get(header::IF_MODIFIED_SINCE)));
    let accepts = headers.get_all(header::ACCEPT_ENCODING).iter();
    let gzip = accepts.filter_map(|value| value.to_str().ok()).any(|text| text.contains("gzip"));
    let mut response = if unchanged {
        empty_response(304)
    } else if gzip {
        respond::respond(200, media, full(gz))
    } else {
        respond::respond(200, media, full(inflate(&gz)))
    };
    let out = response.headers_mut();
    if gzip && !unchanged {
        out.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    out.insert(header::VARY, HeaderValue::from_static("Accept-Encoding"));
    if let Ok(etag) = HeaderValue::from_str(&etag) {
        out.insert(header::ETAG, etag);
    }
    if let Some(cache) = cache {
        out.insert(header::CACHE_CONTROL, HeaderValue::from_static(cache));
    }
    response
}

/// Response without body and Content-Type.
fn empty_response(code: u16) -> Response<Body> {
    let mut response = respond::respond(code, JSON, empty());
    response.headers_mut().remove(header::CONTENT_TYPE);
    response
}

/// Whether a client's date is later than this build, which is the documents' date.
fn is_future(date: Option<&HeaderValue>) -> bool {
    let text = date.and_then(|date| date.to_str().ok()).unwrap_or_default();
    let parsed = jiff::fmt::rfc2822::parse(text);
    parsed.is_ok_and(|date| date.timestamp() > jiff::Timestamp::now())
}

fn inflate(gz: &[u8]) -> Vec<u8> {
    use std::io::Read;
    let mut out = Vec::new();
    flate2::read::GzDecoder::new(gz)
        .read_to_end(&mut out)
        .expect("an embedded document is valid gzip");
    out
}
