//! Subjects that have only slow tests.

mod device_plugins;
mod docker;
mod external_store;
mod machine_maintenance;
mod machines;
mod node_pressure;
mod pod_network;
mod prometheus;
mod static_pods;
mod upgraded_masters;
