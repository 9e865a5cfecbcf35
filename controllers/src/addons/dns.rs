//! Addon `dns`: the cluster's DNS server, `trireme dns`, with the same objects, names and labels as
//! kubeadm's CoreDNS, so that CoreDNS can replace it.

use super::{Addon, IMAGE, Object};
use crate::config::Config;
use ipnet::IpNet;
use serde_json::{Value, json};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub(crate) const ADDON: Addon = Addon { name: "dns", objects };

/// Offset of the DNS Service's address in the range of Services.
const HOST: u8 = 10;
/// Domain in [`COREFILE`].
const DEFAULT_DOMAIN: &str = "cluster.local";
/// Default Corefile. Names of the cluster are in memory already, so they are not cached.
const COREFILE: &str = "\
.:53 {
    errors
    health {
       lameduck 5s
    }
    ready
    kubernetes cluster.local in-addr.arpa ip6.arpa {
       pods insecure
       fallthrough in-addr.arpa ip6.arpa
       ttl 30
    }
    prometheus :9153
    forward . /etc/resolv.conf {
       max_concurrent 1000
    }
    cache 30 {
       disable success cluster.local
       disable denial cluster.local
    }
    loop
    reload
    loadbalance
}
";

/// Address of the cluster's DNS Service: the tenth of the range, as with kubeadm.
pub fn dns_address(services: IpNet) -> IpAddr {
    match services {
        IpNet::V4(range) => {
            Ipv4Addr::from_bits(range.network().to_bits().saturating_add(HOST.into())).into()
        }
        IpNet::V6(range) => {
            Ipv6Addr::from_bits(range.network().to_bits().saturating_add(HOST.into())).into()
        }
    }
}

fn objects(config: &Config) -> Vec<Object> {
    let of = |collection, value| Object { collection, value };
    let rbac = "rbac.authorization.k8s.io/v1";
    let role = json!({
        "apiVersion": rbac, "kind": "ClusterRole", "metadata": {"name": "system:coredns"},
        "rules": [
            {"apiGroups": [""], "resources": ["endpoints", "services", "pods", "namespaces"], "verbs": ["list", "watch"]},
            {"apiGroups": ["discovery.k8s.io"], "resources": ["endpointslices"], "verbs": ["list", "watch"]},
        ],
    });
    let binding = json!({
        "apiVersion": rbac, "kind": "ClusterRoleBinding", "metadata": {"name": "system:coredns"},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "system:coredns"},
        "subjects": [{"kind": "ServiceAccount", "name": "coredns", "namespace": "kube-system"}],
    });
    let corefile = COREFILE.replace(DEFAULT_DOMAIN, &config.cluster_domain);
    let metadata = json!({"name": "coredns", "namespace": "kube-system"});
    let account = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata});
    let settings = json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"Corefile": corefile},
    });
    vec![
        of("/apis/rbac.authorization.k8s.io/v1/clusterroles", role),
        of("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", binding),
        of("/api/v1/namespaces/kube-system/serviceaccounts", account),
        of("/api/v1/namespaces/kube-system/configmaps", settings),
        of("/api/v1/namespaces/kube-system/services", service(dns_address(config.service_cidr))),
        of("/apis/apps/v1/namespaces/kube-system/deployments", for_cloud(config, deployment())),
    ]
}

/// An external cloud controller manager may need the DNS to initialize the first node. Other clusters don't get the
/// toleration, which would replace their Pods in an upgrade.
fn for_cloud(config: &Config, mut deployment: Value) -> Value {
    let tolerations = deployment["spec"]["template"]["spec"]["tolerations"].as_array_mut();
    if let Some(tolerations) = tolerations.filter(|_| config.external_cloud_provider) {
        let key = client::cloud_provider::UNINITIALIZED_TAINT;
        tolerations.push(json!({"key": key, "operator": "Exists", "effect": "NoSchedule"}));
    }
    deployment
}

fn service(address: IpAddr) -> Value {
    let port = |name: &str, number: u16, protocol: &str| json!({"name": name, "port": number, "protocol": protocol, "targetPort": number});
    json!({
        "apiVersion": "v1", "kind": "Service",
        "metadata": {
            "name": "kube-dns", "namespace": "kube-system",
            "annotations": {"prometheus.io/port": "9153", "prometheus.io/scrape": "true"},
            "labels": {
                "k8s-app": "kube-dns",
                "kubernetes.io/cluster-service": "true",
                "kubernetes.io/name": "CoreDNS",
            },
        },
        "spec": {
            "clusterIP": address,
            "selector": {"k8s-app": "kube-dns"},
            "trafficDistribution": "PreferSameNode",
            "ports": [port("dns", 53, "UDP"), port("dns-tcp", 53, "TCP"), port("metrics", 9153, "TCP")],
        },
    })
}

fn deployment() -> Value {
    let labels = json!({"k8s-app": "kube-dns"});
    let probe =
        |path: &str, port: u16| json!({"httpGet": {"path": path, "port": port, "scheme": "HTTP"}});
    let mut liveness = probe("/health", 8080);
    liveness["initialDelaySeconds"] = json!(60);
    liveness["timeoutSeconds"] = json!(5);
    liveness["failureThreshold"] = json!(5);
    let mut readiness = probe("/ready", 8181);
    readiness["periodSeconds"] = json!(2);
    let port = |name: &str, number: u16, protocol: &str| json!({"name": name, "containerPort": number, "protocol": protocol});
    let container = json!({
        "name": "coredns",
        "image": IMAGE,
        "imagePullPolicy": "IfNotPresent",
        "args": ["dns", "--conf", "/etc/coredns/Corefile"],
        "resources": {"limits": {"memory": "170Mi"}, "requests": {"cpu": "100m", "memory": "70Mi"}},
        "ports": [port("dns", 53, "UDP"), port("dns-tcp", 53, "TCP"), port("metrics", 9153, "TCP")],
        "livenessProbe": liveness,
        "readinessProbe": readiness,
        "volumeMounts": [{"name": "config-volume", "mountPath": "/etc/coredns", "readOnly": true}],
        "securityContext": {
            "allowPrivilegeEscalation": false,
            "capabilities": {"add": ["NET_BIND_SERVICE"], "drop": ["ALL"]},
            "readOnlyRootFilesystem": true,
        },
    });
    let others = json!({
        "labelSelector": {"matchLabels": labels}, "topologyKey": "kubernetes.io/hostname",
    });
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"name": "coredns", "namespace": "kube-system", "labels": labels},
        "spec": {
            // The replicas are set by `dns_spread`.
            "strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 1}},
            "selector": {"matchLabels": labels},
            "template": {
                "metadata": {"labels": labels},
                "spec": {
                    "priorityClassName": "system-cluster-critical",
                    "serviceAccountName": "coredns",
                    "dnsPolicy": "Default",
                    "nodeSelector": {"kubernetes.io/os": "linux"},
                    "tolerations": [
                        {"key": "CriticalAddonsOnly", "operator": "Exists"},
                        {"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"},
                    ],
                    "affinity": {"podAntiAffinity": {
                        "preferredDuringSchedulingIgnoredDuringExecution":
                            [{"weight": 100, "podAffinityTerm": others}],
                    }},
                    "containers": [container],
                    "volumes": [{"name": "config-volume", "configMap": {
                        "name": "coredns", "items": [{"key": "Corefile", "path": "Corefile"}],
                    }}],
                },
            },
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_follows_the_range_of_services() {
        for (range, address) in [
            ("10.96.0.0/16", "10.96.0.10"),
            ("10.43.0.0/24", "10.43.0.10"),
            ("fd00:1::/112", "fd00:1::a"),
        ] {
            let found = dns_address(range.parse().expect("a range"));
            assert_eq!(found.to_string(), address, "{range}");
        }
        let config =
            Config { service_cidr: "10.43.0.0/16".parse().expect("a range"), ..Config::default() };
        let objects = objects(&config);
        let service = objects.iter().find(|object| object.value["kind"] == "Service");
        assert_eq!(service.expect("a Service").value["spec"]["clusterIP"], "10.43.0.10");
    }
}
