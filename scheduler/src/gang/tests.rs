//! Gangs through several cycles. Numbers name reports about other schedulers.

use super::{
    cycle::Decision,
    status::{self, Update},
};
use crate::{
    event::Event,
    plugins::dynamic_resources::{self, Devices},
    simulation::Simulation,
    state::Outcome,
    testing::{Fixed, fixed},
};
use client::Change;
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};

fn priority(value: i32) -> Value {
    json!({"spec": {"priority": value}})
}

/// Adds a gang of `size` Pods that are all needed.
fn gang(cluster: &mut Simulation, name: &str, size: usize, cpus: u32, patch: &Value) {
    cluster.group(name, size, patch.clone());
    (1..=size).for_each(|at| cluster.add(&format!("{name}-{at}"), cpus, patch));
}

#[test]
fn members_wait_for_their_group_and_for_each_other() {
    let mut cluster = Simulation::new(&[4]);
    cluster.add("g-1 g-2", 1, &json!({}));
    assert_eq!(cluster.run(), "");
    cluster.group("g", 3, json!({}));
    cluster.add("g-3", 1, &json!({"spec": {"schedulingGates": [{"name": "x"}]}}));
    assert_eq!(cluster.run(), "");
    cluster.patch("g-3", &json!({"spec": {"schedulingGates": null}}));
    assert_eq!(cluster.run(), "g-1+g-2+g-3");
}

#[test]
fn pods_of_a_basic_group_start_one_by_one() {
    let mut cluster = Simulation::new(&[2]);
    cluster.add("g-1 g-2 g-3", 1, &json!({}));
    cluster.group("g", 0, json!({}));
    assert_eq!(cluster.run(), "g-1 g-2");
}

#[test]
fn a_lower_min_count_starts_a_gang_and_further_members_follow() {
    let mut cluster = Simulation::new(&[3]);
    gang(&mut cluster, "g", 4, 1, &json!({}));
    assert_eq!(cluster.run(), "");
    cluster.group("g", 2, json!({}));
    assert_eq!(cluster.run(), "g-1+g-2+g-3");
    cluster.remove("g-1");
    assert_eq!(cluster.run(), "g-4");
}

#[test]
fn interleaved_gangs_do_not_deadlock() {
    let mut cluster = Simulation::new(&[2, 2]);
    cluster.group("a", 3, json!({}));
    cluster.group("b", 3, json!({}));
    cluster.add("a-1 b-1 a-2 b-2 a-3 b-3", 1, &json!({}));
    assert_eq!(cluster.run(), "a-1+a-2+a-3");
    cluster.remove("a-1 a-2 a-3");
    assert_eq!(cluster.run(), "b-1+b-2+b-3");
}

#[test]
fn unequal_members_are_packed_if_spreading_fails() {
    let mut cluster = Simulation::new(&[6, 6]);
    cluster.group("g", 5, json!({}));
    cluster.add("g-1 g-2", 3, &json!({}));
    cluster.add("g-3 g-4 g-5", 2, &json!({}));
    assert_eq!(cluster.run(), "g-1+g-2+g-3+g-4+g-5");
}

#[test]
fn a_member_gets_the_only_node_that_it_selects() {
    let mut cluster = Simulation::new(&[3, 2]);
    cluster.group("g", 2, json!({}));
    cluster.add("g-1", 2, &json!({}));
    cluster.add("g-2", 2, &json!({"spec": {"nodeSelector": {"kubernetes.io/hostname": "n0"}}}));
    assert_eq!(cluster.run(), "g-1+g-2");
}

/// scheduler-plugins#358.
#[test]
fn replaced_members_join_the_running_ones() {
    let mut cluster = Simulation::new(&[4]);
    gang(&mut cluster, "g", 3, 1, &json!({}));
    cluster.run();
    cluster.remove("g-1 g-2");
    cluster.add("g-4", 1, &json!({}));
    assert_eq!(cluster.run(), "");
    cluster.add("g-5", 1, &json!({}));
    assert_eq!(cluster.run(), "g-4+g-5");
}

/// kubernetes#142330.
#[test]
fn succeeded_members_count_for_their_own_job() {
    let job = |uid: &str| json!({"metadata": {"ownerReferences": [{"apiVersion": "batch/v1", "kind": "Job", "name": uid, "uid": uid, "controller": true}]}});
    let mut cluster = Simulation::new(&[4]);
    gang(&mut cluster, "g", 2, 1, &job("first"));
    cluster.run();
    cluster.patch("g-1", &json!({"status": {"phase": "Succeeded"}}));
    cluster.patch("g-2", &json!({"status": {"phase": "Failed"}}));
    cluster.add("g-3", 1, &job("first"));
    assert_eq!(cluster.run(), "g-3");
    cluster.patch("g-3", &json!({"status": {"phase": "Succeeded"}}));
    cluster.add("g-4", 1, &job("second"));
    assert_eq!(cluster.run(), "");
    cluster.add("g-5", 1, &job("second"));
    assert_eq!(cluster.run(), "g-4+g-5");
}

/// volcano#748 and #947.
#[test]
fn a_stream_of_small_pods_does_not_starve_a_gang() {
    let mut cluster = Simulation::new(&[2, 2]);
    cluster.add("s1 s2 s3 s4", 1, &json!({}));
    cluster.run();
    gang(&mut cluster, "g", 2, 2, &json!({}));
    for old in ["s3", "s1", "s4", "s2"] {
        assert_eq!(cluster.run(), "");
        cluster.add(&format!("after{old}"), 1, &json!({}));
        cluster.remove(old);
    }
    assert_eq!(cluster.run(), "g-1+g-2");
}

fn added<K: serde::de::DeserializeOwned>(name: &str, mut object: Value) -> Change<K> {
    object["metadata"] = json!({"name": name, "namespace": "ns", "uid": name});
    Change::Added(Arc::new(serde_json::from_value(object).unwrap()))
}

/// Sets the claim of a Pod, which has its name and asks for one device. Returns the patch for the Pod.
fn claim(cluster: &mut Simulation, name: &str, device: Option<&str>) -> Value {
    let result = json!({"request": "r", "driver": "d.io", "pool": "p", "device": device});
    let status = json!({"allocation": {"devices": {"results": [result]}},
        "reservedFor": [{"resource": "pods", "name": name, "uid": name}]});
    let spec =
        json!({"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "gpu"}}]}});
    let change = added(name, json!({"spec": spec, "status": device.map(|_| status)}));
    cluster.state.cluster.data.get_mut::<Devices>().inventory.claim_changed(&change);
    cluster.state.queue.handle_event(&Event::DataChanged(dynamic_resources::NAME), cluster.now);
    json!({"spec": {"resourceClaims": [{"name": "c", "resourceClaimName": name}]}})
}

#[test]
fn small_pods_do_not_starve_a_gang_that_waits_for_devices() {
    let mut cluster = Simulation::new(&[16]);
    let inventory = &mut cluster.state.cluster.data.get_mut::<Devices>().inventory;
    inventory.class_changed(&added("gpu", json!({"spec": {}})));
    let slice = json!({"driver": "d.io", "nodeName": "n0", "devices": [{"name": "a"}, {"name": "b"}],
        "pool": {"name": "p", "generation": 1, "resourceSliceCount": 1}});
    inventory.slice_changed(&added("slice", json!({"spec": slice})));
    cluster.group("g", 2, json!({}));
    for (name, device) in
        [("a", Some("a")), ("b", Some("b")), ("g-1", None), ("g-2", None), ("small", None)]
    {
        let mut patch = claim(&mut cluster, name, device);
        patch["spec"]["nodeName"] = json!(device.map(|_| "n0"));
        cluster.add(name, 1, &patch);
    }
    cluster.add("plain", 1, &json!({}));
    assert_eq!(cluster.run(), "plain");
    for (ended, started) in [("a", ""), ("b", "g-1+g-2")] {
        cluster.remove(ended);
        assert_eq!(cluster.run(), "");
        claim(&mut cluster, ended, None);
        assert_eq!(cluster.run(), started);
    }
}

#[test]
fn no_pod_is_preempted_beside_a_group_that_frees_enough() {
    let mut cluster = Simulation::new(&[3]);
    gang(&mut cluster, "v", 2, 1, &json!({"spec": {"priority": 2, "disruptionMode": {"all": {}}}}));
    cluster.add("low", 1, &priority(1));
    cluster.run();
    cluster.add("high", 2, &priority(5));
    assert_eq!(cluster.run(), "!v-1 !v-2");
}

#[test]
fn a_group_that_is_being_bound_is_preempted_as_a_whole() {
    let mut cluster = Simulation::new(&[1, 1]);
    gang(&mut cluster, "v", 2, 1, &json!({"spec": {"disruptionMode": {"all": {}}}}));
    cluster.state.schedule_one(fixed(&Fixed(None)), &Vec::new, cluster.now);
    cluster.add("high", 1, &priority(5));
    assert_eq!(cluster.run(), "!v-1 !v-2");
}

/// volcano#1294.
#[test]
fn a_gang_that_no_end_of_a_pod_would_help_blocks_nothing() {
    let mut cluster = Simulation::new(&[4]);
    cluster.add("server", 1, &json!({"spec": {"restartPolicy": "Always"}}));
    cluster.add("job", 1, &json!({}));
    cluster.run();
    gang(&mut cluster, "g", 4, 1, &json!({}));
    cluster.run();
    cluster.add("small", 2, &json!({}));
    assert_eq!(cluster.run(), "small");
}

#[test]
fn a_gang_preempts_only_if_all_of_it_fits_afterwards() {
    let mut cluster = Simulation::new(&[2, 2]);
    cluster.add("low", 2, &priority(1));
    cluster.add("high", 2, &priority(9));
    cluster.run();
    gang(&mut cluster, "g", 2, 2, &priority(5));
    assert_eq!(cluster.run(), "");
    cluster.remove("high");
    assert_eq!(cluster.run(), "!low");
}

#[test]
fn a_gang_preempts_the_least_important_pods_once_and_keeps_their_room() {
    let mut cluster = Simulation::new(&[2, 2, 2, 1]);
    for (name, cpus, value) in [("c", 2, 3), ("b", 2, 2), ("a", 2, 1), ("useless", 1, 0)] {
        cluster.add(name, cpus, &priority(value));
    }
    cluster.run();
    gang(&mut cluster, "g", 2, 2, &priority(5));
    assert_eq!(cluster.run(), "!a !b");
    cluster.remove("a");
    cluster.add("again", 2, &priority(1));
    assert_eq!(cluster.run(), "");
    cluster.remove("b");
    assert_eq!(cluster.run(), "g-1+g-2");
}

#[test]
fn the_disruption_mode_decides_how_much_of_a_group_is_preempted() {
    for (preemptor, mode, evictions) in
        [("pod", "all", 2), ("g-1", "all", 2), ("pod", "single", 1), ("g-1", "single", 1)]
    {
        let mut cluster = Simulation::new(&[1, 1]);
        gang(&mut cluster, "v", 2, 1, &json!({"spec": {"disruptionMode": {mode: {}}}}));
        cluster.run();
        cluster.group("g", 1, priority(5));
        cluster.add(preemptor, 1, &priority(5));
        assert_eq!(cluster.run().matches('!').count(), evictions, "{preemptor}, {mode}");
    }
}

#[test]
fn a_gang_with_the_policy_never_preempts_nothing() {
    let mut cluster = Simulation::new(&[2]);
    cluster.add("low", 2, &priority(1));
    cluster.run();
    gang(&mut cluster, "g", 2, 1, &json!({"spec": {"priority": 5, "preemptionPolicy": "Never"}}));
    assert_eq!(cluster.run(), "");
}

#[test]
fn a_gang_whose_binding_fails_is_tried_again_after_a_back_off() {
    let mut cluster = Simulation::new(&[2]);
    gang(&mut cluster, "g", 2, 1, &json!({}));
    let outcome = cluster.state.schedule_one(fixed(&Fixed(None)), &Vec::new, cluster.now);
    let Some(Outcome::Gang { info, decision: Decision::Bind { members, .. } }) = outcome else {
        panic!("no binding")
    };
    for failed in members.iter().map(|one| &one.info).chain([&info]) {
        cluster.state.binding_failed(failed, true, cluster.now);
        assert_eq!(cluster.run(), "");
    }
    cluster.now += Duration::from_secs(2);
    assert_eq!(cluster.run(), "g-1+g-2");
}

#[test]
fn the_status_of_a_group_names_the_cause() {
    let lack = "only 2 of 3 Pods fit; for g-3, 0/1 nodes are available: 1 Insufficient cpu.";
    for (value, cause) in [(0, lack), (7, "the pod group's priority, got 7 and 0.")] {
        let mut cluster = Simulation::new(&[2]);
        cluster.group("g", 3, priority(0));
        cluster.add("g-1 g-2 g-3", 1, &priority(value));
        cluster.run();
        let updates = status::updates(&mut cluster.state.cluster);
        let [Update::Group { warnings, .. }, _, _, _] = &updates[..] else {
            panic!("other updates")
        };
        assert!(warnings[0].message.ends_with(cause), "{warnings:?}");
    }
}

mod slow {
    use super::*;
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    #[test]
    fn random_gangs_all_start_whole_and_overcommit_no_node() {
        for seed in 0..10 {
            let (mut random, mut cluster) =
                (StdRng::seed_from_u64(seed), Simulation::new(&[4, 4, 6]));
            let (mut sizes, mut running) = (std::collections::HashMap::new(), Vec::<String>::new());
            for step in 0..400 {
                if step < 60 && random.random() {
                    let (name, size) = (format!("g{step}"), random.random_range(1..7));
                    let mut patch = priority(random.random_range(0..3));
                    patch["spec"]["disruptionMode"] = json!({(["all", "single"][step % 2]): {}});
                    // A value of 0h is ignored.
                    for key in ["deadline", "expected-duration"] {
                        patch["metadata"]["annotations"][format!("scheduling.trireme.dev/{key}")] =
                            format!("{}h", random.random_range(0..4)).into();
                    }
                    gang(&mut cluster, &name, size, random.random_range(1..3), &patch);
                    sizes.insert(name, size);
                } else if !running.is_empty() {
                    cluster.remove(&running.swap_remove(random.random_range(0..running.len())));
                }
                for bound in
                    cluster.run().split_whitespace().filter(|write| !write.starts_with('!'))
                {
                    let size = sizes.remove(bound.split_once('-').unwrap().0);
                    assert_eq!(Some(bound.split('+').count()), size, "seed {seed}");
                    running.extend(bound.split('+').map(str::to_owned));
                }
                let nodes = cluster.state.cluster.cache.nodes();
                assert!(
                    nodes.iter().all(|node| node.requested.milli_cpu <= node.allocatable.milli_cpu),
                    "seed {seed}"
                );
                assert_eq!(
                    nodes.iter().map(|node| node.pods.len()).sum::<usize>(),
                    running.len(),
                    "seed {seed}"
                );
                assert!(
                    sizes.is_empty() || !running.is_empty(),
                    "seed {seed}: idle while {sizes:?} wait"
                );
            }
            assert!(sizes.is_empty(), "seed {seed}: {sizes:?} never started");
        }
    }
}
