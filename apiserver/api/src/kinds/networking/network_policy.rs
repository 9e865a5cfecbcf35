//! NetworkPolicies.

use std::borrow::Cow;

use serde_json::{Value, json};

use crate::{
    fields::{get, has, integer, is_empty, list, list_mut, object_mut, set_if_null, text, texts},
    kinds::definition::KindDef,
    meta,
    shared::{addresses, label_selector},
    status::{Errors, Path},
    table::row::Row,
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("networking.k8s.io"),
    kind: Cow::Borrowed("NetworkPolicy"),
    update_checks_name: false,
    defaults,
    validate_create,
    validate_update: |new, _, errors| validate_create(new, errors),
    cells,
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let path = Path::new("spec");
    let selector = get(spec, "podSelector");
    label_selector::validate(selector, &path.child("podSelector"), errors);
    for (key, peers) in [("ingress", "from"), ("egress", "to")] {
        let path = path.child(key);
        for (index, rule) in list(spec, key).iter().enumerate() {
            let path = path.index(index);
            ports(rule, &path, errors);
            let under = path.child(peers);
            for (index, peer) in list(rule, peers).iter().enumerate() {
                self::peer(peer, &under.index(index), errors);
            }
        }
    }
    let types = list(spec, "policyTypes");
    let under = path.child("policyTypes");
    if types.len() > 2 {
        let why = "may not specify more than two policyTypes";
        errors.invalid(&under, get(spec, "policyTypes").clone(), why);
        return;
    }
    for (index, kind) in texts(spec, "policyTypes").into_iter().enumerate() {
        errors.one_of(&under.index(index), kind, &["Ingress", "Egress"]);
    }
}

fn ports(rule: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("ports");
    for (index, port) in list(rule, "ports").iter().enumerate() {
        let path = path.index(index);
        if let Some(protocol) = get(port, "protocol").as_str() {
            errors.one_of(&path.child("protocol"), protocol, &["TCP", "UDP", "SCTP"]);
        }
        let (first, last) = (get(port, "port"), integer(port, "endPort"));
        let at_end = path.child("endPort");
        match first {
            Value::Null => {
                if last.is_some() {
                    let why = "may not be specified when `port` is not specified";
                    errors.invalid(&at_end, get(port, "endPort").clone(), why);
                }
            }
            Value::String(name) => {
                if last.is_some() {
                    let why = "may not be specified when `port` is non-numeric";
                    errors.invalid(&at_end, get(port, "endPort").clone(), why);
                }
                errors.invalid_each(&path.child("port"), name, meta::port_name(name));
            }
            number => {
                let number = number.as_i64().unwrap_or(0);
                errors.port(&path.child("port"), number);
                if let Some(last) = last {
                    if last < number {
                        let why = "must be greater than or equal to `port`";
                        errors.invalid(&at_end, last, why);
                    }
                    errors.port(&at_end, last);
                }
            }
        }
    }
}

fn peer(peer: &Value, path: &Path<'_>, errors: &mut Errors) {
    let mut count = 0;
    for key in ["podSelector", "namespaceSelector"] {
        if has(peer, key) {
            count += 1;
            label_selector::validate(get(peer, key), &path.child(key), errors);
        }
    }
    let block = get(peer, "ipBlock");
    if !block.is_null() {
        count += 1;
        ip_block(block, &path.child("ipBlock"), errors);
        if count > 1 {
            let why = "may not specify both ipBlock and another peer";
            errors.forbidden(path, why);
        }
    }
    if count == 0 {
        errors.required(path, "must specify a peer");
    }
}

fn ip_block(block: &Value, path: &Path<'_>, errors: &mut Errors) {
    let range = text(block, "cidr");
    if range.is_empty() {
        errors.required(&path.child("cidr"), "");
        return;
    }
    if let Err(error) = addresses::check_cidr(range) {
        errors.invalid(&path.child("cidr"), range, &error.to_string());
        return;
    }
    let outer = range.parse::<ipnet::IpNet>();
    let under = path.child("except");
    for (index, except) in texts(block, "except").into_iter().enumerate() {
        let path = under.index(index);
        if let Err(error) = addresses::check_cidr(except) {
            errors.invalid(&path, except, &error.to_string());
            continue;
        }
        let inner = except.parse::<ipnet::IpNet>();
        if let (Ok(outer), Ok(inner)) = (&outer, inner)
            && (!outer.contains(&inner.network()) || outer.prefix_len() >= inner.prefix_len())
        {
            errors.invalid(&path, except, "must be a strict subset of `cidr`");
        }
    }
}

/// A policy applies to ingress, and to egress if it has egress rules.
fn defaults(object: &mut Value) {
    let Some(spec) = object_mut(object, "spec") else { return };
    for key in ["ingress", "egress"] {
        for rule in list_mut(spec, key) {
            for port in list_mut(rule, "ports") {
                set_if_null(port, "protocol", "TCP");
            }
        }
    }
    if is_empty(spec, "policyTypes") {
        let both = !is_empty(spec, "egress");
        spec["policyTypes"] = if both { json!(["Ingress", "Egress"]) } else { json!(["Ingress"]) };
    }
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    vec![row.name(), row.selector_or_none("/spec/podSelector").into(), row.age()]
}
