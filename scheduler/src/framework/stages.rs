//! The stages, and the values that pass between them and plugins.

use super::{data::PluginData, feeds::Handle};
use crate::{cache::Nominations, diagnosis::FitError, pod_info::PodInfo};
use client::selector::Selector;
use futures::future::BoxFuture;
use std::{any::Any, cmp::Reverse, sync::Arc};

/// A stage at which a profile enables plugins. `Filter` includes upstream's PreFilter, `Score` its
/// PreScore and `Reserve` its PreBind, as one of a pair can't work without the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    PreEnqueue,
    QueueSort,
    Filter,
    PostFilter,
    Score,
    Reserve,
    Permit,
    Bind,
}

impl Stage {
    pub(crate) const ALL: [Self; 8] = [
        Self::PreEnqueue,
        Self::QueueSort,
        Self::Filter,
        Self::PostFilter,
        Self::Score,
        Self::Reserve,
        Self::Permit,
        Self::Bind,
    ];
}

/// Priority, and rank within the priority.
pub(crate) type SortKey = (Reverse<i32>, i64);

/// A PodDisruptionBudget.
pub struct DisruptionBudget {
    pub(crate) namespace: String,
    pub(crate) selector: Selector,
    /// `status.disruptionsAllowed`.
    pub(crate) allowed: i32,
}

/// Input of PostFilter.
pub(crate) struct Failure<'a> {
    pub(crate) fit_error: &'a FitError<'a>,
    pub(crate) nominations: &'a Nominations,
    pub(crate) budgets: &'a dyn Fn() -> Vec<DisruptionBudget>,
}

/// Result of PostFilter.
#[derive(Default)]
pub(crate) struct Remedy {
    /// End of the message in the Pod's condition and event.
    pub(crate) message: String,
    pub(crate) nomination: Nomination,
    pub(crate) write: Option<Write>,
}

/// Change of the node that an unschedulable Pod is nominated for.
#[derive(Default)]
pub(crate) enum Nomination {
    #[default]
    Clear,
    Keep,
    /// Evicting the victims makes room on a node.
    Preempt {
        node: String,
        victims: Vec<Arc<PodInfo>>,
    },
}

/// Requests to the API server that a plugin sends after a cycle.
pub(crate) struct Write {
    pub(crate) plugin: &'static str,
    pub(crate) run: Box<dyn FnOnce(Handle) -> BoxFuture<'static, ()> + Send + Sync>,
}

/// Volumes, devices or the like that a Pod takes on its node.
pub(crate) trait Reservation: Any + Send + Sync {
    /// Marks them as taken for the following cycles.
    fn hold(&self, data: &mut PluginData);

    /// Follows every `hold`: after the binding if `bound`, otherwise as Unreserve.
    fn release(&self, data: &mut PluginData, bound: bool);

    /// Whether PreBind takes so long that a nomination should show where the Pod will run.
    fn is_slow(&self) -> bool {
        false
    }

    /// PreBind: the writes that must precede the binding.
    fn pre_bind<'a>(
        &'a self,
        handle: &'a Handle,
        pod: &'a PodInfo,
        node: &'a str,
    ) -> BoxFuture<'a, Result<(), String>>;

    /// Takes back the writes of PreBind, if there were any, for a Pod that was not bound.
    fn undo<'a>(&'a self, _handle: &'a Handle, _pod: &'a PodInfo) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }
}

/// The reservations of a Pod, each with the name of its plugin.
#[derive(Default)]
pub(crate) struct Reserved(pub(crate) Vec<(&'static str, Box<dyn Reservation>)>);

impl Reserved {
    pub(crate) fn get<T: Reservation>(&self) -> Option<&T> {
        self.0.iter().find_map(|(_, one)| (&**one as &dyn Any).downcast_ref())
    }

    pub(crate) fn is_slow(&self) -> bool {
        self.0.iter().any(|(_, one)| one.is_slow())
    }

    pub(crate) fn release(&self, data: &mut PluginData, bound: bool) {
        self.0.iter().rev().for_each(|(_, one)| one.release(data, bound));
    }
}
