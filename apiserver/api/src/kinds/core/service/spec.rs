//! Fields of a Service that depend on its type: addresses, load balancing, traffic policies.

use serde_json::Value;

use crate::{
    fields::{get, has, integer, list, text, texts},
    meta,
    shared::addresses,
    status::{Errors, Path},
};

/// Cluster IP of a headless Service.
const HEADLESS: &str = "None";

fn service_type(spec: &Value) -> &str {
    text(spec, "type")
}

/// Whether the Service is headless according to `clusterIP` or `clusterIPs`.
pub(crate) fn is_headless(spec: &Value) -> bool {
    text(spec, "clusterIP") == HEADLESS || texts(spec, "clusterIPs") == [HEADLESS]
}

/// Validates the fields that a type requires or doesn't allow.
pub(crate) fn by_type(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let ips = path.child("clusterIPs");
    match service_type(spec) {
        "LoadBalancer" | "NodePort" if is_headless(spec) => {
            let why = format!("may not be set to 'None' for {} services", service_type(spec));
            errors.invalid(&ips.index(0), HEADLESS, &why);
        }
        "ExternalName" => {
            for key in ["clusterIPs", "ipFamilies"] {
                if !list(spec, key).is_empty() {
                    let why = "may not be set for ExternalName services";
                    errors.forbidden(&path.child(key), why);
                }
            }
            if has(spec, "ipFamilyPolicy") {
                let why = "may not be set for ExternalName services";
                errors.forbidden(&path.child("ipFamilyPolicy"), why);
            }
            let name = text(spec, "externalName");
            let bare = name.strip_suffix('.').unwrap_or(name);
            let at = path.child("externalName");
            if bare.is_empty() {
                errors.required(&at, "");
            } else {
                errors.invalid_each(&at, bare, meta::dns1123_subdomain(bare));
            }
        }
        _ => {}
    }
}

/// Validates cluster IPs and IP families.
pub(crate) fn cluster_ips(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    if service_type(spec) == "ExternalName" {
        return;
    }
    families(spec, path, errors);
    let ips: Vec<&str> = texts(spec, "clusterIPs");
    let single = text(spec, "clusterIP");
    let under = path.child("clusterIPs");
    let shown = || get(spec, "clusterIPs").clone();
    if single.is_empty() && !ips.is_empty() {
        errors.invalid(&under, shown(), "must be empty when `clusterIP` is not specified");
    } else if !single.is_empty() {
        match ips.first() {
            None => errors.required(&under, ""),
            Some(first) if *first != single => {
                errors.invalid(&under, shown(), "first value must match `clusterIP`");
            }
            Some(_) => {}
        }
    }
    let before = errors.len();
    for (at, ip) in ips.iter().enumerate() {
        let path = under.index(at);
        if at == 0 && *ip == HEADLESS {
            if ips.len() > 1 {
                errors.invalid(&under, shown(), "'None' must be the first and only value");
            }
            continue;
        }
        addresses::validate_ip(ip, &path, errors);
    }
    let are_valid = errors.len() == before;
    if ips.len() > 2 {
        let why = "may only hold up to 2 values";
        errors.invalid(&under, shown(), why);
    }
    if !are_valid {
        return;
    }
    let parsed = ips.iter().filter_map(|ip| ip.parse::<std::net::IpAddr>().ok());
    let six: Vec<bool> = parsed.map(|ip| ip.is_ipv6()).collect();
    if six.len() > 1 && six.iter().all(|one| *one == six[0]) {
        let why = "may specify no more than one IP for each IP family";
        errors.invalid(&under, shown(), why);
    }
    for (at, (is_six, family)) in six.into_iter().zip(texts(spec, "ipFamilies")).enumerate() {
        if family == if is_six { "IPv4" } else { "IPv6" } {
            errors.invalid(
                &under.index(at),
                ips[at],
                &format!("expected an {family} value as indicated by `ipFamilies[{at}]`"),
            );
        }
    }
}

fn families(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    if has(spec, "ipFamilyPolicy") {
        let known = ["PreferDualStack", "RequireDualStack", "SingleStack"];
        let policy = text(spec, "ipFamilyPolicy");
        errors.one_of(&path.child("ipFamilyPolicy"), policy, &known);
    }
    let under = path.child("ipFamilies");
    let mut seen = Vec::new();
    for (at, family) in texts(spec, "ipFamilies").into_iter().enumerate() {
        errors.one_of(&under.index(at), family, &["IPv4", "IPv6"]);
        if seen.contains(&family) {
            errors.duplicate(&under.index(at), family);
        }
        seen.push(family);
    }
}

/// Validates `externalIPs`.
pub(crate) fn external_ips(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("externalIPs");
    for (at, ip) in texts(spec, "externalIPs").into_iter().enumerate() {
        let path = path.index(at);
        match addresses::check_ip(ip) {
            Err(error) => errors.invalid(&path, ip, &error.to_string()),
            Ok(()) => addresses::validate_endpoint_ip(ip, &path, errors),
        }
    }
}

/// Validates the fields that only load balancers can have.
pub(crate) fn load_balancer(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let balanced = service_type(spec) == "LoadBalancer";
    let ranges = list(spec, "loadBalancerSourceRanges");
    // Upstream's path has this spelling.
    let under = path.child("LoadBalancerSourceRanges");
    if !ranges.is_empty() {
        if !balanced {
            errors.forbidden(&under, "may only be used when `type` is 'LoadBalancer'");
        }
        for (at, range) in texts(spec, "loadBalancerSourceRanges").into_iter().enumerate() {
            // Spaces around a range are allowed.
            addresses::validate_cidr(range.trim(), &under.index(at), errors);
        }
    }
    let only = "may only be used when `type` is 'LoadBalancer'";
    if !balanced && has(spec, "allocateLoadBalancerNodePorts") {
        errors.forbidden(&path.child("allocateLoadBalancerNodePorts"), only);
    }
    if balanced && !has(spec, "allocateLoadBalancerNodePorts") {
        errors.required(&path.child("allocateLoadBalancerNodePorts"), "");
    }
    if let Some(class) = get(spec, "loadBalancerClass").as_str() {
        let at = path.child("loadBalancerClass");
        if balanced {
            errors.invalid_each(&at, class, meta::qualified_name(class));
        } else {
            errors.forbidden(&at, only);
        }
    }
}

/// Validates traffic policies and traffic distribution.
pub(crate) fn traffic(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let kind = service_type(spec);
    let outside = matches!(kind, "LoadBalancer" | "NodePort")
        || kind == "ClusterIP" && !list(spec, "externalIPs").is_empty();
    let policy = text(spec, "externalTrafficPolicy");
    let at_policy = path.child("externalTrafficPolicy");
    if outside {
        if policy.is_empty() {
            errors.required(&at_policy, "");
        } else {
            errors.one_of(&at_policy, policy, &["Cluster", "Local"]);
        }
    } else if !policy.is_empty() {
        let why = "may only be set for externally-accessible services";
        errors.invalid(&at_policy, policy, why);
    }
    health(spec, kind, policy, path, errors);
    let inner = path.child("internalTrafficPolicy");
    if matches!(kind, "NodePort" | "LoadBalancer" | "ClusterIP")
        && !has(spec, "internalTrafficPolicy")
    {
        errors.required(&inner, "");
    }
    if let Some(policy) = get(spec, "internalTrafficPolicy").as_str() {
        errors.one_of(&inner, policy, &["Cluster", "Local"]);
    }
    if let Some(value) = get(spec, "trafficDistribution").as_str() {
        let known = ["PreferClose", "PreferSameZone", "PreferSameNode"];
        errors.one_of(&path.child("trafficDistribution"), value, &known);
    }
}

fn health(spec: &Value, kind: &str, policy: &str, path: &Path<'_>, errors: &mut Errors) {
    let number = integer(spec, "healthCheckNodePort").unwrap_or(0);
    let needed = kind == "LoadBalancer" && policy == "Local";
    if number != 0 && !needed {
        let why = "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is \
                   'Local'";
        errors.invalid(&path.child("healthCheckNodePort"), number, why);
    }
    // The allocator rejects invalid ports.
    if needed && number > 65_535 {
        errors.port(&path.child("healthCheckNodePort"), number);
    }
}
