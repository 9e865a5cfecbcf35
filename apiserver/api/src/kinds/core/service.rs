//! Services.

mod spec;

use std::{borrow::Cow, collections::BTreeSet};

use serde_json::Value;

use crate::{
    fields::{
        ensure_object, get, integer, is_empty, is_zero, list, list_mut, object_mut, set_if_null,
        set_if_zero, text, texts,
    },
    kinds::definition::KindDef,
    meta,
    shared::{
        addresses, load_balancer, metadata,
        ports::{self, PROTOCOLS},
    },
    status::{Errors, Path},
    table::row::{NONE, Row, plain},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed(""),
    kind: Cow::Borrowed("Service"),
    update_checks_name: false,
    name_rule: metadata::label,
    defaults,
    validate_first: |object, errors| {
        spec::cluster_ips(get(object, "spec"), &Path::new("spec"), errors);
    },
    validate_create,
    validate_update,
    warnings,
    cells,
    status_addresses: &[("/loadBalancer/ingress", "")],
    ..KindDef::DEFAULT
};

const MAX_AFFINITY_SECONDS: i64 = 86_400;

const DEFAULT_AFFINITY_SECONDS: i64 = 10_800;

fn validate_create(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let path = Path::new("spec");
    let kind = text(spec, "type");
    let headless = spec::is_headless(spec);
    if list(spec, "ports").is_empty() && !headless && kind != "ExternalName" {
        errors.required(&path.child("ports"), "");
    }
    annotations(object, errors);
    spec::by_type(spec, &path, errors);
    ports(spec, &path, errors);
    metadata::validate_labels(spec, "selector", &path, errors);
    affinity(spec, &path, errors);
    spec::external_ips(spec, &path, errors);
    match kind {
        "" => errors.required(&path.child("type"), ""),
        kind => {
            let known = ["ClusterIP", "ExternalName", "LoadBalancer", "NodePort"];
            errors.one_of(&path.child("type"), kind, &known);
        }
    }
    conflicts(spec, &path, errors);
    spec::load_balancer(spec, &path, errors);
    spec::traffic(spec, &path, errors);
}

fn ports(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let all = list(spec, "ports");
    let path = path.child("ports");
    let mut names = BTreeSet::new();
    for (at, port) in all.iter().enumerate() {
        let path = path.index(at);
        let name = text(port, "name");
        if name.is_empty() {
            if all.len() > 1 {
                errors.required(&path.child("name"), "");
            }
        } else {
            errors.invalid_each(&path.child("name"), name, meta::dns1123_label(name));
            if !names.insert(name) {
                errors.duplicate(&path.child("name"), name);
            }
        }
        errors.port(&path.child("port"), integer(port, "port").unwrap_or(0));
        match text(port, "protocol") {
            "" => errors.required(&path.child("protocol"), ""),
            protocol => errors.one_of(&path.child("protocol"), protocol, &PROTOCOLS),
        }
        ports::validate(get(port, "targetPort"), &path.child("targetPort"), errors);
        if let Some(protocol) = get(port, "appProtocol").as_str() {
            errors.invalid_each(
                &path.child("appProtocol"),
                protocol,
                meta::qualified_name(protocol),
            );
        }
    }
}

fn affinity(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let mode = text(spec, "sessionAffinity");
    let at = path.child("sessionAffinity");
    match mode {
        "" => errors.required(&at, ""),
        mode => errors.one_of(&at, mode, &["ClientIP", "None"]),
    }
    let config = get(spec, "sessionAffinityConfig");
    let under = path.child("sessionAffinityConfig");
    if mode == "ClientIP" {
        let seconds = integer(get(config, "clientIP"), "timeoutSeconds");
        if let Some(seconds) = seconds.filter(|s| *s <= 0 || *s > MAX_AFFINITY_SECONDS) {
            let client = under.child("clientIP");
            let why = format!("must be greater than 0 and less than {MAX_AFFINITY_SECONDS}");
            errors.invalid(&client.child("timeoutSeconds"), seconds, &why);
        }
    } else if mode == "None" && !config.is_null() {
        let why = "must not be set when session affinity is None";
        errors.forbidden(&under, why);
    }
}

/// Checks that no port and no node port is used twice.
fn conflicts(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("ports");
    let mut numbers = Vec::new();
    let kind = text(spec, "type");
    for (at, port) in list(spec, "ports").iter().enumerate() {
        let path = path.index(at);
        let node = integer(port, "nodePort").unwrap_or(0);
        if kind == "ClusterIP" && node != 0 {
            let why = "may not be used when `type` is 'ClusterIP'";
            errors.forbidden(&path.child("nodePort"), why);
        }
    }
    for (at, port) in list(spec, "ports").iter().enumerate() {
        let path = path.index(at);
        let protocol = text(port, "protocol");
        let number = integer(port, "port").unwrap_or(0);
        if numbers.contains(&(protocol, number)) {
            let shown = format!(
                "{{\"Name\":\"\",\"Protocol\":{},\"AppProtocol\":null,\"Port\":{number},\
                 \"TargetPort\":0,\"NodePort\":0}}",
                Value::from(protocol)
            );
            errors.duplicate_raw(&path, shown);
        }
        numbers.push((protocol, number));
    }
}

/// The server's strategy checks which addresses are immutable.
fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    let (now, before) = (get(new, "spec"), get(old, "spec"));
    if now != before || get(new, "/metadata/annotations") != get(old, "/metadata/annotations") {
        health_port(now, before, errors);
        validate_create(new, errors);
    }
    if get(new, "status") != get(old, "status") {
        let path = Path::new("status");
        if now["type"] != "LoadBalancer" && !is_empty(new, "/status/loadBalancer/ingress") {
            return errors.forbidden(
                &path.child("loadBalancer.ingress"),
                "may only be used when `spec.type` is 'LoadBalancer'",
            );
        }
        load_balancer::validate_status(get(new, "status"), &path, errors);
    }
}

/// Validates annotations that repeat a field or another annotation.
fn annotations(object: &Value, errors: &mut Errors) {
    let metadata = Path::new("metadata");
    let path = metadata.child("annotations");
    let get_one = |key: &str| get(object, "/metadata/annotations").get(key);
    let ranges = "service.beta.kubernetes.io/load-balancer-source-ranges";
    let balanced = text(get(object, "spec"), "type") == "LoadBalancer";
    let unset = list(get(object, "spec"), "loadBalancerSourceRanges").is_empty();
    if let Some(value) = get_one(ranges).and_then(Value::as_str).filter(|_| unset) {
        if !balanced {
            let why = "may only be used when `type` is 'LoadBalancer'";
            errors.forbidden(&path.key(ranges), why);
        }
        for range in value.trim().split(',').map(str::trim).filter(|range| !range.is_empty()) {
            addresses::validate_cidr(range, &path.key(ranges), errors);
        }
    }
    let (old, new) =
        ("service.kubernetes.io/topology-aware-hints", "service.kubernetes.io/topology-mode");
    if let (Some(hints), Some(mode)) = (get_one(old), get_one(new))
        && hints != mode
    {
        let why = format!("must match annotations[{old}] when both are specified");
        errors.invalid(&path.key(new), mode.clone(), &why);
    }
}

fn health_port(now: &Value, before: &Value, errors: &mut Errors) {
    let needs = |spec: &Value| {
        text(spec, "type") == "LoadBalancer" && text(spec, "externalTrafficPolicy") == "Local"
    };
    let (new, old) = (integer(now, "healthCheckNodePort"), integer(before, "healthCheckNodePort"));
    if needs(now) && needs(before) && old.is_some_and(|old| old != 0) && new != old {
        let path = Path::new("spec");
        errors.forbidden(&path.child("healthCheckNodePort"), "field is immutable");
    }
}

fn defaults(object: &mut Value) {
    let Some(spec) = object_mut(object, "spec") else { return };
    set_if_zero(spec, "sessionAffinity", "None");
    set_if_zero(spec, "type", "ClusterIP");
    match text(spec, "sessionAffinity") {
        "None" => {
            if let Value::Object(map) = spec {
                map.remove("sessionAffinityConfig");
            }
        }
        "ClientIP" => {
            let config = ensure_object(spec, "sessionAffinityConfig");
            if let Some(client) = config.and_then(|config| ensure_object(config, "clientIP")) {
                set_if_null(client, "timeoutSeconds", DEFAULT_AFFINITY_SECONDS);
            }
        }
        _ => {}
    }
    for port in list_mut(spec, "ports") {
        set_if_zero(port, "protocol", "TCP");
        if is_zero(get(port, "targetPort")) {
            port["targetPort"] = port.get("port").cloned().unwrap_or_default();
        }
    }
    let kind = text(spec, "type").to_owned();
    let external = matches!(kind.as_str(), "NodePort" | "LoadBalancer")
        || kind == "ClusterIP" && !is_empty(spec, "externalIPs");
    if external {
        set_if_zero(spec, "externalTrafficPolicy", "Cluster");
    }
    if matches!(kind.as_str(), "NodePort" | "LoadBalancer" | "ClusterIP") {
        set_if_null(spec, "internalTrafficPolicy", "Cluster");
    }
    if kind != "LoadBalancer" {
        return;
    }
    set_if_null(spec, "allocateLoadBalancerNodePorts", true);
    let balancer =
        object_mut(object, "status").and_then(|status| object_mut(status, "loadBalancer"));
    for entry in balancer.map(|balancer| list_mut(balancer, "ingress")).into_iter().flatten() {
        if !text(entry, "ip").is_empty() {
            set_if_null(entry, "ipMode", "VIP");
        }
    }
}

/// Warns about addresses that are not in canonical form. The server's strategy warns about fields without effect.
fn warnings(new: &Value, _old: Option<&Value>) -> Vec<String> {
    let spec = get(new, "spec");
    let mut out = Vec::new();
    for (key, warning) in [
        ("clusterIPs", addresses::ip_warning as fn(&str, &str) -> Option<String>),
        ("externalIPs", addresses::ip_warning),
        ("loadBalancerSourceRanges", addresses::cidr_warning),
    ] {
        for (at, address) in texts(spec, key).into_iter().enumerate() {
            out.extend(warning(&format!("spec.{key}[{at}]"), address));
        }
    }
    out.extend(addresses::ip_warning("spec.loadBalancerIP", text(spec, "loadBalancerIP")));
    out
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    vec![
        row.name(),
        row.text("/spec/type").into(),
        row.text_or("/spec/clusterIPs/0", NONE).into(),
        external_cell(row).into(),
        ports_cell(row).into(),
        row.age(),
        row.labels("/spec/selector").into(),
    ]
}

fn external_cell(row: &Row<'_>) -> String {
    let mut all = Vec::new();
    match row.text("/spec/type") {
        "ExternalName" => return row.text("/spec/externalName").to_owned(),
        "ClusterIP" | "NodePort" => {}
        "LoadBalancer" => all.extend(load_balancer::addresses(row.object)),
        _ => return "<unknown>".to_owned(),
    }
    let own = row.list("/spec/externalIPs").iter().filter_map(Value::as_str);
    all.extend(own.map(str::to_owned));
    if !all.is_empty() {
        all.join(",")
    } else if row.text("/spec/type") == "LoadBalancer" {
        "<pending>".to_owned()
    } else {
        NONE.to_owned()
    }
}

fn ports_cell(row: &Row<'_>) -> String {
    let port = |port: &Value| {
        let number = |key: &str| port.get(key).map(plain).unwrap_or_default();
        let protocol = text(port, "protocol");
        match number("nodePort").as_str() {
            "" | "0" => format!("{}/{protocol}", number("port")),
            node => format!("{}:{node}/{protocol}", number("port")),
        }
    };
    let all: Vec<String> = row.list("/spec/ports").iter().map(port).collect();
    if all.is_empty() { NONE.to_owned() } else { all.join(",") }
}
