//! Allocation of cluster IPs: each allocated one has an IPAddress object, created and deleted with its Service.

use api::facts::registry;
use api::patch::{ResetFields, Update, no_other_version};
use api::status::{FieldError, Status};
use rand::RngExt;
use serde_json::{Value, json};
use std::net::IpAddr;

use super::{HEADLESS, ranges, takes_address};
use crate::document;
use crate::fields;
use crate::storage::{Compare, Txn, keys};
use crate::strategy::Ctx;

/// Random attempts in each range before all addresses are searched in order.
const RANDOM_ATTEMPTS: usize = 64;

/// Allocates missing addresses and releases unused ones.
pub(super) async fn allocate(
    ctx: &Ctx<'_>,
    new: &mut Value,
    old: Option<&Value>,
    txn: &mut Txn,
) -> Result<(), Status> {
    let held: Vec<String> = old.map(allocated).unwrap_or_default();
    if takes_address(new) {
        let mut ips = allocated(new);
        for (at, family) in fields::texts(new, "/spec/ipFamilies").into_iter().enumerate() {
            let guard = match ips.get(at) {
                Some(ip) if held.contains(ip) => continue,
                Some(ip) => check_free(ctx, new, family, ip).await?,
                None => {
                    let (ip, guard) = find_free(ctx, family).await?.ok_or_else(|| full(new))?;
                    ips.push(ip.to_string());
                    guard
                }
            };
            add_ip_address(new, &ips[at], txn);
            txn.compares.extend(guard);
        }
        if let Some(primary) = ips.first() {
            fields::set(new, "/spec/clusterIP", primary.as_str());
            fields::set(new, "/spec/clusterIPs", ips);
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

/// Name of an IPAddress. A Service may spell an IPv6 address in other ways.
fn canonical(ip: &str) -> String {
    ip.parse::<IpAddr>().map_or_else(|_| ip.to_owned(), |ip| ip.to_string())
}

fn key(ip: &str) -> bytes::Bytes {
    keys::object(&keys::folder("networking.k8s.io", "ipaddresses"), "", &canonical(ip))
}

/// Adds the IPAddress object to the transaction, which fails if the address is already allocated.
fn add_ip_address(service: &Value, ip: &str, txn: &mut Txn) {
    let family = if ip.contains(':') { "IPv6" } else { "IPv4" };
    let mut object = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "IPAddress",
        "metadata": {
            "name": canonical(ip), "uid": uuid::Uuid::new_v4().to_string(),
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

/// Finds a free address, with the guard of its range. If two writers choose the same one, one transaction fails and is
/// retried.
async fn find_free(
    ctx: &Ctx<'_>,
    family: &str,
) -> Result<Option<(IpAddr, Option<Compare>)>, Status> {
    for range in ranges::ready(ctx, family).await? {
        for _ in 0..RANDOM_ATTEMPTS {
            let ip = range.address(rand::rng().random_range(range.reserved()..range.size()));
            if is_free(ctx, ip).await? {
                return Ok(Some((ip, range.guard)));
            }
        }
    }
    // This replica may not know yet of the latest releases and ServiceCIDRs.
    ctx.cluster.storage.barrier().await?;
    for range in ranges::ready(ctx, family).await? {
        for offset in (range.reserved()..range.size()).chain(0..range.reserved()) {
            let ip = range.address(offset);
            if is_free(ctx, ip).await? {
                return Ok(Some((ip, range.guard)));
            }
        }
    }
    Ok(None)
}

fn full(service: &Value) -> Status {
    let name = fields::text(service, "/metadata/name");
    Status::internal(&format!("failed to allocate a serviceIP for Service {name:?}: range is full"))
}

async fn is_free(ctx: &Ctx<'_>, ip: IpAddr) -> Result<bool, Status> {
    Ok(ctx.cluster.storage.get_local(&key(&ip.to_string())).await?.item.is_none())
}

/// Checks an address that a Service asks for; returns the guard of its range.
async fn check_free(
    ctx: &Ctx<'_>,
    service: &Value,
    family: &str,
    ip: &str,
) -> Result<Option<Compare>, Status> {
    // First, so that this replica also has the latest ServiceCIDRs.
    let is_taken = ctx.cluster.storage.get_latest(&key(ip)).await?.item.is_some();
    let ranges = ranges::ready(ctx, family).await?;
    let inside = ranges.iter().find(|range| ip.parse().is_ok_and(|ip| range.contains(ip)));
    let why = match (inside, ranges.first()) {
        (Some(range), _) if ctx.dry_run || !is_taken => return Ok(range.guard.clone()),
        (Some(_), _) => "provided IP is already allocated".to_owned(),
        (None, Some(range)) if ctx.dry_run => format!(
            "the provided IP ({ip}) is not in the valid range. The range of valid IPs is {}",
            range.cidr
        ),
        (None, _) => "the provided network does not match the current range".to_owned(),
    };
    let value = service.pointer("/spec/clusterIPs").cloned().unwrap_or_default();
    let text = format!("failed to allocate IP {ip}: {why}");
    let errors = vec![FieldError::invalid("spec.clusterIPs", value, &text)];
    Err(Status::invalid("", "Service", fields::text(service, "/metadata/name"), errors))
}
