//! Write rules of ResourceClaimTemplates.

use super::claim::Claim;
use crate::strategy::{Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Claim(
    "/spec/spec/devices/requests",
    Rules {
        returns_deleted: true,
        checked_empty_lists: &["/spec/metadata/*"],
        disabled_fields: &[
            "/spec/spec/devices/requests/*/exactly/derivedAttributes",
            "/spec/spec/devices/requests/*/firstAvailable/*/derivedAttributes",
        ],
        ..Rules::DEFAULT
    },
);
