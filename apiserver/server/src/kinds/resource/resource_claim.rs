//! Write rules of ResourceClaims.

use api::patch::ResetFields;

use super::claim::Claim;
use crate::strategy::{Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Claim(
    "/spec/devices/requests",
    Rules {
        returns_deleted: true,
        has_status_tables: false,
        disabled_fields: &[
            "/spec/devices/requests/*/exactly/derivedAttributes",
            "/spec/devices/requests/*/firstAvailable/*/derivedAttributes",
            "/status/allocation/devices/results/*/skipNodeOperations",
        ],
        status_reset_fields: ResetFields::AllButStatus,
        ..Rules::DEFAULT
    },
);
