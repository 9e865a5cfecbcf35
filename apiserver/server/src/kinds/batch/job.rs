//! Jobs: selector and matching Pod labels are generated from the uid unless `manualSelector` is set.

use serde_json::{Value, json};

use crate::fields;
use crate::strategy::{Ctx, FieldSelectorError, Propagation, Rules, Strategy};

/// Labels with the Job's uid: legacy and current.
const UID_LABELS: [&str; 2] = ["controller-uid", "batch.kubernetes.io/controller-uid"];
/// Labels with the Job's name: legacy and current.
const NAME_LABELS: [&str; 2] = ["job-name", "batch.kubernetes.io/job-name"];

pub(crate) const STRATEGY: &dyn Strategy = &Job;

struct Job;

impl Strategy for Job {
    fn rules(&self) -> Rules {
        Rules {
            propagation: Propagation::Orphan,
            field_value: |job, label| {
                (label == "status.successful")
                    .then(|| job["status"]["succeeded"].as_i64().unwrap_or(0).to_string())
            },
            selectable_fields: &["status.successful"],
            field_selector_error: FieldSelectorError::NotSupportedForKind,
            disabled_fields: &["/spec/scheduling"],
            pod_spec: "/spec/template/spec",
            ..Rules::SPEC
        }
    }

    /// By default, deleting a Job orphans its Pods, which surprises users.
    fn orphan_warning(&self) -> Option<&'static str> {
        Some(
            "child pods are preserved by default when jobs are deleted; set \
             propagationPolicy=Background to remove them or set propagationPolicy=Orphan to suppress \
             this warning",
        )
    }

    /// A Job without labels has those of its template.
    fn complete(&self, object: &mut Value) {
        let labels = fields::get(object, "/spec/template/metadata/labels");
        if fields::is_empty(object, "/metadata/labels") && !labels.is_null() {
            let labels = labels.clone();
            fields::set(object, "/metadata/labels", labels);
        }
    }

    fn prepare_create(&self, _ctx: &Ctx<'_>, object: &mut Value) {
        if fields::flag(object, "/spec/manualSelector") {
            return;
        }
        let uid = fields::text(object, "/metadata/uid").to_owned();
        let name = fields::text(object, "/metadata/name").to_owned();
        // As upstream, a Job without labels gets those of its template, including the generated ones.
        let own = object.pointer("/metadata/labels").and_then(Value::as_object);
        let shares = own.is_none_or(serde_json::Map::is_empty)
            || own == object.pointer("/spec/template/metadata/labels").and_then(Value::as_object);
        if !object.pointer("/spec/template/metadata/labels").is_some_and(Value::is_object) {
            fields::set(object, "/spec/template/metadata/labels", json!({}));
        }
        let labels = object.pointer_mut("/spec/template/metadata/labels");
        // Validation rejects labels with other values.
        if let Some(labels) = labels.and_then(Value::as_object_mut) {
            for label in UID_LABELS {
                labels.entry(label).or_insert_with(|| uid.clone().into());
            }
            for label in NAME_LABELS {
                labels.entry(label).or_insert_with(|| name.clone().into());
            }
        }
        if !object.pointer("/spec/selector/matchLabels").is_some_and(Value::is_object) {
            fields::set(object, "/spec/selector/matchLabels", json!({}));
        }
        let labels = object.pointer_mut("/spec/selector/matchLabels");
        if let Some(labels) = labels.and_then(Value::as_object_mut) {
            labels.entry(UID_LABELS[1]).or_insert_with(|| uid.into());
        }
        if shares {
            let labels = object.pointer("/spec/template/metadata/labels").cloned();
            fields::set(object, "/metadata/labels", labels.unwrap_or_default());
        }
    }
}
