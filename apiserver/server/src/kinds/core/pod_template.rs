//! Write rules of PodTemplates.

use crate::strategy::{Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy =
    &Plain(Rules { returns_deleted: true, pod_spec: "/template/spec", ..Rules::SPEC });
