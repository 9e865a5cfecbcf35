//! Drills: the calls under `/gateway/drills`, and the topic `drill`.
//!
//! A drill belongs to the gateway, so it outlives its page and ends with the process. It runs with the credentials of the
//! user who started it. The gateway asks the API server for the permission itself, because a dev cluster takes faults
//! through a socket, and because other users can follow the drill.

mod draft;
mod run;

pub(crate) use draft::scenarios;

use api::status::Status;
use drill::{Drill, Plan};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};
use stdx::Shutdown;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{sleep, timeout};

use self::{draft::Draft, run::Run};
use crate::{call::Call, failure::status_of, sink::Sink, user::User};

const SEND_INTERVAL: Duration = Duration::from_millis(400);
/// Interval at which the permission of a user who follows drills is checked again.
const REVIEW_INTERVAL: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_secs(1);
const PLAN_TIMEOUT: Duration = Duration::from_secs(45);
const REVIEWS_PATH: &str = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";

/// A cluster that can be drilled from this process.
pub struct DrillCluster {
    pub target: Arc<dyn drill::target::Target>,
    pub api: drill::Api,
    pub name: String,
    /// Image of the Pods that probe Services and DNS.
    pub image: String,
    /// Reason why a drill can be planned but not started.
    pub obstacle: Option<String>,
    /// Remark for the plan.
    pub note: Option<String>,
}

/// Opens the cluster of a user's credentials; the error tells the user what to do instead.
pub type OpenDrillCluster =
    fn(client::UserConfig) -> BoxFuture<'static, Result<DrillCluster, String>>;

pub(crate) struct Drills {
    open: OpenDrillCluster,
    /// Locked while a cluster is open, for a plan or a drill: closing a second one would end this process's exemption
    /// from cuts.
    turn: Arc<tokio::sync::Mutex<()>>,
    last: Mutex<Option<Arc<Run>>>,
    closing: Shutdown,
}

struct Prepared {
    drill: Drill,
    plan: Plan,
    refusal: Option<String>,
    /// Dropped after the drill.
    turn: OwnedMutexGuard<()>,
}

#[derive(Deserialize)]
struct Named {
    id: u32,
}

fn refused(reason: &str) -> Status {
    Status::new(409, "Conflict", reason)
}

async fn authorize(user: &User) -> Result<(), Status> {
    let wanted = json!({"verb": "create", "group": "drill.trireme.dev", "resource": "faults"});
    let review = json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview",
        "spec": {"resourceAttributes": wanted}});
    let review = user.client.request(http::Method::POST, REVIEWS_PATH, Some(&review)).await;
    if review.map_err(status_of)?["status"]["allowed"] == true {
        return Ok(());
    }
    Err(Status::new(
        403,
        "Forbidden",
        "drills need the permission to create faults.drill.trireme.dev",
    ))
}

fn is_denial(status: &Status) -> bool {
    matches!(status.code, 401 | 403)
}

impl Drills {
    pub(crate) fn new(open: OpenDrillCluster, shutdown: &Shutdown) -> Self {
        Self { open, turn: Arc::default(), last: Mutex::default(), closing: shutdown.child() }
    }

    /// Stops a running drill, and waits until it has ended its fault and deleted its objects.
    pub(crate) async fn close(&self) {
        self.closing.trigger();
        drop(self.turn.lock().await);
    }

    fn last(&self) -> Option<Arc<Run>> {
        self.last.lock().clone()
    }

    /// Waits for other plans, but not for a drill: a start must never be queued.
    async fn take_turn(&self) -> Result<OwnedMutexGuard<()>, Status> {
        loop {
            if let Some(run) = self.last().filter(|run| run.result.get().is_none()) {
                return Err(refused(&format!("a drill of {} is running", run.user)));
            }
            if let Ok(turn) = timeout(SEND_INTERVAL, self.turn.clone().lock_owned()).await {
                return Ok(turn);
            }
        }
    }

    async fn prepare(&self, user: &User, draft: &Draft) -> Result<Prepared, Status> {
        let planning = Box::pin(async {
            authorize(user).await?;
            let turn = self.take_turn().await?;
            let cluster = (self.open)(user.config().await?).await.map_err(|text| refused(&text))?;
            let drill = draft.drill(&cluster)?;
            let mut plan = drill.plan().await.map_err(|error| refused(&error.to_string()))?;
            plan.report.notes.extend(cluster.note);
            let refusal = cluster.obstacle.or(plan.report.refusal());
            Ok(Prepared { drill, plan, refusal, turn })
        });
        match self.closing.guard(timeout(PLAN_TIMEOUT, planning)).await {
            Some(Ok(prepared)) => prepared,
            Some(Err(_)) => Err(Status::new(504, "Timeout", "the cluster did not respond in time")),
            None => Err(refused("the dashboard is stopping")),
        }
    }

    /// Predicts the steps; changes nothing.
    pub(crate) async fn plan(&self, user: User, call: Call) -> Result<Value, Status> {
        let prepared = self.prepare(&user, &call.json()?).await?;
        Ok(json!({"report": run::titled(&prepared.plan.report), "refusal": prepared.refusal}))
    }

    pub(crate) async fn start(&self, user: User, call: Call) -> Result<Value, Status> {
        let (draft, name): (Draft, _) = (call.json()?, user.name().await);
        let prepared = self.prepare(&user, &draft).await?;
        if let Some(reason) = &prepared.refusal {
            return Err(refused(reason));
        }
        if !draft.confirms(&prepared.plan.report) {
            return Err(refused("the cluster has changed since this plan was made; plan again"));
        }
        let Prepared { drill, plan, turn, .. } = prepared;
        let run = Arc::new(Run::new(name, plan.report.clone(), self.closing.child()));
        *self.last.lock() = Some(run.clone());
        let response = json!({"id": run.id});
        stdx::task::spawn("drill", async move {
            run.execute(drill, plan).await;
            drop(turn);
        });
        Ok(response)
    }

    fn named(&self, call: &Call) -> Result<Arc<Run>, Status> {
        let Named { id } = call.query()?;
        let run = self.last().filter(|run| run.id == id);
        run.ok_or_else(|| Status::new(404, "NotFound", "the dashboard no longer has this drill"))
    }

    /// The user who started a drill can stop it even if no master responds.
    pub(crate) async fn stop(&self, user: User, call: Call) -> Result<Value, Status> {
        let run = self.named(&call)?;
        if run.user.is_empty() || user.name().await != run.user {
            authorize(&user).await?;
        }
        run.stop.trigger();
        Ok(json!({}))
    }

    /// The texts of `trireme drill --report` and `-o json`.
    pub(crate) async fn report(&self, user: User, call: Call) -> Result<Value, Status> {
        authorize(&user).await?;
        let run = self.named(&call)?;
        let report = run.result.get().ok_or_else(|| refused("the drill is still running"))?;
        Ok(
            json!({"html": drill::report::html::page(report), "json": format!("{:#}\n", json!(report))}),
        )
    }

    /// Sends the running or last drill whenever it changes.
    pub(crate) async fn follow(self: Arc<Self>, user: User, sink: Sink) -> Result<(), Status> {
        // A page that is loaded during a fault may lose its first review.
        while let Err(status) = authorize(&user).await {
            if is_denial(&status) {
                return Err(status);
            }
            sink.retrying(&status).await;
            sleep(RETRY_DELAY).await;
        }
        let revoked = async {
            loop {
                sleep(REVIEW_INTERVAL).await;
                if let Some(status) = authorize(&user).await.err().filter(is_denial) {
                    return status;
                }
            }
        };
        tokio::select! {
            status = revoked => Err(status),
            () = self.send_changes(&sink) => Ok(()),
        }
    }

    async fn send_changes(&self, sink: &Sink) {
        let mut sent = Value::Null;
        loop {
            let message = json!({"run": self.last().map(|run| run.message())});
            if message != sent {
                sink.send(&message).await;
                sent = message;
            }
            sleep(SEND_INTERVAL).await;
        }
    }
}
