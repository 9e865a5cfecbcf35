//! Environment variables and the API access of a Pod's ServiceAccount.

use anyhow::{Context, Result};
use requirements::{Requirement, require};
use serde_json::{Value, json};
use suite::namespace::{Namespace, shell, with};
use suite::wait::until;
use suite::{KUBECTL, SLEEP};

use crate::CLUSTER;

/// The demo image has no shared libraries.
const STATIC_KUBECTL: Requirement = Requirement::Condition("a statically linked kubectl", || {
    let script = r#"ldd "$(command -v "${KUBECTL:-kubectl}")" | grep libc"#;
    let found = std::process::Command::new("sh").args(["-c", script]).output();
    found.is_ok_and(|found| found.stdout.is_empty())
});

/// Creates the ConfigMap `map` and the Secret `secret`.
pub(crate) async fn create_sources(ns: &Namespace) -> Result<()> {
    let data = json!({"metadata": {"name": "map"}, "data": {"a": "one", "b.txt": "two"}});
    ns.post("v1/configmaps", data).await?;
    let data = json!({"metadata": {"name": "secret"}, "stringData": {"word": "hush"}});
    ns.post("v1/secrets", data).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn variables_are_resolved_from_all_sources() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("variables").await?;
    create_sources(&ns).await?;
    let from = |name: &str, source: Value| json!({"name": name, "valueFrom": source});
    let env = json!([
        from("A", json!({"configMapKeyRef": {"name": "map", "key": "a"}})),
        from("S", json!({"secretKeyRef": {"name": "secret", "key": "word"}})),
        from("NO", json!({"secretKeyRef": {"name": "none", "key": "x", "optional": true}})),
        from("NODE", json!({"fieldRef": {"fieldPath": "spec.nodeName"}})),
        from("LABEL", json!({"fieldRef": {"fieldPath": "metadata.labels['app']"}})),
        from("CPU", json!({"resourceFieldRef": {"resource": "limits.cpu", "divisor": "1m"}})),
        json!({"name": "ALL", "value": "$(A)-$(S)-$$(A)-$(NONE)"}),
    ]);
    let fields = json!({
        "env": env,
        "envFrom": [{"prefix": "P_", "configMapRef": {"name": "map"}},
            {"secretRef": {"name": "secret"}}, {"secretRef": {"name": "none", "optional": true}}],
        "resources": {"limits": {"cpu": "250m"}},
    });
    let print = "echo $A $S [$NO] $LABEL $CPU $ALL $P_a $word; echo $NODE";
    let spec = json!({"restartPolicy": "Never", "containers": [with(shell(print), fields)]});
    ns.pod("env", spec).await?;
    let (_, pod) = ns.until_finished("env").await;
    let node = pod["spec"]["nodeName"].as_str().unwrap_or_default();
    let expected = format!("one hush [] env 250 one-hush-$(A)-$(NONE) one hush\n{node}\n");
    assert_eq!(ns.logs("env", &[]).await?, expected);
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn service_account_authorizes_kubectl_in_a_pod() -> Result<()> {
    require!(Containers, KUBECTL, STATIC_KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("account").await?;
    // The demo image has no TLS client; kubectl is a static binary and finds a Pod's credentials by itself.
    let found = std::env::var("KUBECTL").unwrap_or_else(|_| "kubectl".into());
    let path = std::env::var("PATH").unwrap_or_default();
    let kubectl = std::env::split_paths(&path).map(|dir| dir.join(&found)).find(|at| at.is_file());
    let kubectl = kubectl.context("kubectl on the path")?.canonicalize()?;
    let volume = json!({"name": "k", "hostPath": {"path": kubectl, "type": "File"}});
    let mount = json!({"volumeMounts": [{"name": "k", "mountPath": "/kubectl"}]});
    let spec = json!({"containers": [with(shell(SLEEP), mount)], "volumes": [volume]});
    ns.pod("client", spec).await?;
    ns.until_ready("client").await;
    let list = "cd /tmp; HOME=/tmp /kubectl get pods -o name 2>&1";
    let denied = ns.exec("client", &format!("{list} || true")).await?;
    let user = "User \"system:serviceaccount:account:default\" cannot list resource \"pods\"";
    assert!(denied.contains(user), "{denied}");
    let role = ["--clusterrole=view", "--serviceaccount=account:default"];
    ns.kubectl.stdout(&[&["create", "rolebinding", "see"], &role[..]].concat()).await?;
    until("its account may list pods", || async {
        ns.exec("client", list).await.is_ok_and(|pods| pods == "pod/client\n")
    })
    .await;
    cluster.release().await
}
