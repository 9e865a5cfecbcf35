//! Content negotiation: `Accept` and `Content-Type`.

use api::status::Status;
use http::{HeaderMap, header};

/// Encoding of a body.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(crate) enum Encoding {
    /// `application/json`.
    #[default]
    Json,
    /// `application/yaml`.
    Yaml,
    /// `application/vnd.kubernetes.protobuf`.
    Protobuf,
}

impl Encoding {
    pub(crate) fn media_type(self) -> &'static str {
        match self {
            Self::Json => "application/json",
            Self::Yaml => "application/yaml",
            Self::Protobuf => "application/vnd.kubernetes.protobuf",
        }
    }

    /// Media type of a watch.
    pub(crate) fn stream_type(self) -> &'static str {
        match self {
            Self::Protobuf => "application/vnd.kubernetes.protobuf;stream=watch",
            _ => "application/json",
        }
    }
}

/// Representation of objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(crate) enum Shape {
    #[default]
    Full,
    Table,
    /// `PartialObjectMetadata`.
    Partial,
    /// `PartialObjectMetadataList`.
    PartialList,
}

/// Encoding and representation of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(crate) struct Form {
    /// Encoding of a body.
    pub encoding: Encoding,
    pub shape: Shape,
    /// Whether a shape other than `Full` has the version `meta.k8s.io/v1beta1`.
    pub is_beta: bool,
    /// Indented JSON.
    pub pretty: bool,
}

/// Clause of an `Accept` header.
#[derive(Debug, Clone, Default)]
pub(crate) struct Wish<'a> {
    /// `application`, `*`, …
    pub kind: &'a str,
    /// `json`, `*`, …
    pub subtype: &'a str,
    /// Parameters, without `q`.
    pub params: Vec<(&'a str, &'a str)>,
    quality: f32,
}

impl Wish<'_> {
    pub(crate) fn param(&self, key: &str) -> &str {
        self.params.iter().find(|(k, _)| *k == key).map_or("", |(_, value)| value)
    }

    /// Whether a media type matches the clause.
    pub(crate) fn allows(&self, media_type: &str) -> bool {
        let (kind, subtype) = media_type.split_once('/').unwrap_or((media_type, ""));
        (self.kind == "*" || self.kind == kind) && (self.subtype == "*" || self.subtype == subtype)
    }
}

/// Parses `Accept` into clauses, highest weight first. A missing header accepts everything.
pub(crate) fn wishes(headers: &HeaderMap) -> Vec<Wish<'_>> {
    let texts = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let mut wishes: Vec<Wish<'_>> =
        texts.flat_map(|text| text.split(',')).filter_map(wish).collect();
    if wishes.is_empty() {
        wishes.push(Wish { kind: "*", subtype: "*", params: Vec::new(), quality: 1.0 });
    }
    wishes.sort_by(|a, b| b.quality.total_cmp(&a.quality));
    wishes
}

fn wish(text: &str) -> Option<Wish<'_>> {
    let mut parts = text.split(';').map(str::trim);
    let media = parts.next()?;
    if media.is_empty() {
        return None;
    }
    let (kind, subtype) = media.split_once('/').unwrap_or((media, "*"));
    let mut wish = Wish { kind, subtype, params: Vec::new(), quality: 1.0 };
    for part in parts {
        match part.split_once('=') {
            Some(("q", value)) => wish.quality = value.trim().parse().unwrap_or(1.0),
            Some((key, value)) => wish.params.push((key.trim(), value.trim())),
            None => {}
        }
    }
    Some(wish)
}

/// Representations that a resource supports.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Offer {
    /// Whole objects as protobuf, for built-in kinds. Metadata has that encoding for all kinds.
    pub protobuf: bool,
    /// YAML, except for watches.
    pub yaml: bool,
    /// PartialObjectMetadata.
    pub metadata: bool,
    pub tables: bool,
    pub watch: bool,
}

impl Offer {
    fn encodings(self) -> impl Iterator<Item = Encoding> {
        let all = [(Encoding::Json, true), (Encoding::Yaml, self.yaml)];
        all.into_iter()
            .chain([(Encoding::Protobuf, self.protobuf)])
            .filter_map(|(e, on)| on.then_some(e))
    }

    /// Chooses the best representation for a request, or 406.
    pub(crate) fn choose(self, headers: &HeaderMap, pretty: Option<&str>) -> Result<Form, Status> {
        for wish in wishes(headers) {
            if !matches!((wish.param("stream"), self.watch), ("", _) | ("watch", true)) {
                continue;
            }
            let Some(shape) = self.shape(&wish) else { continue };
            let protobuf = match shape {
                Shape::Full => self.protobuf,
                Shape::Table => false,
                Shape::Partial | Shape::PartialList => true,
            };
            for encoding in (Self { protobuf, ..self }).encodings() {
                if wish.allows(encoding.media_type()) {
                    let is_beta = shape != Shape::Full && wish.param("v") == "v1beta1";
                    let pretty = is_pretty(&wish, headers, pretty);
                    return Ok(Form { encoding, shape, is_beta, pretty });
                }
            }
        }
        Err(self.refusal())
    }

    /// Shape that a clause asks for; `None` if it is not supported.
    fn shape(self, wish: &Wish<'_>) -> Option<Shape> {
        let shape = match wish.param("as") {
            "" => return Some(Shape::Full),
            "Table" => Shape::Table,
            "PartialObjectMetadata" => Shape::Partial,
            "PartialObjectMetadataList" => Shape::PartialList,
            _ => return None,
        };
        let known = wish.param("g") == "meta.k8s.io" && matches!(wish.param("v"), "v1" | "v1beta1");
        let supported = if shape == Shape::Table { self.tables } else { self.metadata };
        (supported && known).then_some(shape)
    }

    fn refusal(self) -> Status {
        let stream = if self.watch { ";stream=watch" } else { "" };
        // Upstream names protobuf also for custom resources, which don't have it.
        let named = Self { protobuf: true, ..self };
        let types: Vec<String> =
            named.encodings().map(|e| format!("{}{stream}", e.media_type())).collect();
        not_acceptable(&format!(
            "only the following media types are accepted: {}",
            types.join(", ")
        ))
    }
}

/// Whether a clause of the first `Accept` header is `*/*` or one of these media types. Unlike [`Offer::choose`], routes
/// of built-in kinds don't match other wildcards.
pub(crate) fn names_any_of(headers: &HeaderMap, types: &[&str]) -> bool {
    let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    let accept = accept.unwrap_or_default();
    accept.is_empty()
        || accept.split(',').any(|clause| {
            let media = clause.split(';').next().unwrap_or_default().trim();
            media == "*/*" || types.contains(&media)
        })
}

/// 406 with a message.
pub(crate) fn not_acceptable(message: &str) -> Status {
    let mut status = Status::new(406, "NotAcceptable", message);
    status.details = None;
    status
}

/// Whether to indent: by query parameter, by header, or for curl and browsers.
fn is_pretty(wish: &Wish<'_>, headers: &HeaderMap, query: Option<&str>) -> bool {
    let truthy = |text: &str| text != "0" && !text.eq_ignore_ascii_case("false");
    match query {
        Some("") => {}
        Some(text) => return truthy(text),
        None => {}
    }
    match wish.param("pretty") {
        "" => {}
        text => return truthy(text),
    }
    let agent = headers.get(header::USER_AGENT).and_then(|value| value.to_str().ok()).unwrap_or("");
    ["curl", "Wget", "Mozilla/5.0"].iter().any(|person| agent.starts_with(person))
}

/// Media type of a request body in lower case, without parameters; JSON by default.
pub(crate) fn content_type(headers: &HeaderMap) -> String {
    let text =
        headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or("");
    let media = text.split(';').next().unwrap_or_default().trim();
    if media.is_empty() { "application/json".to_owned() } else { media.to_ascii_lowercase() }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: Offer =
        Offer { protobuf: true, yaml: true, metadata: true, tables: true, watch: false };

    fn choose(accept: &str) -> Option<(Encoding, Shape)> {
        let mut headers = HeaderMap::new();
        headers.insert(header::ACCEPT, accept.parse().expect("a header"));
        ALL.choose(&headers, None).ok().map(|form| (form.encoding, form.shape))
    }

    #[test]
    fn the_first_supported_media_type_is_chosen() {
        let kubectl = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json";
        assert_eq!(choose(kubectl), Some((Encoding::Json, Shape::Table)));
        let old = "application/json;as=Table;v=v1beta1;g=meta.k8s.io,application/json";
        assert_eq!(choose(old), Some((Encoding::Json, Shape::Table)));
        let go = "application/vnd.kubernetes.protobuf,application/json";
        assert_eq!(choose(go), Some((Encoding::Protobuf, Shape::Full)));
        assert_eq!(choose("*/*"), Some((Encoding::Json, Shape::Full)));
        assert_eq!(choose("text/html"), None);
        assert_eq!(
            choose("application/yaml;q=0.5,application/json;q=0.9"),
            Some((Encoding::Json, Shape::Full))
        );
    }
}
