//! Approves certificate requests of nodes if RBAC permits them.
//!
//! Client certificates of node agents are approved as upstream does. In addition a node gets its
//! serving certificate, if all names and addresses in the request are its own, the client
//! certificate of the service proxy, and its [recovery certificate](node_recovery).

use super::{
    condition, has_alternative_names, is_issued, node_recovery, serving_names, signers,
    with_condition,
};
use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key},
    error::{Context, Error},
    watch::Watch,
};
use api::node_certificates::SERVICE_PROXY;
use http::Method;
use ipnet::IpNet;
use k8s_openapi::api::{
    certificates::v1::CertificateSigningRequest,
    core::v1::{ConfigMap, Node},
    discovery::v1::EndpointSlice,
    networking::v1::ServiceCIDR,
};
use serde_json::{Value, json};
use std::{net::IpAddr, sync::Arc, time::Duration};
use stdx::csr::Request;

/// Shortest interval at which a request is checked that may be approved later.
const MIN_RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// Longest such interval.
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(30);

pub(crate) const DEF: Controller = Controller {
    name: "certificatesigningrequest-approving-controller",
    component: "certificatesigningrequest-approving-controller",
    account: Some("certificate-controller"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.primary::<CertificateSigningRequest>();
    // A node with a new address may request its certificate before it, or the previous owner, has reported that.
    watch.changes::<Node>(|ctx, old, new| {
        let is_same = |old: &Node| {
            new.is_some_and(|new| {
                addresses(old) == addresses(new) && is_ready(old) == is_ready(new)
            })
        };
        if old.is_none_or(is_same) { Vec::new() } else { pending(ctx) }
    });
    watch.reads::<EndpointSlice>();
    watch.reads::<ServiceCIDR>();
    // A former master may join as a node before its names are released.
    watch.maps::<ConfigMap>(|ctx, map| {
        if Key::of(map) != Key::new(serving_names::NAMESPACE, serving_names::NAME) {
            return Vec::new();
        }
        pending(ctx)
    });
}

fn pending(ctx: &Ctx) -> Vec<Key> {
    let all = ctx.cache::<CertificateSigningRequest>().list();
    all.iter().filter(|one| !is_issued(one)).map(|one| Key::of(&**one)).collect()
}

/// Subresource that the requester must be allowed to create, and the message of the approval.
type Right = (&'static str, &'static str);

/// Permissions of which one suffices, the narrowest first.
fn rights(object: &CertificateSigningRequest, request: &Request) -> Vec<Right> {
    let spec = &object.spec;
    let usages = spec.usages.clone().unwrap_or_default();
    if signers::rejection(&spec.signer_name, request, &usages).is_some() {
        return Vec::new();
    }
    let is_own = spec.username.as_deref() == Some(request.common_name.as_str());
    let user = spec.username.as_deref().unwrap_or_default();
    let is_same_node =
        |user: &str, node: Option<&str>| node.is_some() && user.strip_prefix(signers::NODE) == node;
    match spec.signer_name.as_str() {
        signers::KUBELET_CLIENT
            if is_same_node(&request.common_name, node_recovery::node_name(user)) =>
        {
            vec![(
                "recoverednodeclient",
                "Auto approving recovered kubelet client certificate after SubjectAccessReview.",
            )]
        }
        signers::CLIENT if is_same_node(user, node_recovery::requested_for(request)) => vec![(
            node_recovery::SUBRESOURCE,
            "Auto approving node recovery certificate after SubjectAccessReview.",
        )],
        signers::KUBELET_CLIENT => {
            let own = (
                "selfnodeclient",
                "Auto approving self kubelet client certificate after SubjectAccessReview.",
            );
            let any = (
                "nodeclient",
                "Auto approving kubelet client certificate after SubjectAccessReview.",
            );
            if is_own { vec![own, any] } else { vec![any] }
        }
        signers::KUBELET_SERVING if is_own => vec![(
            "selfnodeserver",
            "Auto approving self kubelet serving certificate after SubjectAccessReview.",
        )],
        signers::CLIENT if is_service_proxy(request) => vec![(
            "proxyclient",
            "Auto approving service proxy client certificate after SubjectAccessReview.",
        )],
        _ => Vec::new(),
    }
}

/// Whether a request is for the identity of the service proxy only.
fn is_service_proxy(request: &Request) -> bool {
    request.common_name == SERVICE_PROXY
        && request.organizations.is_empty()
        && !has_alternative_names(request)
}

/// Name of the node if a user is its recovery user, but the Node object was deleted or replaced.
fn revoked(user: &str, node: impl Fn(&str) -> Option<Arc<Node>>) -> Option<&str> {
    let name = node_recovery::node_name(user)?;
    node(name).is_none_or(|node| node_recovery::user(&node) != user).then_some(name)
}

/// Checks a request again later, when its node may have registered or its requester been bound to a role. Older requests
/// are checked less often.
fn retry(ctx: &Ctx, object: &CertificateSigningRequest) -> Action {
    let created = object.metadata.creation_timestamp.as_ref();
    let age =
        created.and_then(|created| Duration::try_from(ctx.now().duration_since(created.0)).ok());
    let interval = age.unwrap_or_default() / 20;
    Action::RequeueAfter(interval.clamp(MIN_RETRY_INTERVAL, MAX_RETRY_INTERVAL))
}

/// Owner of the names and addresses in a request for a serving certificate.
#[derive(Debug, PartialEq, Eq)]
enum Names {
    /// The node of the request.
    Own,
    /// The node has not reported its addresses yet.
    Unknown,
    /// Another machine or service has this name or address.
    Foreign(String),
}

/// Compares the names in a request for a serving certificate with those of all nodes. An address
/// that another ready node or an API server has as well is foreign: clients would mistake the node
/// for it. So is a DNS name other than the node's name, alone or with a domain.
fn owner_of_names(
    request: &Request,
    nodes: &[Arc<Node>],
    api_servers: &[String],
    services: &[IpNet],
) -> Names {
    let name = request.common_name.strip_prefix(signers::NODE).unwrap_or_default();
    let is_it = |node: &&Arc<Node>| node.metadata.name.as_deref() == Some(name);
    let Some(node) = nodes.iter().find(is_it).filter(|node| !addresses(node).is_empty()) else {
        return Names::Unknown;
    };
    let others = nodes.iter().filter(|node| !is_it(node) && is_ready(node));
    let taken: Vec<&str> = others
        .flat_map(|node| addresses(node))
        .chain(
            nodes
                .iter()
                .filter(|node| !is_it(node))
                .filter_map(|node| node.metadata.name.as_deref()),
        )
        .chain(api_servers.iter().map(|one| &**one))
        .collect();
    let own = addresses(node);
    let is_derived = |host: &str| {
        host.strip_prefix(name).is_some_and(|domain| domain.is_empty() || domain.starts_with('.'))
    };
    if let Some(other) = request.dns_names.iter().find(|host| !is_derived(host)) {
        return Names::Foreign(other.clone());
    }
    let ips = request.ips.iter().map(ToString::to_string);
    let foreign = request.dns_names.iter().cloned().chain(ips).find(|wanted| {
        let is_own = wanted == name || own.contains(&wanted.as_str());
        !is_own
            || is_reserved(wanted, services)
            || taken.iter().any(|one| serving_names::covers(one, wanted))
    });
    foreign.map_or(Names::Own, Names::Foreign)
}

/// Whether clients expect a Service, the API server or their own machine under a name or address. A
/// node reports its own addresses, so a report is no proof of ownership.
fn is_reserved(name: &str, services: &[IpNet]) -> bool {
    if let Ok(ip) = name.parse::<IpAddr>() {
        // Go takes an IPv4-mapped address for the IPv4 address.
        return ip.to_canonical() != ip
            || ip.is_loopback()
            || ip.is_unspecified()
            || services.iter().any(|range| range.contains(&ip));
    }
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    let mut labels = name.split('.');
    matches!(labels.next(), Some("localhost" | "kubernetes")) || labels.any(|label| label == "svc")
}

fn addresses(node: &Node) -> Vec<&str> {
    let all = node.status.as_ref().and_then(|status| status.addresses.as_ref());
    all.into_iter().flatten().map(|one| one.address.as_str()).collect()
}

fn is_ready(node: &Node) -> bool {
    let all = node.status.as_ref().and_then(|status| status.conditions.as_ref());
    all.into_iter().flatten().any(|one| one.type_ == "Ready" && one.status == "True")
}

fn api_servers(ctx: &Ctx) -> Vec<String> {
    let slice = ctx.cache::<EndpointSlice>().get("default", "kubernetes");
    let endpoints = slice.and_then(|slice| slice.endpoints.clone()).unwrap_or_default();
    let published = ctx.cache::<ConfigMap>().get(serving_names::NAMESPACE, serving_names::NAME);
    let published = published.map(|map| serving_names::all(&map)).unwrap_or_default();
    endpoints.into_iter().flat_map(|endpoint| endpoint.addresses).chain(published).collect()
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let Some(object) = ctx.cache::<CertificateSigningRequest>().get("", &key.name) else {
        return Ok(Action::AwaitChange);
    };
    let decided = condition(&object, "Approved").or_else(|| condition(&object, "Denied"));
    if is_issued(&object) || decided.is_some() {
        return Ok(Action::AwaitChange);
    }
    let pem = String::from_utf8_lossy(&object.spec.request.0);
    let Ok(request) = Request::parse(&pem) else { return Ok(Action::AwaitChange) };
    let rights = rights(&object, &request);
    if rights.is_empty() {
        return Ok(Action::AwaitChange);
    }
    let user = object.spec.username.as_deref().unwrap_or_default();
    if let Some(node) = revoked(user, |name| ctx.cache::<Node>().get("", name)) {
        let message = format!("Node {node} was deleted, which revoked its recovery certificate.");
        return decide(&ctx, &object, ("Denied", "NodeDeleted", &message)).await;
    }
    if object.spec.signer_name == signers::KUBELET_SERVING {
        let mut services = vec![ctx.config.service_cidr];
        services.extend(ctx.config.secondary_service_cidr);
        for added in ctx.cache::<ServiceCIDR>().list() {
            let ranges = added.spec.iter().flat_map(|spec| spec.cidrs.iter().flatten());
            services.extend(ranges.filter_map(|range| range.parse::<IpNet>().ok()));
        }
        match owner_of_names(&request, &ctx.cache::<Node>().list(), &api_servers(&ctx), &services) {
            Names::Own => {}
            Names::Unknown => return Ok(retry(&ctx, &object)),
            Names::Foreign(name) => {
                let node = &request.common_name;
                tracing::warn!(name, node, "serving certificate not approved: foreign name");
                return Ok(Action::AwaitChange);
            }
        }
    }
    for (subresource, message) in rights {
        if is_allowed(&ctx, &object, subresource).await? {
            return decide(&ctx, &object, ("Approved", "AutoApproved", message)).await;
        }
    }
    Ok(retry(&ctx, &object))
}

/// Approves or denies a request, by the type, reason and message of a condition.
async fn decide(
    ctx: &Ctx,
    object: &CertificateSigningRequest,
    condition: (&str, &str, &str),
) -> Result<Action, Error> {
    let name = object.metadata.name.as_deref().unwrap_or_default();
    let path = format!("/apis/certificates.k8s.io/v1/certificatesigningrequests/{name}/approval");
    let body = json!(with_condition(object, condition, ctx.now()));
    let sent = ctx.client.request(Method::PUT, &path, Some(&body)).await;
    sent.ignore_not_found("approve or deny a certificate")?;
    Ok(Action::AwaitChange)
}

/// Whether the requester may create a subresource of certificate requests.
async fn is_allowed(
    ctx: &Ctx,
    object: &CertificateSigningRequest,
    subresource: &str,
) -> Result<bool, Error> {
    let spec = &object.spec;
    let body = json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview",
        "spec": {"user": spec.username, "uid": spec.uid, "groups": spec.groups,
            "extra": spec.extra, "resourceAttributes": {"group": "certificates.k8s.io",
                "resource": "certificatesigningrequests", "verb": "create",
                "version": "*", "subresource": subresource}}});
    let path = "/apis/authorization.k8s.io/v1/subjectaccessreviews";
    let review = ctx.client.request(Method::POST, path, Some(&body)).await;
    let review: Value = review.context("review the access of a requester")?;
    Ok(review["status"]["allowed"] == json!(true))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::testing::{Api, object};
    use stdx::Shutdown;
    use stdx::pki::CertSpec;

    fn request(signer: &str, user: &str, spec: &CertSpec) -> (CertificateSigningRequest, Request) {
        let (pem, _) = stdx::csr::create(spec).expect("a request");
        let auth = if signer == signers::KUBELET_SERVING { "server auth" } else { "client auth" };
        let mut object: CertificateSigningRequest = object(json!({"spec": {"request": "",
            "signerName": signer, "username": user, "usages": ["digital signature", auth]}}));
        object.spec.request.0 = pem.clone().into_bytes();
        (object, Request::parse(&pem).expect("readable"))
    }

    fn of_node(name: &str, ips: &[[u8; 4]], dns_names: &[&str]) -> CertSpec {
        CertSpec {
            cn: format!("system:node:{name}"),
            organizations: vec!["system:nodes".into()],
            ips: ips.iter().map(|ip| (*ip).into()).collect(),
            dns_names: dns_names.iter().map(|name| (*name).to_owned()).collect(),
            ..CertSpec::default()
        }
    }

    fn names((object, request): &(CertificateSigningRequest, Request)) -> Vec<&'static str> {
        rights(object, request).into_iter().map(|(subresource, _)| subresource).collect()
    }

    #[test]
    fn node_agents_need_a_permission_for_each_kind_of_certificate() {
        let client = of_node("n1", &[], &[]);
        let own = request(signers::KUBELET_CLIENT, "system:node:n1", &client);
        assert_eq!(names(&own), ["selfnodeclient", "nodeclient"]);
        let first = request(signers::KUBELET_CLIENT, "system:bootstrap:abcdef", &client);
        assert_eq!(names(&first), ["nodeclient"]);
        let server = of_node("n1", &[[10, 0, 0, 1]], &["n1"]);
        let own = request(signers::KUBELET_SERVING, "system:node:n1", &server);
        assert_eq!(names(&own), ["selfnodeserver"]);
        let other = request(signers::KUBELET_SERVING, "system:node:n2", &server);
        assert!(names(&other).is_empty());
    }

    #[test]
    fn the_service_proxy_is_the_only_approved_user() {
        let proxy = CertSpec { cn: "system:kube-proxy".into(), ..CertSpec::default() };
        let asked = request(signers::CLIENT, "system:node:n1", &proxy);
        assert_eq!(names(&asked), ["proxyclient"]);
        let more = CertSpec { organizations: vec!["others".into()], ..proxy };
        assert!(names(&request(signers::CLIENT, "system:node:n1", &more)).is_empty());
        let other = CertSpec { cn: "alice".into(), ..CertSpec::default() };
        assert!(names(&request(signers::CLIENT, "system:node:n1", &other)).is_empty());
    }

    #[test]
    fn a_recovery_certificate_is_for_one_node_and_requested_by_that_node() {
        let user = "trireme:node-recovery:n1:uid";
        let organizations = vec![node_recovery::GROUP.into()];
        let recovery = CertSpec { cn: user.into(), organizations, ..CertSpec::default() };
        let rights = |signer, user, spec: &CertSpec| names(&request(signer, user, spec));
        assert_eq!(rights(signers::CLIENT, "system:node:n1", &recovery), ["selfnoderecovery"]);
        assert!(rights(signers::CLIENT, "system:node:n2", &recovery).is_empty());
        assert!(rights(signers::CLIENT, user, &recovery).is_empty());
        let (object, mut more) = request(signers::CLIENT, "system:node:n1", &recovery);
        more.organizations.push("others".into());
        assert!(names(&(object, more)).is_empty());
        let client = |node| rights(signers::KUBELET_CLIENT, user, &of_node(node, &[], &[]));
        assert_eq!(client("n1"), ["recoverednodeclient"]);
        assert_eq!(client("n2"), ["nodeclient"], "a permission that the group lacks");
    }

    #[test]
    fn deleting_or_replacing_a_node_revokes_its_recovery_certificate() {
        let node = |uid| Arc::new(crate::testing::node("n1", json!({"metadata": {"uid": uid}})));
        let user = node_recovery::user(&node("first"));
        assert_eq!(revoked(&user, |_| Some(node("first"))), None);
        assert_eq!(revoked(&user, |_| Some(node("second"))), Some("n1"));
        assert_eq!(revoked(&user, |_| None), Some("n1"));
        assert_eq!(revoked("system:node:n1", |_| None), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_without_permission_is_checked_again() {
        let client = of_node("n1", &[], &[]);
        let (mut object, _) = request(signers::KUBELET_CLIENT, "system:bootstrap:abcdef", &client);
        object.metadata.name = Some("early".into());
        let api = Api::default();
        api.put("/apis/certificates.k8s.io/v1/certificatesigningrequests/early", json!(object));
        api.put("/apis/authorization.k8s.io/v1/subjectaccessreviews", json!({"status": {}}));
        let ctx = api.ctx(&DEF, Config::default(), &Shutdown::new());
        ctx.cache::<CertificateSigningRequest>().synced().await;
        let action = reconcile(ctx, Key::new("", "early")).await.expect("no error");
        assert!(matches!(action, Action::RequeueAfter(_)), "{action:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn no_node_gets_the_names_of_a_master_that_is_down() {
        let api = Api::default();
        let map = json!({"metadata": {"name": "apiserver-names", "namespace": "kube-public"},
            "data": {"member-1": "master-1 api.example.com *.lb.example.com 10.0.0.9"}});
        api.put("/api/v1/namespaces/kube-public/configmaps/apiserver-names", map);
        let ctx = api.ctx(&DEF, Config::default(), &Shutdown::new());
        ctx.cache::<ConfigMap>().synced().await;
        for (name, address, is_own) in [
            ("n1", "n1.example.com", true),
            ("n1", "10.0.0.1", true),
            ("n1", "master-2", false),
            ("n1", "*.example.com", false),
            ("n1", "n1.lb.example.com", false),
            ("n1", "10.0.0.9", false),
            ("n1", "::ffff:10.0.0.9", false),
            ("master-1", "master-1", false),
            ("api", "api.EXAMPLE.com.", false),
        ] {
            let status =
                json!({"status": {"addresses": [{"type": "Hostname", "address": address}]}});
            let nodes = [Arc::new(crate::testing::node(name, status))];
            let spec = match address.parse() {
                Ok(ip) => CertSpec { ips: vec![ip], ..of_node(name, &[], &[]) },
                Err(_) => of_node(name, &[], &[address]),
            };
            let (_, request) = request(signers::KUBELET_SERVING, &spec.cn, &spec);
            let owner =
                owner_of_names(&request, &nodes, &api_servers(&ctx), &[ctx.config.service_cidr]);
            assert_eq!(owner == Names::Own, is_own, "{address}");
        }
    }

    #[test]
    fn a_serving_certificate_contains_only_names_of_its_node() {
        let node = |name: &str, ip: &str, ready: &str| {
            let status = json!({"addresses": [{"type": "InternalIP", "address": ip}],
                "conditions": [{"type": "Ready", "status": ready}]});
            Arc::new(crate::testing::node(name, json!({"status": status})))
        };
        let ask = |ips: &[[u8; 4]], dns_names: &[&str], nodes: &[Arc<Node>]| {
            let spec = of_node("n1", ips, dns_names);
            let (_, request) = request(signers::KUBELET_SERVING, "system:node:n1", &spec);
            let services = "10.96.0.0/16".parse().expect("a range");
            owner_of_names(&request, nodes, &["10.0.0.9".to_owned()], &[services])
        };
        let all = [node("n1", "10.0.0.1", "True"), node("n2", "10.0.0.2", "True")];
        assert_eq!(ask(&[[10, 0, 0, 1]], &["n1"], &all), Names::Own);
        assert_eq!(ask(&[[10, 0, 0, 1]], &["n1"], &[]), Names::Unknown);
        assert_eq!(ask(&[[10, 0, 0, 1]], &["n2"], &all), Names::Foreign("n2".into()));
        assert_eq!(ask(&[[10, 0, 0, 2]], &[], &all), Names::Foreign("10.0.0.2".into()));
        let claims = [node("n1", "10.0.0.9", "True"), node("n2", "10.0.0.9", "False")];
        assert_eq!(ask(&[[10, 0, 0, 9]], &[], &claims), Names::Foreign("10.0.0.9".into()));
        for reserved in ["10.96.0.1", "127.0.0.1"] {
            let ip: std::net::Ipv4Addr = reserved.parse().expect("an address");
            let claims = [node("n1", reserved, "True")];
            assert_eq!(ask(&[ip.octets()], &[], &claims), Names::Foreign(reserved.into()));
        }
        for reserved in ["kubernetes.default.svc", "web.shop.svc.cluster.local", "localhost"] {
            let claims = [node("n1", reserved, "True")];
            assert_eq!(ask(&[], &[reserved], &claims), Names::Foreign(reserved.into()));
        }
        let replaced = [node("n1", "10.0.0.1", "True"), node("old", "10.0.0.1", "Unknown")];
        assert_eq!(ask(&[[10, 0, 0, 1]], &[], &replaced), Names::Own);
        let taken = [node("n1", "10.0.0.1", "True"), node("n2", "10.0.0.1", "True")];
        assert_eq!(ask(&[[10, 0, 0, 1]], &[], &taken), Names::Foreign("10.0.0.1".into()));
    }
}
