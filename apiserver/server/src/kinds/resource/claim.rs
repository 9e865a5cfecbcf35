//! ResourceClaims and their templates: administrative access to devices needs a label on the namespace.

use api::status::{FieldError, Status};
use futures::future::BoxFuture;
use serde_json::Value;

use crate::fields::{self, flag, list, text};
use crate::strategy::{Ctx, Rules, Strategy};

const ADMIN_LABEL: &str = "resource.kubernetes.io/admin-access";
const RESULTS: &str = "/status/allocation/devices/results";

/// Strategy with the JSON pointer of the requests for devices.
pub(super) struct Claim(pub &'static str, pub Rules);

impl Claim {
    /// Path of the first field by which a write asks for administrative access.
    fn admin_field(&self, object: &Value, old: Option<&Value>) -> Option<String> {
        let Some(old) = old else {
            let at =
                list(object, self.0).iter().position(|one| flag(one, "/exactly/adminAccess"))?;
            return Some(format!("spec.devices.requests[{at}].adminAccess"));
        };
        let granted = |claim| list(claim, RESULTS).iter().position(|one| flag(one, "adminAccess"));
        let at = granted(object).filter(|_| granted(old).is_none())?;
        Some(format!("status.allocation.devices.results[{at}].adminAccess"))
    }
}

impl Strategy for Claim {
    fn rules(&self) -> Rules {
        self.1
    }

    /// Removes the statuses of devices that the write deallocates.
    fn prepare_update(&self, _: &Ctx<'_>, object: &mut Value, old: &Value) {
        let has = |claim: &Value, device: &Value| {
            list(claim, RESULTS).iter().any(|one| {
                ["driver", "pool", "device", "shareID"].iter().all(|key| one[key] == device[key])
            })
        };
        if let Some(Value::Array(mut devices)) = fields::remove(object, "/status/devices") {
            devices.retain(|device| has(object, device) || !has(old, device));
            fields::set(object, "/status/devices", devices);
        }
    }

    fn validate_in_cluster<'a>(
        &'a self,
        ctx: &'a Ctx<'a>,
        object: &'a Value,
        old: Option<&'a Value>,
    ) -> BoxFuture<'a, Result<Vec<FieldError>, Status>> {
        Box::pin(async move {
            let mut errors = match old {
                Some(old) => super::claim_status::authorize(ctx, object, old).await,
                None => Vec::new(),
            };
            let Some(field) = self.admin_field(object, old) else { return Ok(errors) };
            let namespace = ctx.read("", "namespaces", text(object, "/metadata/namespace")).await?;
            if namespace["metadata"]["labels"][ADMIN_LABEL] == "true" {
                return Ok(errors);
            }
            let why = format!(
                "admin access to devices requires the `{ADMIN_LABEL}: true` label on the \
                 containing namespace"
            );
            errors.insert(0, FieldError::forbidden(&field, &why));
            Ok(errors)
        })
    }
}
