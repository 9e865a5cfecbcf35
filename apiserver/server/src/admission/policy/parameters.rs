//! Parameter objects of policies.

use api::facts::split_api_version;
use api::selector::Labels;
use api::status::Status;
use serde_json::Value;
use std::sync::Arc;

use super::compiled::{Binding, Policy};
use crate::admission::Review;
use crate::{conversion, fields};

/// Error of a `paramRef` without objects where the binding demands one.
const NOT_FOUND: &str = "no params found for policy binding with `Deny` parameterNotFoundAction";

/// Reads the parameters of a binding: one `Null` if the policy has none, nothing if the binding ignores that its objects
/// don't exist. The inner error is a configuration error.
pub(super) async fn parameters(
    review: &Review<'_>,
    policy: &Policy,
    binding: &Binding,
) -> Result<Result<Vec<Value>, String>, Status> {
    let (Some((api_version, kind)), Some(reference)) = (&policy.param_kind, &binding.params) else {
        return Ok(Ok(vec![Value::Null]));
    };
    let (group, version) = split_api_version(api_version);
    let kinds = review.lister.kinds();
    let found = kinds.all().find(|one| {
        let own = one.gvk();
        (own.group, own.version, own.kind) == (group, version, kind.as_str())
    });
    let Some(found) = found else {
        let wanted = format!("{api_version}, Kind={kind}");
        return Ok(Err(format!("failed to find resource referenced by paramKind: '{wanted}'")));
    };
    let resource = &found.resource;
    let namespace = match fields::text(reference, "/namespace") {
        _ if !resource.namespaced => "",
        "" if review.namespace().is_empty() => {
            let why = "cannot use namespaced paramRef in policy binding that matches cluster-scoped \
                       resources";
            return Ok(Err(why.to_owned()));
        }
        "" => review.namespace(),
        namespace => namespace,
    };
    let objects = match fields::text(reference, "/name") {
        "" => {
            let selector = reference.get("selector").unwrap_or(&Value::Null);
            let labels = match Labels::from_selector(selector) {
                Ok(labels) => labels,
                Err(error) => return Ok(Err(error.to_string())),
            };
            let all = review.lister.all(resource.group, resource.plural, namespace).await?;
            // A conversion webhook may change labels.
            let converts_labels = found.has_conversion_webhook();
            let matches = |object: &Value| labels.matches_value(object.pointer("/metadata/labels"));
            let candidates = all.into_iter().filter(|object| converts_labels || matches(object));
            let candidates = candidates.map(Arc::unwrap_or_clone).collect();
            let mut objects = conversion::objects_to(found, candidates).await?;
            objects.retain(matches);
            objects
        }
        name => {
            let object = review.lister.object(resource.group, resource.plural, namespace, name);
            let objects = Vec::from_iter(object.await?.map(Arc::unwrap_or_clone));
            conversion::objects_to(found, objects).await?
        }
    };
    if objects.is_empty() && fields::text(reference, "/parameterNotFoundAction") == "Deny" {
        return Ok(Err(NOT_FOUND.to_owned()));
    }
    Ok(Ok(objects))
}
