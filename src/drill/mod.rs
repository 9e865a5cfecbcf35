//! `trireme drill`, and `trireme drill-probe`, which its Pods run.

mod cluster;
pub(crate) mod dashboard;
mod flags;
mod progress;

pub(crate) use flags::Args;

use anyhow::{Context, Result, ensure};
use drill::report::{Report, Status, html};
use drill::scenario::{self, Scenario};
use drill::{Drill, Options};
use stdx::Shutdown;

use crate::dev::interrupted;
use crate::terminal::{self, Output};
use progress::Screen;

const EXIT_FAILED: i32 = 1;
const EXIT_REFUSED: i32 = 2;
const EXIT_INCONCLUSIVE: i32 = 3;

pub(crate) async fn run(args: Args) -> Result<()> {
    let code = exit_code(&args).await.unwrap_or_else(|error| {
        terminal::error(&error);
        EXIT_REFUSED
    });
    std::process::exit(code)
}

async fn exit_code(args: &Args) -> Result<i32> {
    let scenario = read_scenario(args)?;
    if let Some(path) = &args.report {
        // A wrong path must not cost the evidence of a whole drill.
        ensure!(!path.is_dir(), "--report {} is a directory", path.display());
        tempfile::tempfile_in(stdx::file::parent(path))
            .with_context(|| format!("writing {}", path.display()))?;
    }
    let cluster = cluster::open(args).await?;
    let options = Options {
        api: cluster.api,
        cluster: cluster.name,
        scenario,
        seed: args.seed.unwrap_or_else(|| rand::random_range(0..100_000)),
        interval: args.interval,
        recovery_timeout: args.recovery_timeout,
        max_pauses: args.max_pause.clone(),
        urls: args.probe.clone(),
        skipped: args.skip_probe.clone(),
        image: args
            .image
            .clone()
            .or_else(|| args.commands.is_none().then(runtime::image::node_binary::name)),
        ignores_budgets: args.ignore_disruption_budgets,
    };
    let drill = Drill { target: cluster.target, options };
    let outcome = match args.clean {
        true => clean(&drill).await.map(|()| None),
        false => execute(args, &drill, cluster.is_dev).await.map(Some),
    };
    drill.target.release().await;
    let Some(report) = outcome? else { return Ok(0) };
    if args.output == Output::Json {
        terminal::line(serde_json::to_string_pretty(&report)?);
    }
    if let Some(path) = &args.report {
        std::fs::write(path, html::page(&report))
            .with_context(|| format!("writing {}", path.display()))?;
        terminal::note(format_args!("report: {}", path.display()));
    }
    let has_begun = report
        .steps
        .iter()
        .any(|step| matches!(step.status, Status::Passed | Status::Inconclusive));
    match report.verdict {
        Status::Passed => Ok(0),
        Status::Failed => Ok(EXIT_FAILED),
        _ if has_begun => Ok(EXIT_INCONCLUSIVE),
        _ if args.plan && report.refusal().is_none() => Ok(0),
        _ => Err(anyhow::Error::msg(report.reason)),
    }
}

fn read_scenario(args: &Args) -> Result<Scenario> {
    let Some(path) = &args.scenario else { return Ok(Scenario::parse(scenario::DEFAULT)?) };
    let mut scenario =
        Scenario::parse(&cluster::read(path)?).with_context(|| path.display().to_string())?;
    if scenario.name.is_empty() {
        scenario.name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    }
    Ok(scenario)
}

async fn clean(drill: &Drill) -> Result<()> {
    match drill.clean().await?.join(", ").as_str() {
        "" => terminal::line("nothing to delete"),
        names => terminal::line(format_args!("deleted namespace {names}")),
    }
    Ok(())
}

async fn execute(args: &Args, drill: &Drill, is_dev: bool) -> Result<Report> {
    let (screen, plan) = (Screen::new(args.output), drill.plan().await?);
    if args.plan || plan.report.refusal().is_some() {
        screen.print(&screen.text.plan(&plan.report));
        return Ok(plan.report);
    }
    if !is_dev && !args.yes {
        terminal::note(screen.text.plan(&plan.report));
        terminal::confirm(&format!("this makes hosts of {} fail", plan.report.cluster))?;
    }
    screen.print(&screen.text.heading(&plan.report));
    let stop = Shutdown::new();
    let signal = stop.clone();
    stdx::task::spawn("signals", async move {
        interrupted().await;
        signal.trigger();
        interrupted().await;
        std::process::exit(EXIT_INCONCLUSIVE)
    });
    let report = drill.run(plan, &stop, &|progress| screen.show(progress)).await;
    screen.print(&screen.text.summary(&report));
    Ok(report)
}

/// Probe a Service and DNS from a Pod of a drill.
#[derive(Debug, clap::Args)]
pub(crate) struct ProbeArgs {
    /// Name of this Pod.
    pod: String,
    /// Cluster IP of the Service.
    service: std::net::IpAddr,
}

pub(crate) async fn probe(args: ProbeArgs) -> Result<()> {
    tokio::select! {
        outcome = drill::probe_pod::run(args.pod, args.service) => Ok(outcome?),
        () = interrupted() => Ok(()),
    }
}
