//! Write rules of ReplicationControllers.

use crate::strategy::{FieldSelectorError, Plain, Propagation, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Plain(Rules {
    propagation: Propagation::Orphan,
    pod_spec: "/spec/template/spec",
    selectable_fields: &["status.replicas"],
    field_selector_error: FieldSelectorError::NotSupported,
    ..Rules::SPEC
});
