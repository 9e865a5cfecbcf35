//! The choice of a node's network: Debian's CNI plugins, the forced tunnel, and parts that are turned off.

use anyhow::{Context, Result, ensure};
use harness::site::Site;
use harness::{Cluster, Options};
use http::Method;
use requirements::{Requirement, require};
use serde_json::{Value, json};
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use suite::KUBECTL;
use suite::machines::{self, MACHINES};
use suite::namespace::{Namespace, container_status, is_ready, shell, with};
use suite::wait::until;

const PLUGIN_DIR: &str = "/usr/lib/cni";
const PLUGINS: Requirement =
    Requirement::Condition("Debian's containernetworking-plugins and iptables", || {
        Path::new(PLUGIN_DIR).join("bridge").exists() && Requirement::Program("iptables").is_met()
    });
const SERVER: &str = "mkdir -p /www; hostname >/www/index.html; exec httpd -f -p 8080 -h /www";
const HOST_PORT: u16 = 8099;

/// A dual-stack cluster of two nodes.
struct Lab {
    cluster: Cluster,
    ns: Namespace,
}

/// The addresses in a list such as `podIPs`.
fn ips(pod: &Value, list: &str) -> Vec<IpAddr> {
    let items = pod["status"][list].as_array().into_iter().flatten();
    items.filter_map(|item| item["ip"].as_str()?.parse().ok()).collect()
}

/// A configuration that takes its ranges from the node and keeps its leases in `dir`.
fn bridge(dir: &Path) -> Value {
    json!({"cniVersion": "1.0.0", "name": "pods", "plugins": [
        {"type": "bridge", "bridge": "cni0", "isDefaultGateway": true, "hairpinMode": true,
            "capabilities": {"ipRanges": true}, "ipam": {"type": "host-local", "dataDir": dir}},
        {"type": "portmap", "capabilities": {"portMappings": true}},
    ]})
}

impl Lab {
    async fn start(runtime: &'static str, flags: &[&str]) -> Result<Self> {
        let mut options =
            Options { masters: 1, nodes: 2, runtime, ..Options::default() }.with_upstream_profile();
        options.flags.extend(["--ip-family=dual", "--server-flag=--disable=dns"].map(String::from));
        options.flags.extend(flags.iter().map(|flag| format!("--node-flag={flag}")));
        let cluster = Cluster::isolated(options).await?;
        Ok(Self { ns: Namespace::create(&cluster, "network").await?, cluster })
    }

    fn home(&self, node: &str) -> PathBuf {
        self.cluster.dir().join(node)
    }

    async fn node(&self, name: &str) -> Value {
        self.ns
            .client
            .request(Method::GET, &format!("/api/v1/nodes/{name}"), None)
            .await
            .unwrap_or_default()
    }

    /// Output of a command in the network namespace of the first node.
    async fn on_node(&self, command: &str) -> Result<String> {
        let netns = format!("--net=/proc/{}/ns/net", self.cluster.pid("node-1").await?);
        let output = tokio::process::Command::new("nsenter")
            .args([&netns, "sh", "-c", command])
            .output()
            .await?;
        ensure!(output.status.success(), "{output:?}");
        Ok(String::from_utf8(output.stdout)?)
    }

    async fn until_output(&self, command: &str, text: &str, is_present: bool) {
        until(&format!("`{command}` shows {text}: {is_present}"), || async {
            self.on_node(command).await.is_ok_and(|output| output.contains(text) == is_present)
        })
        .await;
    }

    /// Runs the Pods `web`, with a host port, and `near` on the first node, and `far` on the second. Returns `web`,
    /// and the addresses of its Service.
    async fn deploy(&self) -> Result<(Value, Vec<IpAddr>)> {
        let env = ["podIPs", "hostIPs"].map(|name| json!({"name": name, "valueFrom": {"fieldRef": {"fieldPath": format!("status.{name}")}}}));
        for (name, node, port) in
            [("web", "node-1", HOST_PORT), ("near", "node-1", 0), ("far", "node-2", 0)]
        {
            let fields = json!({"env": env, "ports": [{"containerPort": 8080, "hostPort": port}],
                "readinessProbe": {"httpGet": {"port": 8080}, "periodSeconds": 1, "timeoutSeconds": 60}});
            self.ns
                .pod(name, json!({"nodeName": node, "containers": [with(shell(SERVER), fields)]}))
                .await?;
        }
        let spec = json!({"selector": {"app": "web"}, "ipFamilyPolicy": "RequireDualStack", "ports": [{"port": 8080}]});
        let service =
            self.ns.post("v1/services", json!({"metadata": {"name": "web"}, "spec": spec})).await?;
        self.ns.until_ready("near").await;
        self.ns.until_ready("far").await;
        let web = self.ns.until_ready("web").await;
        let (own, host) = (ips(&web, "podIPs"), ips(&web, "hostIPs"));
        for list in [&own, &host] {
            ensure!(matches!(list[..], [IpAddr::V4(_), IpAddr::V6(_)]), "{web}");
        }
        let seen = self.ns.exec("web", "echo $podIPs $hostIPs $(grep web /etc/hosts)").await?;
        assert_eq!(
            seen.trim(),
            format!("{0},{1} {2},{3} {0} web {1} web", own[0], own[1], host[0], host[1])
        );
        Ok((web, serde_json::from_value(service["spec"]["clusterIPs"].clone())?))
    }

    async fn until_reached(&self, from: &str, ips: &[IpAddr], port: u16) {
        for ip in ips {
            let script = format!("timeout 5 wget -qO- http://{}/", SocketAddr::new(*ip, port));
            until(&format!("{from}: {script}"), || async {
                self.ns.exec(from, &script).await.is_ok_and(|page| page.trim() == "web")
            })
            .await;
        }
    }

    async fn check_all_paths(&self, web: &Value, service: &[IpAddr]) {
        for from in ["near", "far"] {
            self.until_reached(from, &ips(web, "podIPs"), 8080).await;
            self.until_reached(from, service, 8080).await;
        }
        self.until_reached("far", &ips(web, "hostIPs"), HOST_PORT).await;
    }

    async fn check_undisturbed(&self, web: &Value) {
        let now = self.ns.until_ready("web").await;
        assert_eq!(ips(&now, "podIPs"), ips(web, "podIPs"));
        assert_eq!(
            container_status(&now, "c")["containerID"],
            container_status(web, "c")["containerID"]
        );
    }

    async fn install_bridge(&self, runtime: &str, name: &str) -> Result<()> {
        let (node, mut dir) = (self.node(name).await, self.home(name).join("cni"));
        let conditions = node["status"]["conditions"].to_string();
        ensure!(
            !is_ready(&node) && conditions.contains("cni plugin not initialized"),
            "{conditions}"
        );
        let mut list = bridge(&self.home(name));
        if runtime == "cri" {
            dir = self.home(name).join("engine/cni");
            for plugin in ["bridge", "host-local", "portmap"] {
                std::os::unix::fs::symlink(
                    Path::new(PLUGIN_DIR).join(plugin),
                    dir.join("bin").join(plugin),
                )?;
            }
            // containerd doesn't pass `ipRanges`.
            let ranges = node["spec"]["podCIDRs"].as_array().context("pod ranges")?;
            list["plugins"][0]["ipam"]["ranges"] =
                ranges.iter().map(|range| json!([{"subnet": range}])).collect();
        }
        fs::create_dir_all(dir.join("net.d"))?;
        fs::write(dir.join("net.d/10-pods.conflist"), list.to_string())?;
        until("the node is Ready", || async { is_ready(&self.node(name).await) }).await;
        Ok(())
    }

    /// Waits until host-local has leased exactly these addresses.
    async fn until_leased(&self, node: &str, expected: &[IpAddr]) {
        until(&format!("{node} has the leases {expected:?}"), || async {
            let files = fs::read_dir(self.home(node).join("pods")).into_iter().flatten().flatten();
            let mut leased: Vec<IpAddr> =
                files.filter_map(|file| file.file_name().to_str()?.parse().ok()).collect();
            leased.sort();
            leased == expected
        })
        .await;
    }
}

async fn bridge_scenario(runtime: &'static str) -> Result<Lab> {
    let lab = Lab::start(runtime, &["--pod-network=cni", "--pod-routes=auto"]).await?;
    for node in ["node-1", "node-2"] {
        lab.install_bridge(runtime, node).await?;
    }
    let (web, service) = lab.deploy().await?;
    lab.check_all_paths(&web, &service).await;
    lab.cluster.host("kill", "node-1").await?;
    lab.ns.kubectl.stdout(&["delete", "pod", "near", "--force"]).await?;
    lab.cluster.host("start", "node-1").await?;
    lab.until_leased("node-1", &ips(&web, "podIPs")).await;
    lab.check_undisturbed(&web).await;
    let (rules, rule) = ("iptables -t nat -S", format!("--dport {HOST_PORT}"));
    lab.until_output(rules, &rule, true).await;
    lab.ns.delete("v1/pods", "web").await?;
    lab.until_leased("node-1", &[]).await;
    lab.until_output(rules, &rule, false).await;
    Ok(lab)
}

#[tokio::test]
async fn cni_plugins_connect_the_pods_of_runc_and_release_addresses_after_a_reboot() -> Result<()> {
    require!(Containers, KUBECTL, PLUGINS, Program("nsenter"));
    let mut lab = bridge_scenario("oci").await?;
    let before = ips(&lab.ns.get_pod("far").await?, "podIPs");
    lab.cluster.stop().await?;
    lab.cluster.boot().await?;
    lab.ns = Namespace::existing(&lab.cluster, "network")?;
    let far = lab
        .ns
        .until("far", "has new addresses", |pod| is_ready(pod) && ips(pod, "podIPs") != before)
        .await;
    lab.until_leased("node-2", &ips(&far, "podIPs")).await;
    lab.cluster.stop().await
}

#[tokio::test]
async fn cni_plugins_connect_the_pods_of_containerd() -> Result<()> {
    require!(Containers, KUBECTL, PLUGINS, Program("nsenter"), Program("containerd"));
    bridge_scenario("cri").await?.cluster.stop().await
}

#[tokio::test]
async fn cni_plugins_connect_the_pods_of_docker() -> Result<()> {
    require!(Containers, KUBECTL, PLUGINS, Program("nsenter"), Program("dockerd"));
    bridge_scenario("docker").await?.cluster.stop().await
}

#[tokio::test]
async fn the_built_in_network_gives_both_families_to_the_pods_of_engines() -> Result<()> {
    require!(Containers, KUBECTL, Program("containerd"), Program("dockerd"));
    for runtime in ["cri", "docker"] {
        let mut lab = Lab::start(runtime, &[]).await?;
        let (web, service) = lab.deploy().await?;
        lab.check_all_paths(&web, &service).await;
        lab.cluster.stop().await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_node_changes_its_routes_and_proxy_under_running_pods() -> Result<()> {
    require!(Containers, KUBECTL, Program("nsenter"), Program("nft"));
    let mut lab = Lab::start("oci", &[]).await?;
    let (web, service) = lab.deploy().await?;
    let config = lab.home("node-1").join("node.yaml");
    let (original, routes) =
        (fs::read_to_string(&config)?, "ip -4 route show proto 84; ip -6 route show proto 84");
    let restart = async |flags: &str| {
        lab.cluster.host("stop", "node-1").await?;
        fs::write(&config, format!("{original}{flags}\n"))?;
        lab.cluster.host("start", "node-1").await
    };
    restart("pod-routes: tunnel").await?;
    lab.until_output(routes, "trireme-vxlan6", true).await;
    lab.check_all_paths(&web, &service).await;
    lab.until_output("nft list ruleset", &service[0].to_string(), true).await;

    restart("pod-routes: off\nservice-proxy: false").await?;
    for (command, text) in [(routes, " via "), (routes, "10.96.0.0"), ("ip link", "vxlan")] {
        lab.until_output(command, text, false).await;
    }
    for ip in &service {
        lab.until_output("nft list ruleset", &ip.to_string(), false).await;
    }
    lab.until_reached("near", &ips(&web, "podIPs"), 8080).await;
    lab.until_reached("near", &ips(&web, "hostIPs"), HOST_PORT).await;

    restart("").await?;
    lab.check_all_paths(&web, &service).await;
    lab.check_undisturbed(&web).await;
    lab.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn init_and_join_finish_before_a_cni_network_exists_and_uninstall_releases_its_addresses()
-> Result<()> {
    require!(Containers, MACHINES, PLUGINS);
    let site = Site::new().await?;
    let (first, second) = (site.machine("m1", 1, 1).await?, site.machine("m2", 1, 2).await?);
    machines::install(&first, None).await?;
    machines::install(&second, Some(&first)).await?;
    let own = "--eviction-hard='nodefs.available<100Mi'";
    let shared =
        "--pod-network=cni --pod-routes=tunnel --service-proxy=false --disable=dns,metrics";
    let created: Value =
        serde_json::from_str(&first.run(&format!("trireme init -o json {own} {shared}")).await?)?;
    let join = created["join"]["node"].as_str().context("a command")?;
    let output = second.run(&format!("{join} {own} 2>&1")).await?;
    ensure!(output.contains("once a CNI network is installed"), "{output}");
    let install = "mkdir -p /etc/cni/net.d && cat >/etc/cni/net.d/00-pods.conflist";
    second.pipe(install, &bridge(Path::new("/run/leases")).to_string()).await?;
    machines::run_pod(&first, &second).await?;
    let routes = second.run("ip route").await?;
    ensure!(routes.contains("trireme-vxlan") && !routes.contains("10.96.0.0"), "{routes}");
    let leases = "ls /run/leases/pods/10.244.*";
    second.run(leases).await?;
    second.run("trireme uninstall --yes").await?;
    second.fail(leases).await?;

    // The configuration is still there.
    second.run(&format!("ip link delete cni0 && trireme init --disable=dns,metrics {own}")).await?;
    machines::run_pod(&second, &second).await?;
    second.fail(leases).await?;
    Ok(())
}
