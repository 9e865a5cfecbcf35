//! The two schedulers as processes.

use anyhow::Result;
use serde_json::json;
use std::path::Path;
use tokio::process::{Child, Command};

use crate::api::server::start;

#[derive(Clone, Copy, Debug)]
pub(super) enum Side {
    Ours,
    Theirs,
}

impl Side {
    /// `spec.schedulerName` of its Pods.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Ours => "default-scheduler",
            Self::Theirs => "kube-scheduler",
        }
    }

    /// Starts the scheduler in a directory with a file `kubeconfig`.
    pub(super) fn start(self, dir: &Path) -> Result<Child> {
        if let Self::Ours = self {
            return crate::scheduler::ours(dir);
        }
        // Its default back-off of up to 10 s would be unfair to it with Pods that last seconds.
        let config = json!({"apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration",
            "clientConnection": {"kubeconfig": "kubeconfig", "qps": 50_000, "burst": 50_000}, "podMaxBackoffSeconds": 1,
            "leaderElection": {"leaderElect": false}, "profiles": [{"schedulerName": self.name()}]});
        std::fs::write(dir.join("scheduler.json"), config.to_string())?;
        let mut command = Command::new(crate::store::program("kube-scheduler")?);
        command.args([
            "--config=scheduler.json",
            "--secure-port=0",
            "--feature-gates=GenericWorkload=true",
        ]);
        start(&mut command, dir, "scheduler")
    }
}
