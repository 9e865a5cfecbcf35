//! Resources that Pods compete for, and a node's report of their load.

use serde::{Deserialize, Serialize};

use super::annotation::{Annotation, list};

/// On a Pod: the resources whose contention slows it down.
pub const SENSITIVE_TO: Annotation<Vec<Shared>> =
    Annotation { key: "scheduling.trireme.dev/sensitive-to", parser: resources };
/// On a Pod: the resources that it uses heavily.
pub const NOISY: Annotation<Vec<Shared>> =
    Annotation { key: "scheduling.trireme.dev/noisy", parser: resources };

/// Path at which the API server has `{"nodes": {NAME: NodeLoad}}`.
pub const LOADS_PATH: &str = "/apis/load.trireme.dev/v1/nodes";

/// A resource that the Pods of a node share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shared {
    Cpu,
    Memory,
    Io,
}

/// Recent load of one resource.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Load {
    /// Used share of the capacity, from 0 to 1.
    pub usage: f64,
    /// Share of the time in which a task waited for the resource, from 0 to 1; absent if the kernel doesn't tell.
    pub pressure: Option<f64>,
}

/// Recent load of a node, as its agent reports it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeLoad {
    pub cpu: Load,
    pub memory: Load,
    pub io: Load,
}

impl NodeLoad {
    pub fn of(&self, resource: Shared) -> Load {
        match resource {
            Shared::Cpu => self.cpu,
            Shared::Memory => self.memory,
            Shared::Io => self.io,
        }
    }
}

fn resources(text: &str) -> Result<Vec<Shared>, String> {
    let mut all = list(text, |name| match name.to_ascii_lowercase().as_str() {
        "cpu" => Ok(Shared::Cpu),
        "memory" => Ok(Shared::Memory),
        "io" | "i/o" => Ok(Shared::Io),
        _ => Err("must be a list of cpu, memory and io".into()),
    })?;
    all.sort_unstable();
    all.dedup();
    Ok(all)
}
