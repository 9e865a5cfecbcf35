//! Health checks `/healthz`, `/livez` and `/readyz`, also under the paths of single checks.
//!
//! Checks have upstream's names, because clients query and exclude them by name; each maps to a [`Condition`] of this
//! server.

use http::Response;
use std::sync::atomic::Ordering;
use stdx::serve::Body;

use super::{Request, text, unknown_path};
use crate::state::ServerState;

/// Condition that a check tests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Condition {
    /// Always true.
    Running,
    /// The store responds.
    Store,
    /// The store responds, and this master's copy isn't damaged. Not for `livez`: a restart repairs nothing.
    IntactStore,
    /// The plugins for encryption at rest are healthy.
    Encryption,
    /// The RBAC caches are filled.
    Synced,
    /// The bootstrap objects are written.
    Bootstrapped,
    /// The server is not shutting down.
    NotShuttingDown,
}

/// Name, condition, and whether the check is part of `livez` and of `readyz`.
struct Check(&'static str, Condition, bool, bool);

/// Check that is not part of `livez`, and only exists if there can be KMS plugins.
const KMS: &str = "kms-providers";
const HOOK_PREFIX: &str = "poststarthook/";

/// All checks in upstream's order; `+` stands for the prefix `poststarthook/`.
const CHECKS: [Check; 37] = [
    Check("ping", Condition::Running, true, true),
    Check("log", Condition::Running, true, true),
    Check("loopback-serving-certificate", Condition::Running, true, false),
    Check("etcd", Condition::Store, true, true),
    Check("etcd-readiness", Condition::IntactStore, false, true),
    Check(KMS, Condition::Encryption, true, true),
    Check("informer-sync", Condition::Synced, false, true),
    Check("+start-apiserver-admission-initializer", Condition::Running, true, true),
    Check("+generic-apiserver-start-informers", Condition::Running, true, true),
    Check("+priority-and-fairness-config-consumer", Condition::Running, true, true),
    Check("+priority-and-fairness-filter", Condition::Running, true, true),
    Check("+storage-object-count-tracker-hook", Condition::Running, true, true),
    Check("+start-apiextensions-informers", Condition::Running, true, true),
    Check("+start-apiextensions-controllers", Condition::Running, true, true),
    Check("+crd-informer-synced", Condition::Running, true, true),
    Check("+start-system-namespaces-controller", Condition::Bootstrapped, true, true),
    Check("+peer-endpoint-reconciler-controller", Condition::Running, true, true),
    Check("+start-cluster-authentication-info-controller", Condition::Bootstrapped, true, true),
    Check("+start-kube-apiserver-identity-lease-controller", Condition::Running, true, true),
    Check("+start-kube-apiserver-identity-lease-garbage-collector", Condition::Running, true, true),
    Check("+storage-readiness", Condition::Running, true, true),
    Check("+start-legacy-token-tracking-controller", Condition::Running, true, true),
    Check("+start-service-ip-repair-controllers", Condition::Running, true, true),
    Check("+rbac/bootstrap-roles", Condition::Bootstrapped, true, true),
    Check("+scheduling/bootstrap-system-priority-classes", Condition::Bootstrapped, true, true),
    Check("+priority-and-fairness-config-producer", Condition::Bootstrapped, true, true),
    Check("+bootstrap-controller", Condition::Running, true, true),
    Check("+start-kubernetes-service-cidr-controller", Condition::Bootstrapped, true, true),
    Check("+start-kube-aggregator-informers", Condition::Running, true, true),
    Check("+apiservice-status-local-available-controller", Condition::Running, true, true),
    Check("+apiservice-status-remote-available-controller", Condition::Running, true, true),
    Check("+apiservice-registration-controller", Condition::Running, true, true),
    Check("+apiservice-discovery-controller", Condition::Running, true, true),
    Check("+kube-apiserver-autoregistration", Condition::Running, true, true),
    Check("autoregister-completion", Condition::Bootstrapped, true, true),
    Check("+apiservice-openapi-controller", Condition::Running, true, true),
    Check("+apiservice-openapiv3-controller", Condition::Running, true, true),
];
/// Last check of `readyz`.
const SHUTDOWN: Check = Check("shutdown", Condition::NotShuttingDown, false, true);

fn name(check: &Check) -> String {
    check
        .0
        .strip_prefix('+')
        .map_or_else(|| check.0.to_owned(), |name| format!("{HOOK_PREFIX}{name}"))
}

/// Checks of `livez`, `readyz` or `healthz`.
fn checks(server: &ServerState, path: &str) -> impl Iterator<Item = &'static Check> {
    let ready = path == "readyz";
    let has_kms = path != "livez" && server.encryption.has_check();
    let all = CHECKS.iter().chain(std::iter::once(&SHUTDOWN));
    all.filter(move |check| (check.0 != KMS || has_kms) && if ready { check.3 } else { check.2 })
}

/// Serves health paths; `None` for others.
pub(super) async fn serve(request: &Request, parts: &[&str]) -> Option<Response<Body>> {
    let (path, single) = match parts {
        [path @ ("healthz" | "livez" | "readyz"), rest @ ..] => (*path, rest.join("/")),
        _ => return None,
    };
    let server = &request.server;
    if !single.is_empty() {
        let Some(check) = checks(server, path).find(|check| name(check) == single) else {
            return Some(unknown_path());
        };
        return Some(match examine(server, check.1).await {
            Ok(()) => text(200, "ok"),
            Err(why) => text(500, format!("internal server error: {why}\n")),
        });
    }
    let excluded: Vec<&str> = request.info.query.all("exclude").collect();
    let mut unknown = excluded.clone();
    let mut lines = String::new();
    let mut failed = Vec::new();
    for check in checks(server, path) {
        let name = name(check);
        unknown.retain(|one| *one != name);
        let line = if excluded.contains(&name.as_str()) {
            format!("[+]{name} excluded: ok\n")
        } else {
            match examine(server, check.1).await {
                Ok(()) => format!("[+]{name} ok\n"),
                Err(_) => {
                    failed.push(name.clone());
                    format!("[-]{name} failed: reason withheld\n")
                }
            }
        };
        lines.push_str(&line);
    }
    if !unknown.is_empty() {
        let unknown: Vec<String> = unknown.iter().map(|name| format!("{name:?}")).collect();
        let unknown = unknown.join(",");
        lines.push_str(&format!(
            "warn: some health checks cannot be excluded: no matches for {unknown}\n"
        ));
    }
    if !failed.is_empty() {
        return Some(text(500, format!("{lines}{path} check failed\n")));
    }
    let verbose = request.info.query.get("verbose").is_some();
    Some(text(200, if verbose { format!("{lines}{path} check passed\n") } else { "ok".to_owned() }))
}

/// Runs all checks for `/metrics/slis`.
pub(super) async fn as_metrics(server: &ServerState) -> String {
    let mut running = Vec::new();
    for path in ["healthz", "livez", "readyz"] {
        for check in checks(server, path) {
            running
                .push(async move { (name(check), path, examine(server, check.1).await.is_ok()) });
        }
    }
    let results = futures::future::join_all(running).await;
    let results: Vec<_> =
        results.iter().map(|(name, path, passes)| (name.as_str(), *path, *passes)).collect();
    client::metrics::health_checks(&results)
}

async fn examine(server: &ServerState, condition: Condition) -> Result<(), String> {
    let holds = match condition {
        Condition::Running => true,
        Condition::Store | Condition::IntactStore => {
            if condition == Condition::IntactStore
                && let Some(damage) = server.storage.damage()
            {
                return Err(damage);
            }
            let limit = std::time::Duration::from_secs(2);
            match tokio::time::timeout(limit, server.storage.barrier()).await {
                Ok(Ok(_)) => true,
                Ok(Err(error)) => return Err(error.to_string()),
                Err(_) => return Err("timeout waiting for the store".to_owned()),
            }
        }
        Condition::Encryption => return server.encryption.check().await,
        Condition::Synced => server.access.rbac.ready(),
        Condition::Bootstrapped => server.bootstrapped.load(Ordering::Acquire),
        Condition::NotShuttingDown => !server.withdrawn.is_triggered(),
    };
    if holds { Ok(()) } else { Err("not finished".to_owned()) }
}

/// Paths of all checks.
pub(super) fn paths(server: &ServerState) -> Vec<String> {
    let mut paths = Vec::new();
    for path in ["healthz", "livez", "readyz"] {
        paths.push(format!("/{path}"));
        paths.extend(checks(server, path).map(|check| format!("/{path}/{}", name(check))));
    }
    paths
}
