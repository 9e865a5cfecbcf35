//! Ports of containers.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::{
    fields::{integer, list, text},
    meta,
    shared::ports::PROTOCOLS,
    status::{Errors, Path},
};

pub(crate) fn validate(container: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("ports");
    let mut names = BTreeSet::new();
    for (at, port) in list(container, "ports").iter().enumerate() {
        let path = path.index(at);
        let name = text(port, "name");
        if !name.is_empty() {
            let messages = meta::port_name(name);
            if messages.is_empty() && !names.insert(name) {
                errors.duplicate(&path.child("name"), name);
            }
            errors.invalid_each(&path.child("name"), name, messages);
        }
        match integer(port, "containerPort").unwrap_or(0) {
            0 => errors.required(&path.child("containerPort"), ""),
            number => errors.port(&path.child("containerPort"), number),
        }
        if let Some(number) = integer(port, "hostPort").filter(|number| *number != 0) {
            errors.port(&path.child("hostPort"), number);
        }
        match text(port, "protocol") {
            "" => errors.required(&path.child("protocol"), ""),
            protocol => errors.one_of(&path.child("protocol"), protocol, &PROTOCOLS),
        }
    }
}

/// Checks that no host port is used twice in a Pod.
pub(crate) fn validate_host_ports(containers: &[Value], path: &Path<'_>, errors: &mut Errors) {
    let mut seen = BTreeSet::new();
    for (at, container) in containers.iter().enumerate() {
        conflicts(container, &path.index(at), &mut seen, errors);
    }
}

fn conflicts(container: &Value, path: &Path<'_>, seen: &mut BTreeSet<String>, errors: &mut Errors) {
    let path = path.child("ports");
    for (at, port) in list(container, "ports").iter().enumerate() {
        let Some(number) = integer(port, "hostPort").filter(|number| *number != 0) else {
            continue;
        };
        let host_port = format!("{}/{}/{number}", text(port, "protocol"), text(port, "hostIP"));
        if !seen.insert(host_port.clone()) {
            errors.duplicate(&path.index(at).child("hostPort"), host_port);
        }
    }
}
