//! Limits of the connections between members, for gRPC and bare streams alike.

use std::time::Duration;

/// Largest message.
pub(super) const MAX_MESSAGE_BYTES: usize = 64 << 20;
/// Time between pings.
pub(super) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// Time for the answer to a ping, after which the connection counts as broken.
pub(super) const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);
