//! AdmissionReview: the document that goes to a webhook and comes back with its verdict.

use api::status::Status;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};

use crate::admission::{Operation, Review};
use crate::conversion;
use crate::fields;
use crate::kind::Kind;

/// Version of AdmissionReview.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Version {
    V1,
    V1Beta1,
}

impl Version {
    /// Chooses the first known one of a webhook's `admissionReviewVersions`.
    pub(super) fn of(webhook: &Value) -> Self {
        let known = |name| match name {
            "v1" => Some(Self::V1),
            "v1beta1" => Some(Self::V1Beta1),
            _ => None,
        };
        fields::texts(webhook, "/admissionReviewVersions")
            .into_iter()
            .find_map(known)
            .unwrap_or(Self::V1)
    }

    pub(super) const fn api_version(self) -> &'static str {
        match self {
            Self::V1 => "admission.k8s.io/v1",
            Self::V1Beta1 => "admission.k8s.io/v1beta1",
        }
    }
}

/// Verdict of a webhook.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Verdict {
    pub allowed: bool,
    /// Status of a refusal.
    pub status: Option<Value>,
    /// JSON patch for the object.
    pub patch: Option<Vec<u8>>,
    pub warnings: Vec<String>,
    pub audit_annotations: Vec<(String, String)>,
}

/// Builds the request of a review for a webhook that sees the write as `kind`.
pub(crate) async fn request(
    review: &Review<'_>,
    kind: &Kind,
    object: Option<&Value>,
    uid: &str,
) -> Result<Value, Status> {
    let own = &review.kind.resource;
    let kind_of = |kind: &Kind| {
        let gvk = review.gvk(kind);
        json!({"group": gvk.group, "version": gvk.version, "kind": gvk.kind})
    };
    let resource_of = |resource: &api::facts::Resource| json!({"group": resource.group, "version": resource.version, "resource": resource.plural});
    let mut request = Map::new();
    let mut set = |key: &str, value: Value| request.insert(key.to_owned(), value);
    set("uid", uid.into());
    set("kind", kind_of(kind));
    set("resource", resource_of(&kind.resource));
    set("requestKind", kind_of(review.kind));
    set("requestResource", resource_of(own));
    let subresource = review.subresource().as_str();
    if !subresource.is_empty() {
        set("subResource", subresource.into());
        set("requestSubResource", subresource.into());
    }
    let name = review.name(object);
    if !name.is_empty() {
        set("name", name.into());
    }
    let namespace = if review.kind.is("", "namespaces") { name } else { review.namespace() };
    if !namespace.is_empty() {
        set("namespace", namespace.into());
    }
    set("operation", review.operation.name().into());
    set("userInfo", review.user.to_value());
    set("object", seen(review, kind, object).await?);
    set("oldObject", seen(review, kind, review.old).await?);
    set("dryRun", review.dry_run.into());
    set("options", options(review));
    Ok(request.into())
}

/// An object in the version that the webhook sees.
async fn seen(review: &Review<'_>, kind: &Kind, object: Option<&Value>) -> Result<Value, Status> {
    let Some(object) = object else { return Ok(Value::Null) };
    if review.gvk(kind) == review.gvk(review.kind) {
        return Ok(object.clone());
    }
    conversion::object_to(kind, object.clone()).await
}

/// Options of the request, as the API's own type. A patch is a creation or an update.
fn options(review: &Review<'_>) -> Value {
    let kind = match review.operation {
        Operation::Create => "CreateOptions",

        Operation::Update => "UpdateOptions",
        Operation::Delete => return review.delete_options.cloned().unwrap_or_default(),
        Operation::Connect => return Value::Null,
    };
    let mut options = json!({"kind": kind, "apiVersion": "meta.k8s.io/v1"});
    let query = &review.info.query;
    for key in ["fieldManager", "fieldValidation"] {
        if let Some(value) = query.get(key).filter(|value| !value.is_empty()) {
            options[key] = value.into();
        }
    }
    if review.dry_run {
        options["dryRun"] = json!(["All"]);
    }
    options
}

/// Reads the review that came back. Both v1 and v1beta1 are understood; v1 must repeat version, kind and uid.
pub(crate) fn response(body: &[u8], uid: &str, version: Version) -> Result<Verdict, String> {
    let review: Value = serde_json::from_slice(body).map_err(|error| error.to_string())?;
    let (api_version, kind) =
        (fields::text(&review, "/apiVersion"), fields::text(&review, "/kind"));
    let is_strict = version == Version::V1;
    if is_strict && (api_version, kind) != (version.api_version(), "AdmissionReview") {
        let wanted = format!("{}, Kind=AdmissionReview", version.api_version());
        return Err(format!(
            "expected webhook response of {wanted}, got {api_version}, Kind={kind}"
        ));
    }
    let Some(response) = review.get("response").filter(|response| response.is_object()) else {
        return Err("webhook response was absent".to_owned());
    };
    let given = fields::text(response, "/uid");
    if is_strict && given != uid {
        return Err(format!("expected response.uid={uid:?}, got {given:?}"));
    }
    let patch = fields::text(response, "/patch");
    let patch_type = match version {
        Version::V1 => fields::text(response, "/patchType"),
        Version::V1Beta1 if patch.is_empty() => "",
        Version::V1Beta1 => "JSONPatch",
    };
    let patch = match (patch.is_empty(), patch_type) {
        (true, "") => None,
        (true, _) => {
            return Err("webhook returned response.patchType but not response.patch".to_owned());
        }
        (false, "") => {
            return Err("webhook returned response.patch but not response.patchType".to_owned());
        }
        (false, "JSONPatch") => {
            let decoded =
                STANDARD.decode(patch).map_err(|error| format!("response.patch: {error}"))?;
            Some(decoded)
        }
        (false, other) => {
            return Err(format!("webhook returned invalid response.patchType of {other:?}"));
        }
    };
    Ok(Verdict {
        allowed: fields::flag(response, "/allowed"),
        status: response.get("status").filter(|status| status.is_object()).cloned(),
        patch,
        warnings: fields::texts(response, "/warnings").into_iter().map(str::to_owned).collect(),
        audit_annotations: fields::entries(response, "/auditAnnotations")
            .filter_map(|(key, value)| Some((key.to_owned(), value.as_str()?.to_owned())))
            .collect(),
    })
}

/// Rejection by a webhook, with upstream's message.
pub(crate) fn refusal(webhook: &str, status: Option<&Value>) -> Status {
    let base = format!("admission webhook {webhook:?} denied the request");
    let text = |path| status.map(|status| fields::text(status, path)).unwrap_or_default();
    let (message, reason) = (text("/message"), text("/reason"));
    let message = match (message, reason) {
        ("", "") => format!("{base} without explanation"),
        ("", reason) => format!("{base}: {reason}"),
        (message, _) => format!("{base}: {message}"),
    };
    let code = status.and_then(|status| fields::integer(status, "/code"));
    let code =
        code.and_then(|code| u16::try_from(code).ok()).filter(|code| (400..600).contains(code));
    let mut refused =
        status.and_then(Status::from_value).unwrap_or_else(|| Status::new(400, reason, ""));
    refused.code = code.unwrap_or(400);
    refused.message = message;
    refused
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verdict_must_answer_the_question() {
        let review = |response: Value| {
            json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response})
                .to_string()
        };
        let read = |response| response_of(&review(response));
        fn response_of(text: &str) -> Result<Verdict, String> {
            response(text.as_bytes(), "u", Version::V1)
        }
        let allowed = read(json!({"uid": "u", "allowed": true, "warnings": ["w"]})).expect("fine");
        assert!(allowed.allowed && allowed.warnings == ["w"]);
        assert_eq!(
            read(json!({"uid": "x"})),
            Err("expected response.uid=\"u\", got \"x\"".to_owned())
        );
        let patched =
            json!({"uid": "u", "allowed": true, "patch": "W10=", "patchType": "JSONPatch"});
        assert_eq!(read(patched).expect("fine").patch, Some(b"[]".to_vec()));
        assert!(read(json!({"uid": "u", "patch": "W10="})).is_err());
    }

    #[test]
    fn a_refusal_quotes_the_webhook() {
        let status = refusal("a.b", Some(&json!({"message": "no", "code": 403})));
        assert_eq!(status.code, 403);
        assert_eq!(status.message, "admission webhook \"a.b\" denied the request: no");
        let silent = refusal("a.b", None);
        assert_eq!(
            silent.message,
            "admission webhook \"a.b\" denied the request without explanation"
        );
    }
}
