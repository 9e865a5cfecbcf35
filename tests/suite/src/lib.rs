//! Setup and lookups that the end-to-end tests in `tests/cluster` share.

pub mod machines;
pub mod namespace;
pub mod shared;
pub mod wait;
pub mod web;

use requirements::Requirement::{self, Condition, Program, Root};
use std::os::unix::fs::MetadataExt;

/// Script of a container that runs until it is killed.
pub const SLEEP: &str = "exec sleep 1000";

/// Requirement of any `trireme dev`: as root, it creates network namespaces, which an ordinary container forbids.
pub const DEV: Requirement =
    Condition("an ordinary user, or root with capabilities and ip", || {
        (Root.is_met() && Program("ip").is_met())
            || std::fs::metadata("/proc/self").is_ok_and(|own| own.uid() != 0)
    });
pub const KUBECTL: Requirement = Program("kubectl");
pub const REGISTRY: Requirement = Program("docker-registry");
