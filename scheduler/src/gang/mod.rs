//! Gangs: Pods of a PodGroup of which at least `minCount` start together, or none.
//!
//! The waiting members of a gang are not in the queue. Once there are enough of them, one *stand-in* is, whose uid is
//! the group's key. Its cycle places all members under the scheduler's lock, and takes everything back unless enough
//! fit. So no gang holds room while it waits for more, and gangs can't deadlock. The API server then binds the members
//! in one transaction.
//!
//! A group is *open* while it has `minCount` running or succeeded members, and always under the basic policy. Its
//! further Pods pass the queue like any others.
//!
//! Placement is greedy, in a few orders. It may miss an arrangement that exists.

pub(crate) mod binding;
pub(crate) mod cycle;
pub(crate) mod groups;
pub(crate) mod placement;
mod preemption;
pub(crate) mod status;
#[cfg(test)]
mod tests;
