//! Pod Security admission: enforces the Pod Security Standard that a namespace's labels select.
//!
//! *Modes*: `enforce` rejects Pods; `warn` returns warnings, also for Pod templates of workloads; `audit` is for the
//! audit log. *Levels*: `privileged` allows everything, `baseline` prevents known privilege escalations, `restricted`
//! follows hardening guides.
//!
//! A label can pin the checks to those of an earlier version. Namespaces without labels get the defaults of the
//! [configuration].

mod baseline;
pub(super) mod configuration;
mod policy;
mod restricted;
mod violation;

use api::status::Status;
use async_trait::async_trait;
use serde_json::Value;

use self::configuration::Config;
use self::policy::{Level, Policy};
use self::violation::Violation;
use super::{Operation, Plugin, Review};
use crate::audit;
use crate::fields;
use crate::request_info::Subresource;

/// Kinds with a Pod template, and its path.
const TEMPLATES: [(&str, &str, &str); 8] = [
    ("", "podtemplates", "/template"),
    ("", "replicationcontrollers", "/spec/template"),
    ("apps", "daemonsets", "/spec/template"),
    ("apps", "deployments", "/spec/template"),
    ("apps", "replicasets", "/spec/template"),
    ("apps", "statefulsets", "/spec/template"),
    ("batch", "cronjobs", "/spec/jobTemplate/spec/template"),
    ("batch", "jobs", "/spec/template"),
];

pub(super) struct PodSecurity(pub Config);

fn template(review: &Review<'_>) -> Option<&'static str> {
    let row = TEMPLATES.iter().find(|(group, plural, _)| review.is(group, plural));
    row.map(|(_, _, path)| *path)
}

#[async_trait]
impl Plugin for PodSecurity {
    fn handles(&self, review: &Review<'_>) -> bool {
        let pod = review.is_resource("", "pods")
            && matches!(review.subresource(), Subresource::None | Subresource::EphemeralContainers);
        review.operation != Operation::Delete
            && (pod || review.is("", "namespaces") || template(review).is_some())
    }

    async fn validate(&self, review: &Review<'_>, object: Option<&Value>) -> Result<(), Status> {
        let Some(object) = object else { return Ok(()) };
        if review.is("", "namespaces") {
            return namespace(&self.0, review, object).await;
        }
        let template = template(review);
        let Some(pod) = object.pointer(template.unwrap_or_default()) else { return Ok(()) };
        let (config, name) = (&self.0, review.namespace());
        if let Some(reason) = config.exemptions.reason(name, &review.user.name, pod) {
            audit::annotate("pod-security.kubernetes.io/exempt", reason);
            return Ok(());
        }
        if template.is_none() && review.old.is_some_and(|old| images(old) == images(pod)) {
            return Ok(());
        }
        let found = review.lister.object("", "namespaces", "", name).await?;
        let policies =
            found.map_or(config.defaults, |found| config.defaults.in_namespace(&found).0);
        annotate(&policies.audit, pod);
        if template.is_none() {
            enforce(review, &policies.enforce, pod)?;
        }
        warn(review, &policies.warn, pod);
        Ok(())
    }
}

fn enforce(review: &Review<'_>, policy: &Policy, pod: &Value) -> Result<(), Status> {
    if audit::is_at(audit::policy::Level::Metadata) {
        audit::annotate("pod-security.kubernetes.io/enforce-policy", policy.to_string());
    }
    let found = violations(policy, pod);
    if found.is_empty() {
        return Ok(());
    }
    let why = format!("violates PodSecurity {:?}: {}", policy.to_string(), details(&found));
    Err(review.forbidden(Some(pod), &why))
}

/// Images of a Pod. An update is checked only if it changes or adds one.
fn images(pod: &Value) -> Vec<&str> {
    let containers = violation::containers(fields::get(pod, "spec"));
    containers.map(|container| fields::text(container, "/image")).collect()
}

/// Adds violations of the audited level to the audit event.
fn annotate(policy: &Policy, pod: &Value) {
    if !audit::is_at(audit::policy::Level::Metadata) {
        return;
    }
    let found = violations(policy, pod);
    if !found.is_empty() {
        let policy = policy.to_string();
        let text = format!("would violate PodSecurity {policy:?}: {}", details(&found));
        audit::annotate("pod-security.kubernetes.io/audit-violations", text);
    }
}

fn warn(review: &Review<'_>, policy: &Policy, pod: &Value) {
    let found = violations(policy, pod);
    if !found.is_empty() {
        let policy = policy.to_string();
        review.warn(format!("would violate PodSecurity {policy:?}: {}", details(&found)));
    }
}

/// Violations of a Pod or Pod template.
fn violations(policy: &Policy, pod: &Value) -> Vec<Violation> {
    let (spec, annotations) = (fields::get(pod, "spec"), fields::get(pod, "/metadata/annotations"));
    match policy.level {
        Level::Privileged => Vec::new(),
        Level::Baseline => baseline::check(spec, annotations, policy),
        Level::Restricted => {
            let mut found = baseline::check(spec, annotations, policy);
            found.extend(restricted::check(spec, policy.version));
            found
        }
    }
}

fn details(found: &[Violation]) -> String {
    let texts: Vec<String> =
        found.iter().map(|one| format!("{} ({})", one.reason, one.detail)).collect();
    texts.join(", ")
}

/// Validates a namespace's labels, and warns about existing Pods that violate a stricter level.
async fn namespace(config: &Config, review: &Review<'_>, namespace: &Value) -> Result<(), Status> {
    let name = fields::text(namespace, "/metadata/name");
    let Config { defaults, exemptions } = config;
    let (policies, errors) = defaults.in_namespace(namespace);
    let (before, old_errors) = review.old.map(|old| defaults.in_namespace(old)).unzip();
    if !errors.is_empty() && old_errors.as_ref() != Some(&errors) {
        return Err(Status::invalid("", "Namespace", name, errors));
    }
    let after = policies.enforce;
    let is_no_stricter = |before: Policy| {
        after.level == Level::Privileged
            || (after.version == before.version && after.level <= before.level)
    };
    if before.is_some_and(|before| is_no_stricter(before.enforce)) {
        return Ok(());
    }
    if exemptions.has_namespace(name) {
        let ignored = policies.labelled(namespace);
        if !ignored.is_empty() && policies != *defaults {
            review.warn(format!(
                "namespace {name:?} is exempt from Pod Security, and the policy ({ignored}) will be ignored"
            ));
        }
        return Ok(());
    }
    if before.is_none() {
        return Ok(());
    }
    let pods = review.lister.all("", "pods", name).await?;
    let mut groups: Vec<(String, String, usize)> = Vec::new();
    for pod in &pods {
        let found = violations(&after, pod);
        if found.is_empty() || exemptions.has_runtime_class(pod) {
            continue;
        }
        let reasons: Vec<&str> = found.iter().map(|one| one.reason.as_str()).collect();
        let reasons = reasons.join(", ");
        match groups.iter_mut().find(|(_, known, _)| *known == reasons) {
            Some((_, _, others)) => *others += 1,
            None => groups.push((fields::text(pod, "/metadata/name").to_owned(), reasons, 0)),
        }
    }
    if groups.is_empty() {
        return Ok(());
    }
    review.warn(format!(
        "existing pods in namespace {name:?} violate the new PodSecurity enforce level {:?}",
        after.to_string()
    ));
    for (pod, reasons, others) in groups {
        let more = match others {
            0 => String::new(),
            1 => " (and 1 other pod)".to_owned(),
            n => format!(" (and {n} other pods)"),
        };
        review.warn(format!("{pod}{more}: {reasons}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn text(level: Level, spec: Value) -> String {
        let policy = Policy { level, version: policy::LATEST };
        details(&violations(&policy, &json!({"spec": spec})))
    }

    #[test]
    fn baseline_reports_privileged_settings() {
        let spec = json!({"hostNetwork": true, "hostPID": true, "volumes": [
            {"name": "a", "hostPath": {"path": "/a"}}], "containers": [
            {"name": "c", "ports": [{"hostPort": 80}, {"hostPort": 81}]},
            {"name": "d", "ports": [{"hostPort": 82}],
             "securityContext": {"privileged": true, "capabilities": {"add": ["NET_RAW", "CHOWN"]}}}]});
        assert_eq!(
            text(Level::Baseline, spec),
            "non-default capabilities (container \"d\" must not include \"NET_RAW\" in \
             securityContext.capabilities.add), host namespaces (hostNetwork=true, hostPID=true), \
             hostPath volumes (volume \"a\"), hostPort (containers \"c\", \"d\" use hostPorts 80, 81, \
             82), privileged (container \"d\" must not set securityContext.privileged=true)"
        );
        assert_eq!(text(Level::Privileged, json!({"hostPID": true})), "");
    }

    #[test]
    fn checks_begin_and_end_with_their_versions() {
        let pod = json!({"spec": {"hostUsers": false,
            "securityContext": {"runAsUser": 0, "seLinuxOptions": {"type": "container_engine_t"},
                "sysctls": [{"name": "net.ipv4.tcp_notsent_lowat"}]},
            "containers": [{"name": "c", "livenessProbe": {"tcpSocket": {"host": "h"}},
                "securityContext": {"procMount": "Unmasked", "capabilities": {"add": ["NET_RAW"]}}}]}});
        for (level, reason, versions) in [
            (Level::Baseline, "probe or lifecycle host", 34..40),
            (Level::Baseline, "procMount", 0..35),
            (Level::Baseline, "seLinuxOptions", 0..31),
            (Level::Baseline, "forbidden sysctls", 0..37),
            (Level::Restricted, "procMount", 0..40),
            (Level::Restricted, "allowPrivilegeEscalation != false", 8..40),
            (Level::Restricted, "non-default capabilities", 0..22),
            (Level::Restricted, "unrestricted capabilities", 22..40),
            (Level::Restricted, "runAsUser=0", 23..35),
            (Level::Restricted, "seccompProfile", 19..40),
        ] {
            for version in 0..40 {
                let policy = Policy { level, version };
                let found =
                    violations(&policy, &pod).iter().filter(|one| one.reason == reason).count();
                assert_eq!(found, usize::from(versions.contains(&version)), "{policy}: {reason}");
            }
        }
    }

    #[test]
    fn restricted_requires_hardening() {
        let spec = json!({"containers": [{"name": "x"}]});
        assert_eq!(
            text(Level::Restricted, spec),
            "allowPrivilegeEscalation != false (container \"x\" must set \
             securityContext.allowPrivilegeEscalation=false), unrestricted capabilities (container \
             \"x\" must set securityContext.capabilities.drop=[\"ALL\"]), runAsNonRoot != true (pod or \
             container \"x\" must set securityContext.runAsNonRoot=true), seccompProfile (pod or \
             container \"x\" must set securityContext.seccompProfile.type to \"RuntimeDefault\" or \
             \"Localhost\")"
        );
        let hardened = json!({"securityContext": {"runAsNonRoot": true, "seccompProfile":
            {"type": "RuntimeDefault"}}, "containers": [{"name": "x", "securityContext":
            {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}}}]});
        assert_eq!(text(Level::Restricted, hardened), "");
    }
}
