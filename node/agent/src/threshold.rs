//! Eviction signals and their thresholds, in the formats of the kubelet's flags.

use api::quantity::Quantity;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// A figure of the node that eviction observes. Signals are relieved in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Signal {
    Memory,
    NodeFs,
    NodeFsInodes,
    ImageFs,
    ImageFsInodes,
    Pids,
}

impl Signal {
    pub(crate) const ALL: [Self; 6] = [
        Self::Memory,
        Self::NodeFs,
        Self::NodeFsInodes,
        Self::ImageFs,
        Self::ImageFsInodes,
        Self::Pids,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory.available",
            Self::NodeFs => "nodefs.available",
            Self::NodeFsInodes => "nodefs.inodesFree",
            Self::ImageFs => "imagefs.available",
            Self::ImageFsInodes => "imagefs.inodesFree",
            Self::Pids => "pid.available",
        }
    }

    /// Name of the resource in messages and requests.
    pub(crate) fn resource(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::NodeFs | Self::ImageFs => "ephemeral-storage",
            Self::NodeFsInodes | Self::ImageFsInodes => "inodes",
            Self::Pids => "pids",
        }
    }

    pub(crate) fn is_disk(self) -> bool {
        !matches!(self, Self::Memory | Self::Pids)
    }

    pub(crate) fn is_image_fs(self) -> bool {
        matches!(self, Self::ImageFs | Self::ImageFsInodes)
    }

    pub(crate) fn counts_inodes(self) -> bool {
        matches!(self, Self::NodeFsInodes | Self::ImageFsInodes)
    }

    /// Parses a list such as `memory.available<1Gi,pid.available<5%`, whose operator is `<`.
    pub fn parse_list<T, E: fmt::Display>(
        text: &str,
        operator: char,
        parse: impl Fn(&str) -> Result<T, E>,
    ) -> Result<BTreeMap<Self, T>, String> {
        let mut list = BTreeMap::new();
        for item in text.split(',').map(str::trim).filter(|item| !item.is_empty()) {
            let Some((name, value)) = item.split_once(operator) else {
                return Err(format!("{item:?} is not of the form SIGNAL{operator}VALUE"));
            };
            let name = name.trim();
            let value = parse(value.trim()).map_err(|error| format!("{name}: {error}"))?;
            // As upstream, they follow the file system that has the writable layers.
            if matches!(name, "containerfs.available" | "containerfs.inodesFree") {
                continue;
            }
            let Some(signal) = Self::ALL.into_iter().find(|signal| signal.name() == name) else {
                let names = Self::ALL.map(Self::name).join(", ");
                return Err(format!("unsupported eviction signal {name}; there are {names}"));
            };
            list.insert(signal, value);
        }
        Ok(list)
    }
}

impl fmt::Display for Signal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// An amount of a signal's resource: `10%` or `100Mi`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Amount {
    /// Share of the capacity.
    Percent(f64),
    /// Bytes, inodes or process ids.
    Quantity(u64),
}

impl Amount {
    /// The amount for a capacity. As upstream, 100 % turns a threshold off.
    pub(crate) fn of(self, capacity: u64) -> u64 {
        match self {
            Self::Percent(percent) if percent >= 100.0 => 0,
            Self::Percent(percent) => (capacity as f64 * percent / 100.0) as u64,
            Self::Quantity(amount) => amount,
        }
    }
}

impl FromStr for Amount {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = match text.strip_suffix('%') {
            Some(percent) => {
                let percent = percent.parse::<f64>().ok();
                percent.filter(|percent| (0.0..=100.0).contains(percent)).map(Self::Percent)
            }
            None => {
                let quantity = text.parse::<Quantity>().ok();
                quantity.and_then(|one| u64::try_from(one.value()).ok()).map(Self::Quantity)
            }
        };
        parsed.ok_or_else(|| format!("{text:?} is neither 0% to 100% nor a positive quantity"))
    }
}

/// A hard threshold of `nodefs.available` alone: `nodefs.available<10%` or `nodefs.available<100Mi`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Threshold {
    /// Of the size of the file system.
    Percent(u64),
    Bytes(u64),
}

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("use nodefs.available<N% or nodefs.available<QUANTITY")]
pub struct InvalidThreshold;

impl FromStr for Threshold {
    type Err = InvalidThreshold;

    fn from_str(text: &str) -> Result<Self, InvalidThreshold> {
        match text.strip_prefix("nodefs.available<").map(Amount::from_str) {
            Some(Ok(Amount::Percent(percent))) => Ok(Self::Percent(percent.ceil() as u64)),
            Some(Ok(Amount::Quantity(bytes))) => Ok(Self::Bytes(bytes)),
            _ => Err(InvalidThreshold),
        }
    }
}

impl From<Threshold> for Amount {
    fn from(threshold: Threshold) -> Self {
        match threshold {
            Threshold::Percent(percent) => Self::Percent(percent as f64),
            Threshold::Bytes(bytes) => Self::Quantity(bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<BTreeMap<Signal, Amount>, String> {
        Signal::parse_list(text, '<', Amount::from_str)
    }

    #[test]
    fn a_threshold_is_a_percentage_or_a_quantity() {
        let list = parse("nodefs.available<7.5%, memory.available<1Ki,pid.available<100%").unwrap();
        let amounts: Vec<u64> = list.values().map(|threshold| threshold.of(1000)).collect();
        assert_eq!(amounts, [1024, 75, 0]);
    }

    #[test]
    fn errors_name_the_wrong_part() {
        for (text, error) in [
            ("10%", "SIGNAL<VALUE"),
            ("nodefs.available<101%", "\"101%\""),
            ("nodefs.available<NaN%", "\"NaN%\""),
            ("nodefs.available<-1", "\"-1\""),
            ("memory.free<1Gi", "unsupported eviction signal memory.free"),
        ] {
            assert!(parse(text).unwrap_err().contains(error), "{text}");
        }
    }
}
