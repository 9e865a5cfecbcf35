//! Correlates repeated events by upstream's rules.
//!
//! `v1` events: a repetition with the same message increments the count of the existing event.
//! After [`MAX_SIMILAR_MESSAGES`] different messages for the same object and reason within
//! [`SIMILAR_INTERVAL`], they are combined into one event whose message says so. A component may
//! write [`BURST`] events of a type about an object at once, then one every five minutes.
//!
//! `events.k8s.io/v1` events: the second event of the same type, reason, action and object turns
//! the first one into a series; then only the end of the series is written. The message does not
//! matter.

use super::{NewEvent, Type};
use api::meta::{rfc3339, rfc3339_micro};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use std::collections::{HashMap, HashSet};

/// Number of different messages at which similar events are combined.
const MAX_SIMILAR_MESSAGES: usize = 10;
/// Interval without similar events after which their messages are counted anew.
const SIMILAR_INTERVAL: SignedDuration = SignedDuration::from_secs(600);
/// Events of a component about one object at once.
const BURST: f64 = 25.0;
/// Events per second after the burst.
const RATE: f64 = 1.0 / 300.0;
/// Time without repetition after which a series ends.
const SERIES_TIMEOUT: SignedDuration = SignedDuration::from_secs(360);
/// Entries of a map before old ones are dropped.
const MAX_ENTRIES: usize = 4096;

/// Request that writes an event.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Write {
    /// Path of the collection.
    pub(super) path: String,
    pub(super) name: String,
    /// Change of the existing event; `None` creates the event.
    pub(super) patch: Option<Value>,
    /// The whole event.
    pub(super) event: Value,
}

/// Events with equal keys are repetitions. `note` is set for `v1` events only.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Key {
    object: Object,
    kind: Type,
    reason: String,
    action: Option<String>,
    note: Option<String>,
}

/// Object that an event is about.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Object {
    api_version: Option<String>,
    kind: Option<String>,
    namespace: Option<String>,
    name: Option<String>,
    uid: Option<String>,
    field_path: Option<String>,
}

/// An event that was written.
struct Known {
    event: Value,
    name: String,
    path: String,
    count: i64,
    last: Timestamp,
}

/// Messages of similar events.
struct Similar {
    notes: HashSet<String>,
    last: Timestamp,
}

/// Token bucket for events of one type about an object.
struct Bucket {
    left: f64,
    last: Timestamp,
}

/// Correlates the events of one component.
pub(super) struct Correlator {
    component: String,
    instance: String,
    known: HashMap<Key, Known>,
    similar: HashMap<Key, Similar>,
    buckets: HashMap<(Object, Type), Bucket>,
}

impl Correlator {
    pub(super) fn new(component: &str, instance: &str) -> Self {
        Self {
            component: component.into(),
            instance: instance.into(),
            known: HashMap::new(),
            similar: HashMap::new(),
            buckets: HashMap::new(),
        }
    }

    /// `source` of a `v1` event; some components name no host.
    fn source(&self) -> serde_json::Value {
        if self.instance.is_empty() {
            json!({"component": self.component})
        } else {
            json!({"component": self.component, "host": self.instance})
        }
    }

    /// Returns the write that an event causes, if any.
    pub(super) fn correlate(&mut self, event: NewEvent) -> Option<Write> {
        let reference = &event.regarding;
        let object = Object {
            api_version: reference.api_version.clone(),
            kind: reference.kind.clone(),
            namespace: reference.namespace.clone(),
            name: reference.name.clone(),
            uid: reference.uid.clone(),
            field_path: reference.field_path.clone(),
        };
        let key = Key {
            object,
            kind: event.kind,
            reason: event.reason.clone(),
            action: event.action.clone(),
            note: None,
        };
        self.drop_old_entries(event.at);
        if event.action.is_none() { self.count(event, key) } else { self.series(event, key) }
    }

    /// Handles a `v1` event.
    fn count(&mut self, mut event: NewEvent, mut key: Key) -> Option<Write> {
        let now = event.at;
        let similar = self
            .similar
            .entry(key.clone())
            .or_insert_with(|| Similar { notes: HashSet::new(), last: now });
        if now.duration_since(similar.last) > SIMILAR_INTERVAL {
            similar.notes.clear();
        }
        similar.last = now;
        similar.notes.insert(event.note.clone());
        if similar.notes.len() < MAX_SIMILAR_MESSAGES {
            key.note = Some(event.note.clone());
        } else {
            // Removing one message keeps the set small and combines further events.
            let any = similar.notes.iter().next().cloned();
            any.and_then(|any| similar.notes.take(&any));
            event.note = format!("(combined from similar events): {}", event.note);
        }
        if !self.take_token(&key.object, event.kind, now) {
            return None;
        }
        if let Some(known) = self.known.get_mut(&key) {
            known.count += 1;
            known.last = now;
            let change = json!({
                "count": known.count,
                "lastTimestamp": rfc3339(now),
                "message": event.note,
            });
            return Some(known.change(change));
        }
        let (name, namespace) = name_of(&event);
        let object = json!({
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {"name": name, "namespace": namespace},
            "involvedObject": event.regarding,
            "reason": event.reason,
            "message": event.note,
            "source": self.source(),
            "firstTimestamp": rfc3339(now),
            "lastTimestamp": rfc3339(now),
            "count": 1,
            "type": text(event.kind),
            "eventTime": null,
            "reportingComponent": self.component,
            "reportingInstance": self.instance,
        });
        let path = format!("/api/v1/namespaces/{namespace}/events");
        let known = Known { event: object, name, path, count: 1, last: now };
        let write = known.create();
        self.known.insert(key, known);
        Some(write)
    }

    /// Handles an `events.k8s.io/v1` event.
    fn series(&mut self, event: NewEvent, key: Key) -> Option<Write> {
        let now = event.at;
        if let Some(known) = self.known.get_mut(&key) {
            known.count += 1;
            known.last = now;
            return (known.count == 2).then(|| known.in_series());
        }
        let (name, namespace) = name_of(&event);
        let object = json!({
            "apiVersion": "events.k8s.io/v1",
            "kind": "Event",
            "metadata": {"name": name, "namespace": namespace},
            "eventTime": rfc3339_micro(now),
            "reportingController": self.component,
            "reportingInstance": self.instance,
            "action": event.action,
            "reason": event.reason,
            "regarding": event.regarding,
            "note": event.note,
            "type": text(event.kind),
        });
        let path = format!("/apis/events.k8s.io/v1/namespaces/{namespace}/events");
        let known = Known { event: object, name, path, count: 1, last: now };
        let write = known.create();
        self.known.insert(key, known);
        Some(write)
    }

    /// Takes a token from the object's bucket; `false` if it is empty.
    fn take_token(&mut self, object: &Object, kind: Type, now: Timestamp) -> bool {
        let bucket =
            self.buckets.entry((object.clone(), kind)).or_insert(Bucket { left: BURST, last: now });
        let passed = now.duration_since(bucket.last).as_secs_f64().max(0.0);
        bucket.left = (bucket.left + passed * RATE).min(BURST);
        bucket.last = now;
        if bucket.left < 1.0 {
            return false;
        }
        bucket.left -= 1.0;
        true
    }

    /// Ends series without repetitions and returns their last writes.
    pub(super) fn end_series(&mut self, now: Timestamp) -> Vec<Write> {
        let mut writes = Vec::new();
        self.known.retain(|key, known| {
            let over = now.duration_since(known.last) > SERIES_TIMEOUT;
            if key.action.is_none() || !over {
                return true;
            }
            if known.count > 2 {
                writes.push(known.in_series());
            }
            false
        });
        writes
    }

    /// Drops old entries of full maps.
    fn drop_old_entries(&mut self, now: Timestamp) {
        let fresh = |last: Timestamp| now.duration_since(last) <= SIMILAR_INTERVAL;
        if self.known.len() >= MAX_ENTRIES {
            self.known.retain(|_, known| fresh(known.last));
            shrink(&mut self.known, |known| known.last);
        }
        if self.similar.len() >= MAX_ENTRIES {
            self.similar.retain(|_, similar| fresh(similar.last));
            shrink(&mut self.similar, |similar| similar.last);
        }
        if self.buckets.len() >= MAX_ENTRIES {
            self.buckets.retain(|_, bucket| fresh(bucket.last));
            shrink(&mut self.buckets, |bucket| bucket.last);
        }
    }
}

/// Drops the older half of a map that is still full.
fn shrink<K: Eq + std::hash::Hash, V>(map: &mut HashMap<K, V>, last: fn(&V) -> Timestamp) {
    if map.len() < MAX_ENTRIES {
        return;
    }
    let mut moments: Vec<_> = map.values().map(last).collect();
    let middle = moments.len() / 2;
    let (_, border, _) = moments.select_nth_unstable(middle);
    let border = *border;
    map.retain(|_, value| last(value) > border);
}

impl Known {
    fn create(&self) -> Write {
        let event = self.event.clone();
        Write { path: self.path.clone(), name: self.name.clone(), patch: None, event }
    }

    /// Changes the event; the write patches it.
    fn change(&mut self, change: Value) -> Write {
        for (field, value) in change.as_object().into_iter().flatten() {
            self.event[field.as_str()] = value.clone();
        }
        Write { patch: Some(change), ..self.create() }
    }

    fn in_series(&mut self) -> Write {
        let series = json!({"count": self.count, "lastObservedTime": rfc3339_micro(self.last)});
        self.change(json!({"series": series}))
    }
}

fn text(kind: Type) -> &'static str {
    match kind {
        Type::Normal => "Normal",
        Type::Warning => "Warning",
    }
}

/// Name and namespace of a new event.
fn name_of(event: &NewEvent) -> (String, String) {
    let object = event.regarding.name.as_deref().unwrap_or_default();
    let object: String = object.chars().take(230).collect();
    let namespace = event.regarding.namespace.as_deref().filter(|text| !text.is_empty());
    let name = format!("{object}.{:x}", event.at.as_nanosecond());
    (name, namespace.unwrap_or("default").to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::api::core::v1::ObjectReference;

    fn event(note: &str, action: Option<&str>, second: i64) -> NewEvent {
        NewEvent {
            regarding: ObjectReference {
                kind: Some("Pod".into()),
                namespace: Some("shop".into()),
                name: Some("web".into()),
                ..ObjectReference::default()
            },
            kind: Type::Warning,
            reason: "Failed".into(),
            note: note.into(),
            action: action.map(str::to_owned),
            at: Timestamp::from_second(1_000_000 + second).expect("a time"),
        }
    }

    fn correlator() -> Correlator {
        Correlator::new("kubelet", "host-1")
    }

    #[test]
    fn a_repetition_increments_the_count_of_the_existing_event() {
        let mut correlator = correlator();
        let first = correlator.correlate(event("it broke", None, 0)).expect("written");
        assert_eq!(first.patch, None);
        assert_eq!(first.path, "/api/v1/namespaces/shop/events");
        assert_eq!(first.event["source"]["host"], "host-1");
        let second = correlator.correlate(event("it broke", None, 5)).expect("written");
        assert_eq!(second.name, first.name);
        let patch = second.patch.expect("a change");
        assert_eq!(patch["count"], 2);
        assert_eq!(patch["lastTimestamp"], "1970-01-12T13:46:45Z");
    }

    #[test]
    fn events_with_many_different_messages_are_combined() {
        let mut correlator = correlator();
        let texts: Vec<_> = (0..15).map(|number| format!("try {number}")).collect();
        let written: Vec<_> = texts
            .iter()
            .filter_map(|text| correlator.correlate(event(text, None, 1)))
            .map(|write| write.event["message"].as_str().unwrap_or_default().to_owned())
            .collect();
        assert_eq!(written[8], "try 8");
        assert_eq!(written[9], "(combined from similar events): try 9");
        assert_eq!(written[14], "(combined from similar events): try 14");
        assert_eq!(correlator.known.len(), 10);
    }

    #[test]
    fn events_about_one_object_are_rate_limited() {
        let mut correlator = correlator();
        let mut write = |second: i64| correlator.correlate(event("again", None, second)).is_some();
        assert_eq!((0..40).filter(|_| write(0)).count(), 25);
        assert!(!write(200));
        assert!(write(600));
    }

    #[test]
    fn normal_events_do_not_suppress_warnings() {
        let mut correlator = correlator();
        for _ in 0..40 {
            correlator.correlate(NewEvent { kind: Type::Normal, ..event("started", None, 0) });
        }
        assert!(correlator.correlate(event("it broke", None, 0)).is_some());
    }

    #[test]
    fn a_series_is_written_at_its_second_event_and_at_its_end() {
        let mut correlator = correlator();
        let scheduling = |note: &str, second: i64| event(note, Some("Scheduling"), second);
        let first = correlator.correlate(scheduling("no room", 0)).expect("written");
        assert_eq!(first.event["reportingInstance"], "host-1");
        let second = correlator.correlate(scheduling("still no room", 10)).expect("written");
        let patch = second.patch.expect("a change");
        assert_eq!(patch["series"]["count"], 2);
        assert_eq!(patch["series"]["lastObservedTime"], "1970-01-12T13:46:50.000000Z");
        assert_eq!(correlator.correlate(scheduling("no room", 20)), None);
        let later = |second: i64| Timestamp::from_second(1_000_000 + second).expect("a time");
        assert_eq!(correlator.end_series(later(300)), []);
        let end = correlator.end_series(later(1000));
        assert_eq!(end.len(), 1);
        assert_eq!(end[0].event["series"]["count"], 3);
        assert!(correlator.known.is_empty());
    }
}
