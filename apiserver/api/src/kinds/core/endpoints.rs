//! Endpoints.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{has, integer, list, list_mut, set_if_zero, text},
    kinds::definition::KindDef,
    meta,
    shared::{addresses, ports::PROTOCOLS},
    status::{Errors, Path},
    table::row::{MAX_SHOWN, NONE, Row, few, plain},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed(""),
    kind: Cow::Borrowed("Endpoints"),
    defaults,
    validate_create,
    validate_update: |new, _, errors| validate_create(new, errors),
    cells,
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    let path = Path::new("subsets");
    for (at, subset) in list(object, "subsets").iter().enumerate() {
        let path = path.index(at);
        if list(subset, "addresses").is_empty() && list(subset, "notReadyAddresses").is_empty() {
            errors.required(&path, "must specify `addresses` or `notReadyAddresses`");
        }
        for key in ["addresses", "notReadyAddresses"] {
            let under = path.child(key);
            for (at, address) in list(subset, key).iter().enumerate() {
                self::address(address, &under.index(at), errors);
            }
        }
        ports(subset, &path, errors);
    }
}

fn address(address: &Value, path: &Path<'_>, errors: &mut Errors) {
    let ip = text(address, "ip");

    addresses::validate_ip(ip, &path.child("ip"), errors);
    let host = text(address, "hostname");

    if !host.is_empty() {
        errors.invalid_each(&path.child("hostname"), host, meta::dns1123_label(host));
    }
    if has(address, "nodeName") {
        let node = text(address, "nodeName");
        errors.invalid_each(&path.child("nodeName"), node, meta::dns1123_subdomain(node));
    }
    addresses::validate_endpoint_ip(ip, &path.child("ip"), errors);
}

fn ports(subset: &Value, path: &Path<'_>, errors: &mut Errors) {
    let ports = list(subset, "ports");
    let path = path.child("ports");
    for (at, port) in ports.iter().enumerate() {
        let path = path.index(at);
        match text(port, "name") {
            "" if ports.len() > 1 => errors.required(&path.child("name"), ""),
            "" => {}
            name => errors.invalid_each(&path.child("name"), name, meta::dns1123_label(name)),
        }
        errors.port(&path.child("port"), integer(port, "port").unwrap_or(0));
        match text(port, "protocol") {
            "" => errors.required(&path.child("protocol"), ""),
            protocol => errors.one_of(&path.child("protocol"), protocol, &PROTOCOLS),
        }
        if has(port, "appProtocol") {
            let protocol = text(port, "appProtocol");
            errors.invalid_each(
                &path.child("appProtocol"),
                protocol,
                meta::qualified_name(protocol),
            );
        }
    }
}

/// Endpoints.
fn defaults(object: &mut Value) {
    for subset in list_mut(object, "subsets") {
        for port in list_mut(subset, "ports") {
            set_if_zero(port, "protocol", "TCP");
        }
    }
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    let subsets = row.list("/subsets");
    let mut all = Vec::new();
    for subset in subsets {
        let addresses = list(subset, "addresses").iter().map(|address| text(address, "ip"));
        let ports = list(subset, "ports");
        if ports.is_empty() {
            all.extend(addresses.map(str::to_owned));
            continue;
        }
        for port in ports {
            let port = port.get("port").map(plain).unwrap_or_default();
            all.extend(addresses.clone().map(|ip| {
                if ip.contains(':') { format!("[{ip}]:{port}") } else { format!("{ip}:{port}") }
            }));
        }
    }
    let cell = if subsets.is_empty() { NONE.to_owned() } else { few(all, MAX_SHOWN, ",") };
    vec![row.name(), cell.into(), row.age()]
}
