//! Write rules of ReplicationControllers.

use crate::strategy::{FieldSelectorError, Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Plain(Rules {
    orphans: true,
    pod_spec: "/spec/template/spec",
    field_selector_error: FieldSelectorError::NotSupported,
    ..Rules::SPEC
});
