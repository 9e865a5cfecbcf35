//! Faults, probes, checks and the report of `trireme drill`.

pub mod history;
pub mod linearizable;
pub mod registers;
pub mod target;
