//! Runs a drill. Each step checks that it is safe, injects its fault, waits for the recovery, and runs all checks. The
//! first failure ends the drill, so that a damaged cluster gets no further fault.

use crate::error::{Error, Result};
use crate::live::{Live, OpenStep};
use crate::options::{Api, Options};
use crate::plan::{self, Planned};
use crate::report::{Probe, Report, Status, StepReport, Times, text::time};
use crate::target::{Fault, FaultKind, Role, Target, TargetError, Topology};
use crate::timeline::millis;
use crate::{impact::Workloads, masters::Masters, namespace, observer::Observer};
use futures::future::BoxFuture;
use std::{ops::Range, sync::Arc, time::Duration};
use stdx::Shutdown;
use tokio::time::{Instant, sleep, sleep_until};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time after a recovery that still belongs to the step: a returning member can cause a second election.
const SETTLE_TIME: Duration = Duration::from_millis(500);
const TOPOLOGY_TIMEOUT: Duration = Duration::from_secs(10);
/// Age of its last success at which the progress shows a probe as paused.
const PAUSED_MS: u64 = 1000;

/// News of a running drill.
pub enum Progress<'a> {
    /// Current activity; replaces the last one.
    Activity(String),
    /// Result of the step with this index.
    Step(usize, &'a StepReport),
}

pub type OnProgress<'a> = &'a (dyn Fn(Progress<'_>) + Sync);

pub struct Drill {
    pub target: Arc<dyn Target>,
    pub options: Options,
}

/// Steps of a drill, and a report that predicts them.
pub struct Plan {
    pub report: Report,
    steps: Vec<Planned>,
    topology: Topology,
}

impl Drill {
    /// Resolves the scenario; changes nothing.
    pub fn plan(&self) -> BoxFuture<'_, Result<Plan>> {
        Box::pin(async {
            let (options, topology) = (&self.options, self.topology().await?);
            let steps = plan::expand(&options.scenario, &topology, options.seed);
            let mut report =
                Report::new(&options.cluster, &options.scenario.name, options.seed, &topology);
            report.steps = steps.iter().map(|step| step.resolve(&topology).1).collect();
            self.assess(&topology, &mut report.steps).await?;
            report.reason = report.refusal().unwrap_or_else(|| "only planned".into());
            Ok(Plan { report, steps, topology })
        })
    }

    /// Hosts and roles, after a wait for those that are only passing through an election or a start.
    async fn topology(&self) -> Result<Topology> {
        let end = Instant::now() + TOPOLOGY_TIMEOUT;
        loop {
            let topology = self.target.topology().await;
            let is_final = match &topology {
                Ok(found) => found.voters().all(|host| host.is_healthy),
                Err(error) => matches!(error, TargetError::Refused(_)),
            };
            if is_final || Instant::now() > end {
                return Ok(topology?);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Adds the effect on the user's Pods to planned steps.
    async fn assess(&self, topology: &Topology, steps: &mut [StepReport]) -> Result<()> {
        let has_node = |name: &String| topology.host(name).is_some_and(|host| host.is_node);
        // Containers survive a restart of their agent.
        let disturbs_pods = |step: &StepReport| {
            step.status == Status::Planned
                && step.fault != FaultKind::Restart
                && step.hosts.iter().any(has_node)
        };
        if let Api::Kubernetes(config) = &self.options.api
            && steps.iter().any(disturbs_pods)
        {
            let workloads = Workloads::read(&Masters::new(config, topology)?).await?;
            for step in steps.iter_mut().filter(|step| disturbs_pods(step)) {
                workloads.assess(step, self.options.ignores_budgets);
            }
        }
        Ok(())
    }

    /// Deletes the namespaces of killed drills, and returns their names.
    pub fn clean(&self) -> BoxFuture<'_, Result<Vec<String>>> {
        Box::pin(async {
            let Api::Kubernetes(config) = &self.options.api else { return Ok(Vec::new()) };
            namespace::delete_abandoned(&Masters::new(config, &Topology::default())?, None).await
        })
    }

    /// Runs a plan until its end or `stop`, and cleans up. The caller releases the target.
    pub fn run<'a>(
        &'a self,
        plan: Plan,
        stop: &'a Shutdown,
        progress: OnProgress<'a>,
    ) -> BoxFuture<'a, Report> {
        Box::pin(async move { self.run_live(plan, stop, progress, &Live::default()).await })
    }

    /// Like [`run`](Self::run), and keeps `live` current.
    pub fn run_live<'a>(
        &'a self,
        plan: Plan,
        stop: &'a Shutdown,
        progress: OnProgress<'a>,
        live: &'a Live,
    ) -> BoxFuture<'a, Report> {
        Box::pin(async move {
            if plan.report.refusal().is_some() {
                return plan.report;
            }
            let observer = Observer::new(self.options.clone());
            let mut run =
                Run { drill: self, progress, live, observer, plan, has_fault: false, open: None };
            run.plan.report.started_at =
                jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
            let outcome = stop.guard(Box::pin(run.steps())).await;
            let outcome = outcome.unwrap_or_else(|| Err(Error::Failed("interrupted".into())));
            let Run { mut observer, plan: Plan { mut report, .. }, has_fault, open, .. } = run;
            if let Some(step) = open {
                step.end(&mut report, observer.timeline.now());
            }
            let ends = report.steps.iter().filter_map(|step| Some(step.times?.end_ms));
            report.duration_ms = ends.max().unwrap_or_else(|| observer.timeline.now());
            report.timeline = observer.timeline.lanes(&report.steps, report.duration_ms);
            progress(Progress::Activity("cleaning up".into()));
            if has_fault && let Err(error) = self.target.heal().await {
                report.notes.push(format!("ending the fault: {error}"));
            }
            observer.stop().await;
            report.notes.append(&mut observer.notes);
            report.conclude(outcome.err().map(|error| error.to_string()));
            report
        })
    }
}

struct Run<'a> {
    drill: &'a Drill,
    progress: OnProgress<'a>,
    live: &'a Live,
    observer: Observer,
    plan: Plan,
    has_fault: bool,
    open: Option<OpenStep>,
}

impl Run<'_> {
    fn report(&self, progress: Progress<'_>) {
        self.live.publish(&self.plan.report, &self.observer.timeline, self.open);
        (self.progress)(progress);
    }

    fn show(&self, activity: impl Into<String>) {
        self.report(Progress::Activity(activity.into()));
    }

    async fn steps(&mut self) -> Result<()> {
        self.show("starting the probes");
        self.drill.target.acquire().await?;
        self.observer.start(&self.plan.topology).await?;
        self.await_health("starting").await.map_err(|missing| {
            Error::Refused(format!(
                "not working before any fault: {missing}; --skip-probe omits a probe"
            ))
        })?;
        for (at, planned) in self.plan.steps.clone().into_iter().enumerate() {
            let before = self.drill.topology().await?;
            let (fault, mut step) = planned.resolve(&before);
            self.drill.assess(&before, std::slice::from_mut(&mut step)).await?;
            let is_safe = step.status == Status::Planned;
            self.plan.report.steps[at] = step;
            if is_safe {
                let _agents = self.observer.expect_fault(&fault.hosts);
                sleep(planned.delay).await;
                self.step(at, &fault, &before).await?;
            }
            let step = &self.plan.report.steps[at];
            self.report(Progress::Step(at, step));
            if matches!(step.status, Status::Failed | Status::Refused) {
                break;
            }
        }
        Ok(())
    }

    async fn step(&mut self, at: usize, fault: &Fault, before: &Topology) -> Result<()> {
        let (timeline, title) =
            (self.observer.timeline.clone(), self.plan.report.steps[at].title());
        self.show(&title);
        self.has_fault = true;
        self.plan.report.steps[at].set(Status::Inconclusive, "not completed");
        let start_ms = timeline.time_of(self.drill.target.inject(fault).await?);
        self.open = Some(OpenStep { index: at, start_ms, healed_ms: None });
        let end = Instant::now() + fault.duration;
        while fault.kind != FaultKind::Restart && Instant::now() < end {
            let paused = timeline.silent_since(timeline.now().saturating_sub(PAUSED_MS));
            let paused = if paused.is_empty() {
                String::new()
            } else {
                format!("; paused: {}", paused.join(", "))
            };
            self.show(format!("{title}: {} s left{paused}", (end - Instant::now()).as_secs() + 1));
            sleep_until(end.min(Instant::now() + POLL_INTERVAL)).await;
        }
        self.drill.target.heal().await?;
        self.has_fault = false;
        let healed_ms = timeline.now();
        self.open = Some(OpenStep { index: at, start_ms, healed_ms: Some(healed_ms) });
        let recovery = self.await_health(&title).await;
        let end_ms = recovery.as_ref().map_or_else(|_| timeline.now(), |(_, end_ms)| *end_ms);
        let window = start_ms..end_ms;
        let (status, reason) = match recovery {
            Ok((after, _)) => self.effect(fault, before, &after, &window),
            Err(missing) => (
                Status::Failed,
                format!("no recovery within {:?}: {missing}", self.drill.options.recovery_timeout),
            ),
        };
        self.show(format!("{title}: checking"));
        let step = &mut self.plan.report.steps[at];
        step.times = Some(Times { start_ms, healed_ms, end_ms });
        step.pauses = timeline.pauses(&window, &fault.hosts);
        step.set(status, reason);
        let excess = step.pauses.iter().find_map(|pause| {
            let limit = millis(self.drill.options.max_pause(&pause.probe)?);
            (pause.ms > limit).then(|| {
                format!(
                    "{} paused for {}, and --max-pause is {}",
                    pause.probe,
                    time(pause.ms),
                    time(limit)
                )
            })
        });
        if let Some(reason) = excess.filter(|_| status != Status::Failed) {
            step.set(Status::Failed, reason);
        }
        self.plan.report.checks = self.observer.check().await?;
        if let Some(violation) =
            self.plan.report.checks.iter().find_map(|check| check.violations.first())
        {
            step.set(Status::Failed, violation);
        }
        Ok(())
    }

    /// Waits until all probes, and the hosts and roles of the start, have worked for [`SETTLE_TIME`]. Returns the
    /// topology and a time after which each probe has succeeded, or what is missing.
    async fn await_health(&self, title: &str) -> Result<(Topology, u64), String> {
        let (timeline, initial) = (&self.observer.timeline, &self.plan.topology);
        let deadline = Instant::now() + self.drill.options.recovery_timeout;
        let (mut since, mut is_settled) = (timeline.now(), false);
        loop {
            let mut missing = timeline.silent_since(since);
            if missing.is_empty() {
                let topology = self.drill.target.topology().await;
                missing = topology
                    .as_ref()
                    .map_or_else(|error| vec![error.to_string()], |now| lacking(initial, now));
                match topology.ok().filter(|_| missing.is_empty()) {
                    Some(topology) if is_settled => return Ok((topology, since)),
                    Some(_) => {
                        sleep(SETTLE_TIME).await;
                        (since, is_settled) = (timeline.now(), true);
                    }
                    None => is_settled = false,
                }
            }
            if !missing.is_empty() {
                if Instant::now() > deadline {
                    return Err(missing.join(", "));
                }
                self.show(format!("{title}: waiting for {}", missing.join(", ")));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Looks for a sign of the fault on each of its hosts. Without one, the step proves nothing.
    fn effect(
        &self,
        fault: &Fault,
        before: &Topology,
        after: &Topology,
        window: &Range<u64>,
    ) -> (Status, String) {
        let disturbed =
            |probe: &Probe, host| self.observer.timeline.was_disturbed(probe, host, fault, window);
        let mut signs = Vec::new();
        for host in &fault.hosts {
            let held = before.roles.iter().filter(|(_, holder)| *holder == host);
            let moved = held.filter_map(|(role, _)| {
                Some(format!("{role} → {}", after.roles.get(role).filter(|new| *new != host)?))
            });
            let moved: Vec<String> = moved.collect();
            let of_role = fault.role.map(|role| match role {
                Role::StoreLeader => Probe::Writes,
                Role::Scheduler => Probe::Scheduling,
                Role::Controllers => Probe::Controllers,
                Role::Address => Probe::Address,
            });
            if !moved.is_empty() {
                signs.extend(moved);
            } else if [Probe::Writes, Probe::Watches, Probe::Agent]
                .iter()
                .any(|probe| disturbed(probe, Some(host)))
            {
                signs.push(format!("{host} was unavailable"));
            } else if let Some(probe) = of_role.filter(|probe| disturbed(probe, None)) {
                signs.push(format!("{probe} paused, and resumed on {host}"));
            } else {
                return (
                    Status::Inconclusive,
                    format!("the fault had no visible effect on {host}"),
                );
            }
        }
        (Status::Passed, signs.join(", "))
    }
}

/// Healthy hosts and roles that a topology has lost.
fn lacking(initial: &Topology, now: &Topology) -> Vec<String> {
    let hosts = initial.hosts.iter().filter(|host| host.is_healthy).map(|host| host.name.clone());
    let hosts = hosts.filter(|name| !now.host(name).is_some_and(|host| host.is_healthy));
    let roles =
        initial.roles.keys().filter(|role| !now.roles.contains_key(role)).map(ToString::to_string);
    hosts.chain(roles).chain(now.has_fault.then(|| "the end of a fault".to_owned())).collect()
}
