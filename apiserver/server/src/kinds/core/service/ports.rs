//! Allocation of node ports: each allocated one is a key with the Service's name, created and deleted with the
//! Service.

use api::status::{FieldError, Status};
use bytes::Bytes;
use rand::RngExt;
use serde_json::Value;
use std::collections::BTreeSet;

use super::takes_ports;
use crate::fields;
use crate::storage::{Compare, Txn};
use crate::strategy::Ctx;

/// Random attempts before all ports are searched in order.
const RANDOM_ATTEMPTS: usize = 64;
/// Error text for a port of another Service.
const ALLOCATED_ERROR: &str = "provided port is already allocated";

/// Restores node ports that an update omits, matched by port name.
pub(super) fn restore(object: &mut Value, old: &Value) {
    let old_ports = fields::list(old, "/spec/ports").to_vec();

    let used: BTreeSet<i64> = node_ports(object);
    for port in fields::list_mut(object, "/spec/ports") {
        if fields::integer(port, "/nodePort").unwrap_or(0) != 0 {
            continue;
        }
        let before = old_ports.iter().find(|old| port["name"] == old["name"]);
        let number = before.and_then(|old| fields::integer(old, "/nodePort")).unwrap_or(0);
        if number != 0 && !used.contains(&number) {
            fields::set(port, "/nodePort", number);
        }
    }
}

/// Restores the health check port that an update omits.
pub(super) fn restore_health_port(object: &mut Value, old: &Value) {
    let none = fields::integer(object, "/spec/healthCheckNodePort").unwrap_or(0) == 0;
    if none && needs_health_port(object) && needs_health_port(old) {
        fields::copy(object, old, "/spec/healthCheckNodePort");
    }
}

/// Allocates missing ports and releases unused ones.
pub(super) async fn allocate(
    ctx: &Ctx<'_>,
    new: &mut Value,
    old: Option<&Value>,
    txn: &mut Txn,
) -> Result<(), Status> {
    let held = old.map(allocated).unwrap_or_default();
    if are_allowed(new) {
        let allocates = takes_ports(new);
        let (mut taken, mut named) = (BTreeSet::new(), BTreeSet::new());
        let name = fields::text(new, "/metadata/name").to_owned();
        for (at, port) in fields::list_mut(new, "/spec/ports").iter_mut().enumerate() {
            let number = fields::integer(port, "/nodePort").unwrap_or(0);
            if number != 0 {
                if !named.insert((number, fields::text(port, "/protocol").to_owned())) {
                    if old.is_some() {
                        return Err(Status::new(
                            500,
                            "",
                            &format!(
                                "duplicate nodePort: {{{} {number}}}",
                                fields::text(port, "/protocol")
                            ),
                        ));
                    }
                    return Err(invalid_port(&name, at, number, ALLOCATED_ERROR));
                }
                if !held.contains(&number) && !taken.contains(&number) {
                    check_free(ctx, &name, at, number).await?;
                }
                taken.insert(number);
            }
        }
        for port in fields::list_mut(new, "/spec/ports") {
            if fields::integer(port, "/nodePort").unwrap_or(0) == 0 && allocates {
                let number = find_free(ctx, &taken).await?;
                taken.insert(number);
                fields::set(port, "/nodePort", number);
            }
        }
    }
    if needs_health_port(new) && fields::integer(new, "/spec/healthCheckNodePort").unwrap_or(0) == 0
    {
        let number = find_free(ctx, &node_ports(new)).await?;
        fields::set(new, "/spec/healthCheckNodePort", number);
    }
    let asked = fields::integer(new, "/spec/healthCheckNodePort").unwrap_or(0);
    if needs_health_port(new) && asked != 0 && !held.contains(&asked) {
        let name = fields::text(new, "/metadata/name");
        if let Err(status) = check_free(ctx, name, 0, asked).await {
            let why = status.message.rsplit(": ").next().unwrap_or_default().to_owned();
            let text = format!("failed to allocate requested HealthCheck NodePort {asked}: {why}");
            return Err(Status::internal(&text));
        }
    }
    let name = fields::text(new, "/metadata/name");
    let owner = format!("{}/{name}", fields::text(new, "/metadata/namespace"));
    for number in allocated(new).difference(&held) {
        txn.compares.push(Compare::absent(key(*number)));
        txn.put(key(*number), owner.clone().into(), None);
    }
    let kept = allocated(new);
    txn.deletes.extend(held.difference(&kept).map(|number| key(*number)));
    Ok(())
}

/// Releases all ports.
pub(super) fn release(gone: &Value, txn: &mut Txn) {
    txn.deletes.extend(allocated(gone).iter().map(|number| key(*number)));
}

/// Whether the Service needs a health check port: load balancers with `externalTrafficPolicy: Local`.
fn needs_health_port(object: &Value) -> bool {
    fields::text(object, "/spec/type") == "LoadBalancer"
        && fields::text(object, "/spec/externalTrafficPolicy") == "Local"
}

/// Non-zero node ports in an object.
pub(super) fn node_ports(object: &Value) -> BTreeSet<i64> {
    let ports = fields::list(object, "/spec/ports").iter();
    let health = fields::integer(object, "/spec/healthCheckNodePort");
    let numbers = ports.filter_map(|port| fields::integer(port, "/nodePort"));
    numbers.chain(health).filter(|number| *number != 0).collect()
}

/// Node ports allocated to a Service.
fn allocated(object: &Value) -> BTreeSet<i64> {
    if are_allowed(object) { node_ports(object) } else { BTreeSet::new() }
}

fn key(number: i64) -> Bytes {
    format!("/trireme/nodeports/{number}").into()
}

async fn is_free(ctx: &Ctx<'_>, number: i64) -> Result<bool, Status> {
    Ok(ctx.cluster.storage.get_local(&key(number)).await?.item.is_none())
}

async fn check_free(ctx: &Ctx<'_>, name: &str, at: usize, number: i64) -> Result<(), Status> {
    let (low, high) = ctx.cluster.node_ports;
    let text = if number < i64::from(low) || number > i64::from(high) {
        format!("provided port is not in the valid range. The range of valid ports is {low}-{high}")
    } else if ctx.cluster.storage.get_latest(&key(number)).await?.item.is_some() {
        ALLOCATED_ERROR.to_owned()
    } else {
        return Ok(());
    };
    Err(invalid_port(name, at, number, &text))
}

/// 422 for a node port.
fn invalid_port(name: &str, at: usize, number: i64, why: &str) -> Status {
    let path = format!("spec.ports[{at}].nodePort");
    Status::invalid("", "Service", name, vec![FieldError::invalid(&path, number, why)])
}

/// Finds a free port. If two writers choose the same one, one transaction fails and is retried.
async fn find_free(ctx: &Ctx<'_>, taken: &BTreeSet<i64>) -> Result<i64, Status> {
    let (low, high) = ctx.cluster.node_ports;
    for _ in 0..RANDOM_ATTEMPTS {
        let number = i64::from(rand::rng().random_range(low..=high));
        if !taken.contains(&number) && is_free(ctx, number).await? {
            return Ok(number);
        }
    }
    // This replica may not know yet of the latest releases.
    ctx.cluster.storage.barrier().await?;
    for number in low..=high {
        let number = i64::from(number);
        if !taken.contains(&number) && is_free(ctx, number).await? {
            return Ok(number);
        }
    }
    Err(Status::internal("failed to allocate a nodePort: range is full"))
}

/// Whether the type of a Service allows node ports.
pub(super) fn are_allowed(object: &Value) -> bool {
    matches!(super::kind(object), "NodePort" | "LoadBalancer")
}
