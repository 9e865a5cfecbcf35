//! Database quotas and full disks: alarms, recovery, and changes of leader.

use proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmType, CompactionRequest, DeleteRangeRequest, StatusRequest,
    alarm_request::AlarmAction, maintenance_client::MaintenanceClient,
};

use super::cluster::{Cluster, alarms, keys, metric, put, range, wait_until};
use crate::{Config, Error, Handle};

const QUOTA_BYTES: i64 = 4 << 20;
const VALUE_BYTES: usize = 4096;

fn quota(config: &mut Config) {
    config.quota_bytes = QUOTA_BYTES;
}

fn quota_and_auto_disarm(config: &mut Config) {
    (config.quota_bytes, config.auto_disarm) = (QUOTA_BYTES, true);
}

/// Writes another version of the same key.
async fn write(handle: &Handle) -> Result<(), Error> {
    handle.put(put("k", vec![0; VALUE_BYTES])).await.map(|_| ())
}

fn no_space_alarm(handle: &Handle) -> AlarmMember {
    AlarmMember { member_id: handle.id(), alarm: AlarmType::Nospace.into() }
}

async fn disarm(handle: &Handle, alarm: AlarmMember) {
    let AlarmMember { member_id, alarm } = alarm;
    let action = AlarmAction::Deactivate.into();
    handle.alarm(AlarmRequest { action, member_id, alarm }).await.unwrap();
}

/// Writes through a member until the database exceeds the quota.
async fn fill(handle: &Handle) {
    let max_writes = 2 * QUOTA_BYTES as usize / VALUE_BYTES;
    for _ in 0..max_writes {
        if write(handle).await == Err(Error::NoSpace) {
            return assert_eq!(alarms(handle), [no_space_alarm(handle)]);
        }
    }
    panic!("the quota has no effect");
}

async fn compact(handle: &Handle) {
    let request = CompactionRequest { revision: handle.revision(), physical: true };
    handle.compact(request).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_over_its_quota_rejects_writes_and_serves_reads_and_deletions() {
    let cluster = Cluster::with(1, quota).await;
    let handle = cluster.handle(cluster.leader().await);
    fill(handle).await;
    assert_eq!(handle.lease_grant(10, 0).await.unwrap_err(), Error::NoSpace);
    assert_eq!(keys(handle).await, ["k"]);
    let delete = DeleteRangeRequest { key: "k".into(), ..DeleteRangeRequest::default() };
    assert_eq!(handle.delete_range(delete).await.unwrap().deleted, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_auto_disarm_writes_are_rejected_until_the_alarm_is_disarmed() {
    let cluster = Cluster::with(1, quota).await;
    let handle = cluster.handle(cluster.leader().await);
    fill(handle).await;
    compact(handle).await;
    let size = || metric(handle, "etcd_mvcc_db_total_size_in_bytes");
    wait_until("disk space is reclaimed", || size() < QUOTA_BYTES as u64 * 3 / 4).await;
    assert_eq!(write(handle).await, Err(Error::NoSpace));
    disarm(handle, no_space_alarm(handle)).await;
    write(handle).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn with_auto_disarm_a_compaction_ends_the_alarm() {
    let cluster = Cluster::with(1, quota_and_auto_disarm).await;
    let handle = cluster.handle(cluster.leader().await);
    fill(handle).await;
    compact(handle).await;
    wait_until("the alarm is disarmed", || alarms(handle).is_empty()).await;
    write(handle).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_alarm_of_a_stopped_member_is_disarmed_by_the_others() {
    let mut cluster = Cluster::with(3, quota_and_auto_disarm).await;
    let stopped = cluster.follower().await;
    fill(cluster.handle(stopped)).await;
    cluster.kill(stopped).await;
    let handle = cluster.handle(cluster.leader().await).clone();
    compact(&handle).await;
    wait_until("all alarms are disarmed", || alarms(&handle).is_empty()).await;
    write(&handle).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_member_short_of_disk_space_raises_the_alarm_again_after_it_is_disarmed() {
    let cluster = Cluster::with(1, |config| config.min_free_bytes = Some(u64::MAX)).await;
    let short = cluster.handle(cluster.leader().await);
    wait_until("the alarm is raised", || alarms(short) == [no_space_alarm(short)]).await;
    assert_eq!(write(short).await, Err(Error::NoSpace));
    assert_eq!(short.range(range("\0", "\0")).await.unwrap().count, 0);
    disarm(short, no_space_alarm(short)).await;
    wait_until("the alarm is raised again", || alarms(short) == [no_space_alarm(short)]).await;
}

/// Whether a member other than this one leads, as this one knows.
fn is_led_by_another(handle: &Handle) -> bool {
    handle.leader().borrow().is_some_and(|leader| leader != handle.id())
}

/// Three members, the first `short` of which are short of disk space.
async fn cluster_with_short_disks(short: usize) -> Cluster {
    Cluster::with(3, |config| {
        config.auto_disarm = true;
        let is_short = (0..short).any(|at| config.name == format!("m{at}"));
        config.min_free_bytes = is_short.then_some(u64::MAX);
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_short_of_disk_space_does_not_lead_and_no_alarm_is_raised() {
    let cluster = cluster_with_short_disks(1).await;
    let short = cluster.handle(0).clone();
    wait_until("it steps back", || short.consensus().yields_leadership()).await;
    wait_until("another member leads", || is_led_by_another(&short)).await;
    let leader = cluster.handle(cluster.leader().await).clone();
    // Fails if the member has already handed leadership back.
    leader.transfer_leader(short.id()).await.ok();
    wait_until("another member leads again", || is_led_by_another(&short)).await;
    for at in 0..3 {
        write(cluster.handle(at)).await.unwrap();
    }
    assert_eq!(alarms(&short), []);
    let mut maintenance = MaintenanceClient::new(cluster.connect(0).await);
    let status = maintenance.status(StatusRequest {}).await.unwrap().into_inner();
    assert!(status.errors[0].contains("disk short of space"), "{:?}", status.errors);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_majority_short_of_disk_space_raises_the_alarm_until_one_member_has_space() {
    let mut cluster = cluster_with_short_disks(2).await;
    let ample = cluster.handle(2).clone();
    wait_until("the alarms are raised", || alarms(&ample).len() == 2).await;
    assert_eq!(write(&ample).await, Err(Error::NoSpace));
    cluster.configure(1, |config| config.min_free_bytes = None);
    cluster.restart(1).await;
    wait_until("all alarms are disarmed", || alarms(&ample).is_empty()).await;
    for at in 0..3 {
        write(cluster.handle(at)).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_cannot_write_its_log_is_replaced_and_catches_up_later() {
    let cluster = cluster_with_short_disks(0).await;
    let full = cluster.handle(cluster.leader().await).clone();
    let other = cluster.handle(cluster.follower().await).clone();
    // The first contact with a peer is written to the log.
    let is_connected = |id| id == full.id() || full.consensus().connected_for(id).is_some();
    let are_connected = || (0..3).all(|at| is_connected(cluster.handle(at).id()));
    wait_until("the members are connected", are_connected).await;
    full.inner.config.faults.fill_disk(true);
    // The leader finds out when it has an entry to write.
    let leader = other.leader();
    while leader.borrow().is_none_or(|leader| leader == full.id()) {
        write(&other).await.unwrap();
    }
    for _ in 0..10 {
        write(&other).await.unwrap();
    }
    assert_eq!(alarms(&other), []);
    assert_eq!(write(&full).await, Err(Error::NoSpace), "its log has no space");
    full.inner.config.faults.fill_disk(false);
    wait_until("it has caught up", || full.revision() == other.revision()).await;
    wait_until("its log has space", || !full.inner.config.reserve.is_waiting()).await;
    write(&full).await.unwrap();
}

/// Without `auto_disarm`, as etcd does.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_cannot_write_its_log_raises_the_alarm_and_leads_on() {
    let cluster = Cluster::start(3).await;
    let full = cluster.handle(cluster.leader().await).clone();
    let other = cluster.handle(cluster.follower().await).clone();
    full.inner.config.faults.fill_disk(true);
    // The leader finds out when it has an entry to write, which this may be.
    let is_written = match write(&other).await {
        Err(Error::NoSpace) => false,
        result => result.is_ok(),
    };
    let is_waiting = || full.inner.config.reserve.is_waiting();
    wait_until("the log waits for disk space", is_waiting).await;
    assert_eq!(write(&full).await, Err(Error::NoSpace));
    wait_until("the alarm is raised", || alarms(&other) == [no_space_alarm(&full)]).await;
    assert_eq!(write(&other).await, Err(Error::NoSpace));
    for member in [&full, &other] {
        assert_eq!(keys(member).await.len(), usize::from(is_written));
    }
    assert!(full.leader().borrow().is_some_and(|leader| leader == full.id()));
    full.inner.config.faults.fill_disk(false);
    wait_until("the log has space", || !is_waiting()).await;
    disarm(&other, no_space_alarm(&full)).await;
    while write(&full).await == Err(Error::NoSpace) {
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
}
