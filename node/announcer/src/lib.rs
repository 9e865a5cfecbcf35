//! Addresses that move between machines, announced by ARP and NDP.
