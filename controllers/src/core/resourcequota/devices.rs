//! Usage of a quota by the ResourceClaims of its namespace.

use super::usage::Amounts;
use crate::{ctx::Ctx, pod_resources};
use api::device_quota;
use api::quantity::{Format, Quantity};
use k8s_openapi::api::core::v1::{Pod, ResourceQuotaSpec};
use k8s_openapi::api::resource::v1::{DeviceClass, ResourceClaim};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity as Text;
use serde_json::{Value, json};

pub(super) fn add(ctx: &Ctx, namespace: &str, spec: &ResourceQuotaSpec, used: &mut Amounts) {
    for (name, _) in spec.hard.iter().flatten().filter(|(name, _)| device_quota::measures(name)) {
        used.entry(name.clone()).or_insert_with(|| Text("0".into()));
    }
    let selected =
        spec.scope_selector.iter().flat_map(|all| all.match_expressions.iter().flatten());
    let has_scopes = spec.scopes.iter().flatten().count() + selected.count() > 0;
    if has_scopes || !used.keys().any(|name| device_quota::measures(name)) {
        return;
    }
    let classes = ctx.cache::<DeviceClass>();
    let extended_name =
        |class: &str| classes.get("", class)?.spec.as_ref()?.extended_resource_name.clone();
    let claims: Vec<Value> =
        ctx.cache::<ResourceClaim>().list_ns(namespace).iter().map(|one| json!(**one)).collect();
    for claim in &claims {
        let pod = device_quota::pod_of(claim)
            .and_then(|(name, _)| ctx.cache::<Pod>().get(namespace, name));
        let pod = pod.filter(|pod| device_quota::is_covered(claim, &json!(**pod), claims.iter()));
        let spec = pod.as_ref().and_then(|pod| pod.spec.as_ref());
        let covered =
            |name: &str| spec.map_or(0, |spec| pod_resources::of_pod(spec, name, false).value());
        for (name, count) in device_quota::usage(claim, &extended_name, &covered) {
            if let Some(Text(sum)) = used.get_mut(&name) {
                *sum = Quantity::of_validated(sum)
                    .plus(Quantity::from_value(count, Format::Decimal))
                    .to_string();
            }
        }
    }
}
