//! Write rules of ReplicaSets.

use crate::strategy::{Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy =
    &Plain(Rules { has_replicas: true, pod_spec: "/spec/template/spec", ..Rules::SPEC });
