//! Requests and limits of CPU, memory and local storage.

use anyhow::Result;
use requirements::require;
use serde_json::{Value, json};
use suite::namespace::{container_status, shell, with};
use suite::{KUBECTL, SLEEP};

use crate::CLUSTER;

#[tokio::test(flavor = "multi_thread")]
async fn limits_and_qos_class_set_cgroups_and_oom_score() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("cgroups").await?;
    let burstable = json!({"requests": {"cpu": "100m", "memory": "32Mi"},
        "limits": {"cpu": "500m", "memory": "64Mi"}});
    let guaranteed = json!({"limits": {"cpu": "250m", "memory": "64Mi"}});
    let cases = [
        ("Burstable", burstable, "67108864 50000 102 ", "67108864 50000 100000 "),
        ("Guaranteed", guaranteed, "67108864 25000 256 ", "67108864 25000 100000 "),
        ("BestEffort", json!({}), " -1 2 1000", "max max 100000 1 1000"),
    ];
    for (class, resources, ..) in &cases {
        let container = with(shell(SLEEP), json!({"resources": resources}));
        ns.pod(&class.to_lowercase(), json!({"containers": [container]})).await?;
    }
    // Version 1 of cgroups, then version 2.
    let files = "cd /sys/fs/cgroup; cat memory/memory.limit_in_bytes cpu/cpu.cfs_quota_us \
                 cpu/cpu.shares 2>/dev/null || cat memory.max cpu.max cpu.weight";
    let script = format!("{files}; cat /proc/1/oom_score_adj");
    // The weights of version 2 depend on the version of runc, except the lowest.
    let is_v2 = std::path::Path::new("/sys/fs/cgroup/cgroup.controllers").exists();
    for (class, _, v1, v2) in &cases {
        let name = class.to_lowercase();
        let pod = ns.until_ready(&name).await;
        assert_eq!(pod["status"]["qosClass"], *class);
        let found = ns.exec(&name, &script).await?;
        let found = found.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(found.contains(if is_v2 { v2 } else { v1 }), "{class}: {found}");
    }
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn qos_classes_have_weights_and_pod_level_limits_follow_a_resize() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("pod-level").await?;
    let resources = |cpu: &str, memory: &str| {
        json!({"requests": {"cpu": "100m", "memory": "16Mi"},
            "limits": {"cpu": cpu, "memory": memory}})
    };
    let limit = json!({"resourceFieldRef": {"resource": "limits.memory"}});
    let fields = json!({"env": [{"name": "LIMIT", "valueFrom": limit}],
        "resizePolicy": [{"resourceName": "cpu", "restartPolicy": "RestartContainer"}],
        "volumeMounts": [{"name": "host", "mountPath": "/host", "readOnly": true}]});
    let spec = json!({"resources": resources("200m", "32Mi"),
        "containers": [with(shell(SLEEP), fields)],
        "volumes": [{"name": "host", "hostPath": {"path": "/sys/fs/cgroup"}}]});
    ns.pod("p", spec).await?;
    ns.until_ready("p").await;
    let larger = resources("400m", "64Mi");
    let patch = json!({"spec": {"resources": larger}}).to_string();
    ns.kubectl.stdout(&["patch", "pod", "p", "--subresource=resize", "-p", &patch]).await?;
    let pod = ns.until("p", "it is resized", |pod| pod["status"]["resources"] == larger).await;
    assert_eq!(container_status(&pod, "c")["restartCount"], 1);
    let own = "echo $LIMIT; cd /sys/fs/cgroup; cat memory.max || cat memory/memory.limit_in_bytes";
    assert_eq!(ns.exec("p", own).await?.trim(), "67108864\n67108864");
    let uid = pod["metadata"]["uid"].as_str().unwrap_or_default();
    let weights = format!(
        "cd /host/cpu || cd /host; cd trireme/*/*/burstable/pod{uid}; \
         for dir in ../../besteffort . ..; do cat $dir/cpu.shares || cat $dir/cpu.weight; done"
    );
    suite::wait::until("BestEffort weighs least, and Burstable as much as its Pods", || async {
        let found = ns.exec("p", &weights).await.unwrap_or_default();
        let found: Vec<u64> = found.lines().filter_map(|line| line.parse().ok()).collect();
        matches!(found[..], [..=2, own, class] if own <= class)
    })
    .await;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn exceeding_the_memory_limit_is_reported_as_oom_killed() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("memory").await?;
    let limit = json!({"resources": {"limits": {"memory": "16Mi"}}});
    let container = with(shell("tail /dev/zero"), limit);
    ns.pod("memory", json!({"restartPolicy": "Never", "containers": [container]})).await?;
    let (_, pod) = ns.until_finished("memory").await;
    let ended = &container_status(&pod, "c")["state"]["terminated"];
    assert_eq!((&ended["reason"], &ended["exitCode"]), (&json!("OOMKilled"), &json!(137)));
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn kubelet_rejects_pods_that_its_node_cannot_run() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("rejected").await?;
    // Bound on creation, as the scheduler would leave them pending.
    let bound = |spec: Value| with(spec, json!({"nodeName": "node-1"}));
    let cpu = json!({"containers": [{"resources": {"requests": {"cpu": "900"}}}]});
    ns.pod("cpu", bound(cpu)).await?;
    let sysctl = json!({"sysctls": [{"name": "kernel.msgmax", "value": "1"}]});
    ns.pod("sysctl", bound(json!({"containers": [{}], "securityContext": sysctl}))).await?;
    let cases = [
        ("cpu", "OutOfcpu", "Node didn't have enough resource: cpu, requested: 900000, used: "),
        ("sysctl", "SysctlForbidden", "forbidden sysctl: \"kernel.msgmax\" not allowlisted"),
    ];
    for (name, reason, message) in cases {
        let (phase, pod) = ns.until_finished(name).await;
        assert_eq!((phase.as_str(), &pod["status"]["reason"]), ("Failed", &json!(reason)));
        let text = pod["status"]["message"].as_str().unwrap_or_default();
        assert!(text.starts_with(&format!("Pod was rejected: {message}")), "{text}");
        assert!(pod["status"]["containerStatuses"].is_null(), "no container was created");
        ns.until_event(name, reason, message).await;
    }
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn pods_over_their_local_storage_limit_are_evicted() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("ephemeral-storage").await?;
    let writer = |file: &str| shell(&format!("dd if=/dev/zero of={file} bs=1M count=20; {SLEEP}"));
    let limit = |size: &str| json!({"resources": {"limits": {"ephemeral-storage": size}}});
    let mount = json!({"volumeMounts": [{"name": "scratch", "mountPath": "/scratch"}]});
    let volume = json!({
        "containers": [with(writer("/scratch/file"), mount)],
        "volumes": [{"name": "scratch", "emptyDir": {"sizeLimit": "5Mi"}}],
    });
    ns.pod("volume", volume).await?;
    ns.pod("pod", json!({"containers": [with(writer("/file"), limit("5Mi"))]})).await?;
    let idle = with(with(shell(SLEEP), limit("50Mi")), json!({"name": "idle"}));
    let containers = json!([with(writer("/file"), limit("5Mi")), idle]);
    ns.pod("container", json!({"containers": containers})).await?;
    let cases = [
        ("volume", "Usage of EmptyDir volume \"scratch\" exceeds the limit \"5Mi\". "),
        ("pod", "Pod ephemeral local storage usage exceeds the total limit of containers 5Mi. "),
        ("container", "Container c exceeded its local ephemeral storage limit \"5Mi\". "),
    ];
    for (name, message) in cases {
        let (phase, pod) = ns.until_finished(name).await;
        let status = &pod["status"];
        let found = (phase.as_str(), &status["reason"], &status["message"]);
        assert_eq!(found, ("Failed", &json!("Evicted"), &json!(message)));
        ns.until_event(name, "Evicted", message.trim_end()).await;
    }
    cluster.release().await
}
