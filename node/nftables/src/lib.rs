//! nftables and connection tracking over netlink.
