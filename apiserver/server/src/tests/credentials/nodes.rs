//! Limits on the credentials of a node: the node authorizer, NodeRestriction, and certificates that end with the Node.

use stdx::csr::Usage;
use stdx::pki::CertSpec;
use stdx::serve::PeerInfo;

use super::*;
use crate::tests::signers::{SIGNING_REQUESTS, signing_request};

const NODE: &str = "system:node:n1";
const DEFAULT: &str = "/api/v1/namespaces/default";

/// Starts a server with the Node `n1`; also returns its uid.
async fn start() -> (Rig, String) {
    let rig = Rig::start().await;
    rig.create(&format!("{DEFAULT}/serviceaccounts"), json!({"metadata": {"name": "default"}}))
        .await;
    let node = rig.create("/api/v1/nodes", json!({"metadata": {"name": "n1"}})).await;
    (rig, api::fields::text(&node, "/metadata/uid").to_owned())
}

fn bound(name: &str, node: &str, volumes: Value) -> Value {
    let mut pod = pod(name);
    pod["spec"]["nodeName"] = node.into();
    pod["spec"]["automountServiceAccountToken"] = false.into();
    pod["spec"]["volumes"] = volumes;
    pod
}

/// Sends a request of `n1` and checks the status code.
async fn expect(rig: &Rig, code: u16, what: &str, body: Option<Value>) {
    let (found, response) = rig.send(NODE, &["system:nodes"], what, body.clone()).await;
    assert_eq!(found, code, "{what} {body:?}: {response}");
}

#[tokio::test]
async fn mirror_pods_refer_to_nothing_and_grant_nothing() {
    let (rig, uid) = start().await;
    let mirror = |name: &str, source: &str, settings: &Value| {
        let mut pod = bound(name, "n1", json!([{"name": "v", source: settings}]));
        pod["metadata"]["annotations"] = json!({"kubernetes.io/config.mirror": "x"});
        pod["metadata"]["ownerReferences"] = json!([{"apiVersion": "v1", "kind": "Node", "name": "n1", "uid": uid, "controller": true}]);
        pod
    };
    let map = json!({"sources": [{"configMap": {"name": "private"}}]});
    for (code, source, settings) in [
        (403, "projected", map.clone()),
        (
            403,
            "projected",
            json!({"sources": [{"clusterTrustBundle": {"name": "b", "path": "b"}}]}),
        ),
        (403, "csi", json!({"driver": "d"})),
        (403, "ephemeral", json!({})),
        (403, "azureFile", json!({"secretName": "s", "shareName": "s"})),
        (201, "emptyDir", json!({})),
    ] {
        expect(&rig, code, &format!("POST {DEFAULT}/pods"), Some(mirror("new", source, &settings)))
            .await;
    }
    rig.create(&format!("{DEFAULT}/pods"), mirror("existing", "projected", &map)).await;
    expect(&rig, 403, &format!("GET {DEFAULT}/configmaps/private"), None).await;
}

#[tokio::test]
async fn a_node_lists_and_deletes_only_its_own_objects() {
    let (rig, _) = start().await;
    rig.create(&format!("{DEFAULT}/pods"), bound("own", "n1", json!([]))).await;
    rig.create(&format!("{DEFAULT}/pods"), bound("other", "n2", json!([]))).await;
    for (code, name) in [(200, "own"), (403, "other")] {
        expect(&rig, code, &format!("GET {DEFAULT}/pods?fieldSelector=metadata.name={name}"), None)
            .await;
    }
    for what in [
        "GET /api/v1/pods",
        "GET /apis/certificates.k8s.io/v1/podcertificaterequests",
        "GET /apis/resource.k8s.io/v1/resourceslices",
        "DELETE /apis/resource.k8s.io/v1/resourceslices",
    ] {
        for (code, selector) in [(403, ""), (403, "spec.nodeName=n2"), (200, "spec.nodeName=n1")] {
            expect(&rig, code, &format!("{what}?fieldSelector={selector}"), None).await;
        }
    }
    let review = json!({"spec": {"user": NODE, "groups": ["system:nodes"],
        "resourceAttributes": {"verb": "list", "resource": "pods", "fieldSelector": {
            "requirements": [{"key": "spec.nodeName", "operator": "In", "values": ["n1"]}]}}}});
    let review = rig.create("/apis/authorization.k8s.io/v1/subjectaccessreviews", review).await;
    assert_eq!(review["status"]["allowed"], true);
}

#[tokio::test]
async fn a_volume_is_readable_only_if_it_names_the_claim() {
    let (rig, _) = start().await;
    for (code, name, owner) in [(200, "own", "own"), (403, "foreign", "another")] {
        let (metadata, size) = (json!({"name": name}), json!({"storage": "1Gi"}));
        let volume = json!({"metadata": metadata, "spec": {"capacity": size,
            "accessModes": ["ReadWriteOnce"], "claimRef": {"namespace": "default", "name": owner},
            "csi": {"driver": "d", "volumeHandle": name,
                "nodeStageSecretRef": {"namespace": "default", "name": name}}}});
        let claim = json!({"metadata": metadata, "spec": {"volumeName": name,
            "accessModes": ["ReadWriteOnce"], "resources": {"requests": size}}});
        rig.create("/api/v1/persistentvolumes", volume).await;
        rig.create(&format!("{DEFAULT}/persistentvolumeclaims"), claim).await;
        rig.create(&format!("{DEFAULT}/secrets"), json!({"metadata": metadata})).await;
        let volumes = json!([{"name": "v", "persistentVolumeClaim": {"claimName": name}}]);
        rig.create(&format!("{DEFAULT}/pods"), bound(name, "n1", volumes)).await;
        expect(&rig, code, &format!("GET /api/v1/persistentvolumes/{name}"), None).await;
        expect(&rig, code, &format!("GET {DEFAULT}/secrets/{name}"), None).await;
    }
}

#[tokio::test]
async fn a_node_gets_only_mounted_or_granted_tokens() {
    let (rig, _) = start().await;
    let projected = |source: Value| json!([{"name": "v", "projected": {"sources": [source]}}]);
    let with = bound("with", "n1", projected(json!({"serviceAccountToken": {"path": "t"}})));
    let with = rig.create(&format!("{DEFAULT}/pods"), with).await;
    let without = bound("without", "n1", projected(json!({"configMap": {"name": "c"}})));
    let without = rig.create(&format!("{DEFAULT}/pods"), without).await;
    rig.allow(NODE, &["request-serviceaccounts-token-audience"], "", &["granted"]).await;
    for (code, pod, audiences) in [
        (201, &with, json!([])),
        (403, &with, json!(["other"])),
        (403, &without, json!([])),
        (403, &without, json!([rig.server.config.issuer])),
        (201, &without, json!(["granted"])),
    ] {
        let request = json!({"spec": {"audiences": audiences, "boundObjectRef": {"apiVersion": "v1",
            "kind": "Pod", "name": pod["metadata"]["name"], "uid": pod["metadata"]["uid"]}}});
        expect(&rig, code, &format!("POST {DEFAULT}/serviceaccounts/default/token"), Some(request))
            .await;
    }
}

#[tokio::test]
async fn a_node_requests_certificates_only_in_its_own_name() {
    let (rig, _) = start().await;
    let recovery = "trireme:node-recovery:n1:uid";
    rig.allow(recovery, &["create"], "certificates.k8s.io", &["certificatesigningrequests"]).await;
    let what = format!("POST {SIGNING_REQUESTS}?dryRun=All");
    for (signer, name, of_node, of_recovery) in [
        ("kube-apiserver-client-kubelet", NODE, 201, 201),
        ("kube-apiserver-client-kubelet", "system:node:n2", 403, 403),
        ("kubelet-serving", "system:node:n2", 403, 403),
        ("kube-apiserver-client", "system:kube-proxy", 201, 403),
    ] {
        let request = Some(signing_request(&format!("kubernetes.io/{signer}"), name));
        expect(&rig, of_node, &what, request.clone()).await;
        assert_eq!(rig.send(recovery, &[], &what, request).await.0, of_recovery, "{signer} {name}");
    }
}

/// Whether a client certificate with a common name and URIs authenticates.
async fn is_accepted(rig: &Rig, name: &str, uris: &[&str]) -> bool {
    let (pem, _) =
        stdx::csr::create(&CertSpec { cn: name.into(), ..CertSpec::default() }).expect("a request");
    let mut request = stdx::csr::Request::parse(&pem).expect("a request");
    request.uris = uris.iter().map(ToString::to_string).collect();
    let pem = request.sign(&rig.authority, &[Usage::ClientAuth], Duration::from_secs(3600));
    let certs = stdx::tls::certificates(pem.expect("signed").as_bytes()).expect("a certificate");
    let peer = PeerInfo { is_secure: true, certs: Arc::new(certs), ..PeerInfo::default() };
    rig.server.state.access.authenticate(&Request::new(()).into_parts().0, &peer).await.is_ok()
}

#[tokio::test]
async fn certificates_for_recovery_and_the_service_proxy_end_with_their_node() {
    let (rig, uid) = start().await;
    let recovery = format!("trireme:node-recovery:n1:{uid}");
    let accepted = || async {
        tokio::join!(
            is_accepted(&rig, &recovery, &[]),
            is_accepted(&rig, "system:kube-proxy", &["trireme://nodes/n1"]),
            is_accepted(&rig, "system:kube-proxy", &[]),
        )
    };
    assert_eq!(accepted().await, (true, true, true));
    rig.admin("DELETE /api/v1/nodes/n1", None).await;
    assert_eq!(accepted().await, (false, false, true));
    rig.create("/api/v1/nodes", json!({"metadata": {"name": "n1"}})).await;
    assert_eq!(accepted().await, (false, true, true));
}
