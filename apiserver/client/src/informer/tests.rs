//! Informers against failing servers.

use super::*;
use crate::{
    Config, Transport,
    testing::{Cluster, Local, Server, config_map, config_map_path},
};
use k8s_openapi::api::core::v1::ConfigMap;
use std::time::Duration;
use stdx::wait::holds;

/// Timeout of every wait.
const TIMEOUT: Duration = Duration::from_secs(10);

fn local(cluster: &Cluster) -> (Client, Shutdown) {
    let cut = Shutdown::new();
    let transport: Arc<dyn Transport> =
        Arc::new(Local { cluster: cluster.clone(), cut: cut.clone() });
    (Client::local(transport, "tests"), cut)
}

fn value(informer: &Informer<ConfigMap>, name: &str) -> Option<String> {
    informer.get("shop", name)?.data.as_ref()?.get("key").cloned()
}

fn data_keys(object: &ConfigMap) -> Vec<String> {
    object.data.iter().flat_map(|data| data.values().cloned()).collect()
}

/// Records the changes that a handler gets, as text.
fn record(informer: &Informer<ConfigMap>) -> Arc<Mutex<Vec<String>>> {
    let changes = Arc::<Mutex<Vec<String>>>::default();
    let recorder = changes.clone();
    informer.on_event(move |change| {
        let name = change.object().metadata.name.clone().unwrap_or_default();
        let text = match change {
            Change::Added(_) => "+",
            Change::Updated { .. } => "~",
            Change::Deleted(_) => "-",
        };
        recorder.lock().push(format!("{text}{name}"));
    });
    changes
}

#[tokio::test(start_paused = true)]
async fn a_cache_is_filled_and_follows_changes() {
    let cluster = Cluster::new();
    cluster.put(&config_map_path("a"), config_map("a", "1"));
    let (client, _cut) = local(&cluster);
    let informers = Informers::new(client, Shutdown::new());
    let informer = informers.of::<ConfigMap>();
    informer.index("value", data_keys);
    let events = record(&informer);
    informer.synced().await;
    assert_eq!(value(&informer, "a").as_deref(), Some("1"));
    cluster.put(&config_map_path("b"), config_map("b", "2"));
    cluster.put(&config_map_path("a"), config_map("a", "2"));
    assert!(holds(TIMEOUT, || informer.by_index("value", "2").len() == 2).await);
    assert!(informer.by_index("value", "1").is_empty());
    cluster.remove(&config_map_path("b"));
    assert!(holds(TIMEOUT, || informer.len() == 1).await);
    assert!(holds(TIMEOUT, || events.lock().len() == 4).await);
    assert_eq!(*events.lock(), ["+a", "+b", "~a", "-b"]);
    assert_eq!(informer.list_ns("shop").len(), 1);
    assert!(informer.list_ns("other").is_empty());
    // A second request for the same kind returns the same cache, without another watch.
    assert!(informers.of::<ConfigMap>().has_synced());
    assert_eq!(cluster.seen("watch=true"), 1);
}

#[tokio::test]
async fn failover_needs_no_relist_and_neither_loses_nor_repeats_events() {
    let cluster = Cluster::new();
    cluster.put(&config_map_path("a"), config_map("a", "0"));
    let (one, two) = (Server::start(&cluster).await, Server::start(&cluster).await);
    let servers = vec![one.url.clone(), two.url.clone()];
    let client = Client::remote(Config { servers, ..Config::default() }).expect("a client");
    let informer = Informers::new(client, Shutdown::new()).of::<ConfigMap>();
    informer.synced().await;
    let events = record(&informer);
    for number in 0..100 {
        cluster.put(&config_map_path("a"), config_map("a", &number.to_string()));
        if number == 30 {
            one.shutdown.trigger();
        }
        tokio::task::yield_now().await;
    }
    let _again = Server::start_again(&cluster, &one.url).await;
    two.shutdown.trigger();
    for number in 100..200 {
        cluster.put(&config_map_path("a"), config_map("a", &number.to_string()));
        tokio::task::yield_now().await;
    }
    assert!(holds(TIMEOUT, || value(&informer, "a").as_deref() == Some("199")).await);
    assert!(holds(TIMEOUT, || events.lock().len() >= 200).await);
    assert_eq!(events.lock().len(), 200);
    assert_eq!(cluster.seen("sendInitialEvents"), 1);
}

#[tokio::test]
async fn after_compaction_the_cache_is_listed_again_and_only_differences_are_events() {
    let cluster = Cluster::new();
    for name in ["a", "b", "c"] {
        cluster.put(&config_map_path(name), config_map(name, "1"));
    }
    let server = Server::start(&cluster).await;
    let servers = vec![server.url.clone()];
    let client = Client::remote(Config { servers, ..Config::default() }).expect("a client");
    let informer = Informers::new(client, Shutdown::new()).of::<ConfigMap>();
    informer.synced().await;
    let events = record(&informer);
    server.shutdown.trigger();
    let server = Server::start_again_after(&cluster, &server.url, || {
        cluster.put(&config_map_path("a"), config_map("a", "2"));
        cluster.remove(&config_map_path("b"));
        cluster.put(&config_map_path("d"), config_map("d", "1"));
        cluster.compact();
    })
    .await;
    assert!(holds(TIMEOUT, || events.lock().len() == 3).await, "{:?}", events.lock());
    let mut changes = events.lock().clone();
    changes.sort();
    assert_eq!(changes, ["+d", "-b", "~a"]);
    server.shutdown.trigger();
}

#[tokio::test(start_paused = true)]
async fn servers_without_initial_events_are_listed() {
    let cluster = Cluster::new();
    cluster.refuse_initial_events();
    cluster.put(&config_map_path("a"), config_map("a", "1"));
    let (client, _cut) = local(&cluster);
    let informer = Informers::new(client, Shutdown::new()).of::<ConfigMap>();
    informer.synced().await;
    assert_eq!(informer.len(), 1);
    cluster.put(&config_map_path("b"), config_map("b", "1"));
    assert!(holds(TIMEOUT, || informer.len() == 2).await);
}

#[tokio::test(start_paused = true)]
async fn a_cache_is_settled_once_it_contains_the_own_writes() {
    let cluster = Cluster::new();
    let (client, _cut) = local(&cluster);
    let informer = Informers::new(client, Shutdown::new()).of::<ConfigMap>();
    informer.synced().await;
    let object = cluster.put(&config_map_path("a"), config_map("a", "1"));
    let object: ConfigMap = serde_json::from_value(object).expect("a config map");
    informer.wrote(&object);
    assert!(!informer.settled("shop", "a"));
    assert!(informer.settled("shop", "b"));
    informer.until_settled("shop", "a").await;
    assert!(informer.settled("shop", "a"));
    let cached = informer.get("shop", "a").expect("cached");
    informer.deleted(&cached);
    assert!(!informer.settled("shop", "a"));
    cluster.remove(&config_map_path("a"));
    informer.until_settled("shop", "a").await;
    assert!(informer.is_empty());
}

#[tokio::test(start_paused = true)]
async fn handlers_of_an_ended_term_are_not_called() {
    let cluster = Cluster::new();
    let (client, _cut) = local(&cluster);
    let informer = Informers::new(client, Shutdown::new()).of::<ConfigMap>();
    informer.synced().await;
    let term = Shutdown::new();
    let count = Arc::<Mutex<usize>>::default();
    let counter = count.clone();
    informer.on_event_until(&term, move |_| *counter.lock() += 1);
    cluster.put(&config_map_path("a"), config_map("a", "1"));
    assert!(holds(TIMEOUT, || *count.lock() == 1).await);
    term.trigger();
    let events = record(&informer);
    cluster.put(&config_map_path("b"), config_map("b", "1"));
    assert!(holds(TIMEOUT, || events.lock().len() == 1).await);
    assert_eq!(*count.lock(), 1);
}

#[tokio::test(start_paused = true)]
async fn objects_are_selected_by_their_current_labels() {
    let cluster = Cluster::new();
    let put = |name: &str, app: &str| {
        let mut object = config_map(name, "1");
        object["metadata"]["labels"] = serde_json::json!({"app": app, "tier": "web"});
        cluster.put(&config_map_path(name), object);
    };
    put("a", "shop");
    put("b", "blog");
    let (client, _cut) = local(&cluster);
    let informer = Informers::new(client, Shutdown::new()).of::<ConfigMap>();
    informer.synced().await;
    let labels = [("app".to_owned(), "shop".to_owned()), ("tier".to_owned(), "web".to_owned())];
    let selector = Selector::from_map(labels.iter().map(|(key, value)| (key, value)));
    let names = |namespace: &str, selector: &Selector| -> Vec<String> {
        let found = informer.select(namespace, selector);
        found.iter().filter_map(|object| object.metadata.name.clone()).collect()
    };
    assert_eq!(names("shop", &selector), ["a"]);
    assert_eq!(names("other", &selector), [""; 0]);
    assert_eq!(names("shop", &Selector::default()).len(), 2);
    put("a", "blog");
    put("b", "shop");
    stdx::wait::wait_until("b is selected", || names("shop", &selector) == ["b"]).await;
}
