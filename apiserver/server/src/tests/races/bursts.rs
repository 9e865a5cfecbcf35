//! Many concurrent writes to one quota, object or range of ports, on a store whose transactions take time.

use futures::future::join_all;
use serde_json::Value;
use std::time::Duration;

use super::*;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const QUOTAS: &str = "/api/v1/namespaces/default/resourcequotas";
const CLIENTS: u16 = 50;

/// Starts a replica whose transactions reach the store after a delay, with one node port for each client.
async fn replica<const DELAY_MS: u64>(memory: &Arc<Memory>) -> Rig {
    let hook: Hook = |memory, txn| {
        Box::pin(async move {
            tokio::time::sleep(Duration::from_millis(DELAY_MS)).await;
            memory.txn(txn).await
        })
    };
    let hooked = Arc::new(Hooked { memory: memory.clone(), hook });
    Rig::configured(hooked, memory.clone(), |config| config.node_ports = (30_001, 30_000 + CLIENTS))
        .await
}

/// Limits the ConfigMaps of `default`, with the status that the quota controller would write.
pub(crate) async fn set_quota(rig: &Rig, limit: usize) {
    let hard = json!({"configmaps": limit.to_string()});
    let quota = json!({"metadata": {"name": "q"}, "spec": {"hard": hard},
        "status": {"hard": hard, "used": {"configmaps": "0"}}});
    rig.admin(&format!("POST {QUOTAS}"), Some(quota.clone())).await;
    assert_eq!(rig.admin(&format!("PUT {QUOTAS}/q/status"), Some(quota)).await.0, 200);
}

/// Creates a ConfigMap; returns the status code.
async fn create(rig: &Rig) -> u16 {
    rig.admin(&format!("POST {MAPS}"), Some(json!({"metadata": {"generateName": "c-"}}))).await.0
}

#[tokio::test]
async fn a_burst_on_two_replicas_fills_a_quota_exactly_and_the_slower_one_gets_a_share() {
    let memory = Memory::new();
    let (near, far) = (replica::<4>(&memory).await, replica::<9>(&memory).await);
    set_quota(&near, 45).await;
    tokio::time::pause();
    let [fast, slow] = [&near, &far].map(|rig| join_all((0..CLIENTS).map(|_| create(rig))));
    let (fast, slow) = tokio::join!(fast, slow);
    let count = |wanted: u16| fast.iter().chain(&slow).filter(|code| **code == wanted).count();
    assert_eq!([201, 403].map(count), [45, 55], "{fast:?} {slow:?}");
    assert!(slow.contains(&201));
    let (_, quota) = far.admin(&format!("GET {QUOTAS}/q"), None).await;
    assert_eq!(quota["status"]["used"]["configmaps"], "45");
}

#[tokio::test]
async fn concurrent_patches_of_one_object_all_succeed() {
    let rig = replica::<4>(&Memory::new()).await;
    rig.create(MAPS, json!({"metadata": {"name": "c"}})).await;
    tokio::time::pause();
    let (what, merge) =
        (format!("PATCH {MAPS}/c"), [("content-type", "application/merge-patch+json")]);
    let patches = (0..CLIENTS).map(|at| {
        let patch = json!({"data": {format!("k{at}"): "v"}});
        rig.send_with("admin", &["system:masters"], &what, Some(patch), &merge)
    });
    for (code, response) in join_all(patches).await {
        assert_eq!(code, 200, "{response}");
    }
    let (_, map) = rig.admin(&format!("GET {MAPS}/c"), None).await;
    assert_eq!(map["data"].as_object().unwrap().len(), usize::from(CLIENTS));
}

#[tokio::test]
async fn concurrent_services_get_all_node_ports_of_the_range() {
    let rig = replica::<4>(&Memory::new()).await;
    tokio::time::pause();
    let service = json!({"metadata": {"generateName": "s-"},
        "spec": {"type": "NodePort", "ports": [{"port": 80}]}});
    let create = |_| rig.create("/api/v1/namespaces/default/services", service.clone());
    let port = |service: &Value| service["spec"]["ports"][0]["nodePort"].as_u64();
    let services = join_all((0..CLIENTS).map(create)).await;
    let ports: std::collections::BTreeSet<u64> = services.iter().filter_map(port).collect();
    assert_eq!(ports.len(), usize::from(CLIENTS));
}
