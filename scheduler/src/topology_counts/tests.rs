//! Tests of the counts against counting from scratch.

use super::*;
use crate::cache::Cache;
use crate::testing::{info, node, pod};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::json;

/// Adds, changes or removes a node or a Pod.
fn change(cache: &mut Cache, rng: &mut StdRng) {
    let mut pick = |prefix: &str, count: u32| format!("{prefix}{}", rng.random_range(0..count));
    let (name, uid) = (pick("n", 6), pick("p", 20));
    match pick("", 10).as_str() {
        "0" => cache.remove_node(&name),
        "1" => _ = cache.set_node(node(&name, json!({}), json!({}))),
        "2" | "3" => {
            let labels = json!({"zone": pick("z", 3), "disk": pick("d", 2)});
            cache.set_node(node(&name, labels, json!({})));
        }
        "4" | "5" => _ = cache.remove_pod(&uid),
        _ => {
            let spec = json!({"nodeName": name, "labels": {"app": pick("a", 3)}});
            cache.set_pod(Arc::new(info(pod(&uid, spec))));
        }
    }
}

#[test]
fn cached_counts_are_those_of_all_pods_through_changes_of_nodes_and_pods() {
    let exactly = |key: &str, value: &str| Selector::from_map([(&key.into(), &value.into())]);
    let pods = CountedPods::Selected { namespace: "ns".into(), selector: exactly("app", "a0") };
    let topology = Topology { node_selector: exactly("disk", "d0"), ..Topology::of("zone") };
    let (mut cache, mut rng) = (Cache::default(), StdRng::seed_from_u64(1));
    let mut highest = 0;
    for step in 0..2000 {
        change(&mut cache, &mut rng);
        let (nodes, namespaces) = (cache.nodes(), cache.namespaces());
        let counted = Some((cache.topology_counts(), cache.nodes_by_id()));
        let scope = CountScope { nodes: &nodes, swapped: None, namespaces, cache: counted };
        let counts = TopologyCounts::new(&scope, pods.clone(), topology.clone());
        for node in nodes.iter() {
            let counts_here = |other: &&NodeInfo| {
                other.label("zone") == node.label("zone") && other.label("disk") == Some("d0")
            };
            let sum = |other| pods.sum(other, namespaces);
            let expected: i64 = nodes.iter().filter(counts_here).map(sum).sum();
            assert_eq!(counts.at(node), expected, "step {step}, node {}", node.name);
            highest = highest.max(expected);
        }
    }
    assert!(highest > 2, "the steps must lead to Pods that count");
}
