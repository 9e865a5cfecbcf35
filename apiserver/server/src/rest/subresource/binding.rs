//! `pods/binding` and `bindings`: assigns a Pod to a node. A Pod that has a node is rejected, so that two schedulers
//! can't bind one Pod twice.

use api::facts::{Gvk, registry};
use api::status::Status;
use serde_json::{Value, json};

use super::done;
use crate::admission::Operation;
use crate::document;
use crate::fields;
use crate::request_info::Subresource;
use crate::rest::attempts::Attempts;
use crate::rest::commit::{self, Committed, With, Write};
use crate::rest::update::check_precondition;
use crate::rest::write_options::{self, WriteOptions};
use crate::rest::{Answer, Call, admission, before, input};
use crate::storage::keys;

const GVK: Gvk<'static> = Gvk { group: "", version: "v1", kind: "Binding" };
/// Node labels that are copied to the Pod.
const TOPOLOGY: [&str; 2] = ["topology.kubernetes.io/zone", "topology.kubernetes.io/region"];

pub(super) async fn binding(call: &Call) -> Result<Answer, Status> {
    let (binding, options) = decode(call)?;
    if fields::text(&binding, "/metadata/name") != call.info.name {
        let text = "name in URL does not match name in Binding object";
        return Err(Status::bad_request(text));
    }
    let labels = topology(call, fields::text(&binding, "/target/name")).await?;
    bind(call, binding, &options, labels).await
}

/// POST `bindings`, with the Pod's name in the body.
pub(crate) async fn bindings(call: &Call) -> Result<Answer, Status> {
    let (mut binding, options) = decode(call)?;
    before::drop_system_metadata(&mut binding);
    let name = fields::text(&binding, "/metadata/name").to_owned();
    check_target(&binding)?;
    if name.is_empty() {
        return Err(Status::bad_request("Name parameter required."));
    }
    let kinds = call.server.kinds.load_full();
    let kind =
        kinds.get("", "v1", "pods").ok_or_else(|| Status::internal("pods are not served"))?;
    let mut info = call.info.clone();
    info.resource = "pods".to_owned();
    info.subresource = Subresource::Binding;
    info.name = name;
    let pod = call.derived(kind, info);
    bind(&pod, binding, &options, Vec::new()).await
}

pub(super) fn decode(call: &Call) -> Result<(Value, WriteOptions), Status> {
    input::encoding(call)?;
    let options = WriteOptions::parse(&call.info.query, write_options::Write::Create)?;
    let ty = registry().kind(GVK.group, GVK.version, GVK.kind);
    let ty = ty.ok_or_else(|| Status::internal("no type for Binding"))?;
    let mut binding = input::decode(call, ty, GVK, options.strictness)?;
    crate::audit::request(&binding);
    fields::set(&mut binding, "/apiVersion", GVK.api_version());
    fields::set(&mut binding, "/kind", GVK.kind);
    input::check_namespace(call, &mut binding)?;
    Ok((binding, options))
}

async fn bind(
    call: &Call,
    mut binding: Value,
    options: &WriteOptions,
    labels: Vec<(String, Value)>,
) -> Result<Answer, Status> {
    admit(call, &mut binding, options).await?;
    let ctx = call.ctx(options.dry_run);
    let key = call.key(call.namespace(), &call.info.name);
    let mut attempts = Attempts::of(call);
    while attempts.next().await {
        let item = call.read(&key, attempts.is_retry()).await?;
        let item = item.ok_or_else(|| call.not_found())?;
        let (old, entries) = call.decode_unmanaged(&item)?;
        let mut new = assign(call, &binding, &old, &labels, options)?;
        let write = Write {
            key: key.clone(),
            new: Some(&mut new),
            entries,
            old: Some((&item, &old)),
            with: With::Nothing,
        };
        match commit::commit(call, &ctx, write).await? {
            Committed::Stored { .. } | Committed::Skipped => return Ok(done()),
            Committed::Moved | Committed::Busy => {}
        }
    }
    Err(crate::rest::update::conflict(call))
}

pub(super) async fn admit(
    call: &Call,
    binding: &mut Value,
    options: &WriteOptions,
) -> Result<(), Status> {
    admission::mutate(call, Operation::Create, Some(binding), None, options.dry_run).await?;
    admission::validate(call, Operation::Create, Some(binding), None, options.dry_run).await?;
    check_target(binding)
}

/// Returns the Pod as an admitted binding leaves it.
pub(super) fn assign(
    call: &Call,
    binding: &Value,
    old: &Value,
    labels: &[(String, Value)],
    options: &WriteOptions,
) -> Result<Value, Status> {
    for field in ["uid", "resourceVersion"] {
        check_precondition(call, binding, old, field, options.dry_run)?;
    }
    check_pod(old)?;
    let mut new = bound(old, binding, labels);
    before::canonical(&call.kind, &mut new)?;
    Ok(new)
}

/// Checks that the target is a node.
fn check_target(binding: &Value) -> Result<(), Status> {
    let mut problems = Vec::new();
    let kind = fields::text(binding, "/target/kind");
    if !matches!(kind, "" | "Node") {
        let known = "supported values: \"Node\", \"<empty>\"";
        problems.push(format!("target.kind: Unsupported value: {kind:?}: {known}"));
    }
    let name = fields::text(binding, "/target/name");
    if name.is_empty() {
        problems.push("target.name: Required value".to_owned());
    } else if matches!(kind, "" | "Node") {
        let invalid = |why: String| format!("target.name: Invalid value: {name:?}: {why}");
        problems.extend(api::meta::dns1123_subdomain(name).into_iter().map(invalid));
    }
    match &problems[..] {
        [] => Ok(()),
        [one] => Err(Status::new(500, "", one)),
        many => Err(Status::new(500, "", &format!("[{}]", many.join(", ")))),
    }
}

/// Rejects Pods that are being deleted, are gated or have a node.
fn check_pod(pod: &Value) -> Result<(), Status> {
    let name = fields::text(pod, "/metadata/name");
    let node = fields::text(pod, "/spec/nodeName");
    let text = if fields::has(pod, "/metadata/deletionTimestamp") {
        format!("pod {name} is being deleted, cannot be assigned to a host")
    } else if !node.is_empty() {
        format!("pod {name} is already assigned to node {node:?}")
    } else if !fields::list(pod, "/spec/schedulingGates").is_empty() {
        format!("pod {name} has non-empty .spec.schedulingGates")
    } else {
        return Ok(());
    };
    Err(Status::conflict("", "pods/binding", name, &text))
}

/// Zone and region labels of a node.
pub(super) async fn topology(call: &Call, node: &str) -> Result<Vec<(String, Value)>, Status> {
    let key = keys::object(&keys::folder("", "nodes"), "", node);
    let Some(item) = call.server.storage.get_local(&key).await?.item else { return Ok(Vec::new()) };
    let labels = document::head(&item.value).unwrap_or_default().metadata.labels;
    let labels = labels.into_iter().filter(|(key, _)| TOPOLOGY.contains(&key.as_str()));
    Ok(labels.map(|(key, value)| (key, value.into())).collect())
}

/// Sets the node of a Pod.
fn bound(old: &Value, binding: &Value, labels: &[(String, Value)]) -> Value {
    let mut new = old.clone();
    fields::set(&mut new, "/spec/nodeName", fields::text(binding, "/target/name"));
    for part in ["/metadata/labels", "/metadata/annotations"] {
        let given = binding.pointer(part).and_then(Value::as_object).cloned().unwrap_or_default();
        let own = if part == "/metadata/labels" { labels } else { &[] };
        if given.is_empty() && own.is_empty() {
            continue;
        }
        let mut map = new.pointer(part).and_then(Value::as_object).cloned().unwrap_or_default();
        map.extend(given);
        map.extend(own.iter().cloned());
        fields::set(&mut new, part, map);
    }
    let condition = json!({
        "type": "PodScheduled", "status": "True", "lastProbeTime": null,
        "lastTransitionTime": api::meta::now_rfc3339(),
    });
    let mut conditions = fields::list(old, "/status/conditions").to_vec();
    let scheduled = |one: &&mut Value| fields::text(one, "/type") == "PodScheduled";
    match conditions.iter_mut().find(scheduled) {
        Some(known) => *known = condition,
        None => conditions.push(condition),
    }
    fields::set(&mut new, "/status/conditions", conditions);
    fields::remove(&mut new, "/status/nominatedNodeName");
    new
}
