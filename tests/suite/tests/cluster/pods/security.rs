//! Security contexts, and namespaces shared between containers or with the host.

use anyhow::Result;
use harness::faults::LOOP_DEVICES;
use requirements::require;
use serde_json::{Value, json};
use suite::namespace::{Namespace, shell, with};
use suite::{KUBECTL, SLEEP};

use crate::CLUSTER;

/// Prints effective capabilities, `no_new_privs` and seccomp mode in one line.
const PRINT_RIGHTS: &str =
    "grep -E '^(CapEff|NoNewPrivs|Seccomp):' /proc/self/status | tr -s '\\t\\n' ' '";
/// Prints `1` if a seccomp filter denies a new user namespace.
const UNSHARE: &str = "unshare -U true; echo $?";

/// Runs a script once in a container with a security context; returns its log.
async fn output(ns: &Namespace, name: &str, script: &str, security: Value) -> Result<String> {
    let container = with(shell(script), json!({"securityContext": security}));
    ns.pod(name, json!({"restartPolicy": "Never", "containers": [container]})).await?;
    ns.until_finished(name).await;
    ns.logs(name, &[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn user_and_groups_own_processes_and_volumes() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("user").await?;
    let mount = json!({"volumeMounts": [{"name": "d", "mountPath": "/d"}]});
    let script = "id -u; id -g; id -G; touch /d/f; stat -c '%u %g' /d/f; stat -c %g /d";
    let spec = json!({
        "restartPolicy": "Never",
        "securityContext": {"runAsUser": 1000, "runAsGroup": 3000, "fsGroup": 2000,
            "supplementalGroups": [4000]},
        "containers": [with(shell(script), mount)],
        "volumes": [{"name": "d", "emptyDir": {}}],
    });
    ns.pod("user", spec).await?;
    ns.until_finished("user").await;
    assert_eq!(ns.logs("user", &[]).await?, "1000\n3000\n3000 2000 4000\n1000 2000\n2000\n");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn capabilities_and_seccomp_profile_restrict_a_container() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("restricted").await?;
    let least = json!({"readOnlyRootFilesystem": true, "allowPrivilegeEscalation": false,
        "capabilities": {"drop": ["ALL"], "add": ["NET_BIND_SERVICE"]},
        "seccompProfile": {"type": "RuntimeDefault"}});
    let script = format!("{PRINT_RIGHTS}; touch /x 2>/dev/null || echo read only");
    let rights = "CapEff: 0000000000000400 NoNewPrivs: 1 Seccomp: 2 read only\n";
    assert_eq!(output(&ns, "least", &script, least).await?, rights);
    let filtered = json!({"seccompProfile": {"type": "RuntimeDefault"},
        "capabilities": {"add": ["SYS_TIME"]}});
    let log = output(&ns, "filtered", UNSHARE, filtered).await?;
    assert!(log.starts_with("unshare: ") || log.contains("1\n"), "{log}");
    assert!(output(&ns, "unconfined", UNSHARE, json!({})).await?.ends_with("0\n"));
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn privileged_container_may_mount_and_use_devices() -> Result<()> {
    require!(Containers, KUBECTL, LOOP_DEVICES);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("privileged").await?;
    let mount = "mount -t tmpfs x /tmp && echo mounted; test -c /dev/loop-control && echo device";
    let script = format!("{PRINT_RIGHTS}; {mount}");
    let log = output(&ns, "privileged", &script, json!({"privileged": true})).await?;
    assert!(log.contains("NoNewPrivs: 0 Seccomp: 0 ") && log.contains("mounted\ndevice"), "{log}");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn process_namespace_is_shared_between_containers_or_with_the_host() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("process-namespace").await?;
    let other = with(shell("exec sleep 2222"), json!({"name": "other"}));
    for (name, shared) in [("separate", false), ("shared", true)] {
        let containers = json!([shell(SLEEP), other.clone()]);
        let spec = json!({"shareProcessNamespace": shared, "containers": containers});
        ns.pod(name, spec).await?;
    }
    let host = json!({"hostNetwork": true, "hostPID": true, "hostIPC": true,
        "containers": [shell(SLEEP)]});
    ns.pod("host", host).await?;
    let count_other = "ps | grep -c '[s]leep 2222' || true";
    for (name, count) in [("separate", "0\n"), ("shared", "1\n")] {
        ns.until_ready(name).await;
        assert_eq!(ns.exec(name, count_other).await?, count);
    }
    let pod = ns.until_ready("host").await;
    assert_eq!(pod["status"]["podIP"], pod["status"]["hostIP"]);
    assert!(ns.exec("host", "ps").await?.contains("trireme node"), "sees the node's processes");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn safe_sysctl_applies_to_its_pod_alone() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("sysctl").await?;
    let safe = json!({"sysctls": [{"name": "net.ipv4.ip_unprivileged_port_start", "value": "81"}]});
    ns.pod("set", json!({"securityContext": safe, "containers": [shell(SLEEP)]})).await?;
    ns.run("other", SLEEP).await?;
    ns.until_ready("set").await;
    ns.until_ready("other").await;
    let value = "cat /proc/sys/net/ipv4/ip_unprivileged_port_start";
    assert_eq!(ns.exec("set", value).await?, "81\n");
    assert_ne!(ns.exec("other", value).await?, "81\n");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_settings_cover_nested_mounts_and_the_resolver_file() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("read-only").await?;
    // The first container mounts a file system in the volume.
    let shared = json!({"name": "v", "mountPath": "/v", "mountPropagation": "Bidirectional"});
    let first =
        json!({"name": "mount", "securityContext": {"privileged": true}, "volumeMounts": [shared]});
    let first = with(shell("mkdir /v/nested && mount -t tmpfs nested /v/nested"), first);
    let mounts = ["Disabled", "Enabled", "IfPossible"].map(|mode| {
        json!({"name": "v", "mountPath": format!("/{mode}"), "readOnly": true,
            "recursiveReadOnly": mode})
    });
    let script = "cat /proc/interrupts; for f in /*/nested /etc/resolv.conf; do \
                  touch $f 2>/dev/null || echo $f; done";
    let second =
        json!({"securityContext": {"readOnlyRootFilesystem": true}, "volumeMounts": mounts});
    let volume = json!({"name": "v", "hostPath": {"path": cluster.dir().join("node-1/kubelet/v")}});
    let spec = json!({"restartPolicy": "Never", "nodeName": "node-1", "volumes": [volume],
        "initContainers": [first], "containers": [with(shell(script), second)]});
    ns.pod("pod", spec).await?;
    let (_, pod) = ns.until_finished("pod").await;
    assert_eq!(
        ns.logs("pod", &[]).await?,
        "/Enabled/nested\n/IfPossible/nested\n/etc/resolv.conf\n"
    );
    let mounts = &pod["status"]["containerStatuses"][0]["volumeMounts"];
    assert_eq!(
        [0, 1, 2].map(|at| &mounts[at]["recursiveReadOnly"]),
        ["Disabled", "Enabled", "Enabled"]
    );
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn pod_with_a_user_namespace_owns_its_network_and_volumes() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("userns").await?;
    let script = "awk '{print ($2 >= 65536), $3}' /proc/self/uid_map; touch /d/f; stat -c %u:%g /d/f; \
        ip link set eth0 mtu 1300 && cat /etc/hostname /var/run/secrets/*/*/namespace";
    let own = json!({"volumeMounts": [{"name": "d", "mountPath": "/d"}],
        "securityContext": {"capabilities": {"add": ["NET_ADMIN"]}}});
    let spec = json!({"restartPolicy": "Never", "hostUsers": false, "securityContext": {"fsGroup": 200},
        "containers": [with(shell(script), own)], "volumes": [{"name": "d", "emptyDir": {}}]});
    ns.pod("mapped", spec).await?;
    ns.until_finished("mapped").await;
    let log = ns.logs("mapped", &[]).await?;
    assert!(log.starts_with("1 65536\n0:200\nmapped\nuserns"), "{log}");
    cluster.release().await
}
