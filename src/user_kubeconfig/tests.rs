//! Tests of merging, and of the choice of masters.

use super::*;

fn load(documents: &[Value]) -> Result<UserContext> {
    let dir = tempfile::tempdir()?;
    let files: Vec<_> =
        (0..documents.len()).map(|index| dir.path().join(index.to_string())).collect();
    for (file, document) in files.iter().zip(documents) {
        std::fs::write(file, format!("\u{feff}{document}\r\n"))?;
    }
    UserContext::load(&files, None)
}

/// A kubeconfig of clusters, given as name and authority; the first is the current one.
fn document(clusters: &[(&str, &str)], user: Value) -> Value {
    let cluster = |(name, ca): &(&str, &str)| json!({"name": name, "cluster": {"server": format!("https://{name}"), "certificate-authority-data": STANDARD.encode(ca)}});
    json!({
        "current-context": "c",
        "contexts": [{"name": "c", "context": {"cluster": clusters[0].0, "user": "u"}}],
        "clusters": Value::from_iter(clusters.iter().map(cluster)),
        "users": [{"name": "u", "user": user}],
    })
}

fn masters(clusters: &[(&str, &str)]) -> Vec<String> {
    let context = load(&[document(clusters, json!({}))]).unwrap();
    context.servers.iter().map(|url| url.host_str().unwrap().to_owned()).collect()
}

#[test]
fn servers_of_other_clusters_are_no_masters() {
    let authority = |name| stdx::pki::Authority::create(name).unwrap().cert_pem().to_owned();
    let [own, other, company] = ["trireme-ca", "trireme-ca", "company"].map(authority);
    assert_eq!(masters(&[("b", &own), ("a", &own), ("c", &other)]), ["b", "a"]);
    assert_eq!(masters(&[("trireme", ""), ("trireme-2", "")]), ["trireme"]);
    assert_eq!(masters(&[("prod", &company), ("prod-2", &company)]), ["prod"]);
    assert_eq!(
        masters(&[("trireme", &company), ("trireme-2", &company), ("a", &company)]),
        ["trireme", "trireme-2"]
    );
}

#[test]
fn the_first_file_with_a_name_wins() {
    let first = json!({"clusters": null, "users": [{"name": "u", "user": {"token": "first"}}]});
    let context = load(&[first, document(&[("a", "")], json!({"token": "second"}))]).unwrap();
    assert_eq!(context.credential.token.as_deref(), Some("first"));
}

#[test]
fn credentials_go_to_no_further_master_without_tls() {
    let mut file = document(&[("a", "")], json!({"token": "secret"}));
    file["clusters"][0]["cluster"]["extensions"] = json!([{"name": "trireme.dev/servers", "extension": {"servers": ["http://b", "https://c"]}}]);
    let servers = load(&[file]).unwrap().servers;
    assert_eq!(Vec::from_iter(servers.iter().map(Url::as_str)), ["https://a/", "https://c/"]);
}

#[test]
fn every_form_of_impersonation_is_noticed() {
    let check = |user| load(&[document(&[("a", "")], user)]).unwrap().check_rights();
    let error = check(json!({"as": "viewer"})).unwrap_err();
    assert!(error.to_string().ends_with("impersonation (as) is not supported"));
    assert!(check(json!({"as-groups": ["viewers"]})).is_err());
    assert!(check(json!({"as": "", "as-user-extra": {}})).is_ok());
}

#[tokio::test]
async fn a_missing_plugin_is_reported_with_its_hint() {
    let exec = json!({"apiVersion": "client.authentication.k8s.io/v1", "command": "./absent", "installHint": "get it"});
    let context = load(&[document(&[("a", "")], json!({"exec": exec}))]).unwrap();
    let error = context.credential(false).await.err().unwrap();
    assert!(format!("{error:#}").ends_with("absent not found\n\nget it"), "{error:#}");
}
