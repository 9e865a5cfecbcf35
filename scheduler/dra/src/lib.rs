//! Allocation of devices to ResourceClaims.
