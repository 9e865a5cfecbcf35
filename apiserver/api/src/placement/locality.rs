//! Places of data, and the data that a Pod reads.

use std::time::Duration;

use super::annotation::{Annotation, list};
use crate::quantity::Quantity;

/// On a Pod: the data sets that it reads, as `NAME[=SIZE],…`. On a Node: the data sets that it stores.
pub const DATA_SETS: Annotation<Vec<Share>> =
    Annotation { key: "scheduling.trireme.dev/data-sets", parser: |text| list(text, share) };
/// On a PersistentVolume or its claim: the nodes that store its bytes, as `NODE[=SIZE],…`.
pub const DATA_NODES: Annotation<Vec<Share>> =
    Annotation { key: "scheduling.trireme.dev/data-nodes", parser: |text| list(text, share) };
/// On a Pod: the time after its creation in which it accepts only nodes with its data.
pub const LOCALITY_WAIT: Annotation<Duration> =
    Annotation { key: "scheduling.trireme.dev/locality-wait", parser: wait };

const MAX_WAIT: Duration = Duration::from_secs(3600);

/// A data set or node with its number of bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Share {
    pub name: String,
    /// Absent for all of the data.
    pub bytes: Option<u64>,
}

fn share(item: &str) -> Result<Share, String> {
    let (name, size) =
        item.split_once('=').map_or((item, None), |(name, size)| (name.trim(), Some(size.trim())));
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte);
    if !(1..=253).contains(&name.len()) || !name.bytes().all(is_allowed) {
        return Err(
            "must be a list of NAME or NAME=SIZE; a name has at most 253 letters, digits and -_./"
                .into(),
        );
    }
    let bytes = size.map(|size| {
        let bytes = size.parse::<Quantity>().ok().and_then(|size| u64::try_from(size.value()).ok());
        bytes.ok_or_else(|| format!("the size of {name} must be a quantity such as 20Gi"))
    });
    Ok(Share { name: name.to_owned(), bytes: bytes.transpose()? })
}

fn wait(text: &str) -> Result<Duration, String> {
    let parsed = stdx::go_duration::parse(text).ok().filter(|wait| *wait <= MAX_WAIT);
    parsed.ok_or_else(|| "must be a duration of at most 1h, such as 30s".into())
}
