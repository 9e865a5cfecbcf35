//! Faults, probes, checks and the report of `trireme drill`.
