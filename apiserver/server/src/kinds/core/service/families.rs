//! IP families of Services, by the rules of upstream's `initIPFamilyFields`. Only headless Services without a selector
//! can have a family that the cluster lacks.

use api::status::FieldError;
use serde_json::Value;
use std::net::IpAddr;
use stdx::HasFamily;

use super::{HEADLESS, cluster_ip, kind};
use crate::fields::{self, get, list, text, texts};
use crate::strategy::Ctx;

const FAMILIES: &str = "/spec/ipFamilies";
const POLICY: &str = "/spec/ipFamilyPolicy";
const ADDRESSES: &str = "/spec/clusterIPs";

fn family_of(ip: &str) -> Option<&'static str> {
    ip.parse::<IpAddr>().ok().map(|ip| ip.family().name())
}

fn is_configured(ctx: &Ctx<'_>, family: &str) -> bool {
    ctx.cluster.service_cidrs.families().any(|one| one.name() == family)
}

fn is_dual_stack(ctx: &Ctx<'_>) -> bool {
    ctx.cluster.service_cidrs.secondary().is_some()
}

/// Whether an update keeps `PreferDualStack` and the addresses. It adds none, even if the cluster has gained a family.
fn keeps_preference(service: &Value, old: &Value) -> bool {
    let is_same = |path| get(service, path) == get(old, path);
    text(service, POLICY) == "PreferDualStack"
        && [POLICY, FAMILIES, ADDRESSES, "/spec/type"].into_iter().all(is_same)
}

fn can_have_any(service: &Value) -> bool {
    cluster_ip(service) == HEADLESS && fields::is_empty(service, "/spec/selector")
}

/// Sets the policy and the families that a write omits. `old` is null for a new Service.
pub(super) fn set_defaults(ctx: &Ctx<'_>, service: &mut Value, old: &Value) {
    if kind(service) == "ExternalName" || keeps_preference(service, old) {
        return;
    }
    let any = can_have_any(service);
    if !fields::has(service, POLICY) {
        let default = if any { "RequireDualStack" } else { "SingleStack" };
        fields::set(service, POLICY, get(old, POLICY).as_str().unwrap_or(default));
    }
    let is_single = text(service, POLICY) == "SingleStack";
    let can_have_both = any || is_dual_stack(ctx);
    let is_reduced = list(service, FAMILIES).len() == 1 && list(old, FAMILIES).len() > 1;
    if (!can_have_both && text(service, POLICY) == "RequireDualStack") || (is_reduced && !is_single)
    {
        // Validation rejects the policy.
        return;
    }
    for path in [FAMILIES, ADDRESSES] {
        if let [first, _] = list(old, path)
            && is_single
            && get(service, path) == get(old, path)
        {
            fields::set(service, path, vec![first.clone()]);
        }
    }
    let mut families = list(service, FAMILIES).to_vec();
    let primary = ctx.cluster.service_cidrs.primary().family().name();
    let first = family_of(text(service, "/spec/clusterIPs/0")).unwrap_or(primary);
    if families.is_empty() && is_configured(ctx, first) {
        families.push(first.into());
    }
    if can_have_both && !is_single && families.len() == 1 {
        families.push(if families[0] == "IPv4" { "IPv6" } else { "IPv4" }.into());
    }
    fields::set(service, FAMILIES, families);
}

/// Rejects changed addresses and families; the secondary ones can only be added and removed.
pub(super) fn validate_change(service: &Value, old: &Value) -> Vec<FieldError> {
    if kind(service) == "ExternalName" || kind(old) == "ExternalName" {
        return Vec::new();
    }
    let changed = |path: &'static str| {
        let pairs = list(service, path).iter().zip(list(old, path)).enumerate();
        pairs.filter(|(_, (now, before))| now != before).map(|(at, _)| at)
    };
    let error = |field: &str, path: &str| {
        FieldError::invalid(field, get(service, path).clone(), "may not change once set")
    };
    let mut errors: Vec<FieldError> =
        changed(ADDRESSES).map(|at| error(&format!("spec.clusterIPs[{at}]"), ADDRESSES)).collect();
    if cluster_ip(service) != HEADLESS && cluster_ip(old) != HEADLESS {
        errors.extend(changed(FAMILIES).map(|_| error("spec.ipFamilies[0]", FAMILIES)));
    }
    errors
}

/// Checks policy, families and valid addresses against each other, and then against the cluster.
pub(super) fn validate(ctx: &Ctx<'_>, service: &Value, old: &Value) -> Vec<FieldError> {
    let mut errors = Vec::new();
    if kind(service) == "ExternalName" {
        return errors;
    }
    let policy = text(service, POLICY);
    let wrong_policy = |why: &str| FieldError::invalid("spec.ipFamilyPolicy", policy, why);
    for (path, one, many) in
        [(ADDRESSES, "cluster IP", "cluster IPs"), (FAMILIES, "IP family", "IP families")]
    {
        match (policy == "SingleStack", list(service, path).len()) {
            (true, 2) => errors.push(wrong_policy(&format!(
                "must be 'RequireDualStack' or 'PreferDualStack' when multiple {many} are specified"
            ))),
            (false, 1) if list(old, path).len() > 1 => errors.push(wrong_policy(&format!(
                "must be 'SingleStack' to release the secondary {one}"
            ))),
            _ => {}
        }
    }
    let families = texts(service, FAMILIES);
    for (at, ip) in texts(service, ADDRESSES).into_iter().enumerate().skip(families.len()) {
        if let Some(family) = family_of(ip).filter(|family| !is_configured(ctx, family)) {
            let why = format!("{family} is not configured on this cluster");
            errors.push(FieldError::invalid(
                &format!("spec.clusterIPs[{at}]"),
                get(service, ADDRESSES).clone(),
                &why,
            ));
        }
    }
    if !errors.is_empty() || can_have_any(service) {
        return errors;
    }
    if policy == "RequireDualStack" && !is_dual_stack(ctx) {
        errors.push(wrong_policy("this cluster is not configured for dual-stack services"));
    }
    for (at, family) in families.into_iter().enumerate() {
        if !is_configured(ctx, family) {
            errors.push(FieldError::invalid(
                &format!("spec.ipFamilies[{at}]"),
                family,
                "not configured on this cluster",
            ));
        }
    }
    errors
}
