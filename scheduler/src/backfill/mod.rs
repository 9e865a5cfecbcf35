//! Reservation and backfill, as in batch systems (EASY backfilling).
//!
//! A *job* is a gang, or a Pod with a deadline or an expected duration. Waiting jobs form a *line*: by priority, then
//! by latest start, then by age. The first one that would fit after running Pods have ended gets the *hold*: room on
//! certain nodes, from its expected start on. Pods behind it may use that room only if they end earlier.
//!
//! Example: a node has 4 CPUs, of which a Pod uses 2 until 10:00. A job needs 3, so it holds 3 from 10:00 on. A Pod of
//! 2 CPUs starts now if it ends by 10:00. A Pod of 1 CPU starts anyway, as it fits beside the job.
//!
//! If the job waits for Pods that state no duration, its start is unknown. Every Pod that states one may then use the
//! room, which delays the job by one duration at most. Others may in rare *openings*, in case those Pods never end.
//!
//! The hold covers resource requests, the number of Pods and claimed devices, not ports or affinity. It is kept in
//! memory: a new leader plans it again.

pub(crate) mod line;
pub(crate) mod planner;
#[cfg(test)]
mod tests;
