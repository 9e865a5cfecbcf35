//! Three members of a store under comparison, which are frozen while the other store is measured.

use anyhow::{Context as _, Result};
use harness::store::{Isolation, MEMBERS, Members, Program};
use proto::etcdserverpb::{RangeRequest, kv_client::KvClient};
use std::path::Path;
use std::time::Duration;

use crate::usage::Usage;

/// Time for an election after members continue.
const ELECTION_DELAY: Duration = Duration::from_secs(1);

/// Store program under comparison.
pub(crate) struct Rival {
    /// Name in the table.
    pub(crate) name: &'static str,
    pub(super) program: Program,
}

impl Rival {
    pub(crate) fn trireme() -> Self {
        Self {
            name: "trireme",
            program: Program { path: harness::binary(), arguments: vec!["store".into()] },
        }
    }

    /// The mock of `tests/floor`, which is built beside this program.
    pub(crate) fn floor() -> Result<Self> {
        let path = std::env::current_exe()?.with_file_name("floor");
        Ok(Self { name: "floor", program: Program { path, arguments: Vec::new() } })
    }

    /// The etcd in a directory of programs.
    pub(crate) fn etcd(tools: &Path) -> Self {
        Self { name: "etcd", program: Program { path: tools.join("etcd"), arguments: Vec::new() } }
    }
}

/// Three running members; dropping them kills their processes and removes their data.
pub(crate) struct Group(Members);

impl Group {
    /// Starts three members with their data below `root`.
    pub(crate) async fn start(rival: &Rival, root: &Path) -> Result<Self> {
        Members::of(rival.program.clone(), root, Isolation::default()).await.map(Self)
    }

    /// Comma-separated client URLs.
    pub(crate) fn endpoints(&self) -> String {
        (0..MEMBERS).map(|at| self.0.client_url(at)).collect::<Vec<_>>().join(",")
    }

    /// Comma-separated client URLs of the leader and some followers.
    pub(crate) async fn leader_with(&self, followers: usize) -> Result<String> {
        let leader = self.0.leader().await.context("the members have no leader")?;
        let urls = (leader..=leader + followers).map(|at| self.0.client_url(at % MEMBERS));
        Ok(urls.collect::<Vec<_>>().join(","))
    }

    /// Freezes all members.
    pub(crate) fn pause(&self) -> Result<()> {
        (0..MEMBERS).try_for_each(|at| self.0.freeze(at))
    }

    /// Continues all members and waits until each serves a linearizable read.
    pub(crate) async fn resume(&self) -> Result<()> {
        (0..MEMBERS).try_for_each(|at| self.0.resume(at))?;
        tokio::time::sleep(ELECTION_DELAY).await;
        for at in 0..MEMBERS {
            harness::until("a member serves reads", || async {
                let request = RangeRequest { key: "health".into(), ..RangeRequest::default() };
                KvClient::new(self.0.channel(at)).range(request).await.is_ok()
            })
            .await;
        }
        Ok(())
    }

    /// Processor time of each member since its start, in microseconds.
    pub(crate) fn processor_micros(&self) -> Result<Vec<u64>> {
        (0..MEMBERS).map(|at| Ok(Usage::of([self.0.pid(at)?])?.processor_micros)).collect()
    }

    /// Measures the resource usage of all members since their start.
    pub(crate) fn usage(&self) -> Result<Usage> {
        Usage::of((0..MEMBERS).map(|at| self.0.pid(at)).collect::<Result<Vec<_>>>()?)
    }
}
