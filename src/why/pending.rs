//! `trireme why POD`, `why KIND/NAME` and `why -f FILE`: explains why Pods get no node.

use anyhow::{Context, Result, bail, ensure};
use client::Client;
use scheduler::why::{Explainer, Explanation, Report, Status, template_path};
use serde_json::{Value, json};
use std::io::Read;
use std::path::{Path, PathBuf};

use crate::terminal::{self, Output};

/// Number of nodes in the text; JSON has all.
const MAX_NODES: usize = 20;
const MAX_FILE_BYTES: u64 = 16 << 20;
/// API path, name and short name of the kinds.
const KINDS: [(&str, &str, &str); 6] = [
    ("api/v1", "pod", "po"),
    ("apis/apps/v1", "deployment", "deploy"),
    ("apis/apps/v1", "replicaset", "rs"),
    ("apis/apps/v1", "statefulset", "sts"),
    ("apis/apps/v1", "daemonset", "ds"),
    ("apis/batch/v1", "job", "job"),
];

#[derive(Debug, clap::Args)]
#[group(conflicts_with_all = ["from", "to", "protocol"])]
pub(super) struct Subject {
    /// A Pod as NAME or NAMESPACE/NAME, or a workload as KIND/NAME: deployment, job, statefulset, daemonset or replicaset.
    #[arg(value_name = "POD", num_args = 1..=2, required_unless_present_any = ["filename", "from", "to"])]
    object: Vec<String>,
    /// Manifest whose Pods and workloads are tried without creating them; - for standard input.
    #[arg(long, short, value_name = "FILE", conflicts_with = "object")]
    filename: Option<PathBuf>,
    /// KubeSchedulerConfiguration to apply [default: the cluster's ConfigMap].
    #[arg(long, value_name = "FILE")]
    scheduler_config: Option<PathBuf>,
}

impl Subject {
    pub(super) async fn answer(
        &self,
        client: &Client,
        namespace: &str,
        output: Output,
    ) -> Result<()> {
        let configuration = self
            .scheduler_config
            .as_deref()
            .map(crate::scheduler::read_configuration)
            .transpose()?;
        let objects = match &self.filename {
            Some(file) => {
                read_manifest(file, namespace).with_context(|| file.display().to_string())?
            }
            None => vec![read_object(client, &self.object, namespace).await?],
        };
        let explainer = Explainer::new(client.clone(), configuration).await?;
        let mut reports = Vec::new();
        for object in &objects {
            reports.push(match self.filename {
                Some(_) => explainer.planned(object).await?,
                None => explainer.existing(object).await?,
            });
        }
        match output {
            Output::Json => terminal::line(format!("{:#}", json!({"items": reports}))),
            Output::Text => terminal::line(Vec::from_iter(reports.iter().map(text)).join("\n\n")),
        }
        Ok(())
    }
}

async fn read_object(client: &Client, words: &[String], namespace: &str) -> Result<Value> {
    let given = words.join("/");
    let (first, name) = given.split_once('/').unwrap_or(("pod", &given));
    let kind = first.split('.').next().unwrap_or(first).to_lowercase();
    let found =
        KINDS.iter().find(|(_, long, short)| kind == *short || kind.trim_end_matches('s') == *long);
    let ((api, kind, _), namespace) = match found {
        Some(kind) => (kind, namespace),
        None if words.len() == 1 => (&KINDS[0], first),
        None => bail!("{first:?} is none of {}", KINDS.map(|kind| kind.1).join(", ")),
    };
    for name in [namespace, name] {
        ensure!(api::meta::dns1123_subdomain(name).is_empty(), "{name:?} is not a valid name");
    }
    let path = format!("/{api}/namespaces/{namespace}/{kind}s/{name}");
    let object = client.request(http::Method::GET, &path, None).await;
    object.with_context(|| format!("reading the {kind} {name} in the namespace {namespace}"))
}

/// The objects of a manifest that are or create Pods.
fn read_manifest(file: &Path, namespace: &str) -> Result<Vec<Value>> {
    let text = if file.is_file() {
        stdx::file::read_text(file)?
    } else if file == Path::new("-") {
        std::io::read_to_string(std::io::stdin().take(MAX_FILE_BYTES + 1))?
    } else {
        std::io::read_to_string(std::fs::File::open(file)?.take(MAX_FILE_BYTES + 1))?
    };
    ensure!(text.len() as u64 <= MAX_FILE_BYTES, "is larger than {MAX_FILE_BYTES} bytes");
    let mut objects = controllers::manifests::objects(&text).map_err(anyhow::Error::msg)?;
    objects.retain(|object| object["kind"].as_str().and_then(template_path).is_some());
    ensure!(!objects.is_empty(), "has no Pod and no workload");
    for object in &mut objects {
        let metadata = object["metadata"].as_object_mut().context("an object has no metadata")?;
        metadata.retain(|_, value| !value.is_null() && *value != "");
        if let Some(prefix) = metadata.get("generateName").cloned() {
            metadata.entry("name").or_insert(prefix);
        }
        let name = metadata.entry("namespace").or_insert(namespace.into());
        ensure!(
            api::meta::dns1123_label(name.as_str().unwrap_or_default()).is_empty(),
            "{name} is not a valid namespace"
        );
    }
    Ok(objects)
}

fn text(report: &Report) -> String {
    let mut lines = Vec::new();
    if report.kind != "Pod" || report.pods.is_empty() {
        lines.push(format!("{} {}/{}", report.kind, report.namespace, report.name));
    }
    lines.extend(report.notes.iter().map(|note| format!("  {note}")));
    for finding in &report.findings {
        lines.push(format!("  {}", finding.message));
        lines
            .extend(finding.fix.iter().map(|fix| format!("Smallest change: {}.", fix.description)));
    }
    let mut shown = Vec::new();
    for pod in &report.pods {
        let details = details(pod);
        let same = if details == shown && !shown.is_empty() { ", likewise" } else { "" };
        lines.push(format!("Pod {}/{} {}{same}.", report.namespace, pod.name, summary(pod)));
        if same.is_empty() {
            lines.extend(details.clone());
        }
        shown = details;
    }
    lines.join("\n")
}

fn summary(pod: &Explanation) -> String {
    let (node, total) = (pod.node.as_deref().unwrap_or_default(), pod.nodes.len());
    let fitting = pod.nodes.iter().filter(|node| node.findings.is_empty()).count();
    match pod.status {
        Status::Bound => format!("is bound to {node}"),
        Status::Fits => format!("fits on {fitting} of {total} nodes, best on {node}"),
        Status::Blocked => "is blocked".into(),
        Status::Unschedulable => format!("fits on 0 of {total} nodes"),
    }
}

fn details(pod: &Explanation) -> Vec<String> {
    let mut lines: Vec<String> =
        pod.findings.iter().map(|one| format!("  {}", one.message)).collect();
    let nodes = Vec::from_iter(
        pod.nodes.iter().filter(|node| pod.status != Status::Blocked || !node.findings.is_empty()),
    );
    let width = nodes.iter().take(MAX_NODES).map(|node| node.name.len()).max().unwrap_or(0);
    for node in nodes.iter().take(MAX_NODES) {
        let mut name = node.name.as_str();
        if node.findings.is_empty() {
            let parts = Vec::from_iter(
                node.scores.iter().map(|(plugin, score)| format!("{plugin} {score}")),
            );
            lines.push(format!(
                "  {name:width$}  scores {}: {}",
                node.scores.values().sum::<i64>(),
                parts.join(", ")
            ));
        }
        for finding in &node.findings {
            lines.push(format!("  {:width$}  {}", std::mem::take(&mut name), finding.message));
        }
    }
    if nodes.len() > MAX_NODES {
        lines.push(format!("  … and {} more nodes: see -o json", nodes.len() - MAX_NODES));
    }
    lines.extend(pod.notes.clone());
    lines.extend(pod.suggestion.iter().map(|one| match one.verified {
        true => format!("Smallest change: {}. Then it fits on {}.", one.fix.description, one.node),
        false => format!("Next step: {}.", one.fix.description),
    }));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_is_read_as_kubectl_reads_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "apiVersion: v1\nkind: Pod\nmetadata: {generateName: a-, namespace: }\n\
            spec: {hostPID: no, volumes: [secret: {defaultMode: 0644}]}\n---\n";
        std::fs::write(&file, text).unwrap();
        let pod = &read_manifest(file.path(), "shop").unwrap()[0];
        assert_eq!(
            pod["metadata"],
            json!({"generateName": "a-", "name": "a-", "namespace": "shop"})
        );
        assert_eq!(
            pod["spec"],
            json!({"hostPID": false, "volumes": [{"secret": {"defaultMode": 0o644}}]})
        );
    }
}
