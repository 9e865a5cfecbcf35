//! PodGroups.

use api::patch::ResetFields;

use crate::strategy::{Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &PodGroup;

struct PodGroup;

impl Strategy for PodGroup {
    fn rules(&self) -> Rules {
        Rules {
            unconditional_update: false,
            has_status_tables: false,
            status_reset_fields: ResetFields::AllButStatus,
            disabled_fields: &[
                "/spec/parentCompositePodGroupName",
                "/spec/preemptionPolicy",
                "/spec/resourceClaims",
                "/spec/schedulingConstraints",
                "/status/resourceClaimStatuses",
            ],
            ..Rules::DEFAULT
        }
    }
}
