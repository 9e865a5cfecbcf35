//! Input and output of an announcer.

use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, net::IpAddr, time::Duration};

/// Settings of an announcer.
#[derive(Clone, Debug)]
pub struct Config {
    /// Name of this machine, unique in its group; at most 255 bytes.
    pub name: String,
    /// An address of this machine. Its interface announces the addresses that are in no interface's subnet.
    pub own_address: IpAddr,
    /// Time after a shutdown for which the addresses wait for the next process, provided that this machine's kernel
    /// still responds; at most a minute. With zero they move at once.
    pub restart_grace: Duration,
}

/// The addresses that this machine may hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// Identifies the machines that elect together; at most 255 bytes. Messages of other groups have no effect.
    pub group: String,
    pub addresses: BTreeSet<IpAddr>,
    /// Names of the machines that take addresses away from all others. If empty, all machines are equal.
    pub preferred: BTreeSet<String>,
    /// Version of `preferred`, above zero. If machines disagree, the higher one counts.
    pub revision: u64,
}

/// The addresses that this machine holds.
pub type Held = BTreeSet<IpAddr>;
