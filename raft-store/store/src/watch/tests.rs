//! Watches on a state without consensus.

use std::sync::Arc;

use futures::FutureExt;

use super::{Hub, WatchBatch, WatchSpec, Watcher};
use crate::state::{CurrentState, State, tests::Fixture as StateFixture};

struct Fixture {
    store: StateFixture,
    current: Arc<CurrentState>,
    hub: Arc<Hub>,
}

impl Fixture {
    fn new(ring: usize) -> Self {
        let store = StateFixture::new();
        let state: Arc<State> = store.state.clone();
        let hub = Arc::new(Hub::new(state.revision(), ring));
        Self { store, current: Arc::new(CurrentState::shared(state)), hub }
    }

    fn put(&self, key: &'static str, value: &'static str) {
        let batches = self.store.put_batches(key, value);
        self.hub.publish(batches);
    }

    fn delete(&self, key: &'static str) {
        let batches = self.store.delete_batches(key);
        self.hub.publish(batches);
    }

    fn watch(&self, key: &'static str, end: &'static str, start_revision: i64) -> Watcher {
        let spec = WatchSpec {
            key: key.into(),
            range_end: end.into(),
            start_revision,
            prev_kv: true,
            ..WatchSpec::default()
        };
        Watcher::new(self.hub.clone(), self.current.clone(), spec)
    }
}

/// Returns keys and revisions of the next batch.
async fn next(watcher: &mut Watcher) -> Vec<(String, i64)> {
    match watcher.next().await {
        Some(WatchBatch::Events { events, .. }) => events
            .iter()
            .map(|event| {
                let key = String::from_utf8(event.kv.key.to_vec()).unwrap();
                (key, event.kv.mod_revision)
            })
            .collect(),
        other => panic!("{other:?}"),
    }
}

fn seen(events: &[(&str, i64)]) -> Vec<(String, i64)> {
    events.iter().map(|(key, revision)| ((*key).to_owned(), *revision)).collect()
}

#[tokio::test]
async fn a_new_watcher_gets_later_events_with_previous_values() {
    let fixture = Fixture::new(1 << 20);
    fixture.put("p/a", "old");
    let mut watcher = fixture.watch("p/", "p0", 0);
    assert!(watcher.next().now_or_never().is_none());
    assert_eq!(watcher.progress(), Some(2));
    fixture.put("q/a", "elsewhere");
    assert!(watcher.next().now_or_never().is_none());
    assert_eq!(watcher.progress(), Some(3));
    fixture.put("p/a", "new");
    assert_eq!(watcher.progress(), None);
    let Some(WatchBatch::Events { revision, events }) = watcher.next().await else { panic!() };
    assert_eq!((revision, events.len()), (4, 1));
    assert_eq!(events[0].prev.as_ref().unwrap().value, "old");
    fixture.delete("p/a");
    let Some(WatchBatch::Events { events, .. }) = watcher.next().await else { panic!() };
    assert!(events[0].deleted);
    assert_eq!(events[0].prev.as_ref().unwrap().value, "new");
}

#[tokio::test]
async fn past_events_are_read_from_memory_or_disk() {
    // A buffer for all events, and one that is too small for any.
    for ring in [1 << 20, 1] {
        let fixture = Fixture::new(ring);
        fixture.put("a", "1");
        fixture.put("b", "1");
        fixture.put("a", "2");
        let mut watcher = fixture.watch("a", "", 2);
        let mut found = next(&mut watcher).await;
        if found.len() < 2 {
            found.extend(next(&mut watcher).await);
        }
        assert_eq!(found, seen(&[("a", 2), ("a", 4)]));
        assert!(watcher.next().now_or_never().is_none());
        fixture.put("a", "3");
        assert_eq!(next(&mut watcher).await, seen(&[("a", 5)]));
    }
}

#[tokio::test]
async fn a_slow_watcher_falls_back_to_history_and_returns() {
    let fixture = Fixture::new(300);
    let mut watcher = fixture.watch("\0", "\0", 0);
    for _ in 0..50 {
        fixture.put("a", "1");
    }
    let mut found = Vec::new();
    while found.len() < 50 {
        found.extend(next(&mut watcher).await);
    }
    let revisions: Vec<i64> = found.iter().map(|(_, revision)| *revision).collect();
    assert_eq!(revisions, (2..52).collect::<Vec<_>>());
    assert!(watcher.next().now_or_never().is_none());
    assert_eq!(watcher.progress(), Some(51));
}

#[tokio::test]
async fn a_watcher_keeps_up_while_others_fill_the_ring() {
    let fixture = Fixture::new(300);
    let mut watcher = fixture.watch("a", "", 0);
    let _other = fixture.watch("b", "", 0);
    assert!(watcher.next().now_or_never().is_none());
    for _ in 0..50 {
        fixture.put("b", "1");
    }
    assert_eq!(watcher.progress(), Some(51));
    fixture.put("a", "1");
    assert_eq!(next(&mut watcher).await, seen(&[("a", 52)]));
    assert!(watcher.kept_up());
}

#[tokio::test]
async fn a_watcher_keeps_up_only_after_it_has_read_history() {
    let fixture = Fixture::new(1 << 20);
    fixture.put("a", "1");
    fixture.put("a", "2");
    let mut watcher = fixture.watch("a", "", 2);
    assert_eq!(next(&mut watcher).await, seen(&[("a", 2), ("a", 3)]));
    assert!(!watcher.kept_up());
    fixture.put("a", "3");
    assert_eq!(next(&mut watcher).await, seen(&[("a", 4)]));
    assert!(watcher.kept_up());
}

#[tokio::test]
async fn a_watcher_of_compacted_history_ends_with_the_compacted_revision() {
    let fixture = Fixture::new(1 << 20);
    fixture.put("a", "1");
    fixture.put("a", "2");
    fixture.put("a", "3");
    fixture.store.compact(3).unwrap();
    let mut watcher = fixture.watch("a", "", 2);
    assert!(matches!(watcher.next().await, Some(WatchBatch::Compacted(3))));
    assert!(watcher.next().await.is_none());
    let mut watcher = fixture.watch("a", "", 3);
    assert_eq!(next(&mut watcher).await, seen(&[("a", 3), ("a", 4)]));
}

#[tokio::test]
async fn compacted_previous_values_are_omitted() {
    let fixture = Fixture::new(1 << 20);
    // Has the hub keep events with their previous values in memory.
    let _other = fixture.watch("a", "", 2);
    fixture.put("a", "1");
    fixture.put("a", "2");
    fixture.store.compact(3).unwrap();
    fixture.put("a", "3");
    let mut watcher = fixture.watch("a", "", 3);
    let Some(WatchBatch::Events { events, .. }) = watcher.next().await else { panic!() };
    let before: Vec<_> = events.iter().map(|event| event.prev.is_some()).collect();
    assert_eq!(before, [false, true]);
}

#[tokio::test]
async fn a_future_start_revision_skips_earlier_events() {
    let fixture = Fixture::new(1 << 20);
    let mut watcher = fixture.watch("a", "", 4);
    assert_eq!(watcher.progress(), None);
    fixture.put("a", "2");
    fixture.put("a", "3");
    assert!(watcher.next().now_or_never().is_none());
    fixture.put("a", "4");
    assert_eq!(next(&mut watcher).await, seen(&[("a", 4)]));
}

#[tokio::test]
async fn a_group_is_removed_with_its_last_watcher() {
    let fixture = Fixture::new(1 << 20);
    let (one, two) = (fixture.watch("p/", "p0", 0), fixture.watch("p/", "p0", 0));
    let other = fixture.watch("x", "", 0);
    assert_eq!(fixture.hub.groups(), 2);
    drop(one);
    assert_eq!(fixture.hub.groups(), 2);
    drop((two, other));
    assert_eq!(fixture.hub.groups(), 0);
}

#[tokio::test]
async fn a_filter_excludes_its_event_type() {
    let fixture = Fixture::new(1 << 20);
    let spec = WatchSpec { key: "a".into(), no_put: true, ..WatchSpec::default() };
    let mut watcher = Watcher::new(fixture.hub.clone(), fixture.current.clone(), spec);
    fixture.put("a", "1");
    fixture.delete("a");
    let Some(WatchBatch::Events { events, .. }) = watcher.next().await else { panic!() };
    assert!(events.len() == 1 && events[0].deleted && events[0].prev.is_none());
}

#[tokio::test]
async fn closing_the_hub_ends_its_watchers() {
    let fixture = Fixture::new(1 << 20);
    let mut watcher = fixture.watch("a", "", 0);
    let waiting = async {
        assert!(watcher.next().await.is_none());
    };
    let closing = async { fixture.hub.close() };
    tokio::join!(waiting, closing);
}

#[test]
fn the_last_change_of_a_range_follows_its_published_events_only() {
    // The ring keeps nothing, so that queues are trimmed at once.
    for ring in [0, 1 << 20] {
        let fixture = Fixture::new(ring);
        let watcher = fixture.watch("p/", "p0", 0);
        fixture.put("p/a", "1");
        fixture.put("q/a", "elsewhere");
        assert_eq!(watcher.last_change(), Some(2));
        let unpublished = fixture.store.put_batches("p/a", "2");
        assert_eq!(watcher.last_change(), None);
        fixture.hub.publish(unpublished);
        assert_eq!(watcher.last_change(), Some(4));
        fixture.hub.reset(9);
        assert_eq!(watcher.last_change(), Some(9));
    }
}
