//! Write rules of ResourceClaims.

use crate::strategy::{Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Plain(Rules {
    returns_deleted: true,
    has_status_tables: false,
    disabled_fields: &[
        "/spec/devices/requests/*/exactly/derivedAttributes",
        "/spec/devices/requests/*/firstAvailable/*/derivedAttributes",
        "/status/allocation/devices/results/*/skipNodeOperations",
    ],
    ..Rules::DEFAULT
});
