//! The ledger in etcd. All keys have the drill's lease, so exactly they are deleted, also after a killed drill.

use super::Ledger;
use crate::error::{Error, Result, retry, within};
use crate::{history::Seen, registers::value_of};
use async_trait::async_trait;
use futures::stream::{self, BoxStream, StreamExt};
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, PutRequest, RangeRequest,
    RequestOp, TxnRequest, WatchCreateRequest, WatchRequest, kv_client::KvClient,
    lease_client::LeaseClient, request_op::Request, watch_client::WatchClient,
    watch_request::RequestUnion,
};
use std::{collections::BTreeSet, time::Duration};
use tonic::transport::Channel;

/// Directory with a key for each running drill.
const RUNNING: &str = "/trireme-drill/running";
const LEASE_SECONDS: i64 = 30;
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(crate) struct Keys {
    pub channel: Channel,
    pub lease: i64,
}

fn below(directory: &str) -> RangeRequest {
    RangeRequest {
        key: format!("{directory}/").into(),
        range_end: format!("{directory}0").into(),
        ..Default::default()
    }
}

impl Keys {
    pub(crate) async fn grant(channel: Channel) -> Result<Self> {
        let request = || async {
            LeaseClient::new(channel.clone())
                .lease_grant(LeaseGrantRequest { ttl: LEASE_SECONDS, id: 0 })
                .await
        };
        let lease = retry("granting a lease", request).await?.into_inner().id;
        Ok(Self { channel, lease })
    }

    /// Registers this drill; fails if there is another.
    pub(crate) async fn register(&self) -> Result<()> {
        self.kv().put(self.put(format!("{RUNNING}/{:x}", self.lease), 0)).await?;
        match self.kv().range(below(RUNNING)).await?.into_inner().count {
            1 => Ok(()),
            _ => Err(Error::Refused(format!(
                "another drill is running, or was killed less than {LEASE_SECONDS} s ago"
            ))),
        }
    }

    pub(crate) async fn keep_alive(self) {
        loop {
            let renewal = async {
                let request = stream::iter([LeaseKeepAliveRequest { id: self.lease }]);
                LeaseClient::new(self.channel.clone())
                    .lease_keep_alive(request)
                    .await?
                    .into_inner()
                    .message()
                    .await
            };
            let _ = within(RENEWAL_INTERVAL, renewal).await;
            tokio::time::sleep(RENEWAL_INTERVAL).await;
        }
    }

    /// Deletes the keys now; after a failure they expire.
    pub(crate) async fn revoke(&self) {
        let mut leases = LeaseClient::new(self.channel.clone());
        let _ = within(
            RENEWAL_INTERVAL * 5,
            leases.lease_revoke(LeaseRevokeRequest { id: self.lease }),
        )
        .await;
    }

    fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel.clone()).max_decoding_message_size(256 << 20)
    }

    fn path(&self, name: &str) -> String {
        format!("/trireme-drill/{:x}/{name}", self.lease)
    }

    fn put(&self, key: String, value: u64) -> PutRequest {
        PutRequest {
            key: key.into(),
            value: value.to_string().into(),
            lease: self.lease,
            ..Default::default()
        }
    }
}

#[async_trait]
impl Ledger for Keys {
    async fn write(&self, page: usize, value: u64) -> Result<i64> {
        let put = |name: String| RequestOp {
            request: Some(Request::RequestPut(self.put(self.path(&name), value))),
        };
        let success = vec![put(format!("registers/{page}")), put(format!("entries/{value}"))];
        let response = self.kv().txn(TxnRequest { success, ..Default::default() }).await?;
        Ok(response.into_inner().header.unwrap_or_default().revision)
    }

    async fn read(&self, page: usize) -> Result<Option<Seen>> {
        let key = self.path(&format!("registers/{page}")).into();
        let found = self.kv().range(RangeRequest { key, ..Default::default() }).await?.into_inner();
        Ok(found
            .kvs
            .first()
            .and_then(|one| Some(Seen { value: value_of(one)?, revision: one.mod_revision })))
    }

    async fn entries(&self) -> Result<BTreeSet<u64>> {
        let found = self.kv().range(below(&self.path("entries"))).await?.into_inner();
        // Fails if the lease has expired, which is no loss of data.
        self.register().await?;
        Ok(found.kvs.iter().filter_map(value_of).collect())
    }

    async fn watch(&self, after: i64) -> Result<BoxStream<'static, Result<i64>>> {
        let RangeRequest { key, range_end, .. } = below(&self.path("registers"));
        let create =
            WatchCreateRequest { key, range_end, start_revision: after + 1, ..Default::default() };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let requests = stream::iter([request]).chain(stream::pending());
        let responses = WatchClient::new(self.channel.clone()).watch(requests).await?.into_inner();
        let changes = responses.flat_map(|response| {
            stream::iter(match response {
                Err(status) => vec![Err(status.into())],
                Ok(response) if response.compact_revision != 0 => vec![Err(Error::Expired)],
                Ok(response) if response.canceled => {
                    vec![Err(Error::Failed(response.cancel_reason))]
                }
                Ok(response) => response
                    .events
                    .into_iter()
                    .filter_map(|event| Some(Ok(event.kv?.mod_revision)))
                    .collect(),
            })
        });
        Ok(changes.boxed())
    }
}
