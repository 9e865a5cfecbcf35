//! `pods/eviction`: deletes a Pod if its PodDisruptionBudget allows. The same transaction updates the budget, so that
//! it is never exceeded.

use api::facts::{Gvk, registry};
use api::selector::Labels;
use api::status::{FieldError, Status};
use serde_json::{Value, json};

use super::done;
use crate::admission::Operation;
use crate::document;
use crate::fields;
use crate::managers;
use crate::request_info::Subresource;
use crate::rest::attempts::Attempts;
use crate::rest::delete::{self, Attempt, Attempted};
use crate::rest::delete_options::DeleteOptions;
use crate::rest::write_options::{self, WriteOptions};
use crate::rest::{Answer, Call, admission, input};
use crate::storage::{Compare, Item, Range, Txn, keys};

const GVK: Gvk<'static> = Gvk { group: "policy", version: "v1", kind: "Eviction" };
/// Maximum size of `status.disruptedPods`.
const PENDING: usize = 2000;

/// Evicts the Pod.
pub(super) async fn evict(call: &Call) -> Result<Answer, Status> {
    let options = WriteOptions::parse(&call.info.query, write_options::Write::Create)?;
    let ty = registry().kind(GVK.group, GVK.version, GVK.kind);
    let ty = ty.ok_or_else(|| Status::internal("no type for Eviction"))?;
    let mut eviction = input::decode(call, ty, sent_version(call)?, options.strictness)?;
    crate::audit::request(&eviction);
    fields::set(&mut eviction, "/apiVersion", GVK.api_version());
    fields::set(&mut eviction, "/kind", GVK.kind);
    input::check_namespace(call, &mut eviction)?;
    if fields::text(&eviction, "/metadata/name") != call.info.name {
        let text = "name in URL does not match name in Eviction object";
        return Err(Status::bad_request(text));
    }
    let mut deletion =
        DeleteOptions::from_body(eviction.get("deleteOptions").unwrap_or(&Value::Null))?;
    if options.dry_run {
        deletion.dry_run = vec!["All".to_owned()];
    }
    if deletion.ignore_read_errors {
        let field = "deleteOptions.ignoreStoreReadErrorWithClusterBreakingPotential";
        let error = FieldError::invalid(
            field,
            true,
            "can not be set for pod eviction, try after removing the option",
        );
        return Err(Status::invalid(GVK.group, GVK.kind, &call.info.name, vec![error]));
    }
    let dry_run = deletion.is_dry_run();
    admission::mutate(call, Operation::Create, Some(&mut eviction), None, dry_run).await?;
    admission::validate(call, Operation::Create, Some(&eviction), None, dry_run).await?;
    let ctx = call.ctx(dry_run);
    let key = call.key(call.namespace(), &call.info.name);
    let mut evicted: Option<Value> = None;
    let mut attempts = Attempts::of(call);
    while attempts.next().await {
        let item = call.server.storage.get_latest(&key).await?.item;
        let found = call.decode_found(item.as_ref()).await?;
        if evicted.as_ref().is_some_and(|evicted| delete::has_gone(evicted, found.as_ref())) {
            return Ok(done());
        }
        let (item, pod) = item.zip(found).ok_or_else(|| call.not_found())?;

        let budget = if is_free(&pod) { None } else { budget(call, &pod).await? };
        let with = budget.map(|(item, budget)| spend(call, &item, budget, &pod)).transpose()?;
        delete::check_preconditions(call, &call.info.name, &pod, &deletion)?;
        deletion.check()?;
        let marked = condition(&pod);
        let attempt = Attempt {
            item: &item,
            old: &pod,
            base: &marked,
            options: &deletion,
            with: with.flatten(),
        };
        match delete::attempt(call, &ctx, attempt).await? {
            Attempted::Deleted(_) => return Ok(done()),
            Attempted::Marked(pod) => {
                // The client's precondition holds for the revision before this request marked the object.
                deletion.revision = None;
                evicted = Some(pod);
            }
            Attempted::Moved => {}
        }
    }
    Err(crate::rest::update::conflict(call))
}

/// Version of the body. Clients still send `policy/v1beta1`, which has the same fields.
fn sent_version(call: &Call) -> Result<Gvk<'static>, Status> {
    let meta = api::codec::peek(&call.body, input::encoding(call)?);
    let is_beta = meta.is_ok_and(|meta| meta.api_version == "policy/v1beta1");
    Ok(if is_beta { Gvk { version: "v1beta1", ..GVK } } else { GVK })
}

/// Whether budgets don't apply: the Pod has finished, is not yet running, or is being deleted.
fn is_free(pod: &Value) -> bool {
    fields::has(pod, "/metadata/deletionTimestamp")
        || matches!(fields::text(pod, "/status/phase"), "Pending" | "Succeeded" | "Failed")
}

/// Finds the budget that selects a Pod.
async fn budget(call: &Call, pod: &Value) -> Result<Option<(Item, Value)>, Status> {
    let folder = keys::folder("policy", "poddisruptionbudgets");
    let prefix = keys::prefix(&folder, Some(call.namespace()));
    let range = Range { start: prefix.clone(), end: keys::prefix_end(&prefix), ..Range::default() };
    let page = call.server.storage.range(range).await?;
    let mut found = Vec::new();
    for item in page.items {
        let Ok(budget) = document::decode(&item.value, item.revision) else { continue };
        let selector = budget.pointer("/spec/selector").filter(|selector| !selector.is_null());
        let selector = selector.and_then(|selector| Labels::from_selector(selector).ok());
        if selector.is_some_and(|s| s.matches_value(pod.pointer("/metadata/labels"))) {
            found.push((item, budget));
        }
    }
    if found.len() > 1 {
        let text = "This pod has more than one PodDisruptionBudget, which the eviction subresource \
                    does not support.";
        return Err(Status::new(500, "", text));
    }
    Ok(found.pop())
}

fn is_ready(pod: &Value) -> bool {
    fields::list(pod, "/status/conditions").iter().any(|condition| {
        fields::text(condition, "/type") == "Ready" && fields::text(condition, "/status") == "True"
    })
}

/// Charges the eviction to a budget. Returns the transaction's part, or `None` where the budget does not apply.
fn spend(call: &Call, item: &Item, mut budget: Value, pod: &Value) -> Result<Option<Txn>, Status> {
    let name = fields::text(&budget, "/metadata/name").to_owned();
    let number = |budget: &Value, path: &str| fields::integer(budget, path).unwrap_or(0);
    let healthy = number(&budget, "/status/currentHealthy");
    let desired = number(&budget, "/status/desiredHealthy");
    if !is_ready(pod) {
        let always = fields::text(&budget, "/spec/unhealthyPodEvictionPolicy") == "AlwaysAllow";
        if always || (healthy >= desired && desired > 0) {
            return Ok(None);
        }
    }
    let generation = number(&budget, "/metadata/generation");
    if number(&budget, "/status/observedGeneration") < generation {
        let text = format!("The disruption budget {name} is still being processed by the server.");
        let mut status = refused(&text);
        status.set_retry_after(10);
        return Err(status);
    }
    let allowed = number(&budget, "/status/disruptionsAllowed");
    let blocked = format!("The disruption budget {name} does not allow evicting pods currently");
    let refuse = |text: &str, cause: &str| {
        let mut status = Status::forbidden("policy", "poddisruptionbudget", &name, text);
        status.add_cause("DisruptionBudget", &format!("{blocked}: {cause}"), "");
        Err(status)
    };
    if allowed < 0 {
        let text = "pdb disruptions allowed is negative";
        return refuse(text, text);
    }
    let pending = budget.pointer("/status/disruptedPods").and_then(Value::as_object);
    let mut pending = pending.cloned().unwrap_or_default();
    if pending.len() > PENDING {
        return refuse(
            "DisruptedPods map too big - too many evictions not confirmed by PDB controller",
            "too many pending evictions not confirmed by PDB controller",
        );
    }
    if allowed == 0 {
        return Err(refused(&match explanation(&budget) {
            Some(("SyncFailed", text)) => format!("{blocked} because it failed sync: {text}"),
            _ if healthy <= desired => format!(
                "The disruption budget {name} needs {desired} healthy pods and has {healthy} currently"
            ),
            Some((reason, text)) => format!("{blocked} ({reason}): {text}"),
            None => blocked,
        }));
    }
    let old = budget.clone();
    fields::set(&mut budget, "/status/disruptionsAllowed", allowed - 1);
    if allowed == 1 {
        exhausted(&mut budget, generation);
    }
    pending.insert(call.info.name.clone(), api::meta::now_rfc3339().into());
    fields::set(&mut budget, "/status/disruptedPods", pending);
    record(call, Some(&old), &mut budget);
    Ok(Some(Txn {
        compares: vec![Compare::Revision(item.key.clone(), item.revision)],
        puts: vec![(item.key.clone(), document::encode(&budget), item.lease)],
        deletes: Vec::new(),
    }))
}

/// Reason and message with which the controller has forbidden disruptions.
fn explanation(budget: &Value) -> Option<(&str, &str)> {
    let mut conditions = fields::list(budget, "/status/conditions").iter();
    let found =
        conditions.find(|one| one["type"] == "DisruptionAllowed" && one["status"] == "False")?;
    let message = fields::text(found, "/message");
    (!message.is_empty()).then(|| (fields::text(found, "/reason"), message))
}

fn refused(cause: &str) -> Status {
    let text = "Cannot evict pod as it would violate the pod's disruption budget.";
    let mut status = Status::new(429, "TooManyRequests", text);
    status.add_cause("DisruptionBudget", cause, "");
    status
}

/// Sets the condition of an exhausted budget.
fn exhausted(budget: &mut Value, generation: i64) {
    let condition = json!({
        "type": "DisruptionAllowed", "status": "False", "reason": "InsufficientPods",
        "message": "", "observedGeneration": generation, "lastTransitionTime": api::meta::now_rfc3339(),
    });
    let mut conditions = fields::list(budget, "/status/conditions").to_vec();
    conditions.retain(|condition| fields::text(condition, "/type") != "DisruptionAllowed");
    conditions.push(condition);
    fields::set(budget, "/status/conditions", conditions);
}

/// Adds the condition `DisruptionTarget` to a Pod.
fn condition(pod: &Value) -> Value {
    let mut new = pod.clone();
    let marked = fields::list(pod, "/status/conditions").iter().any(|condition| {
        fields::text(condition, "/type") == "DisruptionTarget"
            && fields::text(condition, "/status") == "True"
    });
    if marked {
        return new;
    }
    let condition = json!({
        "type": "DisruptionTarget", "status": "True", "reason": "EvictionByEvictionAPI",
        "message": "Eviction API: evicting", "lastProbeTime": null,
        "lastTransitionTime": api::meta::now_rfc3339(),
    });
    let mut conditions = fields::list(pod, "/status/conditions").to_vec();
    conditions.retain(|condition| fields::text(condition, "/type") != "DisruptionTarget");
    conditions.push(condition);
    fields::set(&mut new, "/status/conditions", conditions);
    new
}

/// Records the server as manager of the fields that the eviction writes.
fn record(call: &Call, old: Option<&Value>, new: &mut Value) {
    let kinds = call.server.kinds.load();
    let Some(kind) = kinds.get("policy", "v1", "poddisruptionbudgets") else { return };
    managers::record(&kind, &Subresource::Status, old, new, "kube-apiserver");
}
