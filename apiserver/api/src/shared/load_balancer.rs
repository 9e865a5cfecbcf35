//! Status of load balancers, in Services and Ingresses.

use serde_json::Value;

use crate::{
    fields::{get, list, text},
    meta,
    shared::addresses,
    status::{Errors, Path},
};

pub(crate) fn validate_status(status: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("loadBalancer");
    let path = path.child("ingress");
    let balancer = get(status, "loadBalancer");
    for (index, entry) in list(balancer, "ingress").iter().enumerate() {
        let path = path.index(index);
        let (ip, host) = (text(entry, "ip"), text(entry, "hostname"));
        if !ip.is_empty() {
            addresses::validate_ip(ip, &path.child("ip"), errors);
        }
        match entry["ipMode"].as_str() {
            Some(_) if ip.is_empty() => {
                errors.forbidden(&path.child("ipMode"), "may not be specified when `ip` is not set")
            }
            Some(mode) => errors.one_of(&path.child("ipMode"), mode, &["Proxy", "VIP"]),
            None => {}
        }
        if host.is_empty() {
            continue;
        }
        if addresses::is_ip(host) {
            let why = "must be a DNS name, not an IP address";
            errors.invalid(&path.child("hostname"), host, why);
        }
        errors.invalid_each(&path.child("hostname"), host, meta::dns1123_subdomain(host));
    }
}

/// Addresses and host names of the load balancers, sorted.
pub(crate) fn addresses(object: &Value) -> Vec<String> {
    let entries = list(object, "/status/loadBalancer/ingress").iter();
    let address = |entry: &Value| match text(entry, "ip") {
        "" => text(entry, "hostname").to_owned(),
        ip => ip.to_owned(),
    };
    let mut all: Vec<String> = entries.map(address).filter(|text| !text.is_empty()).collect();
    all.sort();
    all.dedup();
    all
}
