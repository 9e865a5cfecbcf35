//! `trireme fault`: the process that starts and ends one fault of this machine.

use anyhow::{Context, Result, bail, ensure};
use drill::faults::Exemption;
use drill::faults::record::{Order, Phase, Progress, START_DELAY};
use drill::target::{FaultKind, MAX_DURATION};
use std::time::Duration;
use tokio::time::sleep;

use super::orders::Orders;
use crate::machine::service::fault::Injection;
use crate::terminal;

const START_POLL_INTERVAL: Duration = Duration::from_millis(20);
const END_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Carry out a fault that a drill has ordered from this machine, or end it.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// ID of the order.
    #[arg(long, value_name = "ID", required_unless_present = "end")]
    order: Option<u32>,
    /// End the fault of this machine now. Needs no master.
    #[arg(long)]
    end: bool,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    ensure!(nix::unistd::geteuid().is_root(), "this command must run as root");
    let Some(id) = args.order else {
        terminal::line(if Injection::end(None).await? {
            "fault ended"
        } else {
            "this machine has no fault"
        });
        return Ok(());
    };
    let outcome = if args.end { end_abandoned(id).await } else { execute(id).await };
    // Without systemd this process shares the log of a service, where a final `error:` counts as that service's.
    if let Err(error) = outcome {
        tracing::error!(error = format!("{error:#}"), "fault of a drill not completed");
        std::process::exit(1);
    }
    Ok(())
}

/// Ends a fault that its executor has left behind.
async fn end_abandoned(id: u32) -> Result<()> {
    if Injection::end(Some(id)).await? {
        Orders::open(&[])?
            .report(id, Progress::Failed("`trireme fault` was killed".to_owned()))
            .await?;
    }
    Ok(())
}

async fn execute(id: u32) -> Result<()> {
    let order = Orders::open(&[])?.current().await?.filter(|order| order.id == id);
    let order = order.with_context(|| format!("this machine has no order {id}"))?;
    // Only a cut starts no service, which would inherit the group.
    let _exemption = order.fault.kind.is_cut().then(Exemption::take).transpose()?;
    let orders = Orders::open(&order.servers)?;
    let outcome = tokio::select! {
        outcome = Box::pin(hold(&order, &orders)) => outcome,
        () = crate::dev::interrupted() => Err(anyhow::anyhow!("`trireme fault` was stopped")),
    };
    let outcome = Injection::end(Some(id)).await.and(outcome);
    let progress = outcome
        .as_ref()
        .map_or_else(|error| Progress::Failed(format!("{error:#}")), |()| Progress::Ended);
    outcome.and(orders.report(id, progress).await)
}

/// Starts the fault together with the other hosts, and returns when it is to end.
async fn hold(order: &Order, orders: &Orders) -> Result<()> {
    let phase = async || {
        anyhow::Ok(
            orders
                .current()
                .await?
                .filter(|current| current.id == order.id)
                .map(|current| current.phase),
        )
    };
    let injection = Injection::plan(order)?;
    orders.report(order.id, Progress::Ready).await?;
    loop {
        match phase().await? {
            Some(Phase::Preparing) => sleep(START_POLL_INTERVAL).await,
            Some(Phase::Started) => break,
            _ => bail!("the fault was cancelled before its start"),
        }
    }
    sleep(START_DELAY).await;
    let (kind, duration) = (order.fault.kind, order.fault.duration.min(MAX_DURATION));
    let over = sleep(duration);
    injection.start(order).await?;
    tracing::warn!(%kind, ?duration, "fault of a drill started");
    let cancelled = async {
        // A real failure may have cost the quorum, which this machine can restore.
        while kind != FaultKind::Restart
            && phase().await.context("fault ended early, as the masters are lost")?
                == Some(Phase::Started)
        {
            ensure!(Injection::exists(), "fault ended early on the machine");
            sleep(END_POLL_INTERVAL).await;
        }
        Ok(())
    };
    tokio::select! {
        () = over => Ok(()),
        cancelled = cancelled => cancelled,
    }
}
