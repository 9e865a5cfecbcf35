//! Names of the cluster: records, their updates from the API server, and lookups.

pub(crate) mod lookup;
pub(crate) mod records;
pub(crate) mod watch;

#[cfg(test)]
pub(crate) mod tests;
