//! Dynamic resource allocation. The fast tests publish slices by hand, so their Pods are bound but wait for a driver.

use crate::CLUSTER;
use anyhow::Result;
use http::Method;
use requirements::require;
use serde_json::{Value, json};
use suite::DEV;
use suite::namespace::{Namespace, shell, with};
use suite::wait::until;

const ROOT: &str = "/apis/resource.k8s.io/v1";
const CLAIMS: &str = "resource.k8s.io/v1/resourceclaims";

fn driver(ns: &Namespace) -> String {
    format!("{}.example.com", ns.name)
}

/// Creates a cluster-scoped object with the name of the namespace.
async fn create(ns: &Namespace, plural: &str, spec: Value) -> Result<Value> {
    let body = json!({"metadata": {"name": ns.name}, "spec": spec});
    Ok(ns.client.request(Method::POST, &format!("{ROOT}/{plural}"), Some(&body)).await?)
}

async fn get(ns: &Namespace, path: &str) -> Value {
    ns.client.request(Method::GET, path, None).await.unwrap_or_default()
}

fn claim_spec(ns: &Namespace, count: u8) -> Value {
    json!({"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": ns.name, "count": count}}]}})
}

/// Publishes the devices `a` and `b` on node-2, with a class and the template `one-device`.
async fn publish(ns: &Namespace) -> Result<()> {
    let (driver, pool) =
        (driver(ns), json!({"name": "p", "generation": 1, "resourceSliceCount": 1}));
    let selector = json!({"cel": {"expression": format!("device.driver == {driver:?}")}});
    create(
        ns,
        "deviceclasses",
        json!({"selectors": [selector], "extendedResourceName": format!("{driver}/gpu")}),
    )
    .await?;
    let devices = json!([{"name": "a"}, {"name": "b"}]);
    create(
        ns,
        "resourceslices",
        json!({"driver": driver, "nodeName": "node-2", "pool": pool, "devices": devices}),
    )
    .await?;
    let template = json!({"metadata": {"name": "one-device"}, "spec": {"spec": claim_spec(ns, 1)}});
    ns.post("resource.k8s.io/v1/resourceclaimtemplates", template).await.map(drop)
}

fn with_device(script: &str) -> Value {
    json!({"containers": [with(shell(script), json!({"resources": {"claims": [{"name": "gpu"}]}}))],
        "resourceClaims": [{"name": "gpu", "resourceClaimTemplateName": "one-device"}]})
}

/// Waits for the binding of a Pod, and returns the name of its first device.
async fn device_of(ns: &Namespace, pod: &str) -> Value {
    let pod = ns.until(pod, "is bound", |pod| pod["spec"]["nodeName"] == "node-2").await;
    let claims = get(ns, &ns.path(CLAIMS)).await;
    let mut statuses =
        claims["items"].as_array().into_iter().flatten().map(|claim| &claim["status"]);
    let status = statuses.find(|status| status["reservedFor"][0]["uid"] == pod["metadata"]["uid"]);
    status.expect("a reserved claim")["allocation"]["devices"]["results"][0]["device"].clone()
}

#[tokio::test]
async fn devices_are_allocated_within_the_quota_and_a_taint_evicts_their_pod() -> Result<()> {
    require!(DEV);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("device-claims").await?;
    publish(&ns).await?;
    let resource = format!("{}/gpu", driver(&ns));
    let hard = json!({format!("requests.{resource}"): "3", "device-claims.deviceclass.resource.k8s.io/devices": "3"});
    ns.post("v1/resourcequotas", json!({"metadata": {"name": "q"}, "spec": {"hard": hard}}))
        .await?;
    let used =
        async || get(&ns, &(ns.path("v1/resourcequotas") + "/q")).await["status"]["used"].take();
    until("the quota is counted", || async { used().await.is_object() }).await;
    ns.pod("first", with_device("sleep 3600")).await?;
    assert_eq!(device_of(&ns, "first").await, "a");
    let container = with(shell("sleep 3600"), json!({"resources": {"limits": {resource: 1}}}));
    ns.pod("extended", json!({"containers": [container]})).await?;
    assert_eq!(device_of(&ns, "extended").await, "b");
    ns.pod("third", with_device("sleep 3600")).await?;
    ns.until_event("third", "FailedScheduling", "cannot allocate all claims").await;
    until("each device counts once", || async { used().await == hard }).await;
    let refused =
        ns.post(CLAIMS, json!({"metadata": {"name": "large"}, "spec": claim_spec(&ns, 3)})).await;
    assert!(format!("{refused:?}").contains("exceeded quota"), "{refused:?}");

    ns.pod("surplus", with_device("sleep 3600")).await?;
    let why = cluster.trireme(&["why", "surplus", "--namespace", &ns.name]).await;
    let why = why.unwrap_or_else(|error| format!("{error:#}"));
    assert!(
        why.contains("exceeded quota") && why.contains("the node has 0 free, 2 in use"),
        "{why}"
    );
    ns.delete("v1/pods", "surplus").await?;

    let taint = json!({"key": "example.com/broken", "effect": "NoExecute"});
    create(
        &ns,
        "devicetaintrules",
        json!({"deviceSelector": {"driver": driver(&ns), "device": "a"}, "taint": taint}),
    )
    .await?;
    ns.until("first", "is evicted", Value::is_null).await;
    let rule = format!("{ROOT}/devicetaintrules/{}", ns.name);
    until("the rule is done", || async {
        get(&ns, &rule).await["status"]["conditions"][0]["reason"] == "Completed"
    })
    .await;
    assert!(ns.get_pod("extended").await?["metadata"]["deletionTimestamp"].is_null());
    ns.delete("v1/pods", "extended").await?;
    assert_eq!(device_of(&ns, "third").await, "b");
    cluster.release().await
}

#[tokio::test]
async fn a_gang_takes_no_device_until_all_members_get_one() -> Result<()> {
    require!(DEV);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("device-gang").await?;
    publish(&ns).await?;
    ns.pod("single", with_device("sleep 3600")).await?;
    assert_eq!(device_of(&ns, "single").await, "a");
    let group =
        json!({"metadata": {"name": "g"}, "spec": {"schedulingPolicy": {"gang": {"minCount": 2}}}});
    ns.post("scheduling.k8s.io/v1beta1/podgroups", group).await?;
    for name in ["one", "two"] {
        ns.pod(
            name,
            with(with_device("sleep 3600"), json!({"schedulingGroup": {"podGroupName": "g"}})),
        )
        .await?;
    }
    let lacks = |pod: &Value| {
        pod["status"]["conditions"].to_string().contains("cannot allocate all claims")
    };
    let pod = ns.until("one", "lacks devices", lacks).await;
    assert_eq!(get(&ns, &ns.path(CLAIMS)).await.to_string().matches("\"allocation\"").count(), 1);

    // A leader that was killed before the binding leaves this behind.
    let name =
        pod["status"]["resourceClaimStatuses"][0]["resourceClaimName"].as_str().unwrap_or_default();
    let path = format!("{}/{name}", ns.path(CLAIMS));
    let result = json!({"request": "r", "driver": driver(&ns), "pool": "p", "device": "b"});
    let patch = client::Patch::Merge(
        json!({"metadata": {"finalizers": [client::resource_claim::FINALIZER]},
        "status": {"allocation": {"devices": {"results": [result]}},
            "reservedFor": [{"resource": "pods", "name": "one", "uid": pod["metadata"]["uid"]}]}}),
    );
    ns.client.patch_path(&path, &patch).await?;
    ns.client.patch_path(&format!("{path}/status"), &patch).await?;
    until("the device is freed", || async { get(&ns, &path).await["status"] == json!({}) }).await;

    ns.delete("v1/pods", "single").await?;
    assert_ne!(device_of(&ns, "one").await, device_of(&ns, "two").await);
    cluster.release().await
}

mod slow {
    use super::*;
    use harness::{Cluster, Options, repository_file};
    use suite::namespace::container_status;
    use tokio::process::{Child, Command};

    /// Upstream's unmodified test driver.
    fn start_driver(cluster: &Cluster) -> Result<Child> {
        std::fs::create_dir_all(
            cluster.dir().join("node-1/kubelet/plugins/test-driver.cdi.k8s.io"),
        )?;
        std::fs::create_dir_all(cluster.dir().join("node-1/kubelet/plugins_registry"))?;
        let mut command = Command::new(requirements::oracles().join("dra-test-driver"));
        command.args(["kubelet-plugin", "--node-name=node-1", "--num-devices=2"]);
        for (flag, path) in [
            ("--datadir", "node-1/kubelet/plugins"),
            ("--plugin-registration-path", "node-1/kubelet/plugins_registry"),
            ("--cdi-dir", "node-1/data/runtime/cdi"),
        ] {
            command.arg(flag).arg(cluster.dir().join(path));
        }
        Ok(command
            .env("KUBECONFIG", cluster.dir().join("kubeconfig"))
            .kill_on_drop(true)
            .spawn()?)
    }

    #[tokio::test]
    async fn claims_outlast_restarts_of_the_agent_and_are_unprepared_after_their_pods() -> Result<()>
    {
        require!(DEV, Containers, Oracle("dra-test-driver"));
        let options = Options { masters: 1, nodes: 1, ..Options::default() };
        let mut cluster = Cluster::isolated(options.with_upstream_profile()).await?;
        let ns = Namespace::create(&cluster, "dra").await?;
        let mut driver = start_driver(&cluster)?;
        // The driver has a file for each prepared claim.
        let specs = cluster.dir().join("node-1/data/runtime/cdi");
        let prepared = || std::fs::read_dir(&specs).map_or(0, Iterator::count);
        ns.kubectl
            .stdout(&["apply", "-f", &repository_file("examples/devices.yaml").to_string_lossy()])
            .await?;
        let kept = with_device("until [ -e /tmp/stop ]; do sleep 1; done");
        ns.pod("kept", with(kept, json!({"terminationGracePeriodSeconds": 1}))).await?;
        for pod in ["trainer", "kept"] {
            ns.until_ready(pod).await;
            assert_eq!(ns.exec(pod, "echo $user_mode").await?.trim(), "fast");
        }
        assert_eq!(prepared(), 2);

        cluster.host("kill", "node-1").await?;
        ns.kubectl.stdout(&["delete", "pod", "trainer", "--force"]).await?;
        cluster.host("start", "node-1").await?;
        until("the claim of the deleted Pod is unprepared", || async { prepared() == 1 }).await;
        ns.pod("job", with(with_device("test $user_mode"), json!({"restartPolicy": "Never"})))
            .await?;
        assert_eq!((ns.until_finished("job").await.0, prepared()), ("Succeeded".into(), 1));

        driver.kill().await?;
        // The end of the container may end this command.
        ns.exec("kept", "touch /tmp/stop").await.ok();
        ns.until("kept", "runs again", |pod| {
            container_status(pod, "c")["restartCount"] == 1
                && container_status(pod, "c")["ready"] == true
        })
        .await;
        assert_eq!(ns.exec("kept", "echo $user_mode").await?.trim(), "fast");
        ns.delete("v1/pods", "kept").await?;
        let slices = format!("{ROOT}/resourceslices");
        until("the slices are deleted", || async { get(&ns, &slices).await["items"] == json!([]) })
            .await;
        assert_eq!(
            ns.get_pod("kept").await?["status"]["phase"],
            "Running",
            "it waits for its driver"
        );
        let _driver = start_driver(&cluster)?;
        ns.until("kept", "is gone", Value::is_null).await;
        until("all claims are deleted", || async {
            get(&ns, &ns.path(CLAIMS)).await["items"] == json!([])
        })
        .await;
        cluster.stop().await
    }
}
