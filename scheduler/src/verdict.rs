//! Result of a filter.

use std::borrow::Cow;

/// Reason for a rejection, in upstream's wording.
pub(crate) type Reason = Cow<'static, str>;

/// Result of filtering a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The Pod fits.
    Pass,
    /// The Pod doesn't fit, but preemption may help.
    Unschedulable(Vec<Reason>),
    /// The Pod doesn't fit, and preemption can't help (upstream: `UnschedulableAndUnresolvable`).
    Unresolvable(Vec<Reason>),
}

impl Verdict {
    pub(crate) fn unschedulable(reason: &'static str) -> Self {
        Self::Unschedulable(vec![Cow::Borrowed(reason)])
    }

    pub(crate) fn unresolvable(reason: &'static str) -> Self {
        Self::Unresolvable(vec![Cow::Borrowed(reason)])
    }

    pub(crate) fn reasons(&self) -> &[Reason] {
        match self {
            Self::Pass => &[],
            Self::Unschedulable(reasons) | Self::Unresolvable(reasons) => reasons,
        }
    }
}
