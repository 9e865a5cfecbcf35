//! Stores with many keys: the memory of 80,000, and a million that are read as one stream.

use anyhow::Result;
use std::path::Path;

use super::group::{Group, Rival};
use super::{Load, benchmark};

/// Puts of distinct keys, with values of 256 bytes.
const KEYS: Load = Load {
    name: "80,000 keys",
    clients: 100,
    connections: 10,
    args: &[
        "put",
        "--key-size=16",
        "--val-size=256",
        "--sequential-keys",
        "--key-space-size=80000",
        "--total=80000",
    ],
};

/// Transactions of a hundred keys each, with values of 64 bytes.
const FILL: Load = Load {
    name: "a million keys by the hundred",
    clients: 10,
    connections: 10,
    args: &[
        "txn-put",
        "--txn-ops=100",
        "--key-size=8",
        "--val-size=64",
        "--key-space-size=1000000",
        "--total=10000",
    ],
};

/// Streams all keys repeatedly.
const STREAM: Load = Load {
    name: "a stream of a million keys",
    clients: 1,
    connections: 1,
    args: &["range", "--prefix", "--stream", "--total=3"],
};

/// Measures both stores once and prints the results.
pub(super) async fn measure(tools: &Path, rivals: [&Rival; 2], root: &Path) -> Result<()> {
    for rival in rivals {
        let group = Group::start(rival, root).await?;
        benchmark(tools, &group.endpoints(), &KEYS).await?;
        let memory = crate::figures::megabytes(group.usage()?.memory);
        println!("memory of three members with {}, {}: {memory}", KEYS.name, rival.name);
    }
    for rival in rivals {
        let group = Group::start(rival, root).await?;
        let fill = benchmark(tools, &group.endpoints(), &FILL).await?;
        let before = group.usage()?;
        let stream = benchmark(tools, &group.endpoints(), &STREAM).await?;
        let after = group.usage()?;
        let processor = (after.processor_micros - before.processor_micros) as f64 / 3e6;
        println!(
            "a million keys, {}: written in {:.1} s; a stream of all in {:.2} s, {processor:.2} s of processor; memory \
             of three members {}",
            rival.name,
            fill.total,
            1.0 / stream.rate,
            crate::figures::megabytes(after.memory),
        );
    }
    Ok(())
}
