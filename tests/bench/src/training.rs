//! Workloads from which `scripts/release.sh` takes the profile of the release binary. They need neither root nor other
//! programs, and every process exits cleanly, which writes its counters.
//!
//! Code that they never run is compiled as without a profile.

use anyhow::Result;

use crate::{api, scale, scheduler, store};

pub(crate) async fn run() -> Result<()> {
    println!("training 1/4: the store");
    store::training::run().await?;
    println!("training 2/4: the API server");
    api::train().await?;
    println!("training 3/4: the scheduler");
    scheduler::train().await?;
    println!("training 4/4: a cluster");
    scale::train().await
}
