//! ResourceClaims.

use std::{borrow::Cow, collections::BTreeSet};

use serde_json::Value;

use crate::{
    fields::{get, has, list, list_mut, object_mut, text},
    kinds::definition::KindDef,
    meta,
    shared::{addresses, conditions, device_claim_spec, devices, node_selector},
    status::{Errors, Path, ordered_as, quoted},
    table::row::Row,
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("resource.k8s.io"),
    kind: Cow::Borrowed("ResourceClaim"),
    has_resource_lists: false,
    defaults,
    validate_create,
    validate_update,
    cells,
    ..KindDef::DEFAULT
};

/// Consumers of a claim.
const MAX_CONSUMERS: usize = 256;

/// Conditions of a device.
const MAX_CONDITIONS: usize = 8;

/// Addresses of a network device.
const MAX_ADDRESSES: usize = 16;

/// Configurations of an allocation.
const MAX_CONFIGS: usize = 64;

fn validate_create(object: &Value, errors: &mut Errors) {
    device_claim_spec::validate(get(object, "spec"), &Path::new("spec"), errors);
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    if get(new, "spec") != get(old, "spec") {
        errors.invalid(&Path::new("spec"), Value::Null, "field is immutable");
    }
    let (now, before) = (get(new, "status"), get(old, "status"));
    let path = Path::new("status");
    if has(before, "allocation")
        && has(now, "allocation")
        && get(now, "allocation") != get(before, "allocation")
    {
        let why = "field cannot be modified once set";
        errors.invalid(&path.child("allocation"), Value::Null, why);
    }
    if !has(before, "allocation") {
        allocation(new, &path, errors);
    }
    let under = path.child("reservedFor");
    let consumers = list(now, "reservedFor");
    let consumers = devices::at_most(consumers, MAX_CONSUMERS, &under, errors);
    let mut seen = BTreeSet::new();
    for (at, consumer) in consumers.iter().enumerate() {
        let path = under.index(at);
        for key in ["resource", "name", "uid"] {
            if text(consumer, key).is_empty() {
                errors.required(&path.child(key), "");
            }
        }
        if !seen.insert(text(consumer, "uid")) {
            let type_name = "io.k8s.api.resource.v1.ResourceClaimConsumerReference";
            errors.duplicate_raw(&path, ordered_as(type_name, consumer));
        }
    }
    if !consumers.is_empty() && !has(now, "allocation") {
        errors.forbidden(&under, "may not be specified when `allocated` is not set");
    } else if has(new, "/metadata/deletionTimestamp")
        && consumers.iter().any(|one| !list(before, "reservedFor").contains(one))
    {
        let why = "new entries may not be added while `deallocationRequested` or \
                   `deletionTimestamp` are set";
        errors.forbidden(&under, why);
    }
    device_statuses(now, &path.child("devices"), errors);
}

/// Validates the statuses that drivers report of allocated devices.
fn device_statuses(status: &Value, path: &Path<'_>, errors: &mut Errors) {
    let key = |device: &Value| {
        ["driver", "pool", "device", "shareID"].map(|field| text(device, field).to_owned())
    };
    let results = list(get(get(status, "allocation"), "devices"), "results");
    let allocated: BTreeSet<[String; 4]> = results.iter().map(key).collect();
    let mut seen = BTreeSet::new();
    for (at, device) in list(status, "devices").iter().enumerate() {
        let path = path.index(at);
        devices::validate_driver(text(device, "driver"), &path.child("driver"), errors);
        devices::validate_pool_name(text(device, "pool"), &path.child("pool"), errors);
        let name = text(device, "device");
        errors.invalid_each(&path.child("device"), name, meta::dns1123_label(name));
        if let Some(id) = get(device, "shareID").as_str() {
            share_id(id, &path.child("shareID"), errors);
        }
        let own = key(device);
        if !allocated.contains(&own) {
            let [driver, pool, name, share] = own.each_ref().map(|text| quoted(text));
            let shown = format!(
                "{{\"Driver\":{driver},\"Pool\":{pool},\"Device\":{name},\"ShareID\":{share}}}"
            );
            errors.invalid_raw(&path, shown, "must be an allocated device in the claim");
        }
        let all = list(device, "conditions");
        let under = path.child("conditions");
        if all.len() > MAX_CONDITIONS {
            errors.too_many(&under, all.len(), MAX_CONDITIONS);
        }
        conditions::validate(all, &under, errors);
        if has(device, "data") {
            devices::validate_parameters(get(device, "data"), &path.child("data"), errors);
        }
        network_data(get(device, "networkData"), &path.child("networkData"), errors);
        if !seen.insert(own) {
            let shown = ordered_as("io.k8s.api.resource.v1.AllocatedDeviceStatus", device);
            errors.declarative(|errors| errors.duplicate_raw(&path, shown));
        }
    }
}

fn share_id(id: &str, path: &Path<'_>, errors: &mut Errors) {
    let is_uuid = id.len() == 36
        && id.bytes().enumerate().all(|(at, byte)| match at {
            8 | 13 | 18 | 23 => byte == b'-',
            _ => byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte),
        });
    if !is_uuid {
        let why = "must be a lowercase UUID in 8-4-4-4-12 format";
        errors.declarative(|errors| errors.invalid(path, id, why));
    }
}

fn network_data(data: &Value, path: &Path<'_>, errors: &mut Errors) {
    for (key, limit) in [("interfaceName", 256), ("hardwareAddress", 128)] {
        if text(data, key).len() > limit {
            errors.declarative(|errors| errors.too_long(&path.child(key), limit));
        }
    }
    let path = path.child("ips");
    let mut seen = BTreeSet::new();
    let all = devices::at_most(list(data, "ips"), MAX_ADDRESSES, &path, errors);
    for (at, address) in all.iter().enumerate() {
        let (path, address) = (path.index(at), address.as_str().unwrap_or_default());
        if let Err(error) = addresses::check_interface_address(address) {
            errors.invalid(&path, address, &error.to_string());
        }
        if !seen.insert(address) {
            errors.declarative(|errors| errors.duplicate(&path, address));
        }
    }
}

/// Validates the allocated devices.
fn allocation(claim: &Value, path: &Path<'_>, errors: &mut Errors) {
    let given = get(get(claim, "status"), "allocation");
    if given.is_null() {
        return;
    }
    let names = device_claim_spec::request_names(get(get(claim, "spec"), "devices"));
    let path = path.child("allocation");
    let devices = get(given, "devices");
    let under = path.child("devices");
    let results = under.child("results");
    for (at, result) in devices::items(devices, "results", &results, errors).iter().enumerate() {
        let path = results.index(at);
        let (name, at) = (text(result, "request"), path.child("request"));
        device_claim_spec::validate_request_reference(name, &names, &at, errors);
        devices::validate_driver_format(text(result, "driver"), &path.child("driver"), errors);
        let pool = text(result, "pool");
        errors.declarative(|errors| pool_name(pool, &path.child("pool"), errors));
        let device = text(result, "device");
        errors.invalid_each(&path.child("device"), device, meta::dns1123_label(device));
        devices::validate_binding_conditions(result, &path, errors);
        device_claim_spec::validate_tolerations(result, &path, errors);
        if let Some(id) = get(result, "shareID").as_str() {
            share_id(id, &path.child("shareID"), errors);
        }
    }
    let configs = under.child("config");
    for (at, config) in
        devices::at_most(list(devices, "config"), MAX_CONFIGS, &configs, errors).iter().enumerate()
    {
        let path = configs.index(at);
        match text(config, "source") {
            "" => errors.required(&path.child("source"), ""),
            source => errors.one_of(&path.child("source"), source, &["FromClaim", "FromClass"]),
        }
        device_claim_spec::validate_request_references(config, &names, &path, errors);
        devices::validate_config(config, &path, errors);
    }
    let selector = get(given, "nodeSelector");
    if !selector.is_null() {
        node_selector::validate(selector, &path.child("nodeSelector"), errors);
    }
}

/// Validates the name of a pool: subdomains with slashes between them.
fn pool_name(pool: &str, path: &Path<'_>, errors: &mut Errors) {
    if pool.is_empty() {
        errors.required(path, "");
        return;
    }
    if pool.len() > 253 {
        errors.too_long(path, 253);
    }
    for (at, part) in pool.split('/').enumerate() {
        if part.is_empty() {
            errors.invalid(path, pool, &format!("segment {at}: must not be empty"));
            continue;
        }
        for why in meta::long_name(part) {
            errors.invalid(path, part, &format!("segment {at}: {why}"));
        }
    }
}

fn defaults(object: &mut Value) {
    if let Some(spec) = object_mut(object, "spec") {
        device_claim_spec::set_defaults(spec);
    }
    let devices = object_mut(object, "status").and_then(|status| object_mut(status, "allocation"));
    let devices = devices.and_then(|allocation| object_mut(allocation, "devices"));
    for result in devices.map(|devices| list_mut(devices, "results")).into_iter().flatten() {
        list_mut(result, "tolerations")
            .iter_mut()
            .for_each(device_claim_spec::set_toleration_defaults);
    }
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    let mut states = Vec::new();
    if row.is_deleted() {
        states.push("deleted");
    }
    match row.get("/status/allocation") {
        None if !row.is_deleted() => states.push("pending"),
        None => {}
        Some(_) => {
            states.push("allocated");
            if !row.list("/status/reservedFor").is_empty() {
                states.push("reserved");
            }
        }
    }
    vec![row.name(), states.join(",").into(), row.age()]
}
