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
mod restart_rules;
mod security;
mod static_pods;
mod variables;
mod volumes;
