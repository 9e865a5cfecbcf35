//! Elections over a fake API server with one Lease, in virtual time.

use super::*;
use crate::{
    Transport,
    testing::{Cluster, Local},
};
use serde_json::{Value, json};
use stdx::wait::holds;
use tokio::sync::watch;

const PATH: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/worker";
const TIMEOUT: Duration = Duration::from_secs(600);

struct Candidate {
    shutdown: Shutdown,
    /// The current term, if this candidate leads.
    term: watch::Receiver<Option<Term>>,
}

fn client(cluster: &Cluster) -> Client {
    let transport = Local { cluster: cluster.clone(), cut: Shutdown::new() };
    Client::local(Arc::new(transport) as Arc<dyn Transport>, "tests")
}

fn start(cluster: &Cluster, host: &str) -> Candidate {
    let (sender, term) = watch::channel(None);
    let sender = Arc::new(sender);
    let shutdown = Shutdown::new();
    let on_term = move |term: Term| {
        let sender = sender.clone();
        async move {
            sender.send_replace(Some(term.clone()));
            term.shutdown.triggered().await;
            sender.send_replace(None);
        }
    };
    let running = run(Config::new("worker", host), client(cluster), shutdown.clone(), on_term);
    stdx::task::spawn("election", running);
    Candidate { shutdown, term }
}

impl Candidate {
    async fn leads(&mut self) -> Term {
        let term = timeout(TIMEOUT, self.term.wait_for(Option::is_some)).await;
        term.expect("in time").expect("running").clone().expect("a term")
    }

    fn is_leading(&self) -> bool {
        self.term.borrow().is_some()
    }
}

fn spec(cluster: &Cluster) -> Value {
    cluster.get(PATH).unwrap_or_default()["spec"].clone()
}

async fn is_released(cluster: &Cluster) -> bool {
    holds(TIMEOUT, || spec(cluster)["holderIdentity"].is_null()).await
}

/// Starts a second candidate and waits until it watches the Lease.
async fn start_standby(cluster: &Cluster, host: &str) -> Candidate {
    let watches = cluster.seen("watch=true");
    let standby = start(cluster, host);
    assert!(holds(TIMEOUT, || cluster.seen("watch=true") > watches).await);
    standby
}

#[tokio::test(start_paused = true)]
async fn a_standby_takes_over_when_the_leader_stops() {
    let cluster = Cluster::new();
    let mut one = start(&cluster, "one");
    let first = one.leads().await;
    let mut two = start_standby(&cluster, "two").await;
    assert!(!two.is_leading());
    one.shutdown.trigger();
    let second = two.leads().await;
    assert!(first.shutdown.is_triggered());
    assert_eq!(second.fence, format!("kube-system/worker;{};1", second.identity));
}

#[tokio::test(start_paused = true)]
async fn a_leader_is_written_into_the_lease_with_its_session() {
    let cluster = Cluster::new();
    let term = start(&cluster, "one").leads().await;
    assert!(term.identity.starts_with("one_"));
    assert_eq!(term.fence, format!("kube-system/worker;{};0", term.identity));
    assert_eq!(cluster.header("trireme-session").as_deref(), Some("true"));
    assert_eq!(spec(&cluster)["holderIdentity"], term.identity.as_str());
    assert_eq!(spec(&cluster)["leaseDurationSeconds"], 15);
}

#[tokio::test(start_paused = true)]
async fn a_leader_releases_its_lease_on_shutdown() {
    let cluster = Cluster::new();
    let mut one = start(&cluster, "one");
    one.leads().await;
    one.shutdown.trigger();
    assert!(is_released(&cluster).await);
}

#[tokio::test(start_paused = true)]
async fn work_that_finishes_by_itself_ends_the_term_and_starts_another() {
    let cluster = Cluster::new();
    let (sender, mut terms) = watch::channel(0);
    let sender = Arc::new(sender);
    let shutdown = Shutdown::new();
    let on_term = move |_| {
        let sender = sender.clone();
        async move { sender.send_modify(|terms| *terms += 1) }
    };
    let running = run(Config::new("worker", "one"), client(&cluster), shutdown.clone(), on_term);
    let running = stdx::task::spawn("election", running);
    let third = timeout(TIMEOUT, terms.wait_for(|terms| *terms >= 3)).await;
    third.expect("in time").expect("the election continues");
    shutdown.trigger();
    timeout(TIMEOUT, running).await.expect("in time").expect("no panic");
    assert!(is_released(&cluster).await);
}

#[tokio::test(start_paused = true)]
async fn a_cleared_holder_ends_the_term_and_starts_the_next_before_the_lease_expires() {
    let cluster = Cluster::new();
    let mut one = start(&cluster, "one");
    let first = one.leads().await;
    let two = start_standby(&cluster, "two").await;
    // As the masters do when the session of the leader's process has ended.
    let mut lease = cluster.get(PATH).expect("a lease");
    lease["spec"]["holderIdentity"] = json!("");
    cluster.put(PATH, lease);
    let cleared = Instant::now();
    timeout(TIMEOUT, first.shutdown.triggered()).await.expect("the term ends");
    let is_next = |one: &Candidate| {
        one.term.borrow().as_ref().is_some_and(|term| term.identity != first.identity)
    };
    assert!(holds(TIMEOUT, || is_next(&one) || is_next(&two)).await);
    assert_eq!(spec(&cluster)["leaseTransitions"], 1);
    // Virtual time: a wait for the Lease's duration would show.
    assert!(cleared.elapsed() < Duration::from_secs(15));
}

#[tokio::test(start_paused = true)]
async fn a_foreign_holder_keeps_its_lease_as_long_as_it_renews() {
    let cluster = Cluster::new();
    let renew = |number: u32| {
        let lease = json!({
            "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
            "metadata": {
                "name": "worker", "namespace": "kube-system",
                "labels": {"n": number.to_string()},
            },
            "spec": {
                "holderIdentity": "foreign", "leaseDurationSeconds": 10, "leaseTransitions": 4,
                "renewTime": "2026-01-01T00:00:00.000000Z",
            },
        });
        cluster.put(PATH, lease);
    };
    renew(0);
    let mut one = start(&cluster, "one");
    for number in 1..4 {
        tokio::time::sleep(Duration::from_secs(9)).await;
        assert!(!one.is_leading());
        renew(number);
    }
    tokio::time::sleep(Duration::from_secs(9)).await;
    assert!(!one.is_leading());
    let term = one.leads().await;
    assert!(term.fence.ends_with(";5"));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_can_not_renew_ends_its_term() {
    let cluster = Cluster::new();
    let term = start(&cluster, "one").leads().await;
    cluster.break_down(500);
    timeout(TIMEOUT, term.shutdown.triggered()).await.expect("the term ends");
}
