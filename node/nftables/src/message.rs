//! Netlink attributes: length, type and value, padded to four bytes, and possibly nested.

pub(crate) const NLM_F_REQUEST: u16 = 1;
pub(crate) const NLM_F_ACK: u16 = 4;
pub(crate) const NLM_F_DUMP: u16 = 0x300;
pub(crate) const HEADER_BYTES: usize = 16;
/// Length of the netfilter header: family, version, resource id.
pub(crate) const NETFILTER_HEADER_BYTES: usize = 4;
/// Flag of attributes that contain attributes.
const NLA_F_NESTED: u16 = 0x8000;

/// Attributes of a message, or of a nested attribute.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Message {
    bytes: Vec<u8>,
}

impl Message {
    pub(crate) fn new() -> Self {
        Self::default()
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Appends an attribute with raw bytes.
    pub(crate) fn raw(&mut self, kind: u16, value: &[u8]) -> &mut Self {
        let length = u16::try_from(value.len() + 4).expect("attributes are kept below 64 KiB");
        self.bytes.extend_from_slice(&length.to_ne_bytes());
        self.bytes.extend_from_slice(&kind.to_ne_bytes());
        self.bytes.extend_from_slice(value);
        self.bytes.resize(self.bytes.len().next_multiple_of(4), 0);
        self
    }

    /// Appends serialized attributes.
    pub(crate) fn append(&mut self, attributes: &[u8]) {
        self.bytes.extend_from_slice(attributes);
    }

    /// Appends a number in network byte order.
    pub(crate) fn u32(&mut self, kind: u16, value: u32) -> &mut Self {
        self.raw(kind, &value.to_be_bytes())
    }

    /// Appends a 64-bit number in network byte order.
    pub(crate) fn u64(&mut self, kind: u16, value: u64) -> &mut Self {
        self.raw(kind, &value.to_be_bytes())
    }

    /// Appends a string with a terminating zero byte.
    pub(crate) fn text(&mut self, kind: u16, value: &str) -> &mut Self {
        let mut bytes = value.as_bytes().to_vec();
        bytes.push(0);
        self.raw(kind, &bytes)
    }

    /// Appends an attribute with nested attributes.
    pub(crate) fn nest(&mut self, kind: u16, fill: impl FnOnce(&mut Self)) -> &mut Self {
        let start = self.bytes.len();
        self.raw(kind | NLA_F_NESTED, &[]);
        fill(self);
        let length =
            u16::try_from(self.bytes.len() - start).expect("attributes are kept below 64 KiB");
        self.bytes[start..start + 2].copy_from_slice(&length.to_ne_bytes());
        self
    }

    /// Appends a value in the format of nf_tables data.
    pub(crate) fn data(&mut self, kind: u16, value: &[u8]) -> &mut Self {
        self.nest(kind, |data| {
            data.raw(1, value);
        })
    }

    /// Appends a verdict in the format of nf_tables data.
    pub(crate) fn verdict(&mut self, kind: u16, verdict: &Verdict) -> &mut Self {
        self.nest(kind, |data| {
            data.nest(2, |inner| {
                let (code, chain) = match verdict {
                    Verdict::Accept => (1, None),
                    Verdict::Drop => (0, None),
                    Verdict::Return => (-5, None),
                    Verdict::Jump(chain) => (-3, Some(chain)),
                    Verdict::Goto(chain) => (-4, Some(chain)),
                };
                inner.u32(1, i32::cast_unsigned(code));
                if let Some(chain) = chain {
                    inner.text(2, chain);
                }
            });
        })
    }
}

/// Verdict of a rule.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Verdict {
    Accept,
    Drop,
    /// Continue after the last jump.
    Return,
    /// Continue in another chain and return at its end.
    Jump(String),
    /// Continue in another chain and do not return.
    Goto(String),
}

/// Types and values of serialized attributes.
pub(crate) fn attributes(mut rest: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let [a, b, c, d, ..] = *rest else { return None };
        let length = usize::from(u16::from_ne_bytes([a, b])).clamp(4, rest.len());
        let value = &rest[4..length];
        rest = &rest[length.next_multiple_of(4).min(rest.len())..];
        // The two highest bits are flags.
        Some((u16::from_ne_bytes([c, d]) & 0x3fff, value))
    })
}

/// Finds an attribute and returns its value.
pub fn attribute(all: &[u8], kind: u16) -> Option<&[u8]> {
    attributes(all).find(|one| one.0 == kind).map(|one| one.1)
}

/// Finds an attribute with a number in network byte order.
pub(crate) fn u32_attribute(all: &[u8], kind: u16) -> Option<u32> {
    Some(u32::from_be_bytes(attribute(all, kind)?.try_into().ok()?))
}

/// An entry of the data that the kernel keeps for `nft`: type, length and value.
pub(crate) fn user_data(kind: u8, value: &[u8]) -> Vec<u8> {
    let length = u8::try_from(value.len()).expect("entries are short");
    [&[kind, length][..], value].concat()
}

/// Parses a string with a terminating zero byte.
pub(crate) fn text(value: &[u8]) -> String {
    String::from_utf8_lossy(value).trim_end_matches('\0').to_owned()
}
