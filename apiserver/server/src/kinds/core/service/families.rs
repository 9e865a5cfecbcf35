//! IP families of Services. A cluster has one family; only headless Services without a selector can have the other.

use api::status::FieldError;
use serde_json::Value;

use super::{HEADLESS, cluster_ip, kind};
use crate::fields::{self, get, list, text, texts};
use crate::strategy::Ctx;

const FAMILIES: &str = "/spec/ipFamilies";
const POLICY: &str = "/spec/ipFamilyPolicy";
const ADDRESSES: &str = "/spec/clusterIPs";

fn name(is_ipv4: bool) -> &'static str {
    if is_ipv4 { "IPv4" } else { "IPv6" }
}

fn of_cluster(ctx: &Ctx<'_>) -> &'static str {
    name(ctx.cluster.service_cidr.addr().is_ipv4())
}

fn can_have_any(service: &Value) -> bool {
    cluster_ip(service) == HEADLESS && fields::is_empty(service, "/spec/selector")
}

/// Sets the policy and the families that a write omits. `old` is null for a new Service.
pub(super) fn set_defaults(ctx: &Ctx<'_>, service: &mut Value, old: &Value) {
    if kind(service) == "ExternalName" {
        return;
    }
    let any = can_have_any(service);
    if !fields::has(service, POLICY) {
        let default = if any { "RequireDualStack" } else { "SingleStack" };
        fields::set(service, POLICY, get(old, POLICY).as_str().unwrap_or(default));
    }
    let is_single = text(service, POLICY) == "SingleStack";
    if !any && text(service, POLICY) == "RequireDualStack" && fields::is_empty(service, FAMILIES) {
        // Validation rejects the policy.
        return;
    }
    let mut families = list(service, FAMILIES).to_vec();
    if is_single && families == list(old, FAMILIES) {
        families.truncate(1);
    }
    let is_reduced = families.len() == 1 && list(old, FAMILIES).len() > 1;
    let first = text(service, "/spec/clusterIPs/0").parse::<std::net::IpAddr>();
    if families.is_empty() && !first.is_ok_and(|ip| name(ip.is_ipv4()) != of_cluster(ctx)) {
        families.push(of_cluster(ctx).into());
    }
    if any && !is_single && !is_reduced && families.len() == 1 {
        families.push(name(families[0] != "IPv4").into());
    }
    fields::set(service, FAMILIES, families);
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
        let family = name(!ip.contains(':'));
        if family != of_cluster(ctx) {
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
    if policy == "RequireDualStack" {
        errors.push(wrong_policy("this cluster is not configured for dual-stack services"));
    }
    for (at, family) in families.into_iter().enumerate() {
        if family != of_cluster(ctx) {
            errors.push(FieldError::invalid(
                &format!("spec.ipFamilies[{at}]"),
                family,
                "not configured on this cluster",
            ));
        }
    }
    errors
}
