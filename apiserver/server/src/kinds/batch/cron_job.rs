//! Write rules of CronJobs.

use crate::strategy::{Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Plain(Rules {
    disabled_fields: &["/spec/jobTemplate/spec/scheduling"],
    pod_spec: "/spec/jobTemplate/spec/template/spec",
    ..Rules::SPEC
});
