//! Tokens on one member and on several.

use std::net::{Ipv4Addr, SocketAddr};

use proto::etcdserverpb::{AuthStatusRequest, AuthUserListRequest, kv_client::KvClient};
use stdx::Shutdown;
use tonic::{Code, Request};

use super::{
    super::cluster::{Cluster, put, wait_until},
    Client, assert_error, cluster_with_auth, fast_hashes,
};
use crate::{AuthError, Config, Role};

#[tokio::test(flavor = "multi_thread")]
async fn wrong_passwords_and_invalid_tokens_are_rejected() {
    let (_cluster, anonymous) = cluster_with_auth().await;
    assert_error(anonymous.authenticate("ann", "guess").await, AuthError::AuthFailed);
    for token in ["abc", "abcdefghijklmnop.1"] {
        assert_error(anonymous.with_token(token).put("w").await, AuthError::InvalidToken);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_auth_there_are_no_tokens() {
    let cluster = Cluster::with(1, fast_hashes).await;
    let client = Client::connect(&cluster, cluster.leader().await).await;
    assert_error(client.login("root").await.map(|_| ()), AuthError::NotEnabled);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_accepted_as_a_bearer_token() {
    let (_cluster, anonymous) = cluster_with_auth().await;
    let token = anonymous.login("ann").await.unwrap().token.unwrap();
    for value in [format!("Bearer {token}"), token] {
        let mut request = Request::new(put("w", "v"));
        request.metadata_mut().insert("authorization", value.parse().unwrap());
        KvClient::new(anonymous.channel.clone()).put(request).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_valid_at_every_member() {
    let mut cluster = Cluster::with(3, fast_hashes).await;
    let leader = cluster.leader().await;
    let stopped = cluster.follower().await;
    let other = (0..3).find(|at| ![leader, stopped].contains(at)).unwrap();
    let clients = [Client::connect(&cluster, leader).await, Client::connect(&cluster, other).await];
    clients[0].enable_auth().await;
    for client in &clients {
        let ann = client.login("ann").await.unwrap();
        for other in &clients {
            // A member that is behind catches up before it rejects a token.
            other.with_token(ann.token.as_ref().unwrap()).put("w").await.unwrap();
        }
    }
    cluster.kill(stopped).await;
    let root = clients[1].login("root").await.unwrap();
    cluster.start_member(stopped).await;
    let restarted = Client::connect(&cluster, stopped).await;
    restarted.with_token(root.token.as_ref().unwrap()).put("r").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn members_agree_on_users_after_a_restart() {
    let mut cluster = Cluster::with(3, fast_hashes).await;
    let stopped = cluster.follower().await;
    let client = Client::connect(&cluster, cluster.leader().await).await;
    client.enable_auth().await;
    cluster.kill(stopped).await;
    client.login("root").await.unwrap().add_user("eve", None).await.unwrap();
    cluster.start_member(stopped).await;
    let mut lists = Vec::new();
    for at in 0..3 {
        cluster.handle(at).barrier().await.unwrap();
        let root = Client::connect(&cluster, at).await.login("root").await.unwrap();
        let users = root.auth().user_list(root.request(AuthUserListRequest {})).await.unwrap();
        let status = root.auth().auth_status(root.request(AuthStatusRequest {})).await.unwrap();
        lists.push((users.into_inner().users, status.into_inner().auth_revision));
    }
    assert_eq!(lists[0].0, ["ann", "eve", "root"]);
    assert!(lists.iter().all(|list| *list == lists[0]), "{lists:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_has_users_and_no_tokens() {
    let mut cluster = Cluster::with(1, |config| {
        fast_hashes(config);
        config.keep_entries = 1;
    })
    .await;
    let anonymous = Client::connect(&cluster, cluster.leader().await).await;
    anonymous.enable_auth().await;
    let root = anonymous.login("root").await.unwrap();
    cluster.handle(0).consensus().compact_log().await.unwrap();
    let at = cluster.join().await;
    let handle = cluster.handle(at);
    wait_until("the new member is a voter", || handle.status().role == Role::Follower).await;
    handle.barrier().await.unwrap();
    let joined = Client::connect(&cluster, at).await;
    assert_error(joined.put("w").await, AuthError::UserEmpty);
    let before = joined.with_token(root.token.as_ref().unwrap());
    assert_error(before.put("w").await, AuthError::InvalidToken);
    joined.login("ann").await.unwrap().put("w").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_jwt_is_valid_at_every_member_until_users_change() {
    let secret = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    std::fs::write(&secret, "any bytes").unwrap();
    let options = format!("jwt,sign-method=HS256,priv-key={},ttl=1h", secret.display());
    let cluster = Cluster::with(3, |config| {
        fast_hashes(config);
        config.auth_token.clone_from(&options);
    })
    .await;
    secret.close().unwrap();
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let anonymous = Client::connect(&cluster, leader).await;
    anonymous.enable_auth().await;
    let ann = anonymous.login("ann").await.unwrap();
    let token = ann.token.as_ref().unwrap();
    assert_eq!(token.split('.').count(), 3);
    let other = Client::connect(&cluster, follower).await.with_token(token);
    ann.put("w").await.unwrap();
    other.put("w").await.unwrap();
    anonymous.login("root").await.unwrap().add_user("eve", None).await.unwrap();
    assert_error(ann.put("w").await, AuthError::OldRevision);
    assert_error(other.get("r").await, AuthError::OldRevision);
    anonymous.login("ann").await.unwrap().put("w").await.unwrap();
    // An unsigned token for root.
    let token = "eyJhbGciOiJub25lIn0.eyJ1c2VybmFtZSI6InJvb3QiLCJyZXZpc2lvbiI6OTl9.";
    assert_error(anonymous.with_token(token).put("w").await, AuthError::InvalidToken);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_invalid_token_options_does_not_start() {
    let dir = tempfile::tempdir().unwrap();
    let mut config =
        Config::new("m", dir.path().to_owned(), SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
    config.auth_token = "jwt,sign-method=RS256".to_owned();
    let error = crate::start(config, Shutdown::new()).await.err().unwrap();
    assert_eq!(error.to_string(), "auth: invalid auth options: missing key data");
    assert_eq!(error.code(), Code::Unknown);
}
