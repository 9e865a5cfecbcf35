//! Pods on real nodes: container life cycle, isolation, volumes, logs and exec.

mod certificates;
mod connections;
mod exec;
mod grpc_probe;
mod life_cycle;
mod logs;
mod metrics;
mod probes;
mod resources;
mod security;
mod static_pods;
mod variables;
mod volumes;

use harness::{Options, SharedCluster};

/// One master and two nodes for all tests of this program.
static CLUSTER: SharedCluster =
    SharedCluster::new(|| Options { masters: 1, nodes: 2, ..Options::default() });
