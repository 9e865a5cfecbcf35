//! Services: cluster IPs and node ports are allocated and released in the same transaction as the Service, so that
//! none can leak or have two owners.

mod addresses;
mod families;
mod ports;
mod ranges;

use api::status::{FieldError, Status};
use futures::future::BoxFuture;
use serde_json::{Value, json};

pub(crate) use self::ranges::first_address;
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
            selectable_fields: &["spec.clusterIP", "spec.type"],
            field_selector_error: FieldSelectorError::NotSupported,
            ..Rules::DEFAULT
        }
    }

    fn prepare_create(&self, ctx: &Ctx<'_>, object: &mut Value) {
        fields::set(object, "/status", json!({"loadBalancer": {}}));
        mirror_cluster_ip(object);
        families::set_defaults(ctx, object, &Value::Null);
    }

    fn complete(&self, object: &mut Value) {
        if kind(object) == "ExternalName" {
            fields::remove(object, "/spec/internalTrafficPolicy");
        }
    }

    /// Errors of allocation hide all others.
    fn validate_in_cluster<'a>(
        &'a self,
        ctx: &'a Ctx<'a>,
        object: &'a Value,
        old: Option<&'a Value>,
    ) -> BoxFuture<'a, Result<Vec<FieldError>, Status>> {
        Box::pin(async move {
            if old.is_some_and(|old| old["spec"] == object["spec"]) {
                return Ok(Vec::new());
            }
            let mut errors = api::validation::object_first(ctx.gvk(), object);
            if errors.is_empty() {
                let tolerated =
                    old.map(|old| families::validate(ctx, old, old)).unwrap_or_default();
                errors = families::validate(ctx, object, old.unwrap_or(&Value::Null));
                errors.retain(|error| !tolerated.contains(error));
            }
            if !errors.is_empty() {
                return Err(Status::invalid(
                    "",
                    "Service",
                    fields::text(object, "/metadata/name"),
                    errors,
                ));
            }
            let (mut trial, mut txn) = (object.clone(), crate::storage::Txn::default());
            if old.is_none_or(|old| kind(old) == "ExternalName") {
                addresses::allocate(ctx, &mut trial, old, &mut txn).await?;
            }
            ports::allocate(ctx, &mut trial, old, &mut txn).await?;
            Ok(Vec::new())
        })
    }

    fn prepare_update(&self, ctx: &Ctx<'_>, object: &mut Value, old: &Value) {
        if *ctx.subresource == Subresource::Status {
            return;
        }
        if kind(object) != "ExternalName" && kind(old) != "ExternalName" {
            keep_addresses(object, old);
        }
        follow_cluster_ip(object, old);
        ports::restore_health_port(object, old);
        if takes_ports(object) && takes_ports(old) {
            ports::restore(object, old);
        }
        mirror_cluster_ip(object);
        families::set_defaults(ctx, object, old);
        if kind(object) != kind(old) {
            drop_by_type(object, old);
        }
        drop_unused(object, old);
    }

    fn warnings(&self, _ctx: &Ctx<'_>, object: &Value, _old: Option<&Value>) -> Vec<String> {
        field_warnings(object)
    }

    fn validate(&self, _ctx: &Ctx<'_>, object: &Value, old: Option<&Value>) -> Vec<FieldError> {
        let Some(old) = old else { return Vec::new() };
        let mut errors = families::validate_change(object, old);
        let class = fields::get(object, "/spec/loadBalancerClass");
        if kind(object) == "LoadBalancer"
            && kind(old) == "LoadBalancer"
            && class != fields::get(old, "/spec/loadBalancerClass")
        {
            errors.push(FieldError::invalid(
                "spec.loadBalancerClass",
                class.clone(),
                "may not change once set",
            ));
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
    }
    if fields::list(object, "/spec/clusterIPs").is_empty() {
        fields::copy(object, old, "/spec/clusterIPs");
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
    if !ports::are_allowed(object) && ports::node_ports(object).is_subset(&ports::node_ports(old)) {
        for port in fields::list_mut(object, "/spec/ports") {
            fields::remove(port, "/nodePort");
        }
    }
    if kind(object) != "LoadBalancer" {
        for path in ["/spec/allocateLoadBalancerNodePorts", "/spec/loadBalancerClass"] {
            if same(object, path) {
                fields::remove(object, path);
            }
        }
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
