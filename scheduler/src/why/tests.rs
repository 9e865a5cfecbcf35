//! Explanations, and that the scheduler binds a Pod after the suggested change.

use super::{
    placement::{capacity, explain, patched},
    *,
};
use crate::{
    state::Outcome,
    testing::{Fixed, asking, config, fixed, info, node, pod},
};
use tokio::time::Instant;

/// Node `a` with this spec and 1.4 free cpus, and `b`, which is not ready.
fn cluster(spec: Value) -> State {
    let (mut state, now) = (State::new(config()), Instant::now());
    let taint = json!({"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"});
    state.set_node(node("a", json!({"zone": "a"}), spec), now);
    state.set_node(node("b", json!({"zone": "b"}), json!({"taints": [taint]})), now);
    state.set_pod(asking("old", "2600m", json!({"nodeName": "a", "labels": {"app": "x"}})), now);
    state
}

/// The findings about node `a`, and the suggestion, which is applied and must work.
fn advise(node: Value, pod: Arc<Pod>) -> String {
    let (mut state, now, workloads) = (cluster(node), Instant::now(), Fixed(None));
    let answer = explain(&state.cluster, fixed(&workloads), &info(pod.clone()), Vec::new());
    let Suggestion { node, fix, verified } = answer.suggestion.as_ref().unwrap();
    assert!(*verified && node == "a", "{answer:#?}");
    state.set_node(
        patched(state.cluster.cache.node(node).unwrap().object(), &fix.node_patch).unwrap(),
        now,
    );
    state.set_pod(patched(&*pod, &fix.pod_patch).unwrap(), now);
    assert!(matches!(
        state.schedule_one(fixed(&workloads), &Vec::new, now),
        Some(Outcome::Bind { .. })
    ));
    let findings = &answer.nodes.iter().find(|one| one.name == "a").unwrap().findings;
    format!(
        "{} => {}",
        Vec::from_iter(findings.iter().map(|one| &*one.message)).join("; "),
        fix.description
    )
}

#[test]
fn a_shortage_has_numbers_and_requests_are_lowered_to_fit() {
    let answer = advise(json!({}), asking("p", "2", json!({})));
    assert_eq!(
        answer,
        "needs 2 CPU, a has 1.4 free of 4 => lower the Pod's CPU request from 2 to 1.4"
    );
    let one = |memory| json!({"name": memory, "resources": {"requests": {"memory": memory}}});
    let spec = json!({"containers": [one("5G"), one("7Gi")], "initContainers": [one("13Gi")],
        "overhead": {"memory": "1Gi"}});
    assert!(advise(json!({}), pod("p", spec)).ends_with("from 13Gi to 7Gi"));
}

#[test]
fn all_obstacles_of_a_node_are_found_and_removed_together() {
    let taints = ["x", "node.kubernetes.io/unschedulable", "y"]
        .map(|key| json!({"key": key, "effect": "NoSchedule"}));
    let answer = advise(
        json!({"unschedulable": true, "taints": taints}),
        pod("p", json!({"nodeSelector": {"zone": "c"}})),
    );
    assert!(answer.contains("needs the label zone=c, a has zone=a"), "{answer}");
    assert!(
        answer.contains("=> uncordon a; tolerate x:NoSchedule; tolerate y:NoSchedule; remove"),
        "{answer}"
    );
}

#[test]
fn affinity_and_spreading_are_explained_with_counts() {
    let term = |app| json!({"topologyKey": "zone", "labelSelector": {"matchLabels": {"app": app}}});
    let zone = json!({"matchExpressions": [{"key": "zone", "operator": "In", "values": ["c"]}]});
    for (kind, terms, wanted) in [
        ("podAntiAffinity", json!([term("x")]), "zone=a has 1"),
        ("podAffinity", json!([term("y")]), "zone=a has 0"),
        ("nodeAffinity", json!({"nodeSelectorTerms": [zone]}), "zone In [c] (a has zone=a)"),
    ] {
        let affinity = json!({kind: {"requiredDuringSchedulingIgnoredDuringExecution": terms}});
        let answer = advise(json!({}), pod("p", json!({"affinity": affinity})));
        assert!(answer.contains(wanted), "{answer}");
    }
    let mut spread = term("x");
    (spread["maxSkew"], spread["whenUnsatisfiable"]) = (json!(1), json!("DoNotSchedule"));
    let spec = json!({"labels": {"app": "x"}, "topologySpreadConstraints": [spread]});
    assert!(advise(json!({}), pod("p", spec)).ends_with("raise maxSkew for zone to 2"));
}

#[test]
fn counting_replicas_leaves_the_cluster_unchanged() {
    let (mut state, pod) = (cluster(json!({})), info(asking("p", "400m", json!({}))));
    for _ in 0..2 {
        assert_eq!(
            capacity(&mut state.cluster, fixed(&Fixed(None)), &pod, &Default::default(), 5),
            3
        );
    }
}

#[test]
fn a_suggestion_promises_only_what_was_tried() {
    let mut state = cluster(json!({}));
    state.set_node(node("c", json!({}), json!({"unschedulable": true})), Instant::now());
    let suggest = |pod, obstacles| {
        let answer = explain(&state.cluster, fixed(&Fixed(None)), &info(pod), obstacles);
        answer.suggestion.map(|one| (one.fix.description, one.verified))
    };
    let (plain, obstacle) = (pod("p", json!({})), || Finding::new("blocked"));
    assert_eq!(suggest(plain.clone(), vec![obstacle()]), None, "uncordoning c would not help");
    assert_eq!(
        suggest(plain, vec![obstacle().with(Fix::advice("wait"))]),
        Some(("wait".into(), false))
    );
    let member = asking("p", "2", json!({"schedulingGroup": {"podGroupName": "g"}}));
    assert!(!suggest(member, Vec::new()).unwrap().1);
    let claiming = pod("p", json!({"resourceClaims": [{"name": "a", "resourceClaimName": "b"}]}));
    assert_eq!(suggest(claiming, Vec::new()), Some(("create the ResourceClaim b".into(), false)));
}

#[test]
fn a_quota_that_requires_requests_has_a_fix() {
    let finding = template::refusal("failed quota: q: must specify requests.cpu for: web");
    assert_eq!(finding.fix.unwrap().description, "set requests.cpu in the container web");
}
