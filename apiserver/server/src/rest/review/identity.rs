//! TokenReview and SelfSubjectReview.

use api::status::Status;
use serde_json::{Map, Value, json};

use super::answered;
use crate::access::authenticator::{AuthenticationError, Reviewed};
use crate::error::failed_read;
use crate::fields;
use crate::rest::Call;

pub(super) async fn token(call: &Call, review: Value) -> Result<Value, Status> {
    let token = fields::text(&review, "/spec/token");
    if token.is_empty() {
        let text = "token is required for TokenReview in authentication";
        return Err(Status::bad_request(text));
    }
    let audiences: Vec<String> =
        fields::texts(&review, "/spec/audiences").into_iter().map(str::to_owned).collect();
    let status = match call.server.access.by_token(token, &audiences).await {
        Ok(Reviewed { user, audiences }) => {
            let mut status = Map::new();
            status.insert("authenticated".into(), true.into());
            status.insert("user".into(), user.authenticated().to_value());
            if !audiences.is_empty() {
                status.insert("audiences".into(), json!(audiences));
            }
            Value::Object(status)
        }
        Err(AuthenticationError::Invalid(reason)) => refusal(review.get("status"), &reason),
        // The caller would cache a rejection.
        Err(AuthenticationError::Storage(error)) => {
            return Err(failed_read("authentication", &error));
        }
    };
    Ok(answered(review, status))
}

/// The status that the client sent, with the error.
fn refusal(sent: Option<&Value>, reason: &str) -> Value {
    let mut status = sent.and_then(Value::as_object).cloned().unwrap_or_default();
    status.remove("authenticated");
    status.entry("user").or_insert_with(|| json!({}));
    status.insert("error".into(), reason.into());
    Value::Object(status)
}

pub(super) fn own(call: &Call, mut review: Value) -> Value {
    fields::set(&mut review, "/metadata", json!({"creationTimestamp": api::meta::now_rfc3339()}));
    answered(review, json!({"userInfo": call.user.to_value()}))
}
