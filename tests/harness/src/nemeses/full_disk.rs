//! Full disks: filled while a member runs, or already full when it starts and can't preallocate its
//! log.
//!
//! Members reject writes with etcd's `NOSPACE` error and raise the alarm; reads work at all
//! members. Writes resume after space is freed and the alarm disarmed.

use anyhow::{Result, ensure};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{AlarmType, PutRequest, RangeRequest};
use requirements::Requirement::{Program, Root};
use tokio::time::timeout;
use tonic::Code;

use super::{Nemesis, Stage};
use crate::faults::LOOP_DEVICES;
use crate::store::{Isolation, MEMBERS};
use crate::until;
use crate::workload::{REQUEST_TIMEOUT, Tolerance};

pub(super) const NEMESIS: Nemesis = Nemesis {
    name: "full-disk",
    description: "disks of one member or all are filled while they run, or already full at start",
    needs: &[Root, LOOP_DEVICES, Program("mkfs.ext4")],
    isolation: Isolation { hosts: false, disks: true, process_faults: false },
    tolerance: Tolerance { lease_percent: 100 },
    turn: |stage| Box::pin(turn(stage)),
    required: &["one", "all", "start"],
};

async fn turn(stage: &mut Stage<'_>) -> Result<()> {
    let target = stage.leader_mostly().await;
    let kind = ["one", "all", "start"][stage.turn as usize % 3];
    let full: Vec<usize> = (0..MEMBERS).filter(|at| kind == "all" || *at == target).collect();
    if kind == "start" {
        stage.members.kill(target).await?;
        stage.members.disk(target).fill()?;
        stage.members.start_member(target)?;
        until("a member serves from a full disk", || async {
            stage.members.id(target).await.is_some()
        })
        .await;
    }
    for at in &full {
        stage.members.disk(*at).fill()?;
    }
    for at in 0..MEMBERS {
        until("a member rejects writes", || rejects(stage, at)).await;
        until("a member serves reads", || reads(stage, at)).await;
    }
    until("the alarm is active", || async {
        let alarms = stage.members.alarms(target).await.unwrap_or_default();
        alarms.iter().any(|one| one.alarm() == AlarmType::Nospace)
    })
    .await;
    stage.pause(500, 1500).await;
    ensure!(stage.members.exited().is_empty(), "a member exited on a full disk");
    stage.count(kind);
    for at in full {
        stage.members.disk(at).clear()?;
    }
    // A member that still lacks space raises the alarm again.
    until("writes succeed", || async {
        stage.members.lower_alarms(target).await.is_some() && puts(stage, target).await.is_ok()
    })
    .await;
    Ok(())
}

async fn puts(stage: &Stage<'_>, at: usize) -> Result<(), Code> {
    let (key, value) = ("n".into(), "more".into());
    let request = PutRequest { key, value, ..PutRequest::default() };
    match timeout(REQUEST_TIMEOUT, KvClient::new(stage.members.channel(at)).put(request)).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(status)) => Err(status.code()),
        Err(_) => Err(Code::DeadlineExceeded),
    }
}

async fn rejects(stage: &Stage<'_>, at: usize) -> bool {
    puts(stage, at).await == Err(Code::ResourceExhausted)
}

async fn reads(stage: &Stage<'_>, at: usize) -> bool {
    let request = RangeRequest { key: "k0".into(), ..RangeRequest::default() };
    let response =
        timeout(REQUEST_TIMEOUT, KvClient::new(stage.members.channel(at)).range(request)).await;
    matches!(response, Ok(Ok(_)))
}
