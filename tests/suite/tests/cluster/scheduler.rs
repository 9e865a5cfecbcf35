//! `trireme why POD`, and the scheduler's configuration, extenders and data locality.

use anyhow::Result;
use harness::Cluster;
use requirements::require;
use serde_json::{Value, json};
use suite::namespace::{Namespace, shell, with};
use suite::wait::until_some;
use suite::{DEV, KUBECTL, SLEEP};

use crate::CLUSTER;

async fn why(cluster: &Cluster, ns: &Namespace, subject: &[&str]) -> Result<Value> {
    let answer = cluster.trireme(&[&["why", "-ojson", "-n", &ns.name], subject].concat()).await?;
    Ok(answer.parse::<Value>()?["items"][0].take())
}

/// Creates a Pod as the suggestion changes it, and waits until it runs.
async fn apply_suggestion(ns: &Namespace, mut pod: Value, answer: &Value) -> Result<()> {
    let suggestion = &answer["pods"][0]["suggestion"];
    assert_eq!(suggestion["verified"], true, "{answer:#}");
    pod["metadata"] = json!({"name": "changed"});
    let patch = suggestion["podPatch"].to_string();
    let line = ["patch", "--local", "-f-", "-ojson", "--type=json", "-p", &patch];
    let changed = ns.kubectl.pipe(&line, pod.to_string().as_bytes()).await?;
    assert!(changed.ok, "{}", changed.stderr);
    ns.post("v1/pods", changed.stdout.parse()?).await?;
    ns.until_ready("changed").await;
    Ok(())
}

#[tokio::test]
async fn a_pod_runs_after_the_change_that_why_suggests() -> Result<()> {
    require!(DEV, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("why-pending").await?;
    let spec = json!({"containers": [shell(SLEEP)], "nodeSelector": {"example.com/disk": "tape"},
        "schedulerName": "missing", "schedulingGates": [{"name": "example.com/gate"}]});
    let pod = ns.pod("p", spec).await?;
    let answer = why(&cluster, &ns, &["p"]).await?;
    let findings = &answer["pods"][0]["findings"];
    assert_eq!(
        [&findings[0]["source"], &findings[1]["source"]],
        ["SchedulerName", "SchedulingGates"]
    );
    apply_suggestion(&ns, pod, &answer).await?;
    cluster.release().await
}

mod slow {
    use super::*;
    use harness::{Options, repository_file};
    use http_body_util::{BodyExt, Full};
    use hyper::body::{Bytes, Incoming};
    use hyper::server::conn::http1;
    use hyper_util::rt::TokioIo;

    async fn start(masters: usize, flags: &[String]) -> Result<(Cluster, Namespace)> {
        let mut options = Options { masters, ..Options::simulated(3) }.with_upstream_profile();
        options.flags.extend_from_slice(flags);
        let cluster = Cluster::isolated(options).await?;
        let ns = Namespace::create(&cluster, "scheduling").await?;
        Ok((cluster, ns))
    }

    async fn kubectl(ns: &Namespace, line: &str) -> Result<String> {
        ns.kubectl.stdout(&Vec::from_iter(line.split(' '))).await
    }

    fn example(name: &str) -> String {
        repository_file("examples/scheduling").join(name).display().to_string()
    }

    fn configuration(fields: Value) -> String {
        let version = "kubescheduler.config.k8s.io/v1";
        with(json!({"apiVersion": version, "kind": "KubeSchedulerConfiguration"}), fields)
            .to_string()
    }

    async fn node_of(ns: &Namespace, pod: &str) -> Value {
        ns.until(pod, "is bound", |pod| pod["spec"]["nodeName"].is_string()).await["spec"]["nodeName"].take()
    }

    async fn place(ns: &Namespace, pod: &str, scheduler: &str) -> Result<Value> {
        let container = with(shell(SLEEP), json!({"resources": {"requests": {"cpu": "400m"}}}));
        ns.pod(pod, json!({"containers": [container], "schedulerName": scheduler})).await?;
        Ok(node_of(ns, pod).await)
    }

    #[tokio::test]
    async fn why_explains_manifests_quota_claims_and_suspended_jobs() -> Result<()> {
        require!(DEV, KUBECTL);
        let (mut cluster, ns) = start(1, &[]).await?;
        let file = example("too-large.yaml");
        let text = cluster.trireme(&["why", "-n", &ns.name, "-f", &file]).await?;
        assert!(
            text.contains("needs 900 CPU, node-2 has") && text.contains("Smallest change"),
            "{text}"
        );
        let pod = ns.kubectl.stdout(&["create", "--dry-run=client", "-ojson", "-f", &file]).await?;
        apply_suggestion(&ns, pod.parse()?, &why(&cluster, &ns, &["-f", &file]).await?).await?;

        let volume = json!({"name": "v", "persistentVolumeClaim": {"claimName": "data"}});
        ns.pod("p", json!({"containers": [shell(SLEEP)], "volumes": [volume]})).await?;
        let text = cluster.trireme(&["why", "scheduling/p"]).await?;
        assert!(text.contains("create the claim data"), "{text}");

        kubectl(&ns, "create quota small --hard=pods=2").await?;
        kubectl(&ns, "wait quota/small --for=jsonpath={.status.used.pods}=2").await?;
        for kind in ["deployment", "job"] {
            kubectl(&ns, &format!("create {kind} w --image=x")).await?;
            let answer = why(&cluster, &ns, &[kind, "w"]).await?;
            let fix = answer["findings"][0]["fix"].to_string();
            assert!(fix.contains("ResourceQuota small to pods=3"), "{answer:#}");
        }
        kubectl(&ns, r#"patch job w -p {"spec":{"suspend":true}}"#).await?;
        assert_eq!(why(&cluster, &ns, &["job/w"]).await?["findings"][0]["message"], "is suspended");
        cluster.stop().await
    }

    #[tokio::test]
    async fn the_config_map_configures_every_leader_and_a_bad_one_is_refused() -> Result<()> {
        require!(DEV, KUBECTL);
        let (mut cluster, ns) = start(3, &[]).await?;
        ns.pod("early", json!({"containers": [shell(SLEEP)], "schedulerName": "packing"})).await?;
        let (file, admin) = (example("configuration.yaml"), cluster.kubectl());
        admin.stdout(&["apply", "-f", &file]).await?;
        node_of(&ns, "early").await;
        let node = place(&ns, "a", "packing").await?;
        let bad = std::fs::read_to_string(file)?.replace("MostAllocated", "Most");
        let refused = admin.pipe(&["apply", "-f-"], bad.as_bytes()).await?;
        let field = "profiles[1].pluginConfig[0].args.scoringStrategy.type";
        assert!(!refused.ok && refused.stderr.contains(field), "{}", refused.stderr);
        let holder = kubectl(
            &ns,
            "get lease kube-scheduler -nkube-system -ojsonpath={.spec.holderIdentity}",
        )
        .await?;
        cluster.host("kill", &holder[.."master-1".len()]).await?;
        assert_eq!(
            until_some("a Pod is created", || async { place(&ns, "b", "packing").await.ok() })
                .await,
            node
        );
        assert_ne!(place(&ns, "c", "default-scheduler").await?, node);
        cluster.stop().await
    }

    #[tokio::test]
    async fn a_master_keeps_the_last_valid_file_across_a_restart() -> Result<()> {
        require!(DEV, KUBECTL);
        let file = tempfile::NamedTempFile::new()?;
        let flag = format!("--server-flag=--scheduler-config={}", file.path().display());
        let (mut cluster, ns) = start(1, &[flag]).await?;
        place(&ns, "a", "default-scheduler").await?;
        let profiles = ["default-scheduler", "other"].map(|name| json!({"schedulerName": name}));
        std::fs::write(&file, configuration(json!({"profiles": profiles})))?;
        place(&ns, "b", "other").await?;
        std::fs::write(&file, configuration(json!({"parallelism": 0})))?;
        cluster.stop().await?;
        cluster.boot().await?;
        place(&Namespace::existing(&cluster, &ns.name)?, "c", "other").await?;
        cluster.stop().await
    }

    #[tokio::test]
    async fn a_pod_follows_its_data_and_waits_a_bounded_time() -> Result<()> {
        require!(DEV, KUBECTL);
        let (mut cluster, ns) = start(1, &[]).await?;
        kubectl(&ns, "annotate node node-2 scheduling.trireme.dev/data-sets=images").await?;
        kubectl(&ns, "cordon node-2").await?;
        let text = std::fs::read_to_string(example("locality.yaml"))?;
        for (name, wait) in [("long", "1h"), ("short", "3s")] {
            let pod = text.replace("reader", name).replace("30s", wait);
            assert!(ns.kubectl.pipe(&["apply", "-f-"], pod.as_bytes()).await?.ok);
        }
        ns.until_event("long", "FailedScheduling", "2 node(s) didn't have the pod's data").await;
        assert_ne!(node_of(&ns, "short").await, "node-2");
        kubectl(&ns, "uncordon node-2").await?;
        assert_eq!(node_of(&ns, "long").await, "node-2");
        cluster.stop().await
    }

    /// An extender that rejects node-1, prefers node-3, preempts only on node-2, and marks the Pods that it binds.
    async fn extend(
        client: client::Client,
        request: http::Request<Incoming>,
    ) -> Result<http::Response<Full<Bytes>>> {
        let verb = request.uri().path().to_owned();
        let args: Value = serde_json::from_slice(&request.into_body().collect().await?.to_bytes())?;
        let names = args["NodeNames"].as_array().into_iter().flatten();
        let names = Vec::from_iter(names.filter(|name| *name != "node-1"));
        let key = "NodeNameToMetaVictims";
        let answer = match verb.as_str() {
            "/filter" => json!({"nodenames": names, "failedNodes": {"node-1": "no licence"}}),
            "/score" => json!([{"Host": "node-3", "Score": 10}]),
            "/preempt" => json!({key: {"node-2": args[key]["node-2"]}}),
            "/bind" => {
                let metadata = json!({"name": args["PodName"], "annotations": {"by": "extender"}});
                let binding = json!({"metadata": metadata, "target": {"name": args["Node"]}});
                client
                    .request(
                        http::Method::POST,
                        "/api/v1/namespaces/scheduling/bindings",
                        Some(&binding),
                    )
                    .await?;
                json!({})
            }
            _ => json!({"Error": "out of order"}),
        };
        Ok(http::Response::new(answer.to_string().into()))
    }

    async fn serve_extender(listener: tokio::net::TcpListener, client: client::Client) {
        while let Ok((stream, _)) = listener.accept().await {
            let client = client.clone();
            let service =
                hyper::service::service_fn(move |request| extend(client.clone(), request));
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    }

    #[tokio::test]
    async fn extenders_filter_score_preempt_and_bind() -> Result<()> {
        require!(DEV, KUBECTL);
        let (mut cluster, ns) = start(1, &[]).await?;
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}/", listener.local_addr()?);
        tokio::spawn(serve_extender(listener, ns.client.clone()));
        let file = cluster.dir().join("scheduler.json");
        let fields = json!({
            "clientConnection": {"kubeconfig": ns.kubectl.kubeconfig},
            "profiles": [{"schedulerName": "extended"}],
            "extenders": [
                {"urlPrefix": url, "filterVerb": "filter", "prioritizeVerb": "score", "weight": 5,
                    "preemptVerb": "preempt", "bindVerb": "bind", "nodeCacheCapable": true},
                {"urlPrefix": url, "filterVerb": "broken", "ignorable": true},
                {"urlPrefix": url, "filterVerb": "broken",
                    "managedResources": [{"name": "example.com/x", "ignoredByScheduler": true}]},
            ],
        });
        std::fs::write(&file, configuration(fields))?;
        let mut command = tokio::process::Command::new(harness::binary());
        let _scheduler = command
            .args(["scheduler", "--secure-port=0", "--config"])
            .arg(file)
            .kill_on_drop(true)
            .spawn()?;

        let spec = |fields| json!({"schedulerName": "extended", "containers": [with(shell(SLEEP), fields)]});
        let exclusive = spec(json!({"ports": [{"containerPort": 1, "hostPort": 7001}]}));
        for (pod, node) in [("a", "node-3"), ("b", "node-2")] {
            ns.pod(pod, exclusive.clone()).await?;
            assert_eq!(node_of(&ns, pod).await, node);
            assert_eq!(ns.get_pod(pod).await?["metadata"]["annotations"]["by"], "extender");
        }
        kubectl(&ns, "create priorityclass high --value=10").await?;
        let urgent = with(exclusive, json!({"priorityClassName": "high"}));
        ns.pod("c", urgent.clone()).await?;
        assert_eq!(node_of(&ns, "c").await, "node-2");
        ns.pod("d", urgent).await?;
        let message =
            ns.until_event("d", "FailedScheduling", "An extender rejected the preemption").await;
        assert!(message.contains("1 no licence"), "{message}");
        ns.pod("e", spec(json!({"resources": {"limits": {"example.com/x": "1"}}}))).await?;
        ns.until_event("e", "FailedScheduling", "out of order").await;
        cluster.stop().await
    }
}
