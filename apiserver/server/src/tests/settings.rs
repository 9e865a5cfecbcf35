//! Settings that change what clients see: admission, disabled resources, lifetimes, and the shutdown delay.

use super::*;
use crate::config::{Admission, RuntimeConfig};

/// Loads an AdmissionConfiguration whose one plugin has a file of its own.
fn admission(plugin: &str, settings: &str) -> Result<Admission, crate::Error> {
    let folder = tempfile::tempdir().expect("a directory");
    let head =
        "apiVersion: pod-security.admission.config.k8s.io/v1\nkind: PodSecurityConfiguration";
    std::fs::write(folder.path().join("plugin.yaml"), format!("{head}\n{settings}"))
        .expect("written");
    let file = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration",
        "plugins": [{"name": plugin, "path": "plugin.yaml"}]});
    let path = folder.path().join("admission.json");
    std::fs::write(&path, file.to_string()).expect("written");
    Admission::load(&path, &[])
}

#[tokio::test]
async fn pod_security_has_cluster_wide_defaults_and_exemptions() {
    let settings = "defaults: {enforce: restricted}\n\
        exemptions: {namespaces: [kube-system], usernames: [trusted], runtimeClasses: [sandbox]}";
    let rig = Rig::with(|config| {
        config.admission = admission("PodSecurity", settings).expect("valid");
        config.disabled_admission_plugins = vec!["ServiceAccount".into(), "RuntimeClass".into()];
    })
    .await;
    let labels = json!({"pod-security.kubernetes.io/enforce": "baseline"});
    rig.create("/api/v1/namespaces", json!({"metadata": {"name": "open", "labels": labels}})).await;
    for (namespace, user, class, expected) in [
        ("default", "admin", "other", 403),
        ("default", "trusted", "other", 201),
        ("default", "admin", "sandbox", 201),
        ("kube-system", "admin", "other", 201),
        ("open", "admin", "other", 201),
    ] {
        let mut pod = pod("p");
        pod["spec"]["runtimeClassName"] = class.into();
        let what = format!("POST /api/v1/namespaces/{namespace}/pods?dryRun=All");
        let (code, response) = rig.send(user, &["system:masters"], &what, Some(pod)).await;
        assert_eq!(code, expected, "{response}");
    }
}

#[test]
fn admission_settings_that_would_be_dropped_are_refused() {
    for (plugin, settings, why) in [
        ("PodSecurty", "", "is unknown"),
        ("PodSecurity", "defaults: {enforced: baseline}", "unknown field \"defaults.enforced\""),
        ("PodSecurity", "defaults: {enforce: strict}", "defaults.enforce: Invalid value"),
        ("PodSecurity", "exemptions: {runtimeClasses: ['']}", "exemptions.runtimeClasses[0]"),
        (
            "ResourceQuota",
            "limitedResources: [{resource: pods}]",
            "limitedResources is not supported",
        ),
    ] {
        let error = admission(plugin, settings).expect_err(settings).to_string();
        assert!(error.contains(why), "{error}");
    }
    let select =
        |on: &str, off: &str| Admission::check_selection(&[on.to_owned()], &[off.to_owned()]);
    assert_eq!(select("CertificateSigning", "AlwaysPullImages"), Ok(()));
    for (on, off) in
        [("", "NoSuchPlugin"), ("AlwaysPullImages", ""), ("PodSecurity", "PodSecurity")]
    {
        assert!(select(on, off).is_err(), "{on} {off}");
    }
}

#[tokio::test]
async fn disabled_resources_are_missing_from_discovery() {
    assert!(RuntimeConfig::parse(&["batch/v1/cronjob=false".to_owned()]).is_err());
    let settings = ["api/all=false", "api/v1", "batch/v1/jobs=true", "autoscaling/v1=true"];
    let parsed = RuntimeConfig::parse(&settings.map(str::to_owned)).expect("valid");
    let rig = Rig::with(|config| config.runtime_config = parsed).await;
    let aggregated = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
    for (what, accept, present, absent) in [
        ("GET /apis", "*/*", "batch", "apps"),
        ("GET /apis", aggregated, "jobs", "cronjobs"),
        ("GET /apis/autoscaling", "*/*", "v1", "v2"),
        ("GET /apis/batch/v1", "*/*", "jobs/status", "cronjobs"),
        ("GET /apis/apps/v1", "*/*", "NotFound", "deployments"),
        ("GET /api/v1", "*/*", "pods", "NotFound"),
    ] {
        let text = rig.send_with("a", &[], what, None, &[("accept", accept)]).await.1.to_string();
        assert!(text.contains(present) && !text.contains(absent), "{what}: {text}");
    }
}

#[tokio::test]
async fn a_server_is_unready_but_serves_during_its_shutdown_delay() {
    let rig = Rig::with(|config| config.shutdown_delay = Duration::from_secs(3600)).await;
    let key = Bytes::from_static(b"/trireme/apiservers/127.0.0.1");
    let is_registered =
        || async { rig.storage.get_local(&key).await.expect("read").item.is_some() };
    until("the server is an endpoint", is_registered).await;
    tokio::select! {
        () = rig.server.withdraw() => panic!("the delay was not awaited"),
        _ = rig.until("GET /readyz", |code, _| code == 500) => {}
    }
    until("the server is no endpoint", || async { !is_registered().await }).await;
    assert_eq!(rig.admin("GET /livez", None).await.0, 200);
    rig.create("/api/v1/namespaces", json!({"metadata": {"name": "late"}})).await;
}

#[tokio::test]
async fn disabled_resources_are_not_served() {
    let folder = tempfile::tempdir().expect("a directory");
    let parsed = RuntimeConfig::parse(&["batch/v1/cronjobs=false".to_owned()]).expect("valid");
    let server = https::Listening::start(Memory::new(), folder.path(), |config| {
        config.runtime_config = parsed
    })
    .await;
    assert_eq!(server.get("/apis/batch/v1/cronjobs").await.status(), 404);
    assert_eq!(server.get("/apis/batch/v1/jobs").await.status(), 200);
}

#[tokio::test]
async fn events_without_a_lifetime_outlast_all_leases() {
    for (seconds, expected) in [(60, 404), (0, 200)] {
        let rig = Rig::with(|config| config.event_ttl_seconds = seconds).await;
        let events = "/api/v1/namespaces/default/events";
        rig.create(
            events,
            json!({"metadata": {"name": "e"}, "involvedObject": {"namespace": "default"}}),
        )
        .await;
        for lease in 1..rig.storage.lease(1).await.expect("a lease") {
            rig.storage.lease_revoke(lease).await.expect("revoked");
        }
        assert_eq!(rig.admin(&format!("GET {events}/e"), None).await.0, expected);
    }
}

#[tokio::test]
async fn a_watch_without_a_timeout_ends_after_the_configured_time() {
    let rig = Rig::with(|config| config.min_watch_seconds = 1).await;
    let watch = rig.admin("GET /api/v1/pods?watch=1", None);
    let ended = tokio::time::timeout(Duration::from_secs(120), watch).await;
    assert_eq!(ended.expect("the end of the watch").0, 200);
}
