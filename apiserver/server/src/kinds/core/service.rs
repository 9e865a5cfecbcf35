//! Services: cluster IPs and node ports are allocated and released in the same transaction as the Service, so that
//! none can leak or have two owners.

mod addresses;
pub(crate) use self::addresses::first_address;
mod ports;

use api::status::{FieldError, Status};
use futures::future::BoxFuture;
use serde_json::{Value, json};
use std::net::IpAddr;

use crate::fields;
use crate::request_info::Subresource;
use crate::strategy::{Change, Ctx, FieldSelectorError, Rules, Strategy};

/// `clusterIP` of headless Services.
const HEADLESS: &str = "None";

pub(crate) const STRATEGY: &dyn Strategy = &Service;

struct Service;

impl Strategy for Service {
    fn rules(&self) -> Rules {
        Rules {
            returns_deleted: true,
            create_on_update: true,
            field_selector_error: FieldSelectorError::NotSupported,
            ..Rules::DEFAULT
        }
    }

    fn prepare_create(&self, _ctx: &Ctx<'_>, object: &mut Value) {
        fields::set(object, "/status", json!({"loadBalancer": {}}));
        if kind(object) == "ExternalName" {
            fields::remove(object, "/spec/internalTrafficPolicy");
        }
        mirror_cluster_ip(object);
        set_families(object);
    }

    fn prepare_update(&self, ctx: &Ctx<'_>, object: &mut Value, old: &Value) {
        if *ctx.subresource == Subresource::Status {
            return;
        }
        if kind(object) != "ExternalName" && kind(old) != "ExternalName" {
            keep_addresses(object, old);
            follow_cluster_ip(object, old);
        }
        ports::restore_health_port(object, old);
        if takes_ports(object) && takes_ports(old) {
            ports::restore(object, old);
        }
        mirror_cluster_ip(object);
        set_families(object);
        if kind(object) != kind(old) {
            drop_by_type(object, old);
        }
        drop_unused(object, old);
    }

    fn warnings(&self, _ctx: &Ctx<'_>, object: &Value, _old: Option<&Value>) -> Vec<String> {
        field_warnings(object)
    }

    fn validate(&self, ctx: &Ctx<'_>, object: &Value, old: Option<&Value>) -> Vec<FieldError> {
        let mut errors = check_families(ctx, object, old);
        let Some(old) = old else { return errors };
        let (new_ip, old_ip) = (cluster_ip(object), cluster_ip(old));
        let both = kind(object) != "ExternalName" && kind(old) != "ExternalName";
        let is_valid = new_ip.parse::<IpAddr>().is_ok_and(|ip| ip == ip.to_canonical());
        let is_changed = !old_ip.is_empty() && new_ip != old_ip;
        if both && is_changed && (is_valid || new_ip == HEADLESS || new_ip.is_empty()) {
            let value = object.pointer("/spec/clusterIPs").cloned().unwrap_or_default();
            let text = "may not change once set";
            errors.push(FieldError::invalid("spec.clusterIPs[0]", value, text));
        }
        errors
    }

    fn effects<'a>(
        &'a self,
        ctx: &'a Ctx<'a>,
        change: Change<'a>,
    ) -> BoxFuture<'a, Result<(), Status>> {
        Box::pin(async move {
            let Change { new, old, txn } = change;
            match new {
                Some(new) => {
                    addresses::allocate(ctx, new, old, txn).await?;
                    ports::allocate(ctx, new, old, txn).await
                }
                None => {
                    let gone = old.expect("a deletion has an object");
                    addresses::release(gone, txn);
                    ports::release(gone, txn);
                    Ok(())
                }
            }
        })
    }
}

/// Rejects an IP family that the cluster doesn't have, except for headless Services without a selector.
fn check_families(ctx: &Ctx<'_>, object: &Value, old: Option<&Value>) -> Vec<FieldError> {
    let path = "/spec/ipFamilies";
    let same = old.is_some_and(|old| old.pointer(path) == object.pointer(path));
    if same
        || kind(object) == "ExternalName"
        || (cluster_ip(object) == HEADLESS && !selects(object))
    {
        return Vec::new();
    }
    let own = if ctx.server.config.service_cidr.addr().is_ipv4() { "IPv4" } else { "IPv6" };
    let families = fields::texts(object, path).into_iter().enumerate();
    let foreign =
        families.filter(|(_, family)| *family != own && matches!(*family, "IPv4" | "IPv6"));
    let refuse = |(at, family): (usize, &str)| {
        let path = format!("spec.ipFamilies[{at}]");
        FieldError::invalid(&path, family, "not configured on this cluster")
    };
    foreign.map(refuse).collect()
}

/// Whether the Service has a non-empty selector.
fn selects(object: &Value) -> bool {
    let selector = object.pointer("/spec/selector").and_then(Value::as_object);
    selector.is_some_and(|selector| !selector.is_empty())
}

fn kind(object: &Value) -> &str {
    fields::text(object, "/spec/type")
}

fn cluster_ip(object: &Value) -> &str {
    fields::text(object, "/spec/clusterIP")
}

/// Whether the Service needs a cluster IP.
fn takes_address(object: &Value) -> bool {
    kind(object) != "ExternalName" && cluster_ip(object) != HEADLESS
}

/// Whether the Service needs node ports.
fn takes_ports(object: &Value) -> bool {
    match kind(object) {
        "NodePort" => true,
        "LoadBalancer" => {
            let wanted = object.pointer("/spec/allocateLoadBalancerNodePorts");
            wanted.and_then(Value::as_bool).unwrap_or(true)
        }
        _ => false,
    }
}

/// Restores cluster IPs that an update omits.
fn keep_addresses(object: &mut Value, old: &Value) {
    if cluster_ip(object).is_empty() {
        fields::copy(object, old, "/spec/clusterIP");
        if fields::list(object, "/spec/clusterIPs").is_empty() {
            fields::copy(object, old, "/spec/clusterIPs");
        }
    }
    for path in ["/spec/ipFamilies", "/spec/ipFamilyPolicy"] {
        if !fields::has(object, path) {
            fields::copy(object, old, path);
        }
    }
}

/// Applies a change of `clusterIP` to `clusterIPs` when the update changed only the former.
fn follow_cluster_ip(object: &mut Value, old: &Value) {
    let path = "/spec/clusterIPs";
    let (now, before) = (cluster_ip(object).to_owned(), cluster_ip(old));
    if !now.is_empty() && now != before && object.pointer(path) == old.pointer(path) {
        fields::set(object, path, vec![now]);
    }
}

/// Sets the first item of `clusterIPs` to `clusterIP`.
fn mirror_cluster_ip(object: &mut Value) {
    let ip = cluster_ip(object).to_owned();
    if !ip.is_empty() && fields::list(object, "/spec/clusterIPs").is_empty() {
        fields::set(object, "/spec/clusterIPs", vec![ip]);
    }
}

/// Sets default IP families and their policy: single-stack, or dual-stack for headless Services without a selector.
fn set_families(object: &mut Value) {
    if kind(object) == "ExternalName" {
        return;
    }
    if !fields::has(object, "/spec/ipFamilies") {
        let both = cluster_ip(object) == HEADLESS && !selects(object);
        let families = if both { vec!["IPv4", "IPv6"] } else { vec!["IPv4"] };
        fields::set(object, "/spec/ipFamilies", families);
    }
    if !fields::has(object, "/spec/ipFamilyPolicy") {
        let two = fields::list(object, "/spec/ipFamilies").len() > 1;
        let policy = if two { "RequireDualStack" } else { "SingleStack" };
        fields::set(object, "/spec/ipFamilyPolicy", policy);
    }
}

/// Removes fields that the new type doesn't use, unless the update changed them.
fn drop_by_type(object: &mut Value, old: &Value) {
    let same = |object: &Value, path: &str| object.pointer(path) == old.pointer(path);
    if kind(object) == "ExternalName" {
        for path in ["clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy"] {
            let path = format!("/spec/{path}");
            if same(object, &path) {
                fields::remove(object, &path);
            }
        }
    }
    if !takes_ports(object) {
        for port in fields::list_mut(object, "/spec/ports") {
            fields::remove(port, "/nodePort");
        }
    }
    if kind(object) != "LoadBalancer" {
        fields::remove(object, "/spec/allocateLoadBalancerNodePorts");
        fields::remove(object, "/spec/loadBalancerClass");
        fields::set(object, "/status/loadBalancer", json!({}));
    }
}

/// Removes fields that the type doesn't use.
fn drop_unused(object: &mut Value, old: &Value) {
    let same = |object: &Value, path: &str| object.pointer(path) == old.pointer(path);
    let external = match kind(object) {
        "NodePort" | "LoadBalancer" => true,
        "ClusterIP" => !fields::list(object, "/spec/externalIPs").is_empty(),
        _ => false,
    };
    if kind(object) == "ExternalName" {
        fields::remove(object, "/spec/internalTrafficPolicy");
    }
    if !external && same(object, "/spec/externalTrafficPolicy") {
        fields::remove(object, "/spec/externalTrafficPolicy");
    }
    let local = fields::text(object, "/spec/externalTrafficPolicy") == "Local";
    if (kind(object) != "LoadBalancer" || !local) && same(object, "/spec/healthCheckNodePort") {
        fields::remove(object, "/spec/healthCheckNodePort");
    }
}

/// Warnings about deprecated and ineffective fields.
fn field_warnings(object: &Value) -> Vec<String> {
    let mut texts = Vec::new();
    let annotations = object.pointer("/metadata/annotations");
    let old = "service.kubernetes.io/topology-aware-hints";
    if annotations.is_some_and(|all| all.get(old).is_some()) {
        texts.push(format!(
            "annotation {old} is deprecated, please use service.kubernetes.io/topology-mode instead"
        ));
    }
    let headless = cluster_ip(object) == HEADLESS;
    let external = !fields::list(object, "/spec/externalIPs").is_empty();
    if kind(object) == "ClusterIP" && headless {
        let used = [
            ("loadBalancerIP", !fields::text(object, "/spec/loadBalancerIP").is_empty()),
            ("externalIPs", external),
            ("SessionAffinity", fields::text(object, "/spec/sessionAffinity") == "ClientIP"),
        ];
        for (field, _) in used.into_iter().filter(|(_, used)| *used) {
            texts.push(format!("spec.{field} is ignored for headless services"));
        }
    } else if external && kind(object) == "ExternalName" {
        let text = "spec.externalIPs is ignored when spec.type is \"ExternalName\"";
        texts.push(text.to_owned());
    } else if external {
        texts.push(
            "spec.externalIPs is deprecated and may no longer be implemented in some clusters"
                .to_owned(),
        );
    }
    if kind(object) != "ExternalName" && !fields::text(object, "/spec/externalName").is_empty() {
        let text = "spec.externalName is ignored when spec.type is not \"ExternalName\"";
        texts.push(text.to_owned());
    }
    if fields::text(object, "/spec/trafficDistribution") == "PreferClose" {
        let text =
            "spec.trafficDistribution: \"PreferClose\" is deprecated; use \"PreferSameZone\"";
        texts.push(text.to_owned());
    }
    texts
}
