//! Sessions on three members of the store.

use serde_json::json;
use stdx::wait::until;
use tokio::net::TcpListener;

use super::*;
use crate::storage::embedded::Embedded;

async fn members(dir: &std::path::Path, shutdown: &Shutdown) -> Vec<store::Handle> {
    let mut members = Vec::new();
    for name in ["a", "b", "c"] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        members.push((
            store::Config::new(name, dir.join(name), listener.local_addr().unwrap()),
            listener,
        ));
    }
    let initial: Vec<_> = members.iter().flat_map(|(config, _)| config.initial.clone()).collect();
    let starting = members.into_iter().map(|(config, listener)| {
        let config = store::Config { initial: initial.clone(), ..config };
        Box::pin(store::start_on(listener, config, shutdown.clone()))
    });
    futures::future::try_join_all(starting).await.unwrap()
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_lease_outlives_expired_sessions_but_not_its_process() {
        let (dir, shutdown) = (tempfile::tempdir().unwrap(), Shutdown::new());
        let members = members(dir.path(), &shutdown).await;
        let all = [0, 1, 2].map(|at| Sessions::new(Arc::new(Embedded::new(members[at].clone()))));
        for sessions in &all {
            sessions.start(&shutdown);
        }
        let (slow, storage) = (&all[0], &all[1].storage);
        let key = keys::object(&keys::folder("coordination.k8s.io", "leases"), "n", "l");
        let lease = json!({"metadata": {"name": "l"}, "spec": {"holderIdentity": "a"}});
        until("the Lease is bound", || async {
            let mut txn =
                Txn { puts: vec![(key.clone(), document::encode(&lease), 0)], ..Txn::default() };
            slow.bind("n", "l", "a;0", &mut txn).await.is_ok() && storage.txn(txn).await.is_ok()
        })
        .await;
        let is_held = || async {
            let item = storage.get_local(&key).await.unwrap().item.unwrap();
            fields::text(&document::decode(&item.value, 1).unwrap(), "/spec/holderIdentity") == "a"
        };
        let bound = binding(members[0].id(), "n", "l");
        let session = || {
            stdx::wait::until_some("the Lease has a session", || async {
                storage.get_local(&bound).await.unwrap().item.map(|item| item.lease)
            })
        };
        for _ in 0..2 {
            storage.lease_revoke(session().await).await.unwrap();
        }
        let last = members[1].lease_time_to_live(session().await, false).await.unwrap();
        assert_eq!(last.granted_ttl, SLOW_TTL);
        assert!(is_held().await);
        members[0].consensus().kill().await;
        until("the Lease is free", || async { !is_held().await }).await;
        shutdown.trigger();
    }
}
