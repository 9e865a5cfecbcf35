//! Encoding of the messages between announcers.
//!
//! ```text
//! "TRA1" | group | sender | revision: 8 | count: 1 | claims      a text is its length in 1 byte, then UTF-8
//! claim:   kind: 1 | address: 16 | number: 8 | argument: 16      big-endian; IPv4 is mapped to IPv6
//! ```
//!
//! Unknown kinds and bytes after the claims are ignored, which leaves room for later versions.

use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

/// IEEE 802's first EtherType for local use.
pub(crate) const ETHERTYPE: u16 = 0x88b5;
const MAGIC: [u8; 4] = *b"TRA1";
/// Maximum length of a message: the smallest MTU of IPv6.
pub(crate) const MAX_BYTES: usize = 1280;
const CLAIM_BYTES: usize = 41;
const MAX_GRACE: Duration = Duration::from_secs(60);

/// A statement about one address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Claim {
    /// Heartbeat of a holder. `since` is the time of its takeover, in nanoseconds of the Unix epoch.
    Hold { term: u64, since: u128 },
    /// The sender hears the holder with this `since`, and no other.
    Confirm { since: u128 },
    /// The sender was a second holder, so neighbours may have its hardware address.
    Yield,
    /// The holder gives the address up.
    Release,
    /// The holder's process restarts. Its kernel responds at `host`.
    Pause { grace: Duration, host: IpAddr },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Message<'a> {
    pub(crate) group: &'a str,
    pub(crate) sender: &'a str,
    /// Revision of the plan that prefers the sender; 0 if its plan doesn't.
    pub(crate) revision: u64,
    pub(crate) claims: Vec<(IpAddr, Claim)>,
}

impl<'a> Message<'a> {
    /// Payloads of as many frames as the claims need.
    pub(crate) fn encode(&self) -> Vec<Vec<u8>> {
        let mut header = MAGIC.to_vec();
        for text in [self.group, self.sender] {
            let text = &text[..text.floor_char_boundary(u8::MAX.into())];
            header.push(text.len() as u8);
            header.extend(text.bytes());
        }
        header.extend(self.revision.to_be_bytes());
        let payload = |claims: &[(IpAddr, Claim)]| {
            let mut bytes = header.clone();
            bytes.push(claims.len() as u8);
            for &(address, claim) in claims {
                let (kind, number, argument) = match claim {
                    Claim::Hold { term, since } => (1, term, since),
                    Claim::Confirm { since } => (2, 0, since),
                    Claim::Yield => (3, 0, 0),
                    Claim::Release => (4, 0, 0),
                    Claim::Pause { grace, host } => (5, grace.as_millis() as u64, to_bits(host)),
                };
                bytes.push(kind);
                bytes.extend(to_bits(address).to_be_bytes());
                bytes.extend(number.to_be_bytes());
                bytes.extend(argument.to_be_bytes());
            }
            bytes
        };
        self.claims.chunks((MAX_BYTES - header.len() - 1) / CLAIM_BYTES).map(payload).collect()
    }

    pub(crate) fn decode(payload: &'a [u8]) -> Option<Self> {
        let rest = &mut payload.strip_prefix(&MAGIC)?;
        let (group, sender) = (take_text(rest)?, take_text(rest)?);
        let revision = u64::from_be_bytes(take(rest)?);
        let mut claims = Vec::new();
        for _ in 0..u8::from_be_bytes(take(rest)?) {
            let kind = u8::from_be_bytes(take(rest)?);
            let address = from_bits(u128::from_be_bytes(take(rest)?));
            let number = u64::from_be_bytes(take(rest)?);
            let argument = u128::from_be_bytes(take(rest)?);
            let claim = match kind {
                1 => Claim::Hold { term: number, since: argument },
                2 => Claim::Confirm { since: argument },
                3 => Claim::Yield,
                4 => Claim::Release,
                5 => Claim::Pause {
                    grace: Duration::from_millis(number).min(MAX_GRACE),
                    host: from_bits(argument),
                },
                _ => continue,
            };
            claims.push((address, claim));
        }
        Some(Self { group, sender, revision, claims })
    }
}

pub(crate) fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

fn take_text<'a>(bytes: &mut &'a [u8]) -> Option<&'a str> {
    let length = usize::from(*bytes.split_off_first()?);
    std::str::from_utf8(bytes.split_off(..length)?).ok()
}

pub(crate) fn to_bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().to_bits(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

pub(crate) fn from_bits(bits: u128) -> IpAddr {
    Ipv6Addr::from_bits(bits).to_canonical()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_messages_are_split_and_truncated_ones_are_rejected() {
        let (v4, v6) = ("192.0.2.1".parse().unwrap(), "fd00::1".parse().unwrap());
        let claims = [
            (v4, Claim::Hold { term: 3, since: 9 }),
            (v6, Claim::Confirm { since: 9 }),
            (v4, Claim::Yield),
            (v6, Claim::Release),
            (v4, Claim::Pause { grace: Duration::from_secs(5), host: v4 }),
        ];
        let message = Message { group: "g", sender: "a", revision: 7, claims: claims.repeat(20) };
        let mut decoded = Vec::new();
        for payload in message.encode() {
            assert!(payload.len() <= MAX_BYTES);
            assert!((0..payload.len()).all(|end| Message::decode(&payload[..end]).is_none()));
            let part = Message::decode(&payload).unwrap();
            assert_eq!((part.group, part.sender, part.revision), ("g", "a", 7));
            decoded.extend(part.claims);
        }
        assert_eq!(decoded, message.claims);
    }
}
