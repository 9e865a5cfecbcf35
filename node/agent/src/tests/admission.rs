//! Pods that the node rejects or preempts.

use super::*;

fn with(field: &str, value: Value) -> Value {
    let mut spec = long_running();
    spec[field] = value;
    spec
}

#[tokio::test(start_paused = true)]
async fn labels_and_taints_reject_new_pods_and_leave_running_ones() {
    let mut node = Node::start("placement");
    let change = |api: &Api, path: &str, value: Value| {
        let mut object = api.get("nodes", "", "n1").unwrap();
        api::fields::set(&mut object, path, value);
        api.put("nodes", object);
    };
    let selecting = || with("nodeSelector", json!({"disk": "ssd"}));
    change(&node.api, "/metadata/labels", json!({"disk": "ssd"}));
    node.create_pod("old", selecting());
    let before = node.until_ready("old").await;
    node.stop_agent().await;
    change(&node.api, "/metadata/labels", json!({}));
    change(&node.api, "/spec/taints", json!([{"key": "a", "effect": "NoExecute"}]));
    node.start_agent();
    let terms = json!({"nodeSelectorTerms": [{"matchExpressions": [{"key": "disk", "operator": "Exists"}]}]});
    let affinity =
        json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}});
    let sysctls = json!({"sysctls": [{"name": "kernel.sem", "value": "1"}]});
    for (name, spec, reason) in [
        ("selector", selecting(), "NodeAffinity"),
        ("affinity", with("affinity", affinity), "NodeAffinity"),
        ("os", with("os", json!({"name": "windows"})), "PodOSNotSupported"),
        ("sysctl", with("securityContext", sysctls), "SysctlForbidden"),
        ("taint", long_running(), "TaintToleration"),
    ] {
        node.create_pod(name, spec);
        assert_eq!(node.until_phase(name, "Failed").await["reason"], reason);
    }
    node.create_pod("tolerant", with("tolerations", json!([{"operator": "Exists"}])));
    node.until_ready("tolerant").await;
    assert_eq!(node.until_ready("old").await["containerStatuses"], before["containerStatuses"]);
}

#[tokio::test(start_paused = true)]
async fn a_critical_pod_preempts_on_a_full_node_unless_it_is_rejected_anyway() {
    let node = Node::start_with("preemption", |config| config.max_pods = 1);
    node.create_pod("web", long_running());
    node.until_ready("web").await;
    let critical = with("priority", json!(2_000_000_000));
    let mut misplaced = critical.clone();
    misplaced["nodeSelector"] = json!({"disk": "ssd"});
    node.create_pod("misplaced", misplaced);
    node.until_phase("misplaced", "Failed").await;
    node.create_pod("ordinary", long_running());
    assert_eq!(node.until_phase("ordinary", "Failed").await["reason"], "OutOfpods");
    node.create_pod("critical", critical);
    node.until_ready("critical").await;
    let victim = node.until_phase("web", "Failed").await;
    assert!(victim["reason"] == "Preempting" && is_true(&victim, "DisruptionTarget"), "{victim}");
}

#[tokio::test(start_paused = true)]
async fn a_host_name_that_is_too_long_for_the_kernel_is_named_in_an_event() {
    let node = Node::start("fqdn");
    let mut spec = with("subdomain", json!("a".repeat(60)));
    spec["setHostnameAsFQDN"] = true.into();
    node.create_pod("web", spec);
    assert!(
        node.until_event("web", "FailedCreatePodSandBox")
            .await
            .contains("cluster.local is too long")
    );
}
