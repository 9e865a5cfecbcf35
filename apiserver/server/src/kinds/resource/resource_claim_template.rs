//! Write rules of ResourceClaimTemplates.

use crate::strategy::{Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Plain(Rules {
    returns_deleted: true,
    disabled_fields: &[
        "/spec/spec/devices/requests/*/exactly/derivedAttributes",
        "/spec/spec/devices/requests/*/firstAvailable/*/derivedAttributes",
    ],
    ..Rules::DEFAULT
});
