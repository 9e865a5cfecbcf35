//! Pod templates.

use serde_json::Value;

use crate::{
    fields::{get, list, object_mut},
    shared::{
        metadata,
        pod_spec::{self, annotations},
    },
    status::{Errors, Path},
};

pub(crate) fn validate(template: &Value, path: &Path<'_>, errors: &mut Errors) {
    let metadata = get(template, "metadata");
    metadata::validate_labels(metadata, "labels", path, errors);
    metadata::validate_annotations(metadata, path, errors);
    let under = path.child("spec");
    let spec = get(template, "spec");
    annotations::validate(template, path, errors);
    pod_spec::validate(spec, false, &under, errors);
    annotations::validate_profiles_agree(template, &under, errors);
    if !list(spec, "ephemeralContainers").is_empty() {
        let why = "ephemeral containers not allowed in pod template";
        errors.forbidden(&under.child("ephemeralContainers"), why);
    }
}

/// Sets the defaults of the template in the field `key`.
pub(crate) fn set_defaults(object: &mut Value, key: &str) {
    let template = object_mut(object, key);
    if let Some(spec) = template.and_then(|template| object_mut(template, "spec")) {
        pod_spec::set_defaults(spec);
    }
}

pub(crate) fn warnings(template: &Value, path: &str, out: &mut Vec<String>) {
    let (metadata, spec) = (format!("{path}.metadata"), format!("{path}.spec"));
    pod_spec::warnings(get(template, "metadata"), get(template, "spec"), &metadata, &spec, out);
}
