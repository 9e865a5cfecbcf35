//! Addresses and ranges of a cluster with IPv4, IPv6 or both.

use ipnet::{IpNet, Ipv4Net};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::{
    fmt::{self, Display},
    net::{IpAddr, Ipv4Addr},
    str::FromStr,
};

/// Version of the Internet Protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum IpFamily {
    V4,
    V6,
}

impl IpFamily {
    pub const BOTH: [Self; 2] = [Self::V4, Self::V6];

    /// `IPv4` or `IPv6`.
    pub fn name(self) -> &'static str {
        match self {
            Self::V4 => "IPv4",
            Self::V6 => "IPv6",
        }
    }
}

impl Display for IpFamily {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

/// An address or a range.
pub trait HasFamily: Copy {
    /// Description of a valid value, for errors.
    const EXPECTED: &str;

    fn family(self) -> IpFamily;
}

impl HasFamily for IpAddr {
    const EXPECTED: &str = "an IP address";

    fn family(self) -> IpFamily {
        if self.is_ipv4() { IpFamily::V4 } else { IpFamily::V6 }
    }
}

impl HasFamily for IpNet {
    const EXPECTED: &str = "a range such as 10.244.0.0/16 or fd00:10:244::/56";

    fn family(self) -> IpFamily {
        self.addr().family()
    }
}

/// Invalid list of addresses or ranges.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("{0:?} is not {1}")]
    Invalid(String, &'static str),
    #[error("there is more than one value of {0}; give at most one of each IP family")]
    SameFamily(IpFamily),
    #[error("expected {0}")]
    Empty(&'static str),
}

/// One value, or one of each family. The first is the primary one.
///
/// In flags and files it is a string with a comma, so a single value reads as it does alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PerFamily<T> {
    primary: T,
    secondary: Option<T>,
}

impl<T: HasFamily> PerFamily<T> {
    /// Fails without values, and with two of a family.
    pub fn new(values: impl IntoIterator<Item = T>) -> Result<Self, Error> {
        let mut values = values.into_iter();
        let mut all = Self::from(values.next().ok_or(Error::Empty(T::EXPECTED))?);
        for value in values {
            if all.get(value.family()).is_some() {
                return Err(Error::SameFamily(value.family()));
            }
            all.secondary = Some(value);
        }
        Ok(all)
    }

    /// The first value of each family, or `None` without values.
    pub fn first_of(values: impl IntoIterator<Item = T>) -> Option<Self> {
        let mut values = values.into_iter();
        let primary = values.next()?;
        Some(Self { primary, secondary: values.find(|value| value.family() != primary.family()) })
    }

    pub fn primary(&self) -> T {
        self.primary
    }

    pub fn secondary(&self) -> Option<T> {
        self.secondary
    }

    pub fn get(&self, family: IpFamily) -> Option<T> {
        self.iter().find(|value| value.family() == family)
    }

    /// The values, the primary one first.
    pub fn iter(&self) -> impl Iterator<Item = T> + Clone + use<T> {
        std::iter::once(self.primary).chain(self.secondary)
    }

    /// The families, the primary one first.
    pub fn families(&self) -> impl Iterator<Item = IpFamily> + Clone + use<T> {
        self.iter().map(T::family)
    }
}

impl PerFamily<IpNet> {
    pub fn contains(&self, address: IpAddr) -> bool {
        self.iter().any(|range| range.contains(&address))
    }
}

impl<T: HasFamily> From<T> for PerFamily<T> {
    fn from(primary: T) -> Self {
        Self { primary, secondary: None }
    }
}

impl From<Ipv4Addr> for PerFamily<IpAddr> {
    fn from(address: Ipv4Addr) -> Self {
        IpAddr::V4(address).into()
    }
}

impl From<Ipv4Net> for PerFamily<IpNet> {
    fn from(range: Ipv4Net) -> Self {
        IpNet::V4(range).into()
    }
}

impl<T: HasFamily + FromStr> FromStr for PerFamily<T> {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let parse = |part: &str| part.parse().map_err(|_| Error::Invalid(part.into(), T::EXPECTED));
        let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
        Self::new(parts.map(parse).collect::<Result<Vec<T>, _>>()?)
    }
}

impl<T: Display> Display for PerFamily<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.secondary {
            Some(secondary) => write!(formatter, "{},{secondary}", self.primary),
            None => self.primary.fmt(formatter),
        }
    }
}

impl<T: Display> Serialize for PerFamily<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de, T: HasFamily + FromStr> Deserialize<'de> for PerFamily<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_of_a_list_decides_the_primary_family() {
        let ranges: PerFamily<IpNet> = "fd00::/56, 10.0.0.0/16".parse().expect("ranges");
        assert_eq!(ranges.families().collect::<Vec<_>>(), [IpFamily::V6, IpFamily::V4]);
        assert_eq!(ranges.to_string(), "fd00::/56,10.0.0.0/16");
    }

    #[test]
    fn a_single_address_is_stored_like_a_plain_one() {
        let stored = serde_json::json!(Ipv4Addr::LOCALHOST);
        let read: PerFamily<IpAddr> = serde_json::from_value(stored.clone()).expect("an address");
        assert_eq!((read, serde_json::json!(read)), (Ipv4Addr::LOCALHOST.into(), stored));
    }

    #[test]
    fn invalid_lists_are_refused_with_their_cause() {
        let error = |text: &str| text.parse::<PerFamily<IpAddr>>().expect_err("invalid");
        assert_eq!(error("10.0.0.1,::1,10.0.0.2"), Error::SameFamily(IpFamily::V4));
        assert_eq!(error("::1,node").to_string(), r#""node" is not an IP address"#);
        assert_eq!(error(" ").to_string(), "expected an IP address");
    }
}
