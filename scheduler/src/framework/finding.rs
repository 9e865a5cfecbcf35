//! Explanations that plugins give to `trireme why`.

use serde::Serialize;
use serde_json::{Value, json};

/// An obstacle for a Pod.
#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    /// The plugin, or another source such as `ResourceQuota`.
    pub source: &'static str,
    pub message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fix: Option<Fix>,
}

impl Finding {
    /// The framework fills in the source.
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self { source: "", message: message.into(), fix: None }
    }

    pub(crate) fn with(self, fix: impl Into<Option<Fix>>) -> Self {
        Self { fix: fix.into(), ..self }
    }
}

/// A change that removes an obstacle.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Fix {
    /// In the imperative: "lower the CPU request to 1400m".
    pub description: String,
    /// Operations of a JSON patch of the Pod.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pod_patch: Vec<Value>,
    /// Operations of a JSON patch of the node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub node_patch: Vec<Value>,
    /// Size of the change: 100 for giving up one constraint or a whole request.
    #[serde(skip)]
    pub(crate) cost: i64,
}

impl Fix {
    /// A change of something other than Pod and node.
    pub(crate) fn advice(description: impl Into<String>) -> Self {
        Self::pod(description, Vec::new())
    }

    /// Removes a field of the Pod.
    pub(crate) fn remove(description: impl Into<String>, path: &str) -> Self {
        Self::pod(description, vec![json!({"op": "remove", "path": path})])
    }

    /// A part of `kubectl uncordon`.
    pub(crate) fn uncordon(node: &str, node_patch: Vec<Value>) -> Self {
        Self { node_patch, cost: 40, ..Self::advice(format!("uncordon {node}")) }
    }

    pub(crate) fn pod(description: impl Into<String>, pod_patch: Vec<Value>) -> Self {
        Self { description: description.into(), pod_patch, node_patch: Vec::new(), cost: 100 }
    }
}
