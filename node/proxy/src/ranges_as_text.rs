//! Serializes address ranges as strings.

use ipnet::IpNet;
use serde::{Deserialize, Deserializer, Serializer, de::Error};
use std::collections::BTreeSet;

pub(crate) fn serialize<S: Serializer>(
    ranges: &BTreeSet<IpNet>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(ranges.iter().map(IpNet::to_string))
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeSet<IpNet>, D::Error> {
    let texts = Vec::<String>::deserialize(deserializer)?;
    texts.iter().map(|text| text.parse().map_err(D::Error::custom)).collect()
}
