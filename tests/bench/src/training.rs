//! Workloads from which `scripts/release.sh` takes the profile of the release binary. Only the last needs root, and is
//! left out without. Every process exits cleanly, which writes its counters.
//!
//! Code that they never run is compiled as without a profile.

use anyhow::Result;

use crate::{api, scale, scheduler, startup, store};

pub(crate) async fn run() -> Result<()> {
    println!("training 1/5: the store");
    store::training::run().await?;
    println!("training 2/5: the API server");
    api::train().await?;
    println!("training 3/5: the scheduler");
    scheduler::train().await?;
    println!("training 4/5: controllers");
    scale::train().await?;
    println!("training 5/5: real containers");
    startup::train().await
}
