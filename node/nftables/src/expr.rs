//! Expressions of nftables rules, which operate on registers.
//!
//! Attribute numbers and values are those of `linux/netfilter/nf_tables.h`.

use crate::family::Family;
use crate::message::{Message, Verdict};
use crate::set::{DataType, octets};
use ipnet::IpNet;
use stdx::{HasFamily, IpFamily};

/// One of sixteen 4-byte registers. Longer values use several consecutive ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Register(pub u32);

impl Register {
    /// Register of the next field of a key, if this one has a field of this type.
    pub fn after(self, field: DataType) -> Self {
        Self(self.0 + field.size().div_ceil(4))
    }

    /// Number of the register in the kernel, where the 16-byte registers come first.
    fn number(self) -> u32 {
        8 + self.0
    }
}

/// Packet metadata.
#[derive(Clone, Copy, Debug)]
pub enum Meta {
    Mark = 3,
    InputIndex = 4,
    OutputIndex = 5,
    InputName = 6,
    OutputName = 7,
    /// Address family, one byte.
    Family = 15,
    /// Transport protocol.
    Protocol = 16,
}

const NFT_CT_STATUS: u32 = 2;
const NFT_PAYLOAD_NETWORK_HEADER: u32 = 1;
const NFT_PAYLOAD_TRANSPORT_HEADER: u32 = 2;

/// The expressions of one rule, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expressions(Vec<(&'static str, Message)>);

impl Expressions {
    pub fn new() -> Self {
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

    /// Continues only for packets of an IP family. For `inet` tables.
    pub fn family(self, scratch: Register, family: IpFamily) -> Self {
        self.meta(scratch, Meta::Family).equal(scratch, &[Family::from(family) as u8])
    }

    /// Loads the source address.
    pub fn source(self, family: IpFamily, to: Register) -> Self {
        match family {
            IpFamily::V4 => self.payload(to, NFT_PAYLOAD_NETWORK_HEADER, 12, 4),
            IpFamily::V6 => self.payload(to, NFT_PAYLOAD_NETWORK_HEADER, 8, 16),
        }
    }

    /// Loads the destination address.
    pub fn destination(self, family: IpFamily, to: Register) -> Self {
        match family {
            IpFamily::V4 => self.payload(to, NFT_PAYLOAD_NETWORK_HEADER, 16, 4),
            IpFamily::V6 => self.payload(to, NFT_PAYLOAD_NETWORK_HEADER, 24, 16),
        }
    }

    /// Continues only if the source address is inside a range, or outside it.
    pub fn source_in(self, scratch: Register, range: IpNet, is_inside: bool) -> Self {
        self.source(range.family(), scratch).prefix(scratch, range, is_inside)
    }

    /// Continues only if the destination address is inside a range, or outside it.
    pub fn destination_in(self, scratch: Register, range: IpNet, is_inside: bool) -> Self {
        self.destination(range.family(), scratch).prefix(scratch, range, is_inside)
    }

    fn prefix(self, register: Register, range: IpNet, is_inside: bool) -> Self {
        let mask = octets(range.netmask());
        let masked = self.bit_bytes(register, &mask, &vec![0; mask.len()]);
        masked.compare(register, (!is_inside).into(), &octets(range.network()))
    }

    /// Loads the destination port.
    pub fn port(self, to: Register) -> Self {
        self.payload(to, NFT_PAYLOAD_TRANSPORT_HEADER, 2, 2)
    }

    /// Loads the source port.
    pub fn source_port(self, to: Register) -> Self {
        self.payload(to, NFT_PAYLOAD_TRANSPORT_HEADER, 0, 2)
    }

    /// Loads the group of the process that opened the packet's socket. Continues only if there is one.
    pub fn socket_group(self, to: Register) -> Self {
        const NFT_META_SKGID: u32 = 11;
        self.add("meta", |m| {
            m.u32(1, to.number()).u32(2, NFT_META_SKGID);
        })
    }

    /// Replaces the IPv4 source address of this packet alone.
    pub fn set_source(self, from: Register) -> Self {
        self.set_address(from, 12)
    }

    /// Replaces the IPv4 destination address of this packet alone.
    pub fn set_destination(self, from: Register) -> Self {
        self.set_address(from, 16)
    }

    fn set_address(self, from: Register, offset: u32) -> Self {
        self.add("payload", |m| {
            m.u32(2, NFT_PAYLOAD_NETWORK_HEADER).u32(3, offset).u32(4, 4).u32(5, from.number());
            // Updates the checksums of the IP header and of the transport protocol.
            m.u32(6, 1).u32(7, 10).u32(8, 1);
        })
    }

    /// Loads the IPv4 address that has opened the tracked connection.
    pub fn client(self, to: Register) -> Self {
        const NFT_CT_SRC_IP: u32 = 19;
        self.add("ct", |m| {
            m.u32(1, to.number()).u32(2, NFT_CT_SRC_IP).raw(3, &[0]);
        })
    }

    /// Continues only for packets in one direction of a tracked connection.
    pub fn direction(self, scratch: Register, is_reply: bool) -> Self {
        const NFT_CT_DIRECTION: u32 = 1;
        self.connection(scratch, NFT_CT_DIRECTION).equal(scratch, &[is_reply.into()])
    }

    /// Continues only if source and destination of the connection are both translated.
    pub fn translated_both_ways(self, scratch: Register) -> Self {
        const IPS_NAT_MASK: u32 = 0x30;
        let status = self.connection(scratch, NFT_CT_STATUS).bits(scratch, IPS_NAT_MASK, 0);
        status.equal(scratch, &IPS_NAT_MASK.to_ne_bytes())
    }

    /// Continues only if the destination of the connection is translated.
    pub fn translated_destination(self, scratch: Register) -> Self {
        const IPS_DST_NAT: u32 = 0x20;
        self.connection(scratch, NFT_CT_STATUS)
            .bits(scratch, IPS_DST_NAT, 0)
            .unequal(scratch, &[0; 4])
    }

    /// Continues only for packets of established connections, and related ones such as ICMP errors.
    pub fn established(self, scratch: Register) -> Self {
        self.state(scratch, 0b110)
    }

    /// Continues only for packets of connections without a reply.
    pub fn new_connection(self, scratch: Register) -> Self {
        self.state(scratch, 0b1000)
    }

    fn state(self, scratch: Register, any_of: u32) -> Self {
        const NFT_CT_STATE: u32 = 0;
        self.connection(scratch, NFT_CT_STATE).bits(scratch, any_of, 0).unequal(scratch, &[0; 4])
    }

    fn connection(self, to: Register, key: u32) -> Self {
        self.add("ct", |m| {
            m.u32(1, to.number()).u32(2, key);
        })
    }

    /// Loads packet metadata.
    pub fn meta(self, to: Register, key: Meta) -> Self {
        self.add("meta", |m| {
            m.u32(1, to.number()).u32(2, key as u32);
        })
    }

    /// Sets the packet mark.
    pub fn set_mark(self, from: Register) -> Self {
        self.add("meta", |m| {
            m.u32(2, Meta::Mark as u32).u32(3, from.number());
        })
    }

    /// Computes `register & mask ^ xor` in host byte order.
    pub fn bits(self, register: Register, mask: u32, xor: u32) -> Self {
        self.bit_bytes(register, &mask.to_ne_bytes(), &xor.to_ne_bytes())
    }

    fn bit_bytes(self, register: Register, mask: &[u8], xor: &[u8]) -> Self {
        let size = u32::try_from(mask.len()).expect("at most an address");
        self.add("bitwise", |m| {
            m.u32(1, register.number()).u32(2, register.number()).u32(3, size);
            m.data(4, mask).data(5, xor);
        })
    }

    /// Continues only if the register has this value.
    pub fn equal(self, register: Register, value: &[u8]) -> Self {
        self.compare(register, 0, value)
    }

    /// Continues only if the register has another value.
    pub fn unequal(self, register: Register, value: &[u8]) -> Self {
        self.compare(register, 1, value)
    }

    /// Continues only if the register is in an inclusive range, in network byte order.
    pub fn between(self, register: Register, first: &[u8], last: &[u8]) -> Self {
        self.add("range", |m| {
            m.u32(1, register.number()).u32(2, 0).data(3, first).data(4, last);
        })
    }

    fn compare(self, register: Register, operator: u32, value: &[u8]) -> Self {
        self.add("cmp", |m| {
            m.u32(1, register.number()).u32(2, operator).data(3, value);
        })
    }

    pub fn constant(self, to: Register, value: &[u8]) -> Self {
        self.add("immediate", |m| {
            m.u32(1, to.number()).data(2, value);
        })
    }

    /// Continues only if the key is in the set.
    pub fn in_set(self, set: &str, key: Register) -> Self {
        self.add("lookup", |m| {
            m.text(1, set).u32(2, key.number());
        })
    }

    /// Continues only if the key is not in the set.
    pub fn not_in_set(self, set: &str, key: Register) -> Self {
        self.add("lookup", |m| {
            m.text(1, set).u32(2, key.number()).u32(5, 1);
        })
    }

    /// Loads a map's value. Continues only if the key is in the map.
    pub fn lookup(self, map: &str, key: Register, to: Register) -> Self {
        self.add("lookup", |m| {
            m.text(1, map).u32(2, key.number()).u32(3, to.number());
        })
    }

    /// Executes the verdict of a verdict map, if the key is in it.
    pub fn verdict_map(self, map: &str, key: Register) -> Self {
        self.add("lookup", |m| {
            m.text(1, map).u32(2, key.number()).u32(3, 0);
        })
    }

    pub fn verdict(self, verdict: &Verdict) -> Self {
        self.add("immediate", |m| {
            m.u32(1, 0).verdict(2, verdict);
        })
    }

    /// Loads a random number below `modulus` in host byte order.
    pub fn random(self, to: Register, modulus: u32) -> Self {
        self.numgen(to, modulus, 0)
    }

    /// Loads a number in host byte order. Unlike a constant, it may be a field of a key.
    pub fn number(self, to: Register, number: u32) -> Self {
        self.numgen(to, 1, number)
    }

    fn numgen(self, to: Register, modulus: u32, offset: u32) -> Self {
        self.add("numgen", |m| {
            m.u32(1, to.number()).u32(2, modulus).u32(3, 1).u32(4, offset);
        })
    }

    /// Continues only if the route to the source does not lead through the interface that the packet came from.
    pub fn no_reverse_path(self, scratch: Register) -> Self {
        const NFT_FIB_RESULT_OIF: u32 = 1;
        const SADDR_IIF_PRESENT: u32 = 1 | 1 << 3 | 1 << 5;
        let loaded = self.add("fib", |m| {
            m.u32(1, scratch.number()).u32(2, NFT_FIB_RESULT_OIF).u32(3, SADDR_IIF_PRESENT);
        });
        loaded.equal(scratch, &[0; 4])
    }

    /// Continues only for neighbour solicitations and advertisements that no router has forwarded. For `inet` tables.
    pub fn neighbour_discovery(self, scratch: Register) -> Self {
        let icmp =
            self.family(scratch, IpFamily::V6).meta(scratch, Meta::Protocol).equal(scratch, &[58]);
        let typed = icmp.payload(scratch, NFT_PAYLOAD_TRANSPORT_HEADER, 0, 1).between(
            scratch,
            &[135],
            &[136],
        );
        typed.payload(scratch, NFT_PAYLOAD_NETWORK_HEADER, 7, 1).equal(scratch, &[255])
    }

    /// Continues only if the destination is an address of this host.
    pub fn local_destination(self, scratch: Register) -> Self {
        const RTN_LOCAL: u32 = 2;
        let loaded = self.add("fib", |m| {
            m.u32(1, scratch.number()).u32(2, 3).u32(3, 2);
        });
        loaded.equal(scratch, &RTN_LOCAL.to_ne_bytes())
    }

    /// Adds a key to a dynamic set, or restarts its timeout. Continues only if the set had space.
    pub fn update_set(self, set: &str, key: Register, millis: u64) -> Self {
        self.add("dynset", |m| {
            m.text(1, set).u32(3, 1).u32(4, key.number()).u64(6, millis);
        })
    }

    /// Copies the packet to the [reader](crate::PacketLog) of a group, if there is one. Always continues.
    pub fn log(self, group: u16, prefix: &str) -> Self {
        self.add("log", |m| {
            m.raw(1, &group.to_be_bytes()).text(2, prefix);
        })
    }

    /// Translates the destination address and port.
    pub fn dnat(self, family: IpFamily, address: Register, port: Register) -> Self {
        self.add("nat", |m| {
            m.u32(1, 1)
                .u32(2, Family::from(family) as u32)
                .u32(3, address.number())
                .u32(5, port.number());
        })
    }

    /// Translates the source address to that of the outgoing interface.
    pub fn masquerade(self) -> Self {
        const NF_NAT_RANGE_PROTO_RANDOM_FULLY: u32 = 0x10;
        self.add("masq", |m| {
            m.u32(1, NF_NAT_RANGE_PROTO_RANDOM_FULLY);
        })
    }

    /// Rejects a TCP segment with a reset.
    pub fn reset(self) -> Self {
        self.add("reject", |m| {
            m.u32(1, 1);
        })
    }

    /// Rejects the packet with an ICMP error (port unreachable).
    pub fn reject(self, table: Family) -> Self {
        let (kind, code) = match table {
            Family::Ip => (0, 3),
            Family::Ip6 => (0, 4),
            Family::Inet => (2, 1),
        };
        self.add("reject", |m| {
            m.u32(1, kind).raw(2, &[code]);
        })
    }
}
