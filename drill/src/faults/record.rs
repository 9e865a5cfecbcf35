//! The state of drills on an installed cluster, which its API servers keep under one key of the store.
//!
//! A drill renews a *reservation*. Its fault becomes an [`Order`], which starts once all of its hosts are ready:
//!
//! ```text
//! order   Preparing ───────────────▶ Started ─── healed, or no reservation ──▶ Cancelled
//! hosts   Pending ──▶ Ready (all) ─┘   └─▶ the fault, for its duration at most ──▶ Ended or Failed
//! ```
//!
//! Times are those of the masters' clocks. A wrong one can end a drill early or delay the next, but extends no fault.

#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use super::cut::Cut;
use crate::target::Fault;

/// Path of the resources `topology`, `reservations`, `faults` and `orders`.
pub const API: &str = "/apis/drill.trireme.dev/v1";
/// Time for which a reservation outlives its last renewal.
pub const RESERVATION_TTL: Duration = Duration::from_secs(15);
/// Time for all hosts to become ready.
pub const PREPARE_TIMEOUT: Duration = Duration::from_secs(20);
/// Time between the start of an order and its fault, in which an affected master can still respond.
pub const START_DELAY: Duration = Duration::from_millis(300);
/// Time for a host to report the end of a fault, which may include a graceful stop.
pub const END_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum number of hosts in a fault, all of which poll their order.
pub const MAX_HOSTS: usize = 100;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    reservation: Option<Reservation>,
    /// The latest order.
    pub order: Option<Order>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Reservation {
    drill: String,
    user: String,
    expires: SystemTime,
}

/// A fault that the API server has admitted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    pub id: u32,
    pub fault: Fault,
    pub cut: Cut,
    /// URLs of the API servers that the fault spares.
    pub servers: Vec<String>,
    pub phase: Phase,
    pub hosts: BTreeMap<String, Progress>,
    /// Time at which hosts without a report count as failed.
    expires: SystemTime,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    Preparing,
    Started,
    Cancelled,
}

/// State of an order on one host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Progress {
    Pending,
    Ready,
    Ended,
    Failed(String),
}

/// Message of a host about an order.
#[derive(Debug, Serialize, Deserialize)]
pub struct Report {
    pub id: u32,
    pub progress: Progress,
}

impl Progress {
    fn is_final(&self) -> bool {
        matches!(self, Self::Ended | Self::Failed(_))
    }
}

impl Order {
    pub fn new(fault: Fault, cut: Cut, servers: Vec<String>, now: SystemTime) -> Self {
        let hosts = fault.hosts.iter().map(|host| (host.clone(), Progress::Pending)).collect();
        Self {
            id: rand::random(),
            fault,
            cut,
            servers,
            phase: Phase::Preparing,
            hosts,
            expires: now + PREPARE_TIMEOUT,
        }
    }

    pub fn is_over(&self) -> bool {
        self.hosts.values().all(Progress::is_final)
    }

    /// Error of the first host that has one.
    pub fn failure(&self) -> Option<String> {
        self.hosts.iter().find_map(|(host, progress)| match progress {
            Progress::Failed(error) => Some(format!("{host}: {error}")),
            _ => None,
        })
    }

    /// Tells the hosts to end the fault, or not to start it.
    pub fn cancel(&mut self, now: SystemTime) {
        if self.phase == Phase::Preparing {
            self.hosts
                .values_mut()
                .filter(|host| !host.is_final())
                .for_each(|host| *host = Progress::Ended);
        }
        (self.phase, self.expires) = (Phase::Cancelled, self.expires.min(now + END_TIMEOUT));
    }

    /// Records the progress of a host. The last one that gets ready starts the order.
    pub fn report(
        &mut self,
        host: &str,
        progress: Progress,
        now: SystemTime,
    ) -> Result<(), String> {
        let known = self.hosts.get_mut(host).ok_or_else(|| format!("the fault spares {host}"))?;
        match (&*known, &progress) {
            (Progress::Pending, _) | (Progress::Ready, Progress::Ended | Progress::Failed(_)) => {
                *known = progress
            }
            (_, Progress::Pending | Progress::Ready) => {
                return Err("the order was taken or cancelled".to_owned());
            }
            _ => {}
        }
        let has_failed = matches!(known, Progress::Failed(_));
        if has_failed || (self.phase == Phase::Preparing && known.is_final()) {
            self.cancel(now);
        } else if self.hosts.values().all(|host| *host == Progress::Ready) {
            (self.phase, self.expires) = (Phase::Started, now + self.fault.duration + END_TIMEOUT);
        }
        Ok(())
    }
}

impl Record {
    /// Applies the passing of time; precedes every other use.
    pub fn expire(&mut self, now: SystemTime) {
        let expired = self.reservation.take_if(|reservation| reservation.expires < now);
        let Some(order) = &mut self.order else { return };
        if let Some(reservation) = expired {
            order.cancel(reservation.expires);
        }
        if order.expires < now {
            let late =
                if order.phase == Phase::Preparing { Progress::Pending } else { Progress::Ready };
            for host in order.hosts.values_mut().filter(|host| **host == late) {
                *host = Progress::Failed(
                    "no report about the fault; see the machine's logs".to_owned(),
                );
            }
            order.cancel(now);
        }
    }

    pub fn has_fault(&self) -> bool {
        self.order.as_ref().is_some_and(|order| !order.is_over())
    }

    /// Takes or renews the reservation.
    pub fn reserve(&mut self, drill: &str, user: &str, now: SystemTime) -> Result<(), String> {
        if self.reservation.is_some() {
            self.check_holder(drill, user)?;
        } else {
            self.order.take_if(|order| order.is_over());
        }
        self.reservation = Some(Reservation {
            drill: drill.to_owned(),
            user: user.to_owned(),
            expires: now + RESERVATION_TTL,
        });
        Ok(())
    }

    /// Ends a reservation with its fault.
    pub fn release(&mut self, drill: &str, user: &str, now: SystemTime) {
        if self.check_holder(drill, user).is_ok() {
            self.reservation = None;
            self.order.iter_mut().for_each(|order| order.cancel(now));
        }
    }

    /// Fails unless a drill has the reservation.
    pub fn check_holder(&self, drill: &str, user: &str) -> Result<(), String> {
        match &self.reservation {
            Some(held) if held.drill == drill && held.user == user => Ok(()),
            Some(held) => Err(format!(
                "another drill is running, started by {}; a killed one counts for {RESERVATION_TTL:?}",
                held.user
            )),
            None => Err("the drill has no reservation".to_owned()),
        }
    }

    /// Adds an order. `checked` is the record from before the check of the quorum, which no other fault may overlap.
    pub fn admit(&mut self, order: Order, checked: &Self) -> Result<(), String> {
        let id = |record: &Self| record.order.as_ref().map(|order| order.id);
        if checked.has_fault() || id(self) != id(checked) {
            return Err("another fault has yet to end".to_owned());
        }
        if order.fault.hosts.len() > MAX_HOSTS {
            return Err(format!(
                "a fault may have {MAX_HOSTS} hosts, not {}",
                order.fault.hosts.len()
            ));
        }
        self.order = Some(order);
        Ok(())
    }
}
