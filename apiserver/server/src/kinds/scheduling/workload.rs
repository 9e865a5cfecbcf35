//! Workloads.

use crate::strategy::{Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Workload;

struct Workload;

impl Strategy for Workload {
    fn rules(&self) -> Rules {
        Rules {
            unconditional_update: false,
            disabled_fields: &[
                "/spec/compositePodGroupTemplates",
                "/spec/podGroupTemplates/*/preemptionPolicy",
                "/spec/podGroupTemplates/*/resourceClaims",
                "/spec/podGroupTemplates/*/schedulingConstraints",
            ],
            ..Rules::DEFAULT
        }
    }
}
