//! Converts custom objects between versions, and from an earlier schema to the current one.

use api::fields;
use api::schema::Definition;
use api::status::Status;
use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, header};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

use crate::backend::{Backend, Error, Pool};
use crate::document;
use crate::kind::{Converter, Kind, custom};

/// Timeout of a conversion webhook.
const WEBHOOK_TIMEOUT: Duration = Duration::from_secs(30);
/// Supported versions of ConversionReview. The webhook's order decides.
const REVIEW_VERSIONS: [&str; 2] = ["v1", "v1beta1"];

/// Conversion of one definition's objects.
pub(super) struct CustomConverter {
    definition: Arc<Definition>,
    /// Objects stored after this revision have the form of the present schema.
    since: i64,
    webhook: Option<Webhook>,
}

/// Webhook that converts between versions.
struct Webhook {
    backends: Arc<Pool>,
    /// Server and path, or what is wrong with the client configuration.
    client: Result<(Backend, String), String>,
    /// `v1` or `v1beta1`
    review_version: &'static str,
}

impl CustomConverter {
    /// Conversion as a definition asks for it. `since` is the revision of its last change.
    pub(crate) fn new(
        backends: &Arc<Pool>,
        definition: &Arc<Definition>,
        object: &Value,
        since: i64,
    ) -> Self {
        let conversion = object.pointer("/spec/conversion");
        let by_webhook = |conversion: &&Value| fields::text(conversion, "/strategy") == "Webhook";
        let webhook = conversion.filter(by_webhook).map(|conversion| {
            let client = conversion.pointer("/webhook/clientConfig").unwrap_or(&Value::Null);
            let known = fields::texts(conversion, "/webhook/conversionReviewVersions");
            let version = known
                .iter()
                .find_map(|name| REVIEW_VERSIONS.iter().find(|version| *version == name));
            Webhook {
                backends: backends.clone(),
                client: Backend::from_client_config(client).map_err(|error| error.to_string()),
                review_version: version.unwrap_or(&REVIEW_VERSIONS[0]),
            }
        });
        Self { definition: definition.clone(), since, webhook }
    }

    /// Converts objects that are in other versions.
    async fn between_versions(&self, kind: &Kind, objects: &mut [Value]) -> Result<(), Status> {
        let wanted = kind.resource.api_version();
        let foreign = |object: &&mut Value| fields::text(object, "/apiVersion") != wanted;
        let mut foreign: Vec<&mut Value> = objects.iter_mut().filter(foreign).collect();
        let Some(version) = self.definition.version(kind.resource.version) else { return Ok(()) };
        if foreign.is_empty() {
            return Ok(());
        }
        let Some(webhook) = &self.webhook else {
            foreign.into_iter().for_each(|object| version.convert(object));
            return Ok(());
        };
        let originals: Vec<Value> = foreign.iter().map(|object| (**object).clone()).collect();
        let converted = webhook.convert(&originals, &wanted).await.map_err(|error| {
            let what = format!(
                "{}, Kind={}",
                fields::text(&originals[0], "/apiVersion"),
                kind.resource.kind
            );
            Status::new(500, "", &format!("conversion webhook for {what} failed: {error}"))
        })?;
        for ((object, converted), original) in foreign.iter_mut().zip(converted).zip(&originals) {
            **object = with_own_metadata(converted, original, &wanted).map_err(|why| {
                let what = format!("{wanted}, Kind={}", kind.resource.kind);
                Status::new(500, "", &format!("conversion webhook for {what} failed: {why}"))
            })?;
            version.convert(object);
        }
        Ok(())
    }
}

#[async_trait]
impl Converter for CustomConverter {
    fn is_current(&self, kind: &Kind, stored: &[u8], revision: i64) -> bool {
        // A create drops the status after defaulting; as upstream, reads add its default.
        let has_default =
            kind.custom.as_ref().is_some_and(|own| own.version().has_default_status());
        revision > self.since
            && document::is_in_version(stored, kind.resource.kind, &kind.resource.api_version())
            && (!has_default || has_status(stored))
    }

    async fn convert(&self, kind: &Kind, mut objects: Vec<Value>) -> Result<Vec<Value>, Status> {
        for object in &mut objects {
            let (_, version) = api::facts::split_api_version(fields::text(object, "/apiVersion"));
            let revision =
                fields::text(object, "/metadata/resourceVersion").parse::<i64>().unwrap_or(0);
            match self.definition.version(version) {
                Some(version) => version.restore(object),
                // Another replica has compiled a later definition, which has that version.
                None if self.since < revision => return Err(custom::definition_changed()),
                None => {}
            }
        }
        // Conversion prunes, but sets no defaults of the requested version.
        self.between_versions(kind, &mut objects).await.map_err(|mut status| {
            "InternalError".clone_into(&mut status.reason);
            status
        })?;
        Ok(objects)
    }

    fn has_webhook(&self) -> bool {
        self.webhook.is_some()
    }

    async fn convert_part(&self, kind: &Kind, mut object: Value) -> Result<Value, Status> {
        self.between_versions(kind, std::slice::from_mut(&mut object)).await?;
        Ok(object)
    }

    async fn to_storage(&self, kind: &Kind, object: &Value) -> Result<Option<Value>, Status> {
        let Some(storage) = self.definition.storage().filter(|v| v.name != kind.resource.version)
        else {
            return Ok(None);
        };
        let mut stored = [object.clone()];
        let target = kind.in_version(&storage.name);
        self.between_versions(&target, &mut stored).await?;
        let [mut stored] = stored;
        storage.set_defaults(&mut stored)?;
        Ok(Some(stored))
    }
}

fn has_status(stored: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Object {
        status: Option<IgnoredAny>,
    }
    serde_json::from_slice::<Object>(stored).is_ok_and(|object| object.status.is_some())
}

impl Webhook {
    /// Has objects converted, and checks that the response is for them.
    async fn convert(&self, objects: &[Value], wanted: &str) -> Result<Vec<Value>, String> {
        let (backend, path) = self.client.as_ref().map_err(Clone::clone)?;
        let uid = uuid::Uuid::new_v4().to_string();
        let api_version = format!("apiextensions.k8s.io/{}", self.review_version);
        let review = json!({"kind": "ConversionReview", "apiVersion": api_version,
            "request": {"uid": uid, "desiredAPIVersion": wanted, "objects": objects}});
        let separator = if path.contains('?') { '&' } else { '?' };
        let target = format!("{path}{separator}timeout={}s", WEBHOOK_TIMEOUT.as_secs());
        let failed = |error: &dyn std::fmt::Display| {
            format!("Post \"https://{}{target}\": {error}", backend.authority())
        };
        let request = Request::post(&target)
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::ACCEPT, "application/json, */*")
            .body(Bytes::from(review.to_string()))
            .map_err(|error| error.to_string())?;
        let called = self.backends.call(backend, request);
        let response = tokio::time::timeout(WEBHOOK_TIMEOUT, called).await;
        let response = response.unwrap_or(Err(Error::Timeout)).map_err(|error| failed(&error))?;
        if !response.status().is_success() {
            return Err(failed(&response.status()));
        }
        read(response.body(), &uid, objects.len(), wanted)
    }
}

/// Reads a ConversionReview that came back.
fn read(body: &[u8], uid: &str, count: usize, wanted: &str) -> Result<Vec<Value>, String> {
    let mut review: Value =
        serde_json::from_slice(body).map_err(|error| format!("invalid response: {error}"))?;
    let text = |path| fields::text(&review, path);
    if text("/response/uid") != uid {
        let given = text("/response/uid");
        return Err(format!("expected response.uid={uid:?}, got {given:?}"));
    }
    if text("/response/result/status") != "Success" {
        let message = text("/response/result/message");
        let message =
            if message.is_empty() { "response.result.status was not Success" } else { message };
        return Err(message.to_owned());
    }
    let converted = review.pointer_mut("/response/convertedObjects").map(Value::take);
    let Some(Value::Array(converted)) = converted else {
        return Err(format!("expected {count} converted objects, got none"));
    };
    if converted.len() != count {
        return Err(format!("returned {} objects, expected {count}", converted.len()));
    }
    for (at, object) in converted.iter().enumerate() {
        let given = fields::text(object, "/apiVersion");
        if given != wanted {
            return Err(format!(
                "invalid converted object at index {at}: invalid groupVersion (expected {wanted}, received {given})"
            ));
        }
    }
    Ok(converted)
}

/// A converted object with the metadata of the original: a webhook may change labels and annotations alone.
fn with_own_metadata(
    mut converted: Value,
    original: &Value,
    wanted: &str,
) -> Result<Value, String> {
    for path in ["/kind", "/metadata/name", "/metadata/namespace", "/metadata/uid"] {
        let (given, own) = (fields::text(&converted, path), fields::text(original, path));
        if given != own {
            let field = path[1..].replace('/', ".");
            return Err(format!("must have the same {field}: {given} != {own}"));
        }
    }
    let changed = ["/metadata/labels", "/metadata/annotations"];
    let changed = changed.map(|path| (path, converted.pointer(path).cloned()));
    fields::copy(&mut converted, original, "/metadata");
    for (path, value) in changed {
        match value.filter(|value| !value.is_null()) {
            Some(value) => fields::set(&mut converted, path, value),
            None => drop(fields::remove(&mut converted, path)),
        }
    }
    fields::set(&mut converted, "/apiVersion", wanted);
    Ok(converted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_webhook_changes_no_metadata_but_labels_and_annotations() {
        let original = json!({"apiVersion": "a/v1", "kind": "K", "metadata": {"name": "n",
            "finalizers": ["f"], "labels": {"l": "1"}}});
        let mut converted = json!({"apiVersion": "a/v2", "kind": "K", "spec": {}, "metadata": {
            "name": "n", "labels": {"l": "2"}, "annotations": {"x": "y"}}});
        let kept =
            with_own_metadata(converted.clone(), &original, "a/v2").expect("the same object");
        let metadata = json!({"name": "n", "finalizers": ["f"], "labels": {"l": "2"},
            "annotations": {"x": "y"}});
        assert_eq!(kept["metadata"], metadata);
        converted["metadata"]["name"] = "other".into();
        assert!(with_own_metadata(converted, &original, "a/v2").is_err());
    }

    #[test]
    fn a_response_must_have_every_object_in_the_wanted_version() {
        let review = |objects: Value, status: &str| {
            json!({"response": {"uid": "u", "result": {"status": status, "message": "no"},
                "convertedObjects": objects}})
            .to_string()
        };
        let read = |text: String| read(text.as_bytes(), "u", 1, "a/v2");
        assert!(read(review(json!([{"apiVersion": "a/v2"}]), "Success")).is_ok());
        assert!(read(review(json!([{"apiVersion": "a/v1"}]), "Success")).is_err());
        assert!(read(review(json!([]), "Success")).is_err());
        assert_eq!(read(review(json!([]), "Failed")), Err("no".to_owned()));
    }
}
