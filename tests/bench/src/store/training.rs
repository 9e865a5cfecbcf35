//! A mix of etcd's requests for three members, as a part of the [training](crate::training).

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use futures::{StreamExt, stream};
use harness::store::{Isolation, MEMBERS, Members};
use proto::etcdserverpb::{
    self as pb, kv_client::KvClient, lease_client::LeaseClient, watch_client::WatchClient,
};
use std::ops::Range;
use tonic::transport::Channel;

use super::group::Rival;

/// Concurrent clients, and the rounds of each.
const PHASES: [(usize, usize); 2] = [(1, 1500), (100, 300)];
/// Keys that are overwritten; other puts create keys.
const KEYS: usize = 1000;
const VALUE: Bytes = Bytes::from_static(&[b'v'; 256]);

pub(crate) async fn run() -> Result<()> {
    let (program, root) = (Rival::trireme().program, std::env::temp_dir());
    let mut members = Members::of(program, &root, Isolation::default()).await?;
    let channels: Vec<Channel> = (0..4 * MEMBERS).map(|at| members.channel(at % MEMBERS)).collect();
    let mut first = 0;
    for (clients, rounds) in PHASES {
        let each = (0..clients).zip(channels.iter().cycle()).map(|(at, channel)| {
            requests(channel.clone(), first + at * rounds..first + (at + 1) * rounds)
        });
        tokio::select! {
            done = try_join_all(each) => drop(done?),
            ended = try_join_all(channels.iter().cloned().map(watch)) => drop(ended?),
        }
        first += clients * rounds;
    }
    for channel in &channels {
        keep_alive(channel.clone()).await?;
    }
    let all = pb::RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
    let mut pages = KvClient::new(channels[0].clone()).range_stream(all).await?.into_inner();
    while pages.message().await?.is_some() {}
    ensure!(members.compact(0, first.try_into()?, true).await, "the compaction failed");
    drop(channels);
    members.stop().await
}

fn key(number: usize) -> Bytes {
    format!("key/{number:08}").into()
}

/// Sends a put and two reads for each number, and for some a transaction or a deletion.
async fn requests(channel: Channel, numbers: Range<usize>) -> Result<()> {
    let mut kv = KvClient::new(channel);
    for number in numbers {
        let key = key(if number % 2 == 0 { number % KEYS } else { number });
        let put = pb::PutRequest { key: key.clone(), value: VALUE, ..Default::default() };
        let revision = kv.put(put.clone()).await?.into_inner().header.context("a header")?.revision;
        let get = pb::RangeRequest { key: key.clone(), ..Default::default() };
        kv.range(get.clone()).await?;
        kv.range(pb::RangeRequest { serializable: number % 3 == 0, ..get.clone() }).await?;
        if number % 4 < 2 {
            let is_unchanged = pb::Compare {
                key: key.clone(),
                target: pb::compare::CompareTarget::Mod.into(),
                target_union: Some(pb::compare::TargetUnion::ModRevision(revision)),
                ..Default::default()
            };
            let page =
                pb::RangeRequest { range_end: self::key(number % KEYS + 200), limit: 100, ..get };
            let (compare, request) = match number % 4 {
                0 => (Vec::new(), pb::request_op::Request::RequestRange(page)),
                _ => (vec![is_unchanged], pb::request_op::Request::RequestPut(put)),
            };
            let success = vec![pb::RequestOp { request: Some(request) }];
            kv.txn(pb::TxnRequest { compare, success, failure: Vec::new() }).await?;
        } else if number % 16 == 3 {
            kv.delete_range(pb::DeleteRangeRequest { key, ..Default::default() }).await?;
        }
    }
    Ok(())
}

/// Watches a tenth of the overwritten keys. Returns only with an error.
async fn watch(channel: Channel) -> Result<()> {
    let create =
        pb::WatchCreateRequest { key: key(0), range_end: key(KEYS / 10), ..Default::default() };
    let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
    let requests = stream::iter([pb::WatchRequest { request_union }]).chain(stream::pending());
    let mut events = WatchClient::new(channel).watch(requests).await?.into_inner();
    loop {
        events.message().await?.context("the watch has ended")?;
    }
}

/// Grants a lease and renews it many times.
async fn keep_alive(channel: Channel) -> Result<()> {
    let mut leases = LeaseClient::new(channel);
    let id = leases.lease_grant(pb::LeaseGrantRequest { ttl: 60, id: 0 }).await?.into_inner().id;
    let count = 500;
    let renewals =
        stream::repeat(pb::LeaseKeepAliveRequest { id }).take(count).chain(stream::pending());
    let mut renewed = leases.lease_keep_alive(renewals).await?.into_inner();
    for _ in 0..count {
        renewed.message().await?.context("the renewals have ended")?;
    }
    Ok(())
}
