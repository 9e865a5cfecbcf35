//! Cost of requests in seats. All take one, except lists: those take a seat per 100 kB, as the last list of the same
//! objects has needed.

use parking_lot::Mutex;
use std::collections::HashMap;

use crate::answer::List;
use crate::request_info::{RequestInfo, Verb};

const BYTES_PER_SEAT: usize = 100_000;
const MAX_SEATS: usize = 100;
/// Collections that are remembered.
const MAX_COLLECTIONS: usize = 10_000;

/// Group, resource and namespace.
type Collection = (String, String, String);

/// Size of a collection.
#[derive(Debug, Clone, Copy)]
struct Size {
    objects: usize,
    /// Average size of an object.
    bytes: usize,
}

/// Sizes of collections that were listed.
#[derive(Default)]
pub(crate) struct Costs(Mutex<HashMap<Collection, Size>>);

fn collection(info: &RequestInfo) -> Collection {
    (info.group.clone(), info.resource.clone(), info.namespace.clone())
}

impl Costs {
    /// Records the size of a list.
    pub(crate) fn observe(&self, info: &RequestInfo, list: &List) {
        let count = list.items.len();
        let total: usize = list.items.iter().map(|(value, _)| value.len()).sum();
        let is_small = total < BYTES_PER_SEAT && list.continue_token.is_empty();
        let mut sizes = self.0.lock();
        if is_small {
            if !sizes.is_empty() && !info.query.0.iter().any(|(name, _)| name.ends_with("Selector"))
            {
                sizes.remove(&collection(info));
            }
            return;
        }
        if sizes.len() >= MAX_COLLECTIONS {
            sizes.clear();
        }
        let size =
            Size { objects: count + list.remaining.unwrap_or(0), bytes: total / count.max(1) };
        sizes.insert(collection(info), size);
    }

    /// Seats for a request.
    pub(crate) fn width(&self, info: &RequestInfo) -> usize {
        if info.verb != Verb::List || !info.name.is_empty() {
            return 1;
        }
        let sizes = self.0.lock();
        if sizes.is_empty() {
            return 1;
        }
        let Some(size) = sizes.get(&collection(info)) else { return 1 };
        let limit = info.query.get("limit").and_then(|limit| limit.parse::<usize>().ok());
        let limit = limit.filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        let objects = size.objects.min(limit);
        (objects * size.bytes).div_ceil(BYTES_PER_SEAT).clamp(1, MAX_SEATS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    #[test]
    fn lists_cost_what_the_last_one_has_needed() {
        let info = |query| RequestInfo::parse(&http::Method::GET, "/api/v1/pods", Some(query));
        let costs = Costs::default();
        assert_eq!(costs.width(&info("")), 1);
        let items = vec![(Bytes::from(vec![0; 5000]), 1); 100];
        costs.observe(&info(""), &List { items, ..List::default() });
        assert_eq!(costs.width(&info("")), 5);
        assert_eq!(costs.width(&info("limit=10")), 1);
        assert_eq!(costs.width(&info("fieldSelector=metadata.name%3Dx")), 1);
        costs.observe(&info(""), &List::default());
        assert_eq!(costs.width(&info("")), 1);
    }
}
