//! Sets and maps: their types and elements.

use crate::message::{Message, Verdict, user_data};
use std::net::IpAddr;
use stdx::IpFamily;

const NFT_SET_INTERVAL: u32 = 4;
const NFT_SET_MAP: u32 = 8;
const NFT_SET_TIMEOUT: u32 = 0x10;
const NFT_SET_EVAL: u32 = 0x20;
const NFT_SET_CONCAT: u32 = 0x80;
const NFT_DATA_VERDICT: u32 = 0xffff_ff00;
const NFT_SET_ELEM_INTERVAL_END: u32 = 1;

/// Type of one field of a key or value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataType {
    Address(IpFamily),
    /// Transport protocol, one byte.
    Protocol,
    /// Two bytes in network byte order.
    Port,
    /// Four bytes in host byte order.
    Number,
    /// Four bytes in host byte order.
    InterfaceIndex,
    /// Sixteen bytes, padded with zeros.
    InterfaceName,
    /// Result of `random` or `number`, four bytes in host byte order. Only in a key of two to four
    /// fields.
    Generated,
}

impl DataType {
    /// Number of the type in `nft`, and its size in bytes.
    fn number_and_size(self) -> (u32, u32) {
        match self {
            Self::Address(IpFamily::V4) => (7, 4),
            Self::Address(IpFamily::V6) => (8, 16),
            Self::Protocol => (12, 1),
            Self::Port => (13, 2),
            Self::Number => (19, 4),
            Self::InterfaceIndex => (20, 4),
            Self::InterfaceName => (41, 16),
            Self::Generated => (4, 4),
        }
    }

    /// An expression of this type, with the numbers that `nft` has for headers and their fields.
    fn example(self) -> Vec<u8> {
        const PAYLOAD: u32 = 7;
        const META: u32 = 9;
        const NUMGEN: u32 = 23;
        let (kind, arguments): (u32, &[u32]) = match self {
            Self::Address(IpFamily::V4) => (PAYLOAD, &[12, 12]),
            Self::Address(IpFamily::V6) => (PAYLOAD, &[13, 9]),
            Self::Port => (PAYLOAD, &[11, 2]),
            Self::Protocol => (META, &[16]),
            Self::Number => (META, &[3]),
            Self::InterfaceIndex => (META, &[4]),
            Self::InterfaceName => (META, &[6]),
            Self::Generated => (NUMGEN, &[1, 1, 0]),
        };
        expression(kind, arguments.iter().map(|number| number.to_ne_bytes().to_vec()))
    }

    pub(crate) fn size(self) -> u32 {
        self.number_and_size().1
    }
}

/// Type number and size of one field or of a concatenation, which has six bits per type.
fn number_and_size(fields: &[DataType]) -> (u32, u32) {
    let fields = fields.iter().map(|field| field.number_and_size());
    let join = |all: (u32, u32), next: (u32, u32)| {
        (all.0 << 6 | next.0, all.1.next_multiple_of(4) + next.1.next_multiple_of(4))
    };
    fields.reduce(join).unwrap_or_default()
}

/// An expression in the user data of a set.
fn expression(kind: u32, arguments: impl Iterator<Item = Vec<u8>>) -> Vec<u8> {
    let arguments: Vec<u8> =
        (0..).zip(arguments).flat_map(|(at, one)| user_data(at, &one)).collect();
    [user_data(0, &kind.to_ne_bytes()), user_data(1, &arguments)].concat()
}

/// The `typeof` of a key or value, which `nft` needs for types without a name.
fn type_of(fields: &[DataType]) -> Vec<u8> {
    const CONCAT: u32 = 13;
    match fields {
        [only] => only.example(),
        _ => expression(CONCAT, fields.iter().map(|field| field.example())),
    }
}

/// Byte order as `nft` numbers it. In a concatenation, each field has its own.
fn byte_order(fields: &[DataType]) -> [u8; 4] {
    u32::to_ne_bytes(match fields {
        [DataType::Address(_) | DataType::Protocol | DataType::Port] => 2,
        [_] => 1,
        _ => 0,
    })
}

/// Type of a map's values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Data {
    Verdict,
    Fields(Vec<DataType>),
}

/// Definition of a set or map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetSpec {
    pub name: String,
    key: Vec<DataType>,
    data: Option<Data>,
    has_intervals: bool,
    /// Maximum number of elements, if packets add them.
    limit: Option<u32>,
    timeout_millis: Option<u64>,
}

impl SetSpec {
    /// A set whose key has one to five fields.
    pub fn new(name: impl Into<String>, key: &[DataType]) -> Self {
        Self {
            name: name.into(),
            key: key.to_vec(),
            data: None,
            has_intervals: false,
            limit: None,
            timeout_millis: None,
        }
    }

    /// Makes it a map.
    pub fn map(self, data: Data) -> Self {
        Self { data: Some(data), ..self }
    }

    /// Makes its elements ranges, which must not overlap. Fields need network byte order.
    pub fn intervals(self) -> Self {
        Self { has_intervals: true, ..self }
    }

    /// Lets packets add up to `limit` elements, which expire.
    pub fn dynamic(self, limit: u32) -> Self {
        Self { limit: Some(limit), ..self }
    }

    /// Lets elements expire this long after they were added.
    pub fn expiring(self, millis: u64) -> Self {
        Self { timeout_millis: Some(millis), ..self }
    }

    /// Whether an element has a range for each of several fields.
    fn has_field_ranges(&self) -> bool {
        self.has_intervals && self.key.len() > 1
    }

    pub(crate) fn write(&self, message: &mut Message) {
        let flag = |is_set: bool, flag: u32| if is_set { flag } else { 0 };
        let flags = flag(self.has_intervals, NFT_SET_INTERVAL)
            | flag(self.data.is_some(), NFT_SET_MAP)
            | flag(self.limit.is_some(), NFT_SET_TIMEOUT | NFT_SET_EVAL)
            | flag(self.timeout_millis.is_some(), NFT_SET_TIMEOUT)
            | flag(self.has_field_ranges(), NFT_SET_CONCAT);
        let (number, size) = number_and_size(&self.key);
        message.text(2, &self.name).u32(3, flags).u32(4, number).u32(5, size);
        if let Some(millis) = self.timeout_millis {
            message.u64(11, millis);
        }
        let mut notes = user_data(0, &byte_order(&self.key));
        match &self.data {
            None => {}
            Some(Data::Verdict) => drop(message.u32(6, NFT_DATA_VERDICT)),
            Some(Data::Fields(fields)) => {
                let (number, size) = number_and_size(fields);
                message.u32(6, number).u32(7, size);
                notes.extend(user_data(1, &byte_order(fields)));
            }
        }
        if self.key.contains(&DataType::Generated) {
            notes.extend(user_data(3, &type_of(&self.key)));
            if let Some(Data::Fields(fields)) = &self.data {
                notes.extend(user_data(4, &type_of(fields)));
            }
        }
        message.nest(9, |description| self.describe(description)).raw(13, &notes);
    }

    fn describe(&self, description: &mut Message) {
        if let Some(limit) = self.limit {
            description.u32(1, limit);
        }
        if self.has_field_ranges() {
            description.nest(2, |list| {
                for field in &self.key {
                    list.nest(1, |one| _ = one.u32(1, field.size()));
                }
            });
        }
    }

    /// Appends an element to a list.
    pub(crate) fn write_element(&self, list: &mut Message, element: &Element) {
        let last = element.last.as_ref().unwrap_or(&element.key);
        list.nest(1, |one| {
            one.data(1, &element.key);
            if self.has_field_ranges() {
                one.data(10, last);
            }
            match &element.value {
                Value::None => {}
                Value::Bytes(bytes) => drop(one.data(2, bytes)),
                Value::Verdict(verdict) => drop(one.verdict(2, verdict)),
            }
        });
        // A range of a single field ends at an element of its own, unless it includes the maximum.
        if self.has_intervals
            && !self.has_field_ranges()
            && let Some(end) = successor(last)
        {
            list.nest(1, |one| _ = one.data(1, &end).u32(3, NFT_SET_ELEM_INTERVAL_END));
        }
    }
}

/// Adds one to a number in network byte order; `None` on overflow.
fn successor(number: &[u8]) -> Option<Vec<u8>> {
    let at = number.iter().rposition(|byte| *byte != u8::MAX)?;
    let mut next = number[..=at].to_vec();
    next[at] += 1;
    next.resize(number.len(), 0);
    Some(next)
}

/// Element of a set or map.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Element {
    /// The key, or the first one of a range; see [`concat()`].
    pub key: Vec<u8>,
    /// Last key of a range, inclusive.
    pub last: Option<Vec<u8>>,
    pub value: Value,
}

impl Element {
    pub fn new(key: Vec<u8>) -> Self {
        Self { key, last: None, value: Value::None }
    }

    /// All keys of which each field is between those of `first` and `last`, inclusive.
    pub fn range(first: Vec<u8>, last: Vec<u8>) -> Self {
        Self { last: Some(last), ..Self::new(first) }
    }

    pub fn with(self, value: Value) -> Self {
        Self { value, ..self }
    }
}

/// Value of a map's element.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Value {
    /// For sets, and for elements to be deleted.
    None,
    Bytes(Vec<u8>),
    Verdict(Verdict),
}

/// Joins the fields of a key or value. If there are several, each is padded to whole registers.
pub fn concat(fields: &[&[u8]]) -> Vec<u8> {
    if let [only] = fields {
        return only.to_vec();
    }
    let mut bytes = Vec::with_capacity(16 * fields.len());
    for field in fields {
        bytes.extend_from_slice(field);
        bytes.resize(bytes.len().next_multiple_of(4), 0);
    }
    bytes
}

/// An address in network byte order.
pub fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}
