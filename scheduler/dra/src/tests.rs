//! Allocations on an inventory that is filled by hand.

use crate::{Demand, Inventory, Plan, writes::Written};
use client::{Change, resource_claim as claims};
use k8s_openapi::api::{core::v1::Pod, resource::v1::ResourceClaim};
use k8s_openapi::serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};

fn object<K: DeserializeOwned>(name: &str, spec: Value) -> Arc<K> {
    Arc::new(
        serde_json::from_value(json!({"metadata": {"name": name, "uid": name}, "spec": spec}))
            .unwrap(),
    )
}

fn with(mut base: Value, more: Value) -> Value {
    base.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    base
}

fn request(name: &str, more: Value) -> Value {
    json!({"name": name, "exactly": with(json!({"deviceClassName": "gpu"}), more)})
}

fn on_numa(number: u8) -> Value {
    json!({"selectors": [{"cel": {"expression": format!("device.attributes['d.io'].numa == {number}")}}]})
}

fn pod(name: &str, claim: &str) -> Arc<Pod> {
    object(
        name,
        json!({"containers": [], "resourceClaims": [{"name": "c", "resourceClaimName": claim}]}),
    )
}

fn names(plan: &Plan) -> String {
    let devices = plan.claims.iter().flat_map(|one| claims::devices(&one.claim));
    devices.map(|one| &*one.device).collect::<Vec<_>>().join(" ")
}

#[derive(Default)]
struct Cluster(Inventory, u32);

impl Cluster {
    fn new(devices: Value) -> Self {
        let mut cluster = Self::default();
        let class = json!({"extendedResourceName": "d.io/gpu", "config": [{"opaque": {"driver": "d.io", "parameters": {}}}]});
        cluster.0.class_changed(&Change::Added(object("gpu", class)));
        cluster.slice("s", (1, 1), json!({"devices": devices}));
        cluster
    }

    /// Devices `0`, `1` … on these NUMA nodes.
    fn numa(nodes: &[u8]) -> Self {
        let device = |(at, numa): (usize, &u8)| json!({"name": at.to_string(), "attributes": {"numa": {"int": numa}}});
        Self::new(nodes.iter().enumerate().map(device).collect())
    }

    fn slice(&mut self, name: &str, (generation, count): (u8, u8), more: Value) {
        let pool = json!({"name": "p", "generation": generation, "resourceSliceCount": count});
        self.0.slice_changed(&Change::Added(object(
            name,
            with(json!({"driver": "d.io", "nodeName": "n", "pool": pool}), more),
        )));
    }

    fn place(&self, pod: &Pod, node: &str) -> Result<Plan, String> {
        let demand = Demand::new(&self.0, pod, Duration::from_secs(3600));
        demand
            .and_then(|one| one.unwrap().plan(&object(node, json!({}))))
            .map_err(|error| error.to_string())
    }

    /// Plans a new Pod with a new claim, both named by a running number.
    fn plan(&mut self, devices: Value) -> Result<Plan, String> {
        self.1 += 1;
        let name = self.1.to_string();
        self.0.claim_changed(&Change::Added(object(&name, json!({"devices": devices}))));
        self.place(&pod(&name, &name), "n")
    }

    fn one(&mut self, more: Value) -> Result<Plan, String> {
        self.plan(json!({"requests": [request("r", more)]}))
    }

    /// Holds the devices for one request; returns their names, or the error.
    fn take(&mut self, more: Value) -> String {
        self.one(more).inspect(|plan| self.0.hold(plan)).map_or_else(|why| why, |plan| names(&plan))
    }

    fn store(&mut self, plan: &Plan, statuses: Value) -> Result<bool, String> {
        let (mut claim, pod) = (ResourceClaim::clone(&plan.claims[0].claim), pod(&plan.pod, ""));
        claims::reserve(&mut claim, &pod);
        claim.status.as_mut().unwrap().devices = serde_json::from_value(statuses).unwrap();
        let written = Written { claim: Arc::new(claim), is_new: true };
        self.0.claim_changed(&Change::Added(written.claim.clone()));
        written.is_ready(&self.0, &pod).map_err(|error| error.to_string())
    }
}

#[test]
fn a_device_is_taken_while_it_is_planned_or_stored() {
    let mut cluster = Cluster::numa(&[0, 1]);
    let plan = cluster.one(on_numa(1)).unwrap();
    cluster.0.hold(&plan);
    let expected = "claim 2: request r needs 1 device of class gpu, the node has 0 free, 1 in use, 1 not matching";
    assert_eq!(cluster.take(on_numa(1)), expected);
    assert_eq!(cluster.store(&plan, Value::Null), Ok(true));
    cluster.0.release(&plan);
    assert!(cluster.take(json!({"allocationMode": "All"})).contains("needs all devices"));
    assert_eq!(cluster.take(json!({"allocationMode": "All", "adminAccess": true})), "0 1");
    cluster.0.claim_changed(&Change::Deleted(plan.claims[0].claim.clone()));
    assert_eq!(cluster.take(json!({"count": 2})), "0 1");
}

#[test]
fn pods_share_a_planned_allocation_on_its_node() {
    let mut cluster = Cluster::numa(&[0, 0]);
    assert_eq!(cluster.take(json!({})), "0");
    assert_eq!(names(&cluster.place(&pod("other", "1"), "n").unwrap()), "0");
    assert!(cluster.place(&pod("other", "1"), "far").err().unwrap().contains("can't reach"));
}

#[test]
fn an_unseen_allocation_of_the_same_device_stops_the_binding() {
    let mut cluster = Cluster::numa(&[0]);
    let (first, second) = (cluster.one(json!({})).unwrap(), cluster.one(json!({})).unwrap());
    assert_eq!(cluster.store(&first, Value::Null), Ok(true));
    assert_eq!(
        cluster.store(&second, Value::Null).unwrap_err(),
        "claim 2: device d.io/p/0 got allocated to another claim"
    );
}

#[test]
fn choices_are_taken_back_for_later_requests_and_constraints() {
    let mut cluster = Cluster::numa(&[0, 1, 1]);
    let plan =
        cluster.plan(json!({"requests": [request("a", json!({})), request("b", on_numa(0))]}));
    assert_eq!(names(&plan.unwrap()), "1 0");
    let mut constrained = |count: u8, kind: &str| {
        let spec = json!({"requests": [request("a", json!({"count": count}))], "constraints": [{kind: "d.io/numa"}]});
        cluster.plan(spec).map_or_else(|why| why, |plan| names(&plan))
    };
    assert_eq!(constrained(2, "matchAttribute"), "1 2");
    assert_eq!(constrained(2, "distinctAttribute"), "0 1");
    assert!(constrained(3, "distinctAttribute").ends_with("with distinct d.io/numa"));
}

#[test]
fn large_requests_end_without_trying_every_order() {
    let mut cluster = Cluster::numa(&[[0; 29].as_slice(), &[1; 30]].concat());
    let spec = json!({"requests": [request("a", json!({"count": 30}))], "constraints": [{"matchAttribute": "d.io/numa"}]});
    assert!(names(&cluster.plan(spec).unwrap()).starts_with("29 30"));
    let requests: Value = (0..30).map(|at| request(&at.to_string(), on_numa(0))).collect();
    let why = cluster.plan(json!({"requests": requests})).err().unwrap();
    assert_eq!(why, "the requests need 30 devices together, the node has 29 free");
    assert!(cluster.take(json!({"count": i64::MAX})).contains("claim limit of 32"));
    assert!(cluster.take(json!({"allocationMode": "All"})).contains("at most 32"));
}

#[test]
fn the_first_possible_alternative_wins_with_its_configuration() {
    let sub =
        |name: &str, count: u8| json!({"name": name, "deviceClassName": "gpu", "count": count});
    let config =
        |name: &str| json!({"requests": [name], "opaque": {"driver": name, "parameters": {}}});
    let spec = json!({"requests": [{"name": "r", "firstAvailable": [sub("a", 3), sub("b", 2), sub("c", 1)]}],
        "config": [config("r/a"), config("r/b"), config("r")]});
    let plan = Cluster::numa(&[0, 0]).plan(spec).unwrap();
    assert_eq!((names(&plan), plan.score()), ("0 1".into(), 7));
    let config = claims::allocation(&plan.claims[0].claim)
        .cloned()
        .unwrap()
        .devices
        .unwrap()
        .config
        .unwrap();
    assert_eq!(
        Vec::from_iter(config.into_iter().map(|one| one.opaque.unwrap().driver)),
        ["d.io", "r/b", "r"]
    );
}

#[test]
fn taints_of_slices_and_rules_need_tolerations() {
    let taint = |key: &str, effect: &str| json!({"key": key, "effect": effect});
    let mut cluster =
        Cluster::new(json!([{"name": "a", "taints": [taint("hot", "NoSchedule")]}, {"name": "b"},
        {"name": "c", "taints": [taint("note", "None")]}]));
    for (name, selector) in [("one", json!({"device": "b"})), ("none", Value::Null)] {
        let spec = json!({"deviceSelector": selector, "taint": taint("old", "NoExecute")});
        cluster.0.rule_changed(&Change::Added(object(name, spec)));
    }
    assert_eq!(cluster.take(json!({})), "c");
    assert_eq!(cluster.take(json!({"tolerations": [{"key": "old", "operator": "Exists"}]})), "b");
    assert!(cluster.take(json!({})).contains("2 tainted"));
}

#[test]
fn only_the_complete_newest_generation_of_a_pool_counts() {
    let mut cluster = Cluster::numa(&[0]);
    cluster.slice("t", (2, 2), json!({"devices": [{"name": "a"}]}));
    assert!(cluster.take(json!({})).ends_with("d.io/p is currently being updated"));
    cluster.slice("u", (2, 2), json!({"devices": [{"name": "a"}]}));
    assert!(cluster.take(json!({})).ends_with("has the device a twice"));
    cluster.slice("u", (2, 2), json!({"devices": [{"name": "b"}]}));
    assert!(
        cluster
            .take(on_numa(0))
            .ends_with("on device d.io/p/a: CEL runtime error: no such key: numa")
    );
    assert_eq!(cluster.take(json!({"allocationMode": "All"})), "a b");
}

#[test]
fn partitions_share_their_counters() {
    let counters = |value: &str| json!({"memory": {"value": value}});
    let part = |name: &str, value| json!({"name": name, "consumesCounters": [{"counterSet": "card", "counters": counters(value)}]});
    let mut cluster = Cluster::numa(&[]);
    cluster.slice(
        "s",
        (1, 2),
        json!({"sharedCounters": [{"name": "card", "counters": counters("8Gi")}]}),
    );
    cluster.slice(
        "t",
        (1, 2),
        json!({"devices": [part("whole", "8Gi"), part("a", "4Gi"), part("b", "4Gi")]}),
    );
    assert_eq!(cluster.take(json!({"count": 2})), "a b");
    assert!(cluster.take(json!({})).contains("0 free, 3 in use"));
}

#[test]
fn shares_are_rounded_up_and_counted_once() {
    let policy = json!({"default": "1", "validRange": {"min": "1", "step": "1500m", "max": "4"}});
    let mut cluster = Cluster::new(json!([{"name": "a", "allowMultipleAllocations": true,
        "capacity": {"rate": {"value": "6", "requestPolicy": policy}}}]));
    let rate = |amount: &str| json!({"capacity": {"requests": {"rate": amount}}});
    assert!(cluster.take(rate("5")).contains("1 not matching"));
    let plan = cluster.one(rate("2")).unwrap();
    assert_eq!(
        json!(claims::devices(&plan.claims[0].claim)[0].consumed_capacity),
        json!({"rate": "2500m"})
    );
    cluster.0.hold(&plan);
    assert_eq!(cluster.store(&plan, Value::Null), Ok(true));
    assert_eq!([cluster.take(rate("2")), cluster.take(json!({}))], ["a", "a"]);
    assert!(cluster.take(json!({})).contains("1 in use"));
}

#[test]
fn devices_with_binding_conditions_come_last_and_are_waited_for() {
    let mut cluster = Cluster::new(json!([
        {"name": "a", "bindingConditions": ["Attached"], "bindingFailureConditions": ["Broken"]}, {"name": "b"}]));
    assert_eq!(cluster.take(json!({})), "b");
    let plan = cluster.one(json!({})).unwrap();
    let status = |kind: &str| {
        json!([{"driver": "d.io", "pool": "p", "device": "a",
        "conditions": [{"type": kind, "status": "True", "lastTransitionTime": "2026-01-01T00:00:00Z"}]}])
    };
    assert_eq!(cluster.store(&plan, Value::Null), Ok(false));
    assert_eq!(cluster.store(&plan, status("Attached")), Ok(true));
    assert!(cluster.store(&plan, status("Broken")).is_err());
}

#[test]
fn init_containers_borrow_the_extended_resources_of_later_ones() {
    let container = |name: &str, count: &str| json!({"name": name, "resources": {"requests": {"d.io/gpu": count}}});
    let pod = object(
        "p",
        json!({"initContainers": [container("a", "2"), container("b", "3")], "containers": [container("c", "1")]}),
    );
    let plan = Cluster::numa(&[0; 4]).place(&pod, "n").unwrap();
    assert_eq!(names(&plan), "0 1 2");
    let of_a =
        plan.mappings.iter().filter(|one| one.container_name == "a").map(|one| &*one.request_name);
    assert_eq!(Vec::from_iter(of_a), ["container-2-request-0", "container-1-request-0"]);
}
