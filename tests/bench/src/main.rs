//! Benchmarks on real clusters. `make bench` runs all, `make bench BENCH=failover` one.
//!
//! `BENCH_ALONE=1` leaves out Kubernetes' programs, for profiling. `bench training` measures nothing: see [`training`].

#![allow(clippy::print_stdout, reason = "printing figures is its job")]

mod address;
mod api;
mod busy;
mod dashboard;
mod failover;
mod fake_nodes;
mod figures;
mod images;
mod network;
mod node_loss;
mod placement;
mod pods;
mod scale;
mod scheduler;
mod startup;
mod store;
mod training;
mod usage;

use anyhow::{Result, bail};

/// Benchmarks by name.
const BENCHES: [(&str, &str); 18] = [
    ("startup", "seconds to API ready, node ready, first Pod running; idle memory"),
    ("failover", "outage at leader kill; takeover of scheduler and controllers"),
    ("address", "kubectl and etcdctl at the virtual address after a power loss"),
    ("busy", "elections and pauses of writes while processors or the disk are busy"),
    (
        "node-loss",
        "processor time of the controllers when 300 of 1,000 nodes are lost with 9,000 pods",
    ),
    ("pods", "start of Pods, memory and idle time of a node, compared with kubelet and containerd"),
    ("images", "pull and unpack an image, compared with containerd"),
    ("network", "Services compared with kube-proxy, network policies, failover of an address"),
    ("api", "processor time and memory of the API server, compared with kube-apiserver and etcd"),
    ("lists", "lists of up to 150,000 Pods, compared with kube-apiserver and etcd"),
    ("scheduler", "Pods bound per second on 5,000 nodes, compared with kube-scheduler"),
    ("placement", "gangs, deadlines, data locality and interference, compared with kube-scheduler"),
    (
        "scale",
        "three masters with 5,000 nodes and 150,000 Pods: heartbeats, a rollout, a lost zone",
    ),
    ("dashboard", "first view; lists and map with 50,000 Pods; cost of collecting connections"),
    ("store", "the store compared with etcd, loaded by etcd's benchmark"),
    ("open-loop", "the store compared with etcd, with clients that don't wait for each other"),
    ("floor", "the store and a mock without Raft and state, both compared with etcd"),
    ("followers", "linearizable reads at the leader alone and with followers, compared with etcd"),
];

/// Whether Kubernetes' programs are left out.
fn is_alone() -> bool {
    std::env::var_os("BENCH_ALONE").is_some()
}

#[tokio::main]
async fn main() -> Result<()> {
    let wanted: Vec<String> = std::env::args().skip(1).collect();
    if wanted == ["training"] {
        return training::run().await;
    }
    if let Some(unknown) =
        wanted.iter().find(|name| !BENCHES.iter().any(|(known, _)| known == name))
    {
        let known: Vec<&str> = BENCHES.iter().map(|(name, _)| *name).collect();
        bail!("no bench {unknown:?}; there are {}", known.join(", "));
    }
    for (name, about) in BENCHES {
        if !wanted.is_empty() && !wanted.iter().any(|one| one == name) {
            continue;
        }
        println!("== {name}: {about}");
        match name {
            "startup" => startup::run().await?,
            "failover" => failover::run().await?,
            "address" => address::run().await?,
            "busy" => busy::run().await?,
            "api" => api::run().await?,
            "lists" => api::run_lists().await?,
            "scheduler" => scheduler::run().await?,
            "placement" => placement::run().await?,
            "scale" => scale::run().await?,
            "dashboard" => dashboard::run().await?,
            "pods" => pods::run().await?,
            "images" => images::run().await?,
            "network" => network::run()?,
            "node-loss" => node_loss::run().await?,
            "open-loop" => store::open_loop::run().await?,
            "floor" => store::run_floor().await?,
            "followers" => store::followers::run().await?,
            _ => store::run().await?,
        }
    }
    Ok(())
}
