//! The parts of a Pod spec that validation of other parts refers to.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

pub(crate) struct Context<'a> {
    pub(crate) spec: &'a Value,
    /// The spec is that of a mirror Pod.
    pub(crate) is_mirror: bool,
    /// Volumes by name.
    pub(crate) volumes: BTreeMap<&'a str, &'a Value>,
    /// Names of device claims.
    pub(crate) claims: BTreeSet<&'a str>,
}
