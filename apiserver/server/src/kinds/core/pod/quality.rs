//! Quality of service (QoS) class of a Pod, from the requests and limits of its containers.

use api::quantity::Quantity;
use serde_json::Value;

use crate::fields;

/// Resources that determine the class.
const QOS_RESOURCES: [&str; 2] = ["cpu", "memory"];

/// `Guaranteed`, `Burstable` or `BestEffort`.
pub(super) fn class(pod: &Value) -> &'static str {
    let own = fields::find(pod, "/spec/resources");
    let own = own.filter(|r| has_quantity(r, "/requests") || has_quantity(r, "/limits"));
    let parts: Vec<&Value> = match own {
        Some(own) => vec![own],
        None => ["/spec/containers", "/spec/initContainers"]
            .iter()
            .flat_map(|path| fields::list(pod, path))
            .map(|container| container.get("resources").unwrap_or(&Value::Null))
            .collect(),
    };
    if !parts.iter().any(|part| has_quantity(part, "/requests") || has_quantity(part, "/limits")) {
        return "BestEffort";
    }
    let guaranteed = parts.iter().all(|part| {
        QOS_RESOURCES.iter().all(|name| {
            let limit = quantity(part, "/limits", name);
            limit.is_some() && limit == quantity(part, "/requests", name)
        })
    });
    if guaranteed { "Guaranteed" } else { "Burstable" }
}

fn has_quantity(resources: &Value, path: &str) -> bool {
    QOS_RESOURCES.iter().any(|name| quantity(resources, path, name).is_some())
}

/// Quantity of a resource; `None` for zero.
fn quantity(resources: &Value, path: &str, name: &str) -> Option<Quantity> {
    let text = fields::find(resources, path)?.get(name)?.as_str()?;
    text.parse().ok().filter(|_| text != "0")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn requests_equal_to_limits_are_guaranteed() {
        let pod = |resources: Value| json!({"spec": {"containers": [{"resources": resources}]}});
        let all = json!({"cpu": "1", "memory": "1Gi"});
        assert_eq!(class(&pod(json!({"requests": all, "limits": all}))), "Guaranteed");
        assert_eq!(class(&pod(json!({"requests": all}))), "Burstable");
        assert_eq!(class(&pod(json!({}))), "BestEffort");
        let bytes = json!({"cpu": "1", "memory": "1073741824"});
        assert_eq!(class(&pod(json!({"requests": bytes, "limits": all}))), "Guaranteed");
        assert_eq!(class(&pod(json!({"requests": {"cpu": "0"}}))), "BestEffort");
    }
}
