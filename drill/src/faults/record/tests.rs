//! Reservations and orders over time.

use super::*;
use crate::target::{FaultKind, MAX_DURATION};

fn at(seconds: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
}

/// Order for the hosts `a` and `b`, of which some are ready.
fn order(ready: &[&str]) -> Order {
    let fault = Fault {
        kind: FaultKind::Kill,
        hosts: vec!["a".into(), "b".into()],
        role: None,
        duration: MAX_DURATION,
    };
    let mut order = Order::new(fault, Cut::default(), Vec::new(), at(0));
    ready.iter().for_each(|host| order.report(host, Progress::Ready, at(0)).unwrap());
    order
}

#[test]
fn one_drill_runs_at_a_time() {
    let mut record = Record::default();
    assert!(record.check_holder("1", "ann").is_err());
    record.reserve("1", "ann", at(0)).unwrap();
    record.reserve("1", "ann", at(10)).unwrap();
    record.expire(at(20));
    for (drill, user) in [("2", "ann"), ("1", "bob")] {
        record.release(drill, user, at(20));
        assert!(record.reserve(drill, user, at(20)).unwrap_err().contains("started by ann"));
    }
    record.expire(at(26));
    record.reserve("2", "bob", at(26)).unwrap();
}

#[test]
fn a_fault_starts_once_on_all_hosts_or_on_none() {
    assert_eq!(order(&["a"]).phase, Phase::Preparing);
    assert_eq!(order(&["a", "b"]).phase, Phase::Started);
    assert!(order(&["a"]).report("a", Progress::Ready, at(0)).is_err());
    assert!(order(&["a"]).report("c", Progress::Ready, at(0)).is_err());
    let mut failed = order(&["a"]);
    failed.report("b", Progress::Failed("no".into()), at(0)).unwrap();
    assert_eq!((failed.phase, failed.is_over()), (Phase::Cancelled, true));
    let mut record = Record { reservation: None, order: Some(order(&["a"])) };
    record.expire(at(21));
    let mut late = record.order.unwrap();
    assert!(late.report("b", Progress::Ready, at(21)).is_err());
    assert!(late.failure().unwrap().starts_with("b: no report"));
}

#[test]
fn the_fault_of_a_killed_drill_is_cancelled_and_a_lost_host_blocks_no_later_one() {
    let mut record = Record { reservation: None, order: Some(order(&["a", "b"])) };
    record.reserve("1", "ann", at(0)).unwrap();
    record.expire(at(16));
    assert_eq!(record.order.as_ref().unwrap().phase, Phase::Cancelled);
    assert!(record.clone().admit(order(&[]), &record).is_err());
    record.expire(at(136));
    let checked = record.clone();
    record.admit(order(&[]), &checked).unwrap();
    assert!(record.admit(order(&[]), &checked).is_err(), "the check of the quorum is out of date");
}
