//! Allocation of cluster IPs: each allocated one has an IPAddress object, created and deleted with its Service.

use api::facts::registry;
use api::patch::{ResetFields, Update, no_other_version};
use api::status::{FieldError, Status};
use ipnet::IpNet;
use rand::RngExt;
use serde_json::{Value, json};
use std::net::IpAddr;

use super::{HEADLESS, takes_address};
use crate::document;
use crate::fields;
use crate::storage::{Compare, Txn, keys};
use crate::strategy::Ctx;

/// Random attempts before all addresses are searched in order.
const RANDOM_ATTEMPTS: usize = 64;
/// Divisor for the part of the range that is reserved for explicitly requested addresses: a sixteenth, at most
/// [`STATIC_MAX`].
const STATIC_DIVISOR: u128 = 16;
/// Maximum size of that part.
const STATIC_MAX: u128 = 256;

/// Allocates missing addresses and releases unused ones.
pub(super) async fn allocate(
    ctx: &Ctx<'_>,
    new: &mut Value,
    old: Option<&Value>,
    txn: &mut Txn,
) -> Result<(), Status> {
    let held: Vec<String> = old.map(allocated).unwrap_or_default();
    if takes_address(new) {
        let wanted = fields::texts(new, "/spec/clusterIPs");
        let wanted: Vec<String> = wanted.into_iter().map(str::to_owned).collect();
        if wanted.is_empty() {
            let ip = find_free(ctx).await?.to_string();
            add_ip_address(new, &ip, txn);
            fields::set(new, "/spec/clusterIP", ip.as_str());
            fields::set(new, "/spec/clusterIPs", vec![ip]);
        } else {
            for ip in wanted.iter().filter(|ip| !held.contains(ip)) {
                check_free(ctx, new, ip).await?;
                add_ip_address(new, ip, txn);
            }
        }
    }
    let kept = allocated(new);
    txn.deletes.extend(held.iter().filter(|ip| !kept.contains(ip)).map(|ip| key(ip)));
    Ok(())
}

/// Releases all addresses.
pub(super) fn release(gone: &Value, txn: &mut Txn) {
    txn.deletes.extend(allocated(gone).iter().map(|ip| key(ip)));
}

/// Addresses allocated to a Service.
fn allocated(object: &Value) -> Vec<String> {
    if !takes_address(object) {
        return Vec::new();
    }
    let ips = fields::texts(object, "/spec/clusterIPs");
    ips.into_iter().filter(|ip| *ip != HEADLESS).map(str::to_owned).collect()
}

fn key(ip: &str) -> bytes::Bytes {
    keys::object(&keys::folder("networking.k8s.io", "ipaddresses"), "", ip)
}

/// Adds the IPAddress object to the transaction, which fails if the address is already allocated.
fn add_ip_address(service: &Value, ip: &str, txn: &mut Txn) {
    let family = if ip.contains(':') { "IPv6" } else { "IPv4" };
    let mut object = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "IPAddress",
        "metadata": {
            "name": ip, "uid": uuid::Uuid::new_v4().to_string(),
            "creationTimestamp": api::meta::now_rfc3339(), "labels": {
                "ipaddress.kubernetes.io/ip-family": family,
                "ipaddress.kubernetes.io/managed-by": "ipallocator.k8s.io",
            },
        },
        "spec": {"parentRef": {
            "resource": "services",
            "namespace": fields::text(service, "/metadata/namespace"),
            "name": fields::text(service, "/metadata/name"),
        }},
    });
    if let Some(ty) = registry().kind("networking.k8s.io", "v1", "IPAddress") {
        let update = Update {
            manager: "kube-apiserver",
            subresource: "",
            time: &api::meta::now_rfc3339(),
            ty,
            api_version: "networking.k8s.io/v1",
            reset_fields: ResetFields::None,
            convert: &no_other_version,
        };
        update.record(None, &mut object);
    }
    txn.compares.push(Compare::absent(key(ip)));
    txn.put(key(ip), document::encode(&object), None);
}

/// Finds a free address. If two writers choose the same one, one transaction fails and is retried.
async fn find_free(ctx: &Ctx<'_>) -> Result<IpAddr, Status> {
    let range = ctx.cluster.service_cidr;
    let (first, count) = usable(range);
    let kept = (count / STATIC_DIVISOR).clamp(u128::from(count > 32) * 16, STATIC_MAX);
    let (low, size) = (kept, count.saturating_sub(kept).max(1));
    for _ in 0..RANDOM_ATTEMPTS {
        let offset = low + rand::rng().random_range(0..size);
        let ip = nth(first, offset);
        if is_free(ctx, &ip.to_string()).await? {
            return Ok(ip);
        }
    }
    // This replica may not know yet of the latest releases.
    ctx.cluster.storage.barrier().await?;
    for offset in (low..count).chain(0..low) {
        let ip = nth(first, offset);
        if is_free(ctx, &ip.to_string()).await? {
            return Ok(ip);
        }
    }
    Err(Status::internal("failed to allocate a serviceIP: range is full"))
}

async fn is_free(ctx: &Ctx<'_>, ip: &str) -> Result<bool, Status> {
    Ok(ctx.cluster.storage.get_local(&key(ip)).await?.item.is_none())
}

async fn check_free(ctx: &Ctx<'_>, service: &Value, ip: &str) -> Result<(), Status> {
    let range = ctx.cluster.service_cidr;
    let (first, count) = usable(range);

    let inside = ip.parse::<IpAddr>().is_ok_and(|ip| {
        let (at, base) = (number(ip), number(first));
        ip.is_ipv4() == first.is_ipv4() && at >= base && at - base < count
    });
    let why = if !inside && ctx.dry_run {
        format!(
            "the provided IP ({ip}) is not in the valid range. The range of valid IPs is {range}"
        )
    } else if !inside {
        "the provided network does not match the current range".to_owned()
    } else if !ctx.dry_run && ctx.cluster.storage.get_latest(&key(ip)).await?.item.is_some() {
        "provided IP is already allocated".to_owned()
    } else {
        return Ok(());
    };
    let value = service.pointer("/spec/clusterIPs").cloned().unwrap_or_default();
    let text = format!("failed to allocate IP {ip}: {why}");
    let errors = vec![FieldError::invalid("spec.clusterIPs", value, &text)];
    Err(Status::invalid("", "Service", fields::text(service, "/metadata/name"), errors))
}

/// First usable address of a range and their number, without network and broadcast address.
fn usable(range: IpNet) -> (IpAddr, u128) {
    let hosts = u32::from(range.max_prefix_len() - range.prefix_len());
    let size = 1u128.checked_shl(hosts).unwrap_or(u128::MAX);
    let first = nth(range.network(), 1);
    let edges = if range.addr().is_ipv4() { 2 } else { 1 };
    (first, size.saturating_sub(edges).max(1))
}

fn number(ip: IpAddr) -> u128 {
    match ip {
        IpAddr::V4(ip) => u128::from(u32::from(ip)),
        IpAddr::V6(ip) => u128::from(ip),
    }
}

fn nth(first: IpAddr, n: u128) -> IpAddr {
    match first {
        IpAddr::V4(ip) => {
            let n = u32::try_from(n).unwrap_or(u32::MAX);
            IpAddr::V4(u32::from(ip).wrapping_add(n).into())
        }
        IpAddr::V6(ip) => IpAddr::V6(u128::from(ip).wrapping_add(n).into()),
    }
}

/// First usable address: the cluster IP of the Service `default/kubernetes`.
pub(crate) fn first_address(range: IpNet) -> IpAddr {
    usable(range).0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn network_and_broadcast_addresses_are_not_used() {
        let (first, count) = usable("10.96.0.0/16".parse().expect("a range"));
        assert_eq!((first.to_string(), count), ("10.96.0.1".to_owned(), 65_534));
        assert_eq!(nth(first, 9).to_string(), "10.96.0.10");
    }
}
