//! One scenario on each container runtime: what a user does with a Pod, before and after restarts of agent and engine.

mod slow {
    use anyhow::{Context, Result, ensure};
    use harness::{Cluster, Options, repository_file};
    use http::Method;
    use requirements::require;
    use serde_json::{Value, json};
    use std::path::PathBuf;
    use suite::KUBECTL;
    use suite::namespace::{DEMO_IMAGE, Namespace, container_status, is_ready, shell, with};
    use suite::wait::{until, until_some};
    use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

    /// Serves a volume, and logs consecutive numbers; the last one is also in a file of the node.
    ///
    /// Server and clients poll before they read: in Debian 12's runsc, a `read` of a socket never blocks.
    const SERVER: &str = "cp /config/page /shared/index.html; \
        nc -ll -p 8080 -e sh -c 'until read -t 0; do sleep 0.05; done; exec httpd -i -h /shared' & \
        n=0; while :; do n=$((n+1)); echo $n; echo $n >/node/count; sleep 0.2; done";

    #[tokio::test]
    async fn runc() -> Result<()> {
        require!(Containers, KUBECTL);
        scenario("oci", Some("runc")).await
    }

    #[tokio::test]
    async fn crun() -> Result<()> {
        require!(Containers, KUBECTL, Program("crun"));
        scenario("oci", Some("crun")).await
    }

    #[tokio::test]
    async fn runsc() -> Result<()> {
        require!(Containers, KUBECTL, Program("runsc"));
        scenario("oci", Some("runsc")).await
    }

    #[tokio::test]
    async fn cri() -> Result<()> {
        require!(Containers, KUBECTL, Program("containerd"));
        scenario("cri", None).await
    }

    #[tokio::test]
    async fn docker() -> Result<()> {
        require!(Containers, KUBECTL, Program("dockerd"));
        scenario("docker", None).await
    }

    /// A cluster of one node, and the RuntimeClass of its Pods.
    struct Node {
        cluster: Cluster,
        ns: Namespace,
        class: Option<&'static str>,
    }

    async fn scenario(runtime: &'static str, class: Option<&'static str>) -> Result<()> {
        let mut options =
            Options { masters: 1, nodes: 1, runtime, ..Options::default() }.with_upstream_profile();
        if class == Some("crun") {
            let crun = repository_file("node/runtime/testdata/crun.sh");
            options.flags.push(format!("--node-flag=--runtime-handler=crun={}", crun.display()));
        }
        let cluster = Cluster::isolated(options).await?;
        let mut node = Node { ns: Namespace::create(&cluster, "runtimes").await?, cluster, class };
        let first = node.deploy().await?;
        if let Some(class) = class {
            let object = node.ns.client.request(Method::GET, "/api/v1/nodes/node-1", None).await?;
            let mut handlers = object["status"]["runtimeHandlers"].as_array().into_iter().flatten();
            ensure!(handlers.any(|handler| handler["name"] == class), "{object}");
            assert_eq!(object["status"]["features"], json!({"supplementalGroupsPolicy": true}));
        }
        node.check_everything("new").await?;
        node.check_probes().await?;
        node.restart_agent().await?;
        node.check_everything("agent-restarted").await?;
        if runtime != "oci" {
            node.restart_engine().await?;
            node.check_everything("engine-restarted").await?;
            ensure!(node.cluster.trireme(&["image", "list"]).await?.contains(DEMO_IMAGE));
            let removal = node.cluster.trireme(&["image", "remove", DEMO_IMAGE]).await;
            ensure!(format!("{removal:?}").contains("in use"), "{removal:?}");
        }
        let last = node.ns.until_ready("web").await;
        assert_eq!(
            container_status(&last, "c")["containerID"],
            container_status(&first, "c")["containerID"]
        );
        assert_eq!(last["status"]["podIP"], first["status"]["podIP"]);
        node.ns.kubectl.stdout(&["delete", "pod", "web", "--grace-period=1"]).await?;
        node.cluster.stop().await?;
        let (mounts, dir) =
            (std::fs::read_to_string("/proc/thread-self/mountinfo")?, node.cluster.dir());
        ensure!(!mounts.contains(&*dir.to_string_lossy()), "mounts are left: {mounts}");
        Ok(())
    }

    impl Node {
        fn host_path(&self) -> PathBuf {
            self.cluster.dir().join("node-1/files")
        }

        /// Creates Pod and Service `web`, and returns the ready Pod.
        async fn deploy(&self) -> Result<Value> {
            let (ns, meta) = (&self.ns, json!({"name": "web"}));
            if let Some(name) = self.class {
                let class = json!({"metadata": {"name": name}, "handler": name});
                ns.client
                    .request(Method::POST, "/apis/node.k8s.io/v1/runtimeclasses", Some(&class))
                    .await?;
            }
            ns.post("v1/configmaps", json!({"metadata": meta, "data": {"page": "served\n"}}))
                .await?;
            ns.post("v1/secrets", json!({"metadata": meta, "stringData": {"key": "secret\n"}}))
                .await?;
            let service =
                json!({"selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": 8080}]});
            ns.post("v1/services", json!({"metadata": meta, "spec": service})).await?;
            let mounts = ["config", "secret", "shared", "node"]
                .map(|name| json!({"name": name, "mountPath": format!("/{name}")}));
            let probe = |action| {
                with(
                    action,
                    json!({"periodSeconds": 1, "timeoutSeconds": 60, "failureThreshold": 1}),
                )
            };
            let server = json!({"volumeMounts": mounts, "readinessProbe": probe(json!({"httpGet": {"port": 8080}}))});
            let side = json!({"name": "side", "volumeMounts": mounts,
                "livenessProbe": probe(json!({"exec": {"command": ["test", "!", "-e", "/sick"]}}))});
            let volumes = json!([
                {"name": "config", "configMap": meta},
                {"name": "secret", "secret": {"secretName": "web"}},
                {"name": "shared", "emptyDir": {}},
                {"name": "node", "hostPath": {"path": self.host_path(), "type": "DirectoryOrCreate"}},
            ]);
            let containers = [with(shell(SERVER), server), with(shell(suite::SLEEP), side)];
            ns.pod("web", json!({"runtimeClassName": self.class, "volumes": volumes, "containers": containers})).await?;
            Ok(ns.until_ready("web").await)
        }

        async fn check_everything(&self, stage: &str) -> Result<()> {
            self.check_log().await.with_context(|| format!("{stage}: log"))?;
            self.check_exec_and_volumes().await.with_context(|| format!("{stage}: exec"))?;
            self.check_port_forward().await.with_context(|| format!("{stage}: port-forward"))?;
            self.check_stats().await;
            self.check_service_and_attach(stage).await.with_context(|| format!("{stage}: attach"))
        }

        /// Waits until the server has logged further lines, and returns their total number.
        async fn until_more_output(&self) -> usize {
            let count = || {
                std::fs::read_to_string(self.host_path().join("count"))
                    .ok()?
                    .trim()
                    .parse::<usize>()
                    .ok()
            };
            let before = until_some("the server counts", || async { count() }).await;
            until_some("the server counts on", || async { count().filter(|now| *now > before + 2) })
                .await
        }

        async fn check_log(&self) -> Result<()> {
            let count = self.until_more_output().await;
            let log = until_some("the log has the latest line", || async {
                let log = self.ns.logs("web", &["-c", "c"]).await.ok()?;
                log.contains(&format!("\n{count}\n")).then_some(log)
            });
            let log = log.await;
            ensure!(
                log.lines().zip(1_u32..).all(|(line, number)| line == number.to_string()),
                "lines are lost or repeated: {log}"
            );
            Ok(())
        }

        async fn check_exec_and_volumes(&self) -> Result<()> {
            let script = "cat - /secret/key /shared/index.html; \
                printf 'GET / HTTP/1.0\r\n\r\n' | nc 127.0.0.1 8080 | grep served; touch /config/new; exit 3";
            let output = self
                .ns
                .kubectl
                .pipe(&["exec", "-i", "web", "-c", "side", "--", "sh", "-c", script], b"input\n")
                .await?;
            ensure!(output.stdout == "input\nsecret\nserved\nserved\n", "{output:?}");
            ensure!(
                output.stderr.contains("Read-only") && output.stderr.contains("exit code 3"),
                "{output:?}"
            );
            Ok(())
        }

        async fn check_port_forward(&self) -> Result<()> {
            let mut kubectl =
                self.ns.kubectl.spawn(&["port-forward", "--address=127.0.0.1", "web", ":8080"])?;
            let mut lines =
                BufReader::new(kubectl.stdout.take().context("stdout is piped")?).lines();
            let line = lines.next_line().await?.context("kubectl has exited")?;
            let mut stream =
                tokio::net::TcpStream::connect(line.split(' ').nth(2).context("an address")?)
                    .await?;
            stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await?;
            let mut response = String::new();
            tokio::time::timeout(harness::WAIT_TIMEOUT, stream.read_to_string(&mut response))
                .await??;
            ensure!(response.ends_with("served\n"), "{response:?}");
            Ok(())
        }

        async fn check_stats(&self) {
            let is_measured = |of: &Value| {
                of["cpu"]["usageCoreNanoSeconds"].as_u64() > Some(0)
                    && of["memory"]["workingSetBytes"].as_u64() > Some(0)
            };
            until_some("Pod and containers have statistics", || async {
                let summary = self
                    .ns
                    .client
                    .request(Method::GET, "/api/v1/nodes/node-1/proxy/stats/summary", None)
                    .await
                    .ok()?;
                let pod = summary["pods"]
                    .as_array()?
                    .iter()
                    .find(|pod| pod["podRef"]["name"] == "web")?;
                let measured = pod["containers"].as_array()?.iter().filter(|one| is_measured(one));
                (is_measured(pod) && measured.count() == 2).then_some(())
            })
            .await;
        }

        /// A new Pod reaches the Service by the name that it is given, which needs the DNS addon.
        async fn check_service_and_attach(&self, pod: &str) -> Result<()> {
            let script = "read name; until printf 'GET / HTTP/1.0\r\n\r\n' | timeout 10 nc $name 80 | grep served; \
                do sleep 0.5; done; read end";
            let container = with(shell(script), json!({"stdin": true}));
            self.ns.pod(pod, json!({"runtimeClassName": self.class, "restartPolicy": "Never", "containers": [container]})).await?;
            self.ns.until_ready(pod).await;
            let mut kubectl = self.ns.kubectl.spawn(&["attach", "-i", pod])?;
            let mut lines =
                BufReader::new(kubectl.stdout.take().context("stdout is piped")?).lines();
            let mut input = kubectl.stdin.take().context("stdin is piped")?;
            input.write_all(b"web\n").await?;
            let line = tokio::time::timeout(harness::WAIT_TIMEOUT, lines.next_line()).await;
            ensure!(
                matches!(&line, Ok(Ok(Some(line))) if line == "served"),
                "{line:?}: {:?}",
                self.ns.logs(pod, &[]).await
            );
            input.write_all(b"\n").await?;
            ensure!(self.ns.until_finished(pod).await.0 == "Succeeded");
            Ok(())
        }

        async fn check_probes(&self) -> Result<()> {
            self.ns.exec("web", "rm /shared/index.html").await?;
            self.ns.until("web", "fails its readiness probe", |pod| !is_ready(pod)).await;
            self.ns.exec("web", "cp /config/page /shared/index.html").await?;
            // The restart may end the exec.
            self.ns.kubectl.run(&["exec", "web", "-c", "side", "--", "touch", "/sick"]).await?;
            let is_restarted =
                |pod: &Value| container_status(pod, "side")["restartCount"] == 1 && is_ready(pod);
            self.ns.until("web", "is restarted by its liveness probe", is_restarted).await;
            Ok(())
        }

        async fn restart_agent(&self) -> Result<()> {
            self.cluster.host("kill", "node-1").await?;
            self.until_more_output().await;
            self.cluster.host("start", "node-1").await
        }

        async fn restart_engine(&self) -> Result<()> {
            let socket =
                self.cluster.dir().join("node-1/engine.sock").read_link()?.display().to_string();
            let node = async || {
                self.ns
                    .client
                    .request(Method::GET, "/api/v1/nodes/node-1", None)
                    .await
                    .unwrap_or_default()
            };
            self.cluster.host("kill", "node-1-engine").await?;
            until("the node is NotReady and names the socket", || async {
                let node = node().await;
                !is_ready(&node) && node["status"]["conditions"].to_string().contains(&socket)
            })
            .await;
            self.until_more_output().await;
            self.cluster.host("start", "node-1-engine").await?;
            until("the node is Ready", || async { is_ready(&node().await) }).await;
            let pod = self.ns.until_ready("web").await;
            ensure!(
                container_status(&pod, "side")["restartCount"] == 1,
                "an absent engine is no failed probe"
            );
            Ok(())
        }
    }
}
