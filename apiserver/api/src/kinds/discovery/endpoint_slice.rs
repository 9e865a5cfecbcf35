//! EndpointSlices.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{get, list, list_mut, set_if_null, text, texts},
    kinds::definition::KindDef,
    meta,
    shared::{addresses, ports::PROTOCOLS},
    status::{Errors, Path},
    table::row::{MAX_SHOWN, Row, UNSET, few, plain},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("discovery.k8s.io"),
    kind: Cow::Borrowed("EndpointSlice"),
    defaults,
    validate_create,
    validate_update,
    warnings,
    cells,
    ..KindDef::DEFAULT
};

const MAX_ENDPOINTS: usize = 1000;

const MAX_ADDRESSES: usize = 100;

const ADDRESS_TYPES: [&str; 3] = ["FQDN", "IPv4", "IPv6"];

const MAX_PORTS: usize = 20_000;

const MAX_HINTS: usize = 8;

fn validate_create(object: &Value, errors: &mut Errors) {
    errors.required_one_of(&Path::new("addressType"), text(object, "addressType"), &ADDRESS_TYPES);
    ports(object, errors);
    endpoints(object, errors);
}

fn endpoints(object: &Value, errors: &mut Errors) {
    let kind = text(object, "addressType");
    let path = Path::new("endpoints");
    let all = list(object, "endpoints");
    if all.len() > MAX_ENDPOINTS {
        return errors.too_many(&path, all.len(), MAX_ENDPOINTS);
    }
    for (index, endpoint) in all.iter().enumerate() {
        self::endpoint(endpoint, kind, &path.index(index), errors);
    }
}

fn endpoint(endpoint: &Value, kind: &str, path: &Path<'_>, errors: &mut Errors) {
    let all = list(endpoint, "addresses");
    let under = path.child("addresses");
    if all.is_empty() {
        errors.declarative(|errors| errors.required(&under, ""));
    } else if all.len() > MAX_ADDRESSES {
        errors.too_many(&under, all.len(), MAX_ADDRESSES);
    }
    for (index, address) in texts(endpoint, "addresses").into_iter().enumerate() {
        self::address(address, kind, &under, index, errors);
    }
    if let Some(node) = get(endpoint, "nodeName").as_str() {
        errors.invalid_each(&path.child("nodeName"), node, meta::dns1123_subdomain(node));
    }
    if let Some(host) = get(endpoint, "hostname").as_str() {
        errors.invalid_each(&path.child("hostname"), host, meta::dns1123_label(host));
    }
    hints(get(endpoint, "hints"), &path.child("hints"), errors);
}

fn address(address: &str, kind: &str, under: &Path<'_>, index: usize, errors: &mut Errors) {
    let path = under.index(index);
    match kind {
        "IPv4" | "IPv6" => {
            if let Err(error) = if kind == "IPv4" {
                addresses::check_ip(address)
            } else {
                addresses::check_canonical_ip(address)
            } {
                return errors.invalid(&path, address, &error.to_string());
            }
            if address.contains(':') == (kind == "IPv4") {
                errors.invalid(under, address, &format!("must be an {kind} address"));
            }
            addresses::validate_endpoint_ip(address, &path, errors);
        }
        "FQDN" if address.is_empty() => errors.required(&path, ""),
        "FQDN" => {
            let bare = address.strip_suffix('.').unwrap_or(address);
            let messages = meta::dns1123_subdomain(bare);
            if !messages.is_empty() {
                errors.invalid(&path, bare, &messages.join(","));
            } else if !bare.contains('.') {
                let why = "should be a domain with at least two segments separated by dots";
                errors.invalid(&path, address, why);
            }
        }
        _ => {}
    }
}

fn hints(hints: &Value, path: &Path<'_>, errors: &mut Errors) {
    for (key, check) in [
        ("forZones", meta::label_value as fn(&str) -> Vec<String>),
        ("forNodes", meta::dns1123_subdomain),
    ] {
        let all = list(hints, key);
        let path = path.child(key);
        if all.len() > MAX_HINTS {
            errors.too_many(&path, all.len(), MAX_HINTS);
            continue;
        }
        let mut seen = Vec::new();
        for (index, hint) in all.iter().enumerate() {
            let name = text(hint, "name");
            let at_name = path.index(index);
            let at_name = at_name.child("name");
            if seen.contains(&name) {
                errors.duplicate(&at_name, name);
            }
            seen.push(name);
            errors.invalid_each(&at_name, name, check(name));
        }
    }
}

fn ports(object: &Value, errors: &mut Errors) {
    let all = list(object, "ports");
    let path = Path::new("ports");
    if all.len() > MAX_PORTS {
        errors.too_many(&path, all.len(), MAX_PORTS);
        return;
    }
    let mut seen = Vec::new();
    for (index, port) in all.iter().enumerate() {
        let path = path.index(index);
        let name = text(port, "name");
        if !name.is_empty() {
            errors.invalid_each(&path.child("name"), name, meta::dns1123_label(name));
        }
        if seen.contains(&name) {
            errors.duplicate(&path.child("name"), name);
        }
        seen.push(name);
        match get(port, "protocol").as_str() {
            None => errors.required(&path.child("protocol"), ""),
            Some(protocol) => errors.one_of(&path.child("protocol"), protocol, &PROTOCOLS),
        }
        if let Some(protocol) = get(port, "appProtocol").as_str() {
            errors.invalid_each(
                &path.child("appProtocol"),
                protocol,
                meta::qualified_name(protocol),
            );
        }
    }
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    let path = Path::new("addressType");
    errors.required_one_of(&path, text(new, "addressType"), &ADDRESS_TYPES);
    ports(new, errors);
    if get(new, "endpoints") != get(old, "endpoints") {
        endpoints(new, errors);
    }
    if get(new, "addressType") != get(old, "addressType") {
        errors.invalid(&path, Value::Null, "field is immutable");
    }
}

fn defaults(object: &mut Value) {
    for port in list_mut(object, "ports") {
        set_if_null(port, "name", "");
        set_if_null(port, "protocol", "TCP");
    }
}

fn warnings(new: &Value, old: Option<&Value>) -> Vec<String> {
    let mut out = Vec::new();
    if old.is_none() && text(new, "addressType") == "FQDN" {
        out.push("spec.addressType: FQDN endpoints are deprecated".to_owned());
    }
    // Addresses of the other types are valid only in canonical form.
    if text(new, "addressType") == "FQDN" {
        for (i, endpoint) in list(new, "endpoints").iter().enumerate() {
            for (j, address) in texts(endpoint, "addresses").into_iter().enumerate() {
                out.extend(addresses::ip_warning(
                    &format!("endpoints[{i}].addresses[{j}]"),
                    address,
                ));
            }
        }
    }
    out
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    let port = |port: &Value| match (port.get("port"), port.get("name")) {
        (Some(number), _) if !number.is_null() => plain(number),
        (_, Some(name)) if !name.is_null() => plain(name),
        _ => "*".to_owned(),
    };
    let ports: Vec<String> = row.list("/ports").iter().map(port).collect();
    let endpoints = row.list("/endpoints").iter();
    let addresses = endpoints.flat_map(|endpoint| list(endpoint, "addresses"));
    let addresses: Vec<String> = addresses.map(plain).collect();
    let cell = |all: Vec<String>| match few(all, MAX_SHOWN, ",") {
        text if text.is_empty() => Value::from(UNSET),
        text => text.into(),
    };
    vec![row.name(), row.text("/addressType").into(), cell(ports), cell(addresses), row.age()]
}
