//! Write rules of PodCertificateRequests.

use crate::strategy::{FieldSelectorError, Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Plain(Rules {
    field_selector_error: FieldSelectorError::NotSupported,
    unconditional_update: false,
    ..Rules::DEFAULT
});
