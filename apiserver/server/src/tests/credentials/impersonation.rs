//! Constrained impersonation.

use http::{HeaderMap, HeaderName};

use super::*;
use crate::identity::UserInfo;
use crate::request_info::RequestInfo;

const REQUESTER: &str = "system:serviceaccount:default:agent";

/// Starts a server on which the requester may list Pods in one mode.
async fn start(mode: &str) -> Rig {
    let rig = Rig::start().await;
    rig.allow(REQUESTER, &[&format!("impersonate:{mode}")], "authentication.k8s.io", &["*"]).await;
    rig.allow(REQUESTER, &[&format!("impersonate-on:{mode}:list")], "", &["pods"]).await;
    rig
}

/// First group of the user that the requester on node `n1` acts as with headers such as `user=a group=b`.
async fn group(rig: &Rig, wanted: &str) -> Option<String> {
    let mut user = UserInfo::new(REQUESTER, &[]);
    user.extra.insert("authentication.kubernetes.io/node-name".into(), vec!["n1".into()]);
    let mut headers = HeaderMap::new();
    for (name, value) in wanted.split(' ').filter_map(|pair| pair.split_once('=')) {
        let name = HeaderName::try_from(format!("impersonate-{name}")).expect("a name");
        headers.append(name, value.parse().expect("a value"));
    }
    let info = RequestInfo::parse(&Method::GET, "/api/v1/pods", None);
    rig.server.state.access.impersonate(user, &headers, &info).await.ok()?.groups.into_iter().next()
}

#[tokio::test]
async fn each_mode_allows_only_its_own_identities() {
    let allowed = [
        ("user-info", "user=alice group=dev extra-example.com%2fk=v", "dev"),
        ("serviceaccount", "user=system:serviceaccount:a:b", "system:serviceaccounts"),
        ("associated-node", "user=system:node:n1", "system:nodes"),
        ("arbitrary-node", "user=system:node:n1", "system:nodes"),
        ("arbitrary-node", "user=system:node:n2", "system:nodes"),
    ];
    let never = [
        "user=alice group=system:masters",
        "user=alice group=",
        "user=alice extra-k=v",
        "user=system:serviceaccount:a:b group=dev",
        "user=system:node:n1 group=dev",
    ];
    for mode in ["user-info", "serviceaccount", "associated-node", "arbitrary-node"] {
        let rig = start(mode).await;
        for wanted in allowed.iter().map(|row| row.1).chain(never) {
            let expected =
                allowed.iter().find(|row| (row.0, row.1) == (mode, wanted)).map(|row| row.2);
            assert_eq!(group(&rig, wanted).await.as_deref(), expected, "{mode}: {wanted}");
        }
    }
}
