//! Linearizability: there is an order of all operations on a key that explains every response, with
//! each operation between its request and its response. Two keys that are always written together
//! are also read together.

use std::time::Duration;

use harness::{
    history::settled,
    linearizable::{Verdict, check},
};

use crate::evidence::Evidence;

/// Time for the search for such an order. It is real time. A longer search is reported as a
/// violation, because it proves nothing.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn violations(evidence: &Evidence) -> Vec<String> {
    let mut violations = Vec::new();
    match check(&settled(&evidence.operations), SEARCH_TIMEOUT) {
        Verdict::Linearizable => {}
        Verdict::Violation(why) => violations.push(why),
        Verdict::Unknown => violations.push("the search for an order took too long".to_owned()),
    }
    let torn = evidence.pairs.iter().filter(|pair| pair.one != pair.other);
    violations.extend(torn.map(|pair| format!("half a transaction was read: {pair:?}")));
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::Pair;
    use harness::history::{Action, Operation, Outcome, Seen};

    #[test]
    fn a_stale_read_is_a_violation() {
        let put = |value, called| Operation {
            client: 0,
            key: 0,
            action: Action::Put(value),
            outcome: Outcome::Written(i64::try_from(value).unwrap()),
            called,
            returned: called + 1,
        };
        let get = |value, called| Operation {
            action: Action::Get,
            outcome: Outcome::Read(Some(Seen { value, revision: i64::try_from(value).unwrap() })),
            ..put(value, called)
        };
        let check = |operations| violations(&Evidence { operations, ..Evidence::default() }).len();
        assert_eq!(check(vec![put(2, 1), put(3, 4), get(3, 6)]), 0);
        assert_eq!(check(vec![put(2, 1), put(3, 4), get(2, 6)]), 1);
    }

    #[test]
    fn a_read_of_half_a_transaction_is_a_violation() {
        let pair = |one, other| Pair { member: 0, one, other };
        let pairs = vec![pair(None, None), pair(Some(1), Some(1)), pair(Some(2), Some(1))];
        assert_eq!(violations(&Evidence { pairs, ..Evidence::default() }).len(), 1);
    }
}
