//! Write rules of PodCertificateRequests.

use api::patch::ResetFields;

use crate::strategy::{FieldSelectorError, Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Plain(Rules {
    field_selector_error: FieldSelectorError::NotSupported,
    unconditional_update: false,
    status_reset_fields: ResetFields::AllButStatus,
    ..Rules::DEFAULT
});
