//! Expressions of nftables rules, which operate on registers.
//!
//! Attribute numbers and values are those of `linux/netfilter/nf_tables.h`.

use super::message::{Message, Verdict};
use std::net::Ipv4Addr;

/// One of sixteen 4-byte registers. Longer values use several consecutive ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Register(pub(crate) u32);

impl Register {
    /// Number of the register in the kernel, where the 16-byte registers come first.
    fn number(self) -> u32 {
        8 + self.0
    }
}

/// Packet metadata.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Meta {
    Mark = 3,
    /// Address family, one byte.
    Family = 15,
    /// Transport protocol.
    Protocol = 16,
}

const NFT_PAYLOAD_NETWORK_HEADER: u32 = 1;
const NFT_PAYLOAD_TRANSPORT_HEADER: u32 = 2;

/// The expressions of one rule, in order.
#[derive(Default)]
pub(crate) struct Expressions(Vec<(&'static str, Message)>);

impl Expressions {
    pub(crate) fn new() -> Self {
        Self::default()
    }

    /// Names and attributes.
    pub(crate) fn list(&self) -> impl Iterator<Item = (&'static str, &Message)> {
        self.0.iter().map(|(name, message)| (*name, message))
    }

    fn add(mut self, name: &'static str, fill: impl FnOnce(&mut Message)) -> Self {
        let mut message = Message::new();
        fill(&mut message);
        self.0.push((name, message));
        self
    }

    /// Loads bytes of a header.
    fn payload(self, to: Register, header: u32, offset: u32, bytes: u32) -> Self {
        self.add("payload", |m| {
            m.u32(1, to.number()).u32(2, header).u32(3, offset).u32(4, bytes);
        })
    }

    /// Loads the source address.
    pub(crate) fn source(self, to: Register) -> Self {
        self.payload(to, NFT_PAYLOAD_NETWORK_HEADER, 12, 4)
    }

    /// Loads the destination address.
    pub(crate) fn destination(self, to: Register) -> Self {
        self.payload(to, NFT_PAYLOAD_NETWORK_HEADER, 16, 4)
    }

    /// Loads the destination port.
    pub(crate) fn port(self, to: Register) -> Self {
        self.payload(to, NFT_PAYLOAD_TRANSPORT_HEADER, 2, 2)
    }

    /// Replaces the source address of this packet alone.
    pub(crate) fn set_source(self, from: Register) -> Self {
        self.set_address(from, 12)
    }

    /// Replaces the destination address of this packet alone.
    pub(crate) fn set_destination(self, from: Register) -> Self {
        self.set_address(from, 16)
    }

    fn set_address(self, from: Register, offset: u32) -> Self {
        self.add("payload", |m| {
            m.u32(2, NFT_PAYLOAD_NETWORK_HEADER).u32(3, offset).u32(4, 4).u32(5, from.number());
            // Updates the checksums of the IP header and of the transport protocol.
            m.u32(6, 1).u32(7, 10).u32(8, 1);
        })
    }

    /// Loads the address that has opened the tracked connection.
    pub(crate) fn client(self, to: Register) -> Self {
        const NFT_CT_SRC_IP: u32 = 19;
        self.add("ct", |m| {
            m.u32(1, to.number()).u32(2, NFT_CT_SRC_IP).raw(3, &[0]);
        })
    }

    /// Continues only for packets in one direction of a tracked connection.
    pub(crate) fn direction(self, scratch: Register, is_reply: bool) -> Self {
        const NFT_CT_DIRECTION: u32 = 1;
        self.connection(scratch, NFT_CT_DIRECTION).equal(scratch, &[is_reply.into()])
    }

    /// Continues only if source and destination of the connection are both translated.
    pub(crate) fn translated_both_ways(self, scratch: Register) -> Self {
        const NFT_CT_STATUS: u32 = 2;
        const IPS_NAT_MASK: u32 = 0x30;
        let status = self.connection(scratch, NFT_CT_STATUS).bits(scratch, IPS_NAT_MASK, 0);
        status.equal(scratch, &IPS_NAT_MASK.to_ne_bytes())
    }

    fn connection(self, to: Register, key: u32) -> Self {
        self.add("ct", |m| {
            m.u32(1, to.number()).u32(2, key);
        })
    }

    /// Loads packet metadata.
    pub(crate) fn meta(self, to: Register, key: Meta) -> Self {
        self.add("meta", |m| {
            m.u32(1, to.number()).u32(2, key as u32);
        })
    }

    /// Sets the packet mark.
    pub(crate) fn set_mark(self, from: Register) -> Self {
        self.add("meta", |m| {
            m.u32(2, Meta::Mark as u32).u32(3, from.number());
        })
    }

    /// Computes `register & mask ^ xor` in host byte order.
    pub(crate) fn bits(self, register: Register, mask: u32, xor: u32) -> Self {
        self.bit_bytes(register, mask.to_ne_bytes(), xor.to_ne_bytes())
    }

    /// Applies a network mask.
    pub(crate) fn mask(self, register: Register, mask: Ipv4Addr) -> Self {
        self.bit_bytes(register, mask.octets(), [0; 4])
    }

    fn bit_bytes(self, register: Register, mask: [u8; 4], xor: [u8; 4]) -> Self {
        self.add("bitwise", |m| {
            m.u32(1, register.number()).u32(2, register.number()).u32(3, 4);
            m.data(4, &mask).data(5, &xor);
        })
    }

    /// Continues only if the register has this value.
    pub(crate) fn equal(self, register: Register, value: &[u8]) -> Self {
        self.compare(register, 0, value)
    }

    /// Continues only if the register has another value.
    pub(crate) fn unequal(self, register: Register, value: &[u8]) -> Self {
        self.compare(register, 1, value)
    }

    fn compare(self, register: Register, operator: u32, value: &[u8]) -> Self {
        self.add("cmp", |m| {
            m.u32(1, register.number()).u32(2, operator).data(3, value);
        })
    }

    pub(crate) fn constant(self, to: Register, value: &[u8]) -> Self {
        self.add("immediate", |m| {
            m.u32(1, to.number()).data(2, value);
        })
    }

    /// Continues only if the key is in the set.
    pub(crate) fn in_set(self, set: &str, key: Register) -> Self {
        self.add("lookup", |m| {
            m.text(1, set).u32(2, key.number());
        })
    }

    /// Loads a map's value. Continues only if the key is in the map.
    pub(crate) fn lookup(self, map: &str, key: Register, to: Register) -> Self {
        self.add("lookup", |m| {
            m.text(1, map).u32(2, key.number()).u32(3, to.number());
        })
    }

    /// Executes the verdict of a verdict map, if the key is in it.
    pub(crate) fn verdict_map(self, map: &str, key: Register) -> Self {
        self.add("lookup", |m| {
            m.text(1, map).u32(2, key.number()).u32(3, 0);
        })
    }

    pub(crate) fn verdict(self, verdict: &Verdict) -> Self {
        self.add("immediate", |m| {
            m.u32(1, 0).verdict(2, verdict);
        })
    }

    /// Loads a random number below `modulus` in host byte order.
    pub(crate) fn random(self, to: Register, modulus: u32) -> Self {
        self.add("numgen", |m| {
            m.u32(1, to.number()).u32(2, modulus).u32(3, 1).u32(4, 0);
        })
    }

    /// Continues only if the destination is an address of this host.
    pub(crate) fn local_destination(self, scratch: Register) -> Self {
        const RTN_LOCAL: u32 = 2;
        let loaded = self.add("fib", |m| {
            m.u32(1, scratch.number()).u32(2, 3).u32(3, 2);
        });
        loaded.equal(scratch, &RTN_LOCAL.to_ne_bytes())
    }

    /// Adds a key to a map, or restarts its timeout.
    pub(crate) fn update_map(self, map: &str, key: Register, value: Register, millis: u64) -> Self {
        self.dynset(map, 1, (key, value), Some(millis))
    }

    /// Deletes a key from a map.
    pub(crate) fn delete_from_map(self, map: &str, key: Register, value: Register) -> Self {
        self.dynset(map, 2, (key, value), None)
    }

    /// Changes a map while a packet is processed.
    fn dynset(
        self,
        map: &str,
        operation: u32,
        (key, value): (Register, Register),
        millis: Option<u64>,
    ) -> Self {
        self.add("dynset", |m| {
            m.text(1, map).u32(3, operation).u32(4, key.number()).u32(5, value.number());
            if let Some(millis) = millis {
                m.u64(6, millis);
            }
        })
    }

    /// Translates the destination address and port.
    pub(crate) fn dnat(self, address: Register, port: Register) -> Self {
        self.add("nat", |m| {
            m.u32(1, 1).u32(2, 2).u32(3, address.number()).u32(5, port.number());
        })
    }

    /// Translates the source address to that of the outgoing interface.
    pub(crate) fn masquerade(self) -> Self {
        const NF_NAT_RANGE_PROTO_RANDOM_FULLY: u32 = 0x10;
        self.add("masq", |m| {
            m.u32(1, NF_NAT_RANGE_PROTO_RANDOM_FULLY);
        })
    }

    /// Rejects the packet with an ICMP error (port unreachable).
    pub(crate) fn reject(self) -> Self {
        self.add("reject", |m| {
            m.u32(1, 0).raw(2, &[3]);
        })
    }
}
