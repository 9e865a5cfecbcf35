//! Probes.

use serde_json::Value;

use crate::{
    fields::{get, integer},
    shared::pod_spec::handlers,
    status::{Errors, Path},
};

const HANDLERS: [&str; 4] = ["exec", "httpGet", "tcpSocket", "grpc"];

pub(crate) fn validate(container: &Value, path: &Path<'_>, errors: &mut Errors) {
    for key in ["livenessProbe", "readinessProbe", "startupProbe"] {
        let probe = get(container, key);
        if probe.is_null() {
            continue;
        }
        let path = path.child(key);
        one(probe, &path, errors);
        let grace = integer(probe, "terminationGracePeriodSeconds");
        let at = path.child("terminationGracePeriodSeconds");
        if let Some(grace) = grace.filter(|grace| *grace <= 0) {
            errors.invalid(&at, grace, "must be greater than 0");
        }
        if key == "readinessProbe" {
            if let Some(grace) = grace {
                errors.invalid(&at, grace, "must not be set for readinessProbes");
            }
            continue;
        }

        let success = integer(probe, "successThreshold").unwrap_or(0);
        if success != 1 {
            errors.invalid(&path.child("successThreshold"), success, "must be 1");
        }
    }
}

fn one(probe: &Value, path: &Path<'_>, errors: &mut Errors) {
    handlers::validate(probe, &HANDLERS, path, errors);
    for key in [
        "initialDelaySeconds",
        "timeoutSeconds",
        "periodSeconds",
        "successThreshold",
        "failureThreshold",
    ] {
        errors.not_negative(&path.child(key), integer(probe, key));
    }
}
