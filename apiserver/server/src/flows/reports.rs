//! Fetches the reports of agents, which all viewers share. A fetch is a task of its own, so that a viewer waits only for
//! a limited time and the next one gets a late report.

use flows_api::Problem;
use flows_api::report::{Outcome, Record, Report};
use futures::future::{BoxFuture, FutureExt};
use http::{Request, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use stdx::serve::{BoxError, full};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout, timeout_at};

use super::directory::Directory;
use crate::backend::{self, agents};

/// Time in which further viewers get the same report.
const CACHE_TIME: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(3);
/// Age at which a report or failure is dropped.
const MAX_AGE: Duration = Duration::from_secs(15);
/// Time for which a viewer waits for fetches.
const WAIT_TIMEOUT: Duration = Duration::from_secs(2);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
const CONCURRENT_FETCHES: usize = 64;
/// Limit of the nodes that one list asks.
const MAX_NODES: usize = 500;
/// Enough for an agent's 5,000 records with the longest names.
const MAX_REPORT_BYTES: usize = 12 << 20;
/// Limit of records, which the nodes share equally.
const MAX_RECORDS: usize = 200_000;
/// Limits of the text that a node controls. Those of an honest agent are lower.
const MAX_RECORD_TEXT_BYTES: usize = 6000;
const MAX_MESSAGE_BYTES: usize = 300;
const MAX_WARNINGS: usize = 8;
const MAX_NAMED_NODES: usize = 20;

/// Reason and message of a [`Problem`].
pub(super) type Cause = (&'static str, String);
pub(super) type Fetch =
    Arc<dyn Fn(String) -> BoxFuture<'static, Result<Report, Cause>> + Send + Sync>;

#[derive(Default)]
struct Slot {
    last: Option<(Instant, Result<Arc<Report>, Cause>)>,
    is_fetching: bool,
}

pub(super) struct Reports {
    fetch: Fetch,
    slots: Mutex<HashMap<String, watch::Sender<Slot>>>,
    permits: Arc<Semaphore>,
}

impl Reports {
    pub(super) fn of_agents(backends: Arc<backend::Pool>) -> Self {
        Self::new(Arc::new(move |node| {
            let backends = backends.clone();
            async move {
                request(&backends.agents, &node)
                    .await
                    .unwrap_or_else(|error| Err(unreachable(&error)))
            }
            .boxed()
        }))
    }

    pub(super) fn new(fetch: Fetch) -> Self {
        Self {
            fetch,
            slots: Mutex::default(),
            permits: Arc::new(Semaphore::new(CONCURRENT_FETCHES)),
        }
    }

    /// Returns the reports by node, and the causes of those that are missing or incomplete.
    pub(super) async fn get(
        &self,
        directory: &Directory,
        nodes: &BTreeSet<String>,
    ) -> (Vec<(String, Arc<Report>)>, Vec<Problem>) {
        let (mut asked, mut problems) = (Vec::new(), BTreeMap::<Cause, Vec<&String>>::new());
        let mut problem = |node, cause| problems.entry(cause).or_default().push(node);
        for name in nodes {
            match directory.nodes.get(name) {
                None => {}
                Some(node) if !node.is_real => {
                    problem(name, ("Unsupported", "the node is simulated or has no agent".into()))
                }
                Some(node) if !node.is_ready => {
                    problem(name, ("NotReady", "the node is not ready".into()))
                }
                Some(_) if asked.len() == MAX_NODES => problem(
                    name,
                    ("Skipped", format!("only {MAX_NODES} nodes are asked at a time")),
                ),
                Some(_) => asked.push(name),
            }
        }
        let (deadline, mut reports) = (Instant::now() + WAIT_TIMEOUT, Vec::new());
        for (mut slot, name) in self.refresh(&asked).into_iter().zip(asked) {
            // A node that has failed is not waited for again.
            let is_settled =
                |slot: &Slot| !slot.is_fetching || matches!(slot.last, Some((_, Err(_))));
            drop(timeout_at(deadline, slot.wait_for(is_settled)).await);
            match slot.borrow().last.clone().filter(|(at, _)| at.elapsed() < MAX_AGE) {
                None => problem(name, ("Pending", "the node has not responded yet".into())),
                Some((_, Err(cause))) => problem(name, cause),
                Some((_, Ok(report))) => {
                    report
                        .warnings
                        .iter()
                        .for_each(|one| problem(name, ("Incomplete", one.clone())));
                    reports.push((name.clone(), report));
                }
            }
        }
        let problems = problems.into_iter().map(|((reason, message), nodes)| Problem {
            reason: reason.into(),
            message,
            count: nodes.len(),
            nodes: nodes.into_iter().take(MAX_NAMED_NODES).cloned().collect(),
        });
        (reports, problems.collect())
    }

    /// Starts the fetches that are due.
    fn refresh(&self, nodes: &[&String]) -> Vec<watch::Receiver<Slot>> {
        let mut slots = self.slots.lock();
        slots.retain(|_, slot| {
            let slot = slot.borrow();
            slot.is_fetching || slot.last.as_ref().is_some_and(|(at, _)| at.elapsed() < MAX_AGE)
        });
        let max_records = MAX_RECORDS / slots.len().max(nodes.len()).max(1);
        let refreshed = nodes.iter().map(|&node| {
            let slot = slots.entry(node.clone()).or_default();
            if slot.borrow().is_due() {
                slot.send_modify(|slot| slot.is_fetching = true);
                self.spawn_fetch(node.clone(), slot.clone(), max_records);
            }
            slot.subscribe()
        });
        refreshed.collect()
    }

    fn spawn_fetch(&self, node: String, slot: watch::Sender<Slot>, max_records: usize) {
        let (fetch, permits) = (self.fetch.clone(), self.permits.clone());
        stdx::task::spawn("flows-fetch", async move {
            let _permit = permits.acquire().await;
            let fetched = timeout(FETCH_TIMEOUT, fetch(node)).await;
            let fetched = fetched.unwrap_or_else(|elapsed| Err(unreachable(&elapsed.into())));
            let result = fetched.map(|report| Arc::new(bounded(report, max_records)));
            slot.send_replace(Slot { last: Some((Instant::now(), result)), is_fetching: false });
        });
    }
}

impl Slot {
    fn is_due(&self) -> bool {
        match &self.last {
            _ if self.is_fetching => false,
            Some((at, Ok(_))) => at.elapsed() >= CACHE_TIME,
            Some((at, Err(_))) => at.elapsed() >= RETRY_DELAY,
            None => true,
        }
    }
}

fn unreachable(error: &BoxError) -> Cause {
    ("Unreachable", shortened(&format!("the agent does not respond: {error}")))
}

fn shortened(message: &str) -> String {
    message[..message.floor_char_boundary(MAX_MESSAGE_BYTES)].to_owned()
}

fn bounded(Report { mut records, warnings }: Report, max_records: usize) -> Report {
    let mut warnings: Vec<_> =
        warnings.iter().take(MAX_WARNINGS).map(|one| shortened(one)).collect();
    let reported = records.len();
    records.retain(|record| text_bytes(record) <= MAX_RECORD_TEXT_BYTES);
    records.truncate(max_records);
    if records.len() < reported {
        records.shrink_to_fit();
        warnings.push("the report is too large; its quietest flows are left out".into());
    }
    Report { records, warnings }
}

/// Length of the text that is copied from a record into flows.
fn text_bytes(Record { key, .. }: &Record) -> usize {
    let policies =
        if let Outcome::Denied(denial) = &key.outcome { &denial.policies[..] } else { &[] };
    let names = key
        .client
        .iter()
        .chain(&key.server)
        .flat_map(|one| one.container.iter().chain(&one.process));
    names.chain(policies).map(|text| size_of::<String>() + text.len()).sum()
}

/// The outer error is that of the connection.
async fn request(agents: &agents::Agents, node: &str) -> Result<Result<Report, Cause>, BoxError> {
    let address = agents.address(node).await.map_err(|status| status.message)?;
    let mut sender = agents.connect(&address).await.map_err(|status| status.message)?;
    let request = Request::get("/flows").header(header::HOST, node).body(full(""))?;
    let response = sender.send_request(request).await?;
    Ok(match response.status() {
        StatusCode::OK => {
            let body =
                Limited::new(response.into_body(), MAX_REPORT_BYTES).collect().await?.to_bytes();
            // The parser's message would quote the report, which has all namespaces.
            serde_json::from_slice(&body)
                .map_err(|_| ("Failed", "the agent's report is malformed".into()))
        }
        StatusCode::NOT_FOUND => Err((
            "Unsupported",
            "the agent collects no flows; it may be of an older release".into(),
        )),
        _ => Err(("Failed", shortened(&agents::error_text(response.into_body()).await))),
    })
}
