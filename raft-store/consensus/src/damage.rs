//! Errors about damaged files. Each says what the operator can do.

use std::{fmt::Display, io};

/// The ways to replace a member's data.
pub const DAMAGE_ADVICE: &str = "If other members are healthy, replace this one: `trireme rejoin HEALTHY-MASTER` on \
    a master; otherwise `etcdctl member remove`, `etcdctl member add`, and a start with an empty data directory and \
    --initial-cluster-state existing. If none is, restore a backup with `trireme snapshot restore`";

/// Creates the error about damaged or missing data.
pub fn damaged(cause: impl Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{cause}. {DAMAGE_ADVICE}"))
}

/// Adds the advice to an error of reading a member's files, if it shows that they are damaged or missing.
pub fn with_advice(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::NotFound => damaged(error),
        _ => error,
    }
}
