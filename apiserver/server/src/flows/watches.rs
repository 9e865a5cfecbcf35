//! Keeps the objects of the directory up to date.

use api::status::Status;
use bytes::Bytes;
use ipnet::IpNet;
use jiff::Timestamp;
use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use stdx::Shutdown;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::directory::{Directory, ENDED_POD_RETENTION};
use super::objects::{Object, Pod};
use crate::storage::follow::{Follower, follow};
use crate::storage::{Event, Item, Shared, keys};

/// Number of watched prefixes.
const RESOURCES: usize = 4;
const LIST_TIMEOUT: Duration = Duration::from_secs(20);
const MAX_DELETED_PODS: usize = 10_000;

#[derive(Default)]
struct Content {
    /// By resource and key.
    objects: [HashMap<Vec<u8>, Object>; RESOURCES],
    deleted_pods: VecDeque<(Instant, Object)>,
    /// Built by the first request after a change.
    directory: Option<Arc<Directory>>,
}

/// Dropping it ends the watches.
pub(super) struct Watches {
    content: Arc<Mutex<Content>>,
    listed: watch::Sender<[bool; RESOURCES]>,
    service_ranges: Vec<IpNet>,
    shutdown: Shutdown,
}

impl Watches {
    pub(super) fn start(storage: &Shared, service_ranges: Vec<IpNet>, shutdown: Shutdown) -> Self {
        let (content, listed) = (Arc::default(), watch::Sender::default());
        let of = |name| keys::prefix(&keys::folder("", name), None);
        let prefixes: [Bytes; RESOURCES] =
            [of("pods"), of("services"), of("nodes"), keys::API_SERVERS.into()];
        for (resource, prefix) in prefixes.into_iter().enumerate() {
            let watch = Watch { resource, content: Arc::clone(&content), listed: listed.clone() };
            stdx::task::spawn(
                "flows-watch",
                follow(storage.clone(), prefix, watch, shutdown.clone()),
            );
        }
        Self { content, listed, service_ranges, shutdown }
    }

    pub(super) async fn directory(&self) -> Result<Arc<Directory>, Status> {
        let mut listed = self.listed.subscribe();
        if timeout(LIST_TIMEOUT, listed.wait_for(|all| !all.contains(&false))).await.is_err() {
            return Err(Status::new(
                503,
                "ServiceUnavailable",
                "pods, services and nodes are not listed yet",
            ));
        }
        Ok(stdx::task::in_place(|| {
            let Content { objects, deleted_pods, directory } = &mut *self.content.lock();
            deleted_pods.retain(|(at, _)| at.elapsed() < ENDED_POD_RETENTION);
            let all = deleted_pods
                .iter()
                .map(|(_, pod)| pod)
                .chain(objects.iter().flat_map(HashMap::values));
            directory
                .get_or_insert_with(|| Directory::new(all, &self.service_ranges).into())
                .clone()
        }))
    }
}

impl Drop for Watches {
    fn drop(&mut self) {
        self.shutdown.trigger();
    }
}

struct Watch {
    /// Index of its prefix.
    resource: usize,
    content: Arc<Mutex<Content>>,
    listed: watch::Sender<[bool; RESOURCES]>,
}

fn decode(key: &[u8], stored: Option<&[u8]>) -> Option<Object> {
    // Also after its key has expired: flows to a master outlast it.
    if let Some(address) = key.strip_prefix(keys::API_SERVERS.as_bytes()) {
        return str::from_utf8(address).ok()?.parse().ok().map(Object::Master);
    }
    Object::of(&crate::document::decode_unmanaged(stored?, 0).ok()?.0)
}

impl Follower for Watch {
    fn replace(&self, items: Vec<Item>) {
        let objects = items
            .into_iter()
            .filter_map(|item| Some((item.key.to_vec(), decode(&item.key, Some(&item.value))?)));
        let objects = stdx::task::in_place(|| objects.collect());
        let mut content = self.content.lock();
        (content.objects[self.resource], content.directory) = (objects, None);
        self.listed.send_modify(|listed| listed[self.resource] = true);
    }

    fn change(&self, event: Event) {
        let new = decode(&event.key, event.value.as_deref());
        let mut content = self.content.lock();
        let old = match &new {
            Some(new) => content.objects[self.resource].insert(event.key.to_vec(), new.clone()),
            None => content.objects[self.resource].remove(&event.key[..]),
        };
        if old != new {
            content.directory = None;
        }
        if let (Some(Object::Pod(pod)), None) = (old, new) {
            if content.deleted_pods.len() == MAX_DELETED_PODS {
                content.deleted_pods.pop_front();
            }
            let ended = Pod { ended: pod.ended.or(Some(Timestamp::now())), ..Pod::clone(&pod) };
            content.deleted_pods.push_back((Instant::now(), Object::Pod(ended.into())));
        }
    }
}
