//! Contents of a Pod's `/etc/hosts` and `/etc/resolv.conf`.

use super::spec;
use k8s_openapi::api::core::v1::Pod;
use std::fmt::{self, Write};
use std::net::IpAddr;

const HOSTS_HEADER: &str = "# Kubernetes-managed hosts file";
/// Limits of upstream's kubelet.
const MAX_SEARCHES: usize = 32;
const MAX_DOMAIN_BYTES: usize = 253;
const MAX_SEARCH_LINE_BYTES: usize = 2048;
const MAX_SERVERS: usize = 3;

/// The hosts file of a Pod. One on the node's network begins with the node's file.
pub(crate) fn hosts_file(pod: &Pod, ips: &[IpAddr], domain: &str, node_hosts: &str) -> String {
    let mut text = String::new();
    if spec::host_network(pod) {
        text.push_str(&format!("{HOSTS_HEADER} (host network).\n{node_hosts}"));
    } else {
        text.push_str(&format!("{HOSTS_HEADER}.\n"));
        for line in [
            "127.0.0.1\tlocalhost",
            "::1\tlocalhost ip6-localhost ip6-loopback",
            "fe00::\tip6-localnet",
            "fe00::\tip6-mcastprefix",
            "fe00::1\tip6-allnodes",
            "fe00::2\tip6-allrouters",
        ] {
            text.push_str(line);
            text.push('\n');
        }
        let name = spec::hostname(pod);
        for ip in ips {
            let line = match spec::fqdn(pod, domain) {
                Some(fqdn) => format!("{ip}\t{fqdn}\t{name}\n"),
                None => format!("{ip}\t{name}\n"),
            };
            text.push_str(&line);
        }
    }
    let aliases = pod.spec.as_ref().and_then(|spec| spec.host_aliases.as_ref());
    if let Some(aliases) = aliases.filter(|aliases| !aliases.is_empty()) {
        text.push_str("\n# Entries added by HostAliases.\n");
        for alias in aliases {
            let names = alias.hostnames.as_deref().unwrap_or_default().join("\t");
            writeln!(text, "{}\t{names}", alias.ip).expect("writing to a String cannot fail");
        }
    }
    text
}

/// A `resolv.conf`, displayed in its file format.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ResolvConf {
    pub(crate) servers: Vec<String>,
    pub(crate) searches: Vec<String>,
    pub(crate) options: Vec<String>,
}

impl ResolvConf {
    pub(crate) fn parse(text: &str) -> Self {
        let mut parsed = Self::default();
        for line in text.lines() {
            let mut words = line.split_whitespace();
            match words.next() {
                Some("nameserver") => parsed.servers.extend(words.next().map(str::to_owned)),
                Some("search") => {
                    // systemd-resolved writes `search .`, which breaks lookups with musl (kubernetes#112135).
                    let domains = words.map(|word| word.trim_end_matches('.'));
                    parsed.searches =
                        domains.filter(|domain| !domain.is_empty()).map(str::to_owned).collect();
                }
                Some("options") => parsed.options.extend(words.map(str::to_owned)),
                _ => {}
            }
        }
        parsed
    }
}

impl fmt::Display for ResolvConf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.searches.is_empty() {
            writeln!(f, "search {}", self.searches.join(" "))?;
        }
        for server in &self.servers {
            writeln!(f, "nameserver {server}")?;
        }
        if !self.options.is_empty() {
            writeln!(f, "options {}", self.options.join(" "))?;
        }
        Ok(())
    }
}

/// The `resolv.conf` of a Pod, by its `dnsPolicy` and `dnsConfig`.
pub(crate) fn resolv_conf(
    pod: &Pod,
    cluster_dns: &[IpAddr],
    domain: &str,
    node: &ResolvConf,
) -> ResolvConf {
    let spec = pod.spec.as_ref();
    let policy = spec.and_then(|spec| spec.dns_policy.as_deref()).unwrap_or("ClusterFirst");
    let in_cluster = match policy {
        "ClusterFirst" => !spec::host_network(pod),
        "ClusterFirstWithHostNet" => true,
        _ => false,
    };
    let mut config = match policy {
        "None" => ResolvConf::default(),
        _ if in_cluster && !cluster_dns.is_empty() => {
            let namespace = pod.metadata.namespace.as_deref().unwrap_or_default();
            let mut searches = vec![
                format!("{namespace}.svc.{domain}"),
                format!("svc.{domain}"),
                domain.to_owned(),
            ];
            searches.extend(node.searches.iter().cloned());
            ResolvConf {
                servers: cluster_dns.iter().map(ToString::to_string).collect(),
                searches,
                options: vec!["ndots:5".into()],
            }
        }
        _ => node.clone(),
    };
    if let Some(dns_config) = spec.and_then(|spec| spec.dns_config.as_ref()) {
        config.servers.extend(dns_config.nameservers.iter().flatten().cloned());
        config.searches.extend(dns_config.searches.iter().flatten().cloned());
        for option in dns_config.options.iter().flatten() {
            let name = option.name.clone().unwrap_or_default();
            let is_same = |other: &String| other.split(':').next() == Some(name.as_str());
            config.options.retain(|other| !is_same(other));
            config.options.push(match &option.value {
                Some(value) => format!("{name}:{value}"),
                None => name,
            });
        }
    }
    deduplicate(&mut config.servers, MAX_SERVERS);
    deduplicate(&mut config.searches, MAX_SEARCHES);
    config.searches.retain(|domain| domain.len() <= MAX_DOMAIN_BYTES);
    while config.searches.join(" ").len() > MAX_SEARCH_LINE_BYTES {
        config.searches.pop();
    }
    config
}

/// Removes duplicates, and items beyond a limit.
fn deduplicate(items: &mut Vec<String>, limit: usize) {
    let mut seen = std::collections::HashSet::new();
    items.retain(|item| seen.insert(item.clone()));
    items.truncate(limit);
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn pod(spec: serde_json::Value) -> Pod {
        let meta = json!({"name": "p", "namespace": "n"});
        serde_json::from_value(json!({"metadata": meta, "spec": spec})).unwrap()
    }

    fn resolv(spec: serde_json::Value) -> String {
        let node = ResolvConf::parse("nameserver 1.1.1.1\nsearch lan\n");
        let dns = ["10.96.0.10".parse().unwrap()];
        resolv_conf(&pod(spec), &dns, "cluster.local", &node).to_string()
    }

    #[test]
    fn the_dns_policy_selects_the_name_servers() {
        let cluster = "search n.svc.cluster.local svc.cluster.local cluster.local lan\n\
                       nameserver 10.96.0.10\noptions ndots:5\n";
        let node = "search lan\nnameserver 1.1.1.1\n";
        assert_eq!(resolv(json!({"containers": []})), cluster);
        assert_eq!(resolv(json!({"containers": [], "dnsPolicy": "Default"})), node);
        assert_eq!(resolv(json!({"containers": [], "hostNetwork": true})), node);
        let own = json!({"containers": [], "dnsPolicy": "None", "dnsConfig": {
            "nameservers": ["9.9.9.9"], "searches": ["a.b"],
            "options": [{"name": "ndots", "value": "2"}, {"name": "edns0"}],
        }});
        let expected = "search a.b\nnameserver 9.9.9.9\noptions ndots:2 edns0\n";
        assert_eq!(resolv(own), expected);
    }

    #[test]
    fn search_domains_that_break_resolvers_are_dropped() {
        let searches = |line: &str| {
            let node = ResolvConf::parse(&format!("search {line}"));
            resolv_conf(&pod(json!({"containers": []})), &[], "cluster.local", &node).searches
        };
        assert!(searches(".").is_empty());
        assert_eq!(searches(&format!("lan. . lan {}", "x".repeat(254))), ["lan"]);
        let long: Vec<String> = (0..20).map(|number| format!("{number:0200}")).collect();
        assert_eq!(searches(&long.join(" ")), long[..10]);
    }

    #[test]
    fn the_hosts_file_has_the_pods_name_and_its_host_aliases() {
        let spec = json!({"containers": [], "subdomain": "sub", "hostAliases": [
            {"ip": "1.2.3.4", "hostnames": ["a", "b"]},
        ]});
        let text = hosts_file(&pod(spec), &["10.0.0.9".parse().unwrap()], "cluster.local", "");
        assert!(text.starts_with("# Kubernetes-managed hosts file.\n127.0.0.1\tlocalhost\n"));
        assert!(text.contains("10.0.0.9\tp.sub.n.svc.cluster.local\tp\n"));
        assert!(text.ends_with("\n# Entries added by HostAliases.\n1.2.3.4\ta\tb\n"));
    }
}
