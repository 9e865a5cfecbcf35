//! A lease does not expire before its last confirmed renewal allows, by the fastest clock of all
//! members, and it does expire once it is no longer renewed.

use crate::evidence::{Evidence, Lease};

/// Rounding error of times in whole milliseconds.
const GRAIN: f64 = 3.0;

pub(super) fn violations(evidence: &Evidence) -> Vec<String> {
    let mut violations = Vec::new();
    for lease in &evidence.leases {
        let Some(gone) = lease.gone else { continue };
        if let Some(asked) = lease.confirmed.iter().find(|asked| is_early(evidence, lease, **asked))
        {
            violations.push(format!(
                "expired at {gone} ms despite a confirmed renewal from {asked} ms: {lease:?}"
            ));
        }
    }
    for end in &evidence.final_states {
        let left = evidence.leases.iter().filter(|lease| end.leases.contains(&lease.id));
        violations
            .extend(left.map(|lease| format!("member {} still has it: {lease:?}", end.member)));
    }
    violations
}

/// Whether a lease ended before a renewal that was requested at this time had expired.
fn is_early(evidence: &Evidence, lease: &Lease, asked: u64) -> bool {
    let as_float = |millis: u64| f64::from(u32::try_from(millis).unwrap_or(u32::MAX));
    let promised = as_float(asked) + as_float(lease.ttl) / evidence.fastest_clock - GRAIN;
    lease.gone.is_some_and(|gone| as_float(gone) < promised)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::FinalState;

    #[test]
    fn a_lease_that_expires_early_or_never_is_a_violation() {
        let lease = |confirmed: &[u64], gone| Lease {
            id: 4,
            key: "l".into(),
            ttl: 2000,
            confirmed: confirmed.to_vec(),
            gone,
        };
        let check = |lease, left: &[i64]| {
            let final_states = vec![FinalState { leases: left.to_vec(), ..FinalState::default() }];
            let leases = vec![lease];
            violations(&Evidence {
                leases,
                final_states,
                fastest_clock: 1.25,
                ..Evidence::default()
            })
            .len()
        };
        assert_eq!(check(lease(&[100, 900], Some(2600)), &[]), 0);
        assert_eq!(check(lease(&[100, 900], Some(2400)), &[]), 1);
        // A renewal that was confirmed after the lease had expired.
        assert_eq!(check(lease(&[100, 2700], Some(2600)), &[]), 1);
        assert_eq!(check(lease(&[100], None), &[4]), 1);
    }
}
