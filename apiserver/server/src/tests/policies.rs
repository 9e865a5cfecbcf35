//! Admission policies with parameters.

use super::*;
use stdx::wait::until;

const POLICIES: &str = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies";
const BINDINGS: &str = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings";

fn policy(name: &str, param_kind: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {
        "paramKind": {"apiVersion": "v1", "kind": param_kind},
        "matchConstraints": {"resourceRules": [{"apiGroups": [""], "apiVersions": ["v1"],
            "operations": ["CREATE"], "resources": ["serviceaccounts"]}]},
        "variables": [{"name": "reserved", "expression": "params.data.reserved"}],
        "validations": [{"expression": "object.metadata.name != variables.reserved"}]}})
}

fn binding(policy: &str) -> Value {
    json!({"metadata": {"name": policy}, "spec": {"policyName": policy, "validationActions": ["Deny"],
        "paramRef": {"name": "names", "namespace": "default", "parameterNotFoundAction": "Allow"}}})
}

#[tokio::test]
async fn a_policy_reads_its_parameters_through_variables() {
    let rig = Rig::start().await;
    rig.create(
        "/api/v1/namespaces/default/configmaps",
        json!({"metadata": {"name": "names"}, "data": {"reserved": "root"}}),
    )
    .await;
    rig.create(POLICIES, policy("p", "ConfigMap")).await;
    rig.create(BINDINGS, binding("p")).await;
    let create = async |name: &str| {
        rig.admin(
            "POST /api/v1/namespaces/default/serviceaccounts?dryRun=All",
            Some(json!({"metadata": {"name": name}})),
        )
        .await
        .0
    };
    until("the name is rejected", || async { create("root").await == 422 }).await;
    assert_eq!(create("web").await, 201);
}

#[tokio::test]
async fn authors_of_policies_and_bindings_must_be_allowed_to_read_the_parameters() {
    let rig = Rig::start().await;
    let role = json!({"metadata": {"name": "author"}, "rules": [
        {"apiGroups": ["admissionregistration.k8s.io"], "resources": ["*"], "verbs": ["create"]},
        {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["get"]}]});
    rig.create("/apis/rbac.authorization.k8s.io/v1/clusterroles", role).await;
    let grant = json!({"metadata": {"name": "author"}, "subjects": [{"kind": "User", "name": "alice"}],
        "roleRef": {"kind": "ClusterRole", "name": "author"}});
    rig.create("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", grant).await;
    rig.create(POLICIES, policy("secrets", "Secret")).await;
    let create = async |path: &str, object| {
        rig.send("alice", &[], &format!("POST {path}"), Some(object)).await
    };
    until("the role takes effect", || async {
        create(POLICIES, policy("maps", "ConfigMap")).await.0 == 201
    })
    .await;
    assert_eq!(create(BINDINGS, binding("maps")).await.0, 201);
    for (path, object, field) in [
        (POLICIES, policy("other", "Secret"), "spec.paramKind"),
        (BINDINGS, binding("secrets"), "spec.paramRef"),
        (BINDINGS, binding("missing"), "spec.paramRef"),
    ] {
        let (_, status) = create(path, object).await;
        assert!(status.to_string().contains(&format!("{field}: Forbidden")), "{status}");
    }
}
