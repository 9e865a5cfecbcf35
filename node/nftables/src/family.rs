//! Address families of tables.

use stdx::IpFamily;

/// Packets that a table sees, with the number of its `NFPROTO_*` constant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    /// IPv4 and IPv6.
    Inet = 1,
    Ip = 2,
    Ip6 = 10,
}

impl Family {
    pub(crate) fn from_number(number: u8) -> Option<Self> {
        [Self::Inet, Self::Ip, Self::Ip6].into_iter().find(|family| *family as u8 == number)
    }

    /// Whether a table sees the packets of an IP family.
    pub fn covers(self, family: IpFamily) -> bool {
        self == Self::Inet || self == family.into()
    }
}

impl From<IpFamily> for Family {
    fn from(family: IpFamily) -> Self {
        match family {
            IpFamily::V4 => Self::Ip,
            IpFamily::V6 => Self::Ip6,
        }
    }
}
