//! Write rules of ClusterTrustBundles.

use crate::strategy::{FieldSelectorError, Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Plain(Rules {
    selectable_fields: &["spec.signerName"],
    has_selectable_namespace: false,
    field_selector_error: FieldSelectorError::NotSupported,
    unconditional_update: false,
    ..Rules::DEFAULT
});
