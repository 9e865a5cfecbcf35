//! The load balancer that a Service asks for, with the annotations and defaults of cloud-provider-aws.

use ipnet::IpNet;
use k8s_openapi::api::core::v1::{Node, Service, ServicePort, ServiceSpec};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::aws::error::{Error, Result, invalid};
use crate::aws::xml::Pairs;

pub(super) const PREFIX: &str = "service.beta.kubernetes.io/aws-load-balancer-";
const SOURCE_RANGES: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
/// Unsupported annotations that restrict access, so that ignoring them would expose the Service.
const RESTRICTIONS: [&str; 2] = ["security-groups", "security-group-prefix-lists"];

#[derive(Debug)]
pub(super) struct Spec {
    pub(super) is_internal: bool,
    pub(super) ports: Vec<Port>,
    pub(super) health_check: HealthCheck,
    pub(super) source_ranges: Vec<IpNet>,
    /// Ids or names; empty for discovery.
    pub(super) subnets: Vec<String>,
    pub(super) elastic_ips: Vec<String>,
    pub(super) private_ips: Vec<String>,
    pub(super) tags: Pairs,
    pub(super) attributes: Pairs,
    pub(super) target_group_attributes: Pairs,
    pub(super) node_labels: Pairs,
    /// Annotations without effect.
    pub(super) ignored: Vec<String>,
}

/// A listener with its target group.
#[derive(Debug)]
pub(super) struct Port {
    pub(super) port: i32,
    pub(super) protocol: &'static str,
    pub(super) node_port: i32,
    pub(super) target_protocol: &'static str,
    pub(super) certificate: Option<String>,
    pub(super) tls_policy: Option<String>,
}

#[derive(Debug)]
pub(super) struct HealthCheck {
    pub(super) protocol: String,
    /// The node port of each target group if absent.
    pub(super) port: Option<i32>,
    /// All settings, by their names in requests and responses.
    pub(super) fields: Vec<(&'static str, String)>,
}

/// Whether a Service is meant for the AWS Load Balancer Controller.
pub(in crate::aws) fn is_external(service: &Service) -> bool {
    matches!(Annotations::of(service).take("type"), Some("external" | "nlb-ip"))
}

impl Spec {
    pub(super) fn of(service: &Service, manages_security_groups: bool) -> Result<Self> {
        let spec = service.spec.clone().unwrap_or_default();
        let mut annotations = Annotations::of(service);
        check_support(&spec, &mut annotations)?;
        let scheme = annotations.one_of("scheme", &["internal", "internet-facing"])?;
        let is_internal = annotations.take("internal").is_some_and(|value| value != "false");
        let parsed = Self {
            is_internal: is_internal || scheme == Some("internal"),
            ports: ports(&spec, &mut annotations)?,
            health_check: health_check(&spec, &mut annotations)?,
            source_ranges: source_ranges(service, &spec)?,
            subnets: split(annotations.take("subnets")),
            elastic_ips: split(annotations.take("eip-allocations")),
            private_ips: split(annotations.take("private-ipv4-addresses")),
            tags: annotations.pairs("additional-resource-tags"),
            attributes: attributes(&mut annotations)?,
            target_group_attributes: annotations.pairs("target-group-attributes"),
            node_labels: annotations.pairs("target-node-labels"),
            ignored: annotations.0.keys().map(|name| format!("{PREFIX}{name}")).collect(),
        };
        let preserve = parsed.target_group_attributes.get("preserve_client_ip.enabled");
        let can_filter = manages_security_groups && preserve.is_none_or(|value| value == "true");
        if !can_filter && !parsed.source_ranges.contains(&IpNet::default()) {
            return Err(invalid(
                "source ranges can't be enforced with preserve_client_ip.enabled=false or DisableSecurityGroupIngress",
            ));
        }
        Ok(parsed)
    }

    pub(super) fn scheme(&self) -> &'static str {
        if self.is_internal { "internal" } else { "internet-facing" }
    }

    pub(super) fn selects(&self, node: &Node) -> bool {
        self.node_labels.iter().all(|(key, wanted)| {
            let found = node.metadata.labels.as_ref().and_then(|labels| labels.get(key));
            found.is_some_and(|found| wanted.is_empty() || found == wanted)
        })
    }
}

fn check_support(spec: &ServiceSpec, annotations: &mut Annotations) -> Result<()> {
    annotations.one_of("type", &["nlb"])?;
    if let Some(name) = RESTRICTIONS.iter().find(|name| annotations.take(name).is_some()) {
        return Err(invalid(format!(
            "{PREFIX}{name} is not supported: use loadBalancerSourceRanges"
        )));
    }
    if let Some(affinity) = spec.session_affinity.as_deref().filter(|&one| one != "None") {
        return Err(invalid(format!("unsupported load balancer affinity: {affinity}")));
    }
    if spec.load_balancer_ip.as_ref().is_some_and(|ip| !ip.is_empty()) {
        return Err(invalid("LoadBalancerIP cannot be specified for AWS ELB"));
    }
    if spec.ip_families.as_ref().is_some_and(|families| families == &["IPv6"]) {
        return Err(invalid("a load balancer of the provider aws needs a Service with IPv4"));
    }
    Ok(())
}

fn ports(spec: &ServiceSpec, annotations: &mut Annotations) -> Result<Vec<Port>> {
    let (certificate, policy) =
        (annotations.take("ssl-cert"), annotations.take("ssl-negotiation-policy"));
    let tls_ports = split(annotations.take("ssl-ports").filter(|&list| list != "*"));
    let is_backend_tls = annotations.take("backend-protocol") == Some("ssl");
    let mut ports: Vec<Port> = Vec::new();
    for ServicePort { name, port, node_port, protocol, .. } in spec.ports.iter().flatten() {
        let error = |text: &str| invalid(format!("port {port}: {text}"));
        let node_port = node_port
            .filter(|&number| number != 0)
            .ok_or_else(|| error("the load balancer needs a node port"))?;
        let is_listed =
            tls_ports.iter().any(|one| *one == port.to_string() || Some(one) == name.as_ref());
        let has_tls = certificate.is_some() && (is_listed || tls_ports.is_empty());
        let (protocol, target_protocol) = match protocol.as_deref().unwrap_or("TCP") {
            "TCP" if has_tls => ("TLS", if is_backend_tls { "TLS" } else { "TCP" }),
            "TCP" => ("TCP", "TCP"),
            "UDP" => ("UDP", "UDP"),
            other => return Err(error(&format!("network load balancers don't support {other}"))),
        };
        let [certificate, tls_policy] =
            [certificate, policy].map(|one| one.filter(|_| protocol == "TLS").map(str::to_owned));
        match ports.iter_mut().find(|other| other.port == *port) {
            None => ports.push(Port {
                port: *port,
                protocol,
                node_port,
                target_protocol,
                certificate,
                tls_policy,
            }),
            Some(other)
                if other.node_port == node_port && ![protocol, other.protocol].contains(&"TLS") =>
            {
                (other.protocol, other.target_protocol) = ("TCP_UDP", "TCP_UDP");
            }
            Some(_) => {
                return Err(error("TCP and UDP need the same node port, and no certificate"));
            }
        }
    }
    Ok(ports)
}

/// Upstream's `buildNLBHealthCheckConfiguration`.
fn health_check(spec: &ServiceSpec, annotations: &mut Annotations) -> Result<HealthCheck> {
    let local = spec.health_check_node_port.filter(|&port| port != 0);
    let (protocol, path, interval, threshold) =
        if local.is_some() { ("HTTP", "/healthz", 10, 2) } else { ("TCP", "/", 30, 3) };
    let protocol =
        annotations.one_of("healthcheck-protocol", &["TCP", "HTTP", "HTTPS"])?.unwrap_or(protocol);
    let port = if annotations.0.get("healthcheck-port") == Some(&"traffic-port") {
        annotations.take("healthcheck-port");
        None
    } else {
        annotations.number("healthcheck-port", 1..=65535)?.or(local)
    };
    let mut fields = vec![
        ("HealthCheckProtocol", protocol.to_owned()),
        ("HealthCheckPort", port.map_or("traffic-port".to_owned(), |port| port.to_string())),
    ];
    if protocol != "TCP" {
        fields.push((
            "HealthCheckPath",
            annotations.take("healthcheck-path").unwrap_or(path).to_owned(),
        ));
    }
    for (field, name, range, default) in [
        ("HealthCheckIntervalSeconds", "healthcheck-interval", 5..=300, Some(interval)),
        ("HealthCheckTimeoutSeconds", "healthcheck-timeout", 2..=120, None),
        ("HealthyThresholdCount", "healthcheck-healthy-threshold", 2..=10, Some(threshold)),
        ("UnhealthyThresholdCount", "healthcheck-unhealthy-threshold", 2..=10, Some(threshold)),
    ] {
        fields.extend(
            annotations.number(name, range)?.or(default).map(|value| (field, value.to_string())),
        );
    }
    Ok(HealthCheck { protocol: protocol.to_owned(), port, fields })
}

fn attributes(annotations: &mut Annotations) -> Result<Pairs> {
    let mut all = Pairs::new();
    for (key, name) in [
        ("load_balancing.cross_zone.enabled", "cross-zone-load-balancing-enabled"),
        ("access_logs.s3.enabled", "access-log-enabled"),
    ] {
        all.insert(
            key.into(),
            annotations.one_of(name, &["true", "false"])?.unwrap_or("false").into(),
        );
    }
    let prefix = annotations.take("access-log-s3-bucket-prefix").unwrap_or_default();
    if let Some(bucket) = annotations.take("access-log-s3-bucket-name") {
        all.insert("access_logs.s3.bucket".into(), bucket.into());
        all.insert("access_logs.s3.prefix".into(), prefix.into());
    }
    Ok(all)
}

/// Allowed IPv4 clients; a list of IPv6 ranges alone allows none.
fn source_ranges(service: &Service, spec: &ServiceSpec) -> Result<Vec<IpNet>> {
    let annotation = service.metadata.annotations.as_ref().and_then(|all| all.get(SOURCE_RANGES));
    let texts = spec.load_balancer_source_ranges.clone().filter(|list| !list.is_empty());
    let texts = texts.unwrap_or_else(|| split(annotation.map(String::as_str)));
    let mut ranges = Vec::from_iter(texts.is_empty().then(IpNet::default));
    for text in texts {
        let range: IpNet = text
            .trim()
            .parse()
            .map_err(|_| invalid(format!("source range {text:?} is not a CIDR range")))?;
        ranges.extend(range.addr().is_ipv4().then(|| range.trunc()));
    }
    Ok(ranges)
}

fn split(list: Option<&str>) -> Vec<String> {
    list.unwrap_or_default()
        .split(',')
        .map(str::trim)
        .filter(|one| !one.is_empty())
        .map(str::to_owned)
        .collect()
}

/// Annotations that have not been used yet, without [`PREFIX`].
struct Annotations<'a>(BTreeMap<&'a str, &'a str>);

impl<'a> Annotations<'a> {
    fn of(service: &'a Service) -> Self {
        let all = service.metadata.annotations.iter().flatten();
        Self(
            all.filter_map(|(key, value)| Some((key.strip_prefix(PREFIX)?, value.trim())))
                .collect(),
        )
    }

    fn take(&mut self, name: &str) -> Option<&'a str> {
        self.0.remove(name).filter(|value| !value.is_empty())
    }

    fn one_of(&mut self, name: &str, known: &[&'static str]) -> Result<Option<&'static str>> {
        let Some(value) = self.take(name) else { return Ok(None) };
        let found = known.iter().copied().find(|one| one.eq_ignore_ascii_case(value));
        found.map(Some).ok_or_else(|| unexpected(name, value, &known.join(" or ")))
    }

    fn number(&mut self, name: &str, range: RangeInclusive<i32>) -> Result<Option<i32>> {
        let Some(value) = self.take(name) else { return Ok(None) };
        let number = value.parse().ok().filter(|number| range.contains(number));
        number.map(Some).ok_or_else(|| {
            unexpected(name, value, &format!("{} to {}", range.start(), range.end()))
        })
    }

    fn pairs(&mut self, name: &str) -> Pairs {
        let items = split(self.take(name));
        let pairs = items.iter().map(|item| item.split_once('=').unwrap_or((item, "")));
        pairs.map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned())).collect()
    }
}

fn unexpected(name: &str, value: &str, expected: &str) -> Error {
    invalid(format!("{PREFIX}{name} is {value:?}; expected {expected}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn parse(spec: &Value, annotations: &[(&str, &str)]) -> Result<Spec> {
        let annotations: BTreeMap<_, _> =
            annotations.iter().map(|(key, value)| (format!("{PREFIX}{key}"), value)).collect();
        let service = json!({"metadata": {"annotations": annotations}, "spec": spec});
        Spec::of(&serde_json::from_value(service).unwrap(), true)
    }

    #[test]
    fn ports_become_listeners() {
        let spec = json!({"ports": [{"port": 53, "nodePort": 1}, {"port": 53, "nodePort": 1, "protocol": "UDP"},
            {"port": 443, "nodePort": 2, "name": "https"}, {"port": 80, "nodePort": 3}]});
        let spec =
            parse(&spec, &[("ssl-cert", "arn"), ("ssl-ports", "https"), ("name", "x")]).unwrap();
        let ports: Vec<_> = spec
            .ports
            .iter()
            .map(|one| (one.protocol, one.target_protocol, one.certificate.is_some()))
            .collect();
        assert_eq!(
            ports,
            [("TCP_UDP", "TCP_UDP", false), ("TLS", "TCP", true), ("TCP", "TCP", false)]
        );
        assert_eq!(spec.ignored, [format!("{PREFIX}name")]);
    }

    #[test]
    fn source_ranges_are_never_widened() {
        let ranges = |list: &[&str]| {
            format!(
                "{:?}",
                parse(&json!({"loadBalancerSourceRanges": list}), &[]).unwrap().source_ranges
            )
        };
        assert_eq!(ranges(&[]), "[0.0.0.0/0]");
        assert_eq!(ranges(&[" 10.1.2.3/8", "fd00::/8"]), "[10.0.0.0/8]");
        assert_eq!(ranges(&["fd00::/8"]), "[]");
    }

    #[test]
    fn errors_name_the_unsupported_setting() {
        let restricted = json!({"loadBalancerSourceRanges": ["10.0.0.0/8"]});
        let nlb = ("type", "nlb");
        for (spec, annotation, expected) in [
            (json!({}), ("security-groups", "sg-1"), "security-groups is not supported"),
            (json!({}), ("scheme", "private"), "expected internal or"),
            (json!({}), ("healthcheck-interval", "1"), "expected 5 to 300"),
            (
                restricted,
                ("target-group-attributes", "preserve_client_ip.enabled=false"),
                "enforced",
            ),
            (json!({"ports": [{"port": 1}]}), nlb, "node port"),
            (json!({"ports": [{"port": 1, "nodePort": 1, "protocol": "SCTP"}]}), nlb, "SCTP"),
            (json!({"ipFamilies": ["IPv6"]}), nlb, "IPv4"),
        ] {
            let error = parse(&spec, &[annotation]).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
