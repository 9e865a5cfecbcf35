//! Write rules of ResourceSlices.

use crate::strategy::{FieldSelectorError, Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Plain(Rules {
    counts_disabled_fields: true,
    selectable_fields: &["spec.nodeName", "spec.driver", "spec.pool.name"],
    has_selectable_namespace: false,
    field_selector_error: FieldSelectorError::NotSupportedForVersion,
    returns_deleted: true,
    checked_empty_lists: &["/spec/devices", "/spec/sharedCounters"],
    disabled_fields: &[
        "/spec/devices/*/attributes/*/bools",
        "/spec/devices/*/attributes/*/ints",
        "/spec/devices/*/attributes/*/strings",
        "/spec/devices/*/attributes/*/versions",
        "/spec/devices/*/consumesCounters/*/compatibilityGroups",
        "/spec/devices/*/nodeAllocatableResources",
        "/spec/partitionTypeAttribute",
        "/spec/skipNodeOperations",
    ],
    ..Rules::SPEC
});
