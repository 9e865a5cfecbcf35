//! Dual stack, IPv6 alone and added ServiceCIDRs: one scenario, on dev clusters and on installed machines.

use anyhow::{Context, Result, ensure};
use harness::site::Machine;
use harness::{Cluster, Options, WAIT_TIMEOUT};
use requirements::require;
use serde_json::{Value, json};
use std::net::{IpAddr, SocketAddr};
use std::time::Instant;
use stdx::HasFamily;
use stdx::IpFamily::{self, V4, V6};
use suite::namespace::{shell, with};
use suite::wait::pause;
use suite::{KUBECTL, SLEEP};

const SERVER: &str =
    "echo started; hostname > /www/hostname; httpd -p 8081 -h /www; exec httpd -f -p 8080 -h /www";
const NODE_PORT: u16 = 30080;
const HOST_PORT: u16 = 18080;

/// Administrator of a cluster, with kubectl.
enum Admin<'a> {
    Dev(&'a Cluster),
    Master(&'a Machine),
}

impl Admin<'_> {
    async fn pipe(&self, args: &str, input: &str) -> Result<String> {
        match self {
            Self::Dev(cluster) => {
                let words: Vec<&str> = args.split(' ').collect();
                let output = cluster.kubectl().pipe(&words, input.as_bytes()).await?;
                ensure!(output.ok, "kubectl {args}: {}{}", output.stdout, output.stderr);
                Ok(output.stdout)
            }
            Self::Master(machine) => {
                let line = format!("kubectl --kubeconfig /var/lib/trireme/admin.conf {args}");
                machine.pipe(&line, input).await
            }
        }
    }

    /// Repeats a command until it succeeds; fails with its last error.
    async fn until(&self, args: &str, input: &str) -> Result<String> {
        let started = Instant::now();
        loop {
            match self.pipe(args, input).await {
                Err(_) if started.elapsed() < WAIT_TIMEOUT => pause(started).await,
                result => return result,
            }
        }
    }

    /// Repeats shell commands in a Pod until all succeed.
    async fn until_in(&self, pod: &str, commands: impl IntoIterator<Item = String>) -> Result<()> {
        let script = commands.into_iter().collect::<Vec<_>>().join(" && ");
        let args = format!("exec -i {pod} -- sh -x");
        self.until(&args, &format!("{script}; exit\n")).await.map(drop)
    }

    async fn apply(&self, items: &[Value]) -> Result<()> {
        let list = json!({"apiVersion": "v1", "kind": "List", "items": items});
        self.until("apply --validate=false -f -", &list.to_string()).await.map(drop)
    }

    /// Addresses in a list of an object, which must have these families.
    async fn addresses(
        &self,
        object: &str,
        path: &str,
        families: &[IpFamily],
    ) -> Result<Vec<IpAddr>> {
        let text = self.pipe(&format!("get {object} -o jsonpath={{{path}}}"), "").await?;
        let ips: Vec<IpAddr> = text.split_whitespace().map(str::parse).collect::<Result<_, _>>()?;
        ensure!(
            ips.iter().map(|ip| ip.family()).eq(families.iter().copied()),
            "{object} has {path} {ips:?}"
        );
        Ok(ips)
    }
}

fn object(version: &str, kind: &str, name: &str, spec: Value) -> Value {
    let metadata = json!({"name": name, "labels": {"app": name}});
    json!({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec})
}

fn pod(name: &str, node: &str, container: Value) -> Value {
    let spec = json!({"nodeName": node, "containers": [container], "hostNetwork": name == "host",
        "terminationGracePeriodSeconds": 0});
    object("v1", "Pod", name, spec)
}

fn service(name: &str, fields: Value) -> Value {
    let spec = json!({"selector": {"app": "server"}, "ipFamilyPolicy": "PreferDualStack",
        "ports": [{"port": 80, "targetPort": 8080}]});
    object("v1", "Service", name, with(spec, fields))
}

/// Commands that succeed if the server responds at these addresses.
fn fetch(ips: &[IpAddr], port: u16) -> Vec<String> {
    let urls = ips.iter().map(|ip| format!("http://{}/hostname", SocketAddr::new(*ip, port)));
    urls.map(|url| format!("timeout 2 wget -qO- {url} | grep -x server")).collect()
}

/// Commands that succeed if the name of a Service has these addresses.
fn resolve(name: &str, ips: &[IpAddr]) -> Vec<String> {
    let command = |ip| format!("nslookup {name}.default.svc.cluster.local | grep -w {ip}");
    ips.iter().map(command).collect()
}

/// Starts a server on one node and clients on the other, and tries every way between them in each family.
async fn check_network(
    admin: &Admin<'_>,
    [near, far]: [&str; 2],
    families: &[IpFamily],
) -> Result<()> {
    let server = json!({"ports": [{"containerPort": 8080, "hostPort": HOST_PORT}],
        "readinessProbe": {"httpGet": {"path": "/hostname", "port": 8080}, "periodSeconds": 1, "timeoutSeconds": 30}});
    let port = json!({"port": 80, "targetPort": 8080, "nodePort": NODE_PORT});
    let objects = [
        pod("server", far, with(shell(SERVER), server)),
        pod("client", near, shell(SLEEP)),
        pod("host", near, shell(SLEEP)),
        service("server", json!({"type": "NodePort", "ports": [port]})),
        service("headless", json!({"clusterIP": "None"})),
    ];
    admin.apply(&objects).await?;
    admin.until("wait pod server client host --for=condition=Ready", "").await?;
    let pods = admin.addresses("pod/server", ".status.podIPs..ip", families).await?;
    let services = admin.addresses("service/server", ".spec.clusterIPs[*]", families).await?;
    let near = admin.addresses("pod/host", ".status.podIPs..ip", families).await?;
    let far = admin.addresses("pod/server", ".status.hostIPs..ip", families).await?;
    let ways =
        [(&pods, 8081), (&services, 80), (&near, NODE_PORT), (&far, NODE_PORT), (&far, HOST_PORT)];
    for from in ["client", "host", "server"] {
        admin.until_in(from, ways.iter().flat_map(|(ips, port)| fetch(ips, *port))).await?;
    }
    // The DNS server is a Pod that reads these names from the Service `kubernetes`, and verifies its certificate.
    admin
        .until_in("client", [resolve("server", &services), resolve("headless", &pods)].concat())
        .await?;
    assert_eq!(admin.pipe("logs server", "").await?, "started\n");
    let proxied = "get --raw /api/v1/namespaces/default/services/server/proxy/hostname";
    assert_eq!(admin.pipe(proxied, "").await?, "server\n");
    check_added_range(admin, families).await.context("added ServiceCIDR")?;
    check_policy(admin, &pods, &services).await.context("network policy")
}

/// A Service responds in an added range, which can't be deleted before the Service.
async fn check_added_range(admin: &Admin<'_>, families: &[IpFamily]) -> Result<()> {
    let added = families.iter().map(|family| match family {
        V4 => ("10.97.0.0/24", "10.97.0.7"),
        V6 => ("fd00:10:97::/64", "fd00:10:97::7"),
    });
    let (cidrs, ips): (Vec<_>, Vec<_>) = added.unzip();
    let range = object("networking.k8s.io/v1", "ServiceCIDR", "more", json!({"cidrs": cidrs}));
    admin.apply(&[range, service("more", json!({"clusterIP": ips[0], "clusterIPs": ips}))]).await?;
    admin.until("wait servicecidr more --for=condition=Ready", "").await?;
    admin.pipe("delete servicecidr more --wait=false", "").await?;
    admin.until("wait servicecidr more --for=condition=Ready=false", "").await?;
    let ips: Vec<IpAddr> = ips.into_iter().map(str::parse).collect::<Result<_, _>>()?;
    for from in ["client", "host"] {
        admin.until_in(from, fetch(&ips, 80)).await?;
    }
    admin.pipe("delete service/more servicecidr/more --ignore-not-found", "").await.map(drop)
}

/// A policy closes one port of the server and leaves the other open to the client.
async fn check_policy(admin: &Admin<'_>, pods: &[IpAddr], services: &[IpAddr]) -> Result<()> {
    let rule = json!({"from": [{"podSelector": {"matchLabels": {"app": "client"}}}], "ports": [{"port": 8080}]});
    let spec = json!({"podSelector": {"matchLabels": {"app": "server"}}, "ingress": [rule]});
    admin.apply(&[object("networking.k8s.io/v1", "NetworkPolicy", "server", spec)]).await?;
    let closed = fetch(pods, 8081).into_iter().map(|command| format!("! {command}"));
    admin.until_in("client", closed.chain(fetch(pods, 8080)).chain(fetch(services, 80))).await
}

async fn check_dev_cluster(masters: usize, flag: &str, families: &[IpFamily]) -> Result<Cluster> {
    let options = Options { masters, flags: vec![flag.into()], ..Options::default() };
    let cluster = Cluster::isolated(options.with_upstream_profile()).await?;
    let checked =
        Box::pin(check_network(&Admin::Dev(&cluster), ["node-1", "node-2"], families)).await;
    checked.with_context(|| cluster.logs())?;
    Ok(cluster)
}

#[tokio::test]
async fn pods_services_dns_and_policies_work_in_both_families() -> Result<()> {
    require!(Containers, KUBECTL);
    check_dev_cluster(1, "--ip-family=dual", &[V4, V6]).await?.stop().await
}

mod slow {
    use super::*;
    use harness::site::Site;
    use suite::machines::{self, MACHINES, install, kubectl, run_pod, until_healthy};

    /// The disk of the machines is this host's, which may be nearly full.
    const NODE_FLAGS: &str = "--eviction-hard 'nodefs.available<100Mi'";

    /// Starts two machines with addresses of both families. A router is between them, so Pods use the tunnel.
    async fn two_machines(site: &Site) -> Result<[Machine; 2]> {
        let [m1, m2] = [site.machine("m1", 1, 1).await?, site.machine("m2", 2, 2).await?];
        for (machine, other) in [(&m1, None), (&m2, Some(&m1))] {
            site.add_ipv6(machine).await?;
            install(machine, other).await?;
        }
        Ok([m1, m2])
    }

    /// Creates a cluster; returns the command that joins a machine in a role.
    async fn init(master: &Machine, flags: &str, role: &str) -> Result<String> {
        let created = master.run(&format!("trireme init -o json {NODE_FLAGS} {flags}")).await?;
        let created: Value = serde_json::from_str(&created)?;
        Ok(format!("{} {NODE_FLAGS}", created["join"][role].as_str().context("a command")?))
    }

    async fn check_machines(m1: &Machine, m2: &Machine, families: &[IpFamily]) -> Result<()> {
        for machine in [m1, m2] {
            let busybox = machine.root().join("usr/bin/busybox");
            runtime::image::build_busybox(&busybox, &machine.dir.join("tmp/demo.tar"))?;
            machine.run("trireme image import /tmp/demo.tar && trireme doctor >&2").await?;
        }
        let admin = Admin::Master(m1);
        Box::pin(check_network(&admin, ["m1", "m2"], families)).await?;
        admin.until("top node m2", "").await.map(drop)
    }

    #[tokio::test]
    async fn a_dev_cluster_works_and_resumes_with_ipv6_alone() -> Result<()> {
        require!(Containers, KUBECTL);
        let mut cluster = check_dev_cluster(3, "--ip-family=ipv6", &[V6]).await?;
        cluster.stop().await?;
        cluster.boot().await?;
        assert!(cluster.url_of(&cluster.leader().await?)?.starts_with("https://[fd00:10:199:"));
        let admin = Admin::Dev(&cluster);
        let service = admin.addresses("service/server", ".spec.clusterIPs[*]", &[V6]).await?;
        admin.until_in("client", fetch(&service, 80)).await?;
        cluster.stop().await
    }

    #[tokio::test]
    async fn machines_without_ipv4_form_a_cluster() -> Result<()> {
        require!(Containers, MACHINES);
        let site = Site::new().await?;
        let [m1, m2] = two_machines(&site).await?;
        for machine in [&m1, &m2] {
            machine.run("ip -4 address flush dev eth0").await?;
        }
        let refused = m1.fail("trireme init").await?;
        assert!(refused.contains("--ip-family"), "{refused}");
        m2.run(&init(&m1, "--ip-family ipv6", "server").await?).await?;
        until_healthy(&m2, 2).await;
        check_machines(&m1, &m2, &[V6]).await?;
        m2.run("trireme snapshot save /tmp/backup.db && trireme uninstall --yes").await?;
        assert_eq!(m2.run("ip -6 route show root fd00:10::/32; nft list tables").await?, "");
        until_healthy(&m1, 1).await;
        Ok(())
    }

    #[tokio::test]
    async fn ipv6_can_be_the_primary_of_two_families() -> Result<()> {
        require!(Containers, MACHINES);
        let site = Site::new().await?;
        let [m1, m2] = two_machines(&site).await?;
        let ranges = "--cluster-cidr fd00:1::/48,10.244.0.0/16 --service-cluster-ip-range fd00:2::/64,10.96.0.0/16";
        let join = init(&m1, ranges, "node").await?;
        let refused = m2.fail(&format!("{join} --advertise-address {}", m2.ip)).await?;
        assert!(refused.contains("the primary IP family of the cluster is IPv6"), "{refused}");
        m2.run(&format!("{join} --advertise-address fd00:77:2::2,{}", m2.ip)).await?;
        check_machines(&m1, &m2, &[V6, V4]).await
    }

    /// The steps of docs/guides/ipv6.md.
    #[tokio::test]
    async fn a_cluster_gains_a_family_and_keeps_its_pods() -> Result<()> {
        require!(Containers, MACHINES);
        let site = Site::new().await?;
        let [m1, m2] = two_machines(&site).await?;
        let join = init(&m1, "", "node").await?;
        run_pod(&m1, &m1).await?;
        let state = async || {
            let status = machines::object(&m1, "pod web").await?["status"].take();
            anyhow::Ok(json!([status["podIPs"], status["containerStatuses"][0]["containerID"]]))
        };
        let before = state().await?;
        let edit =
            "sed -e 's|10.244.0.0/16|&,fd00:10:244::/56|' -e 's|10.96.0.0/16|&,fd00:10:96::/112|'";
        m1.run(&format!("{edit} -i /etc/trireme/*.yaml && trireme service restart")).await?;
        let settings =
            kubectl(&m1, &format!("-n kube-system get configmap trireme-config -o json | {edit}"))
                .await?;
        Admin::Master(&m1).pipe("replace -f -", &settings).await?;
        m2.run(&join).await?;
        Admin::Master(&m1).until_in("web", resolve("kubernetes", &[[10, 96, 0, 1].into()])).await?;
        assert_eq!(state().await?, before);

        kubectl(&m1, "drain m1 --force --delete-emptydir-data").await?;
        m1.run(
            "pid=$(cat /run/trireme/node.pid); kill $pid; while kill -0 $pid; do sleep 0.1; done",
        )
        .await?;
        kubectl(&m1, "delete node m1").await?;
        m1.run("trireme service start").await?;
        check_machines(&m1, &m2, &[V4, V6]).await
    }
}
