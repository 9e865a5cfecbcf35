//! Changes of the table are minimal, and shared elements are removed with their last Service.

use super::*;
use crate::layout::{Layout, Set};
use crate::plan::{Group, Protocol};
use crate::update::Update;

fn backend(last: u8) -> Backend {
    Backend { address: [10, 244, 0, last].into(), port: 80 }
}

fn frontend(last: u8) -> Frontend {
    Frontend { address: [10, 96, 0, last].into(), protocol: Protocol::Tcp, port: 80 }
}

/// Rules of a Service with one frontend and these endpoints.
fn rules(at: u8, ends: &[u8]) -> Rules {
    let group = Group { port: "http".into(), protocol: Protocol::Tcp, local: false };
    let mut rules = Rules::default();
    let action = match ends {
        [] => Action::Reject,
        _ => Action::Balance(group.clone(), Masquerade::External),
    };
    rules.frontends.insert((Clients::All, frontend(at)), action);
    if !ends.is_empty() {
        rules.groups.insert(group, ends.iter().map(|end| backend(*end)).collect());
    }
    rules
}

fn set(table: &mut Table, service: &str, rules: &Rules) -> Update {
    let mut changes = Changes::default();
    table.set(&Owner::Service(service.into()), rules, &mut changes);
    update(table, &changes)
}

fn update(table: &Table, changes: &Changes) -> Update {
    Update::new(Layout::all(&crate::tests::config()).next().unwrap(), table, changes)
}

/// Applies changes like the kernel.
#[derive(Default)]
struct Model(BTreeMap<(Set, Vec<u8>), nftables::Value>);

impl Model {
    fn apply(&mut self, update: Update) {
        for (set, elements) in update.delete {
            for one in elements {
                assert!(self.0.remove(&(set, one.key)).is_some(), "deleted a missing element");
            }
        }
        for (set, elements) in update.add {
            for one in elements {
                assert!(self.0.insert((set, one.key), one.value).is_none(), "added it twice");
            }
        }
    }
}

#[test]
fn adding_an_endpoint_changes_its_slot_and_the_chain_of_the_frontend() {
    let mut table = Table::default();
    set(&mut table, "default/web", &rules(1, &[1, 2, 9]));
    let changes = set(&mut table, "default/web", &rules(1, &[1, 2, 5, 9]));
    let counts = |sets: BTreeMap<Set, Vec<_>>| {
        Vec::from_iter(sets.iter().map(|(set, all)| (*set, all.len())))
    };
    let frontend = (Set::Frontends(Scope::Address), 1);
    assert_eq!(counts(changes.delete), [frontend]);
    assert_eq!(counts(changes.add), [frontend, (Set::Endpoints(Scope::Address), 1)]);
}

#[test]
fn the_slot_of_a_removed_endpoint_is_reused() {
    let slots = |ends: &[u8]| ends.iter().map(|end| backend(*end)).collect::<Vec<_>>();
    let backends = |ends: &[u8]| ends.iter().map(|end| backend(*end)).collect::<BTreeSet<_>>();
    assert_eq!(assign_slots(slots(&[1, 2, 3, 4]), &backends(&[1, 3, 4])), slots(&[1, 4, 3]));
    assert_eq!(assign_slots(slots(&[1, 2, 3]), &backends(&[1, 3, 7])), slots(&[1, 7, 3]));
    assert_eq!(assign_slots(slots(&[1, 2, 3]), &backends(&[])), slots(&[]));
    assert_eq!(assign_slots(slots(&[]), &backends(&[2, 1])), slots(&[1, 2]));
    assert_eq!(assign_slots(slots(&[1, 2, 3, 4]), &backends(&[2])), slots(&[2]));
}

#[test]
fn a_shared_element_is_deleted_with_its_last_service() {
    let (mut table, mut model) = (Table::default(), Model::default());
    let (one, two) = (rules(1, &[1]), rules(1, &[2, 3]));
    model.apply(set(&mut table, "default/a", &one));
    let alone = model.0.clone();
    model.apply(set(&mut table, "default/b", &two));
    assert_eq!(model.0, alone);
    model.apply(set(&mut table, "default/a", &Rules::default()));
    assert_ne!(model.0, alone);
    model.apply(set(&mut table, "default/b", &Rules::default()));
    assert!(model.0.is_empty());
}

#[test]
fn incremental_changes_result_in_the_same_table_as_a_full_update() {
    let (mut table, mut model) = (Table::default(), Model::default());
    let mut state = 7_u32;
    let mut random = |below: u32| {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        (state >> 16) % below
    };
    for _ in 0..500 {
        // Several changes per transaction, also of the same Service.
        let mut changes = Changes::default();
        for _ in 0..=random(3) {
            let at = u8::try_from(random(4)).unwrap();
            let ends: Vec<u8> = (1..8).filter(|_| random(2) == 0).collect();
            let mut rules = rules(at % 2, &ends);
            rules.affinity = (random(2) == 0).then_some(60);
            rules.local_endpoints.extend(ends.iter().take(2).map(|end| backend(*end).address));
            let is_deleted = random(5) == 0;
            let rules = if is_deleted { Rules::default() } else { rules };
            table.set(&Owner::Service(format!("default/{at}").into()), &rules, &mut changes);
        }
        model.apply(update(&table, &changes));
        let mut full = Model::default();
        full.apply(update(&table, &table.all()));
        assert_eq!(model.0, full.0);
    }
}
