//! Resource lists: names of resources and their quantities.

use serde_json::Value;

use crate::{
    meta,
    quantity::Quantity,
    status::{Errors, Path},
};

/// Resources without a domain that containers can have.
const CONTAINER_RESOURCES: [&str; 3] = ["cpu", "memory", "ephemeral-storage"];

/// Known resources without a domain.
const STANDARD_RESOURCES: [&str; 20] = [
    "cpu",
    "memory",
    "ephemeral-storage",
    "requests.cpu",
    "requests.memory",
    "requests.ephemeral-storage",
    "limits.cpu",
    "limits.memory",
    "limits.ephemeral-storage",
    "pods",
    "resourcequotas",
    "services",
    "replicationcontrollers",
    "secrets",
    "configmaps",
    "persistentvolumeclaims",
    "storage",
    "requests.storage",
    "services.nodeports",
    "services.loadbalancers",
];

/// Checks the name of a resource.
pub(crate) fn name_errors(name: &str) -> Vec<String> {
    let messages = meta::qualified_name(name);
    if !messages.is_empty() {
        return messages;
    }
    if !name.contains('/') && !is_standard(name) {
        return vec!["must be a standard resource type or fully qualified".to_owned()];
    }
    Vec::new()
}

fn is_standard(name: &str) -> bool {
    STANDARD_RESOURCES.contains(&name)
        || name.starts_with("hugepages-")
        || name.starts_with("requests.hugepages-")
}

/// Checks the name of a container's resource.
pub(crate) fn container_name_errors(name: &str) -> Vec<String> {
    let mut out = name_errors(name);

    if !name.contains('/') {
        if !CONTAINER_RESOURCES.contains(&name) && !name.starts_with("hugepages-") {
            out.push("must be a standard resource for containers".to_owned());
        }
    } else if !is_native(name) && !is_extended(name) {
        out.push("doesn't follow extended resource name standard".to_owned());
    }
    out
}

pub(crate) fn is_native(name: &str) -> bool {
    !name.contains('/') || name.contains("kubernetes.io/")
}

pub(crate) fn is_extended(name: &str) -> bool {
    !is_native(name)
        && !name.starts_with("requests.")
        && meta::qualified_name(&format!("requests.{name}")).is_empty()
}

/// Validates a quantity: it can't be negative, and must be an integer for resources that can't be divided.
pub(crate) fn validate_quantity(name: &str, value: &Value, path: &Path<'_>, errors: &mut Errors) {
    let Some(quantity) = quantity(value) else { return };
    if quantity.sign() < 0 {
        let why = "must be greater than or equal to 0";
        errors.invalid(path, value.clone(), why);
    }
    let whole = is_extended(name)
        || matches!(
            name,
            "pods"
                | "services"
                | "replicationcontrollers"
                | "resourcequotas"
                | "secrets"
                | "configmaps"
                | "persistentvolumeclaims"
                | "services.nodeports"
                | "services.loadbalancers"
        );
    if whole && !quantity.is_exact(0) {
        errors.invalid(path, value.clone(), "must be an integer");
    }
}

/// Validates a quantity of hugepages, which must be a multiple of the page size.
pub(crate) fn validate_huge_pages(name: &str, value: &Value, path: &Path<'_>, errors: &mut Errors) {
    let size = name.strip_prefix("hugepages-").and_then(|size| size.parse::<Quantity>().ok());
    let (Some(size), Some(amount)) = (size, quantity(value)) else { return };
    let whole = size.value() > 0 && amount.value() % size.value() == 0;
    if !whole {
        let shown = value.as_str().unwrap_or_default();
        let why = format!("{shown} is not positive integer multiple of {name}");
        errors.invalid(path, value.clone(), &why);
    }
}

pub(crate) fn quantity(value: &Value) -> Option<Quantity> {
    value.as_str()?.parse().ok()
}

pub(crate) fn is_bytes(name: &str) -> bool {
    matches!(name, "memory" | "ephemeral-storage")
}

/// Warns about a fractional number of bytes.
pub(crate) fn fractional_bytes_warning(
    path: impl std::fmt::Display,
    value: &Value,
) -> Option<String> {
    let text = value.as_str()?;
    let quantity: Quantity = text.parse().ok()?;
    (!quantity.is_exact(0))
        .then(|| format!("{path}: fractional byte value {text:?} is invalid, must be an integer"))
}
