//! End-to-end tests on real clusters: one program, with a module for each subject.
//!
//! A test begins with `require!`. If it leaves the cluster intact, it works in a namespace of [`CLUSTER`]. If it kills
//! hosts or changes what other tests see, it starts a [`harness::Cluster::isolated`]; any other server needs a
//! [`harness::Slot`]. Long scenarios, and tests that download something, are in modules named `slow`.

mod api_address;
mod autoscaling;
mod backups;
mod certificates;
mod cloud;
mod component_ports;
mod controllers;
mod costly_requests;
#[cfg(feature = "csi-driver")]
mod csi;
mod dev;
mod dns;
mod drills;
mod examples;
mod extending;
mod failover;
mod faults;
mod gangs;
mod history;
mod image_pull;
mod images;
mod installation;
mod interference;
mod ip_families;
mod linearizable;
mod load_balancers;
mod manifests;
mod metrics_addon;
mod network_policies;
mod nodes;
mod persistent_volumes;
mod pods;
mod recorded_requests;
mod released;
mod resource_claims;
mod runtimes;
mod scheduler;
mod services;
mod simulated;
mod single_instance;
mod slow;
mod web;
mod zz_teardown;

use harness::{Options, repository_file};
use requirements::Requirement::Containers;
use suite::shared::SharedCluster;

/// Two nodes, which are simulated if this machine can't run containers, and one master: a client that leaves a busy
/// master for another repeats its requests, and finds what it creates already there.
static CLUSTER: SharedCluster = SharedCluster::new(|| {
    if !Containers.is_met() {
        return Options { masters: 1, ..Options::simulated(2) }.with_upstream_profile();
    }
    let provider = repository_file("tests/suite/credential-provider").display().to_string();
    let mut options = Options { masters: 1, ..dns::options() };
    options.flags.extend([
        "--node-flag=--image-trust-nodes".to_owned(),
        format!("--node-flag=--image-credential-provider-config={provider}/config.yaml"),
        format!("--node-flag=--image-credential-provider-bin-dir={provider}"),
    ]);
    options
});
