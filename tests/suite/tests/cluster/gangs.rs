//! Gangs and deadlines: the transaction that binds a gang, and what users see of both.

use anyhow::{Context, Result};
use client::watch::{Event, Start};
use client::{Client, Selection};
use http::Method;
use k8s_openapi::api::core::v1::Pod;
use requirements::require;
use serde_json::{Value, json};
use suite::namespace::{DEMO_IMAGE, Namespace, with};
use suite::wait::until;
use suite::{DEV, KUBECTL};

use crate::CLUSTER;

const GROUPS: &str = "scheduling.k8s.io/v1beta1/podgroups";

fn group(name: &str, min_count: usize) -> Value {
    json!({"metadata": {"name": name}, "spec": {"schedulingPolicy": {"gang": {"minCount": min_count}}}})
}

/// Spec of a member whose container never starts.
fn member(group: &str) -> Value {
    json!({"schedulingGroup": {"podGroupName": group}, "tolerations": [{"operator": "Exists"}],
        "containers": [{"name": "c", "image": "trireme.local/absent:1", "imagePullPolicy": "Never"}]})
}

async fn get_group(ns: &Namespace) -> Result<Value, client::Error> {
    ns.client.request(Method::GET, &(ns.path(GROUPS) + "/g"), None).await
}

async fn until_condition(ns: &Namespace, kind: &str, status: &str) {
    until(&format!("the group has {kind}={status}"), || async {
        let group = get_group(ns).await.unwrap_or_default();
        let mut all = group["status"]["conditions"].as_array().into_iter().flatten();
        all.any(|one| one["type"] == kind && one["status"] == status)
    })
    .await;
}

/// Creates the gang `g` of the Pods `a` and `b`, which no scheduler binds; returns its `podGroup` for a binding.
async fn unscheduled_gang(ns: &Namespace) -> Result<Value> {
    for name in ["a", "b"] {
        ns.pod(name, with(member("g"), json!({"schedulerName": "none"}))).await?;
    }
    let created = ns.post(GROUPS, group("g", 2)).await?;
    Ok(json!({"name": "g", "uid": created["metadata"]["uid"], "minCount": 2}))
}

async fn bind(
    ns: &Namespace,
    client: &Client,
    query: &str,
    group: &Value,
    pods: &[&str],
) -> Result<Value, client::Error> {
    let binding = |name: &&str| json!({"metadata": {"name": name}, "target": {"name": "node-1"}});
    let body = json!({"podGroup": group, "items": pods.iter().map(binding).collect::<Vec<_>>()});
    let path = format!("{}/a/binding/gang{query}", ns.path("v1/pods"));
    client.request(Method::POST, &path, Some(&body)).await
}

async fn watch(ns: &Namespace, after: &Value) -> Result<client::watch::Watch<Pod>> {
    let version = after["metadata"]["resourceVersion"].as_str().context("a version")?;
    let selection = Selection { namespace: ns.name.clone(), ..Selection::default() };
    Ok(ns.client.watch(&selection, &Start::After(version.into())).await?)
}

async fn next_pod(watch: &mut client::watch::Watch<Pod>) -> Result<Value> {
    loop {
        let event = tokio::time::timeout(harness::WAIT_TIMEOUT, watch.next()).await?;
        if let Event::Added(pod) | Event::Modified(pod) = event.context("the watch ended")?? {
            return Ok(serde_json::to_value(pod)?);
        }
    }
}

/// The stale groups are those of volcano#6010.
#[tokio::test]
async fn a_rejected_binding_of_a_gang_binds_none_of_its_pods() -> Result<()> {
    require!(DEV, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("gang-rejected").await?;
    let seen = unscheduled_gang(&ns).await?;
    ns.pod("other", with(member("h"), json!({"schedulerName": "none"}))).await?;
    let rule = json!({"apiGroups": [""], "resources": ["pods/binding"], "verbs": ["create"], "resourceNames": ["a"]});
    ns.post(
        "rbac.authorization.k8s.io/v1/roles",
        json!({"metadata": {"name": "a"}, "rules": [rule]}),
    )
    .await?;
    let granted = json!({"metadata": {"name": "a"}, "roleRef": {"kind": "Role", "name": "a"},
        "subjects": [{"kind": "User", "name": "binder"}]});
    ns.post("rbac.authorization.k8s.io/v1/rolebindings", granted).await?;
    let deposed = ns.client.fenced("kube-system/kube-scheduler;former;0".into());
    for (client, change, second, cause) in [
        (&ns.client, json!({"minCount": 1}), "b", "has another minCount"),
        (&ns.client, json!({"uid": "former"}), "b", "the PodGroup was deleted"),
        (&ns.client, json!({}), "missing", "does not exist"),
        (&ns.client, json!({}), "other", "no member of PodGroup g"),
        (&ns.client, json!({}), "a", "several Bindings"),
        (&deposed, json!({}), "b", "no longer held"),
    ] {
        let sent = bind(&ns, client, "", &with(seen.clone(), change), &["a", second]).await;
        let error = sent.expect_err(cause).to_string();
        assert!(error.contains(cause), "{error}");
    }
    let items =
        ["a", "b"].map(|name| json!({"metadata": {"name": name}, "target": {"name": "node-1"}}));
    let body = json!({"podGroup": seen, "items": items}).to_string();
    let path = ns.path("v1/pods") + "/a/binding/gang";
    until("the Pod without a permission is named", || async {
        let sent = ns
            .kubectl
            .pipe(&["create", "--as=binder", "--raw", &path, "-f", "-"], body.as_bytes())
            .await;
        sent.is_ok_and(|sent| sent.stderr.contains("pods \"b\" is forbidden"))
    })
    .await;
    bind(&ns, &ns.client, "?dryRun=All", &seen, &["a", "b"]).await?;
    assert_eq!(ns.get_pod("a").await?["spec"]["nodeName"], Value::Null);
    cluster.release().await
}

#[tokio::test]
async fn a_watch_that_ends_inside_a_gang_loses_none_of_its_bindings() -> Result<()> {
    require!(DEV);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("gang-watch").await?;
    let seen = unscheduled_gang(&ns).await?;
    let mut before = watch(&ns, &ns.get_pod("b").await?).await?;
    bind(&ns, &ns.client, "", &seen, &["a", "b"]).await?;
    let first = next_pod(&mut before).await?;
    assert_eq!(first["spec"]["nodeName"], "node-1", "a single event is not repeated");
    let mut resumed = watch(&ns, &first).await?;
    for name in ["a", "b"] {
        let pod = next_pod(&mut resumed).await?;
        assert_eq!(pod["metadata"]["name"], name);
        assert_eq!(pod["metadata"]["resourceVersion"], first["metadata"]["resourceVersion"]);
    }
    cluster.release().await
}

#[tokio::test]
async fn a_bookmark_takes_a_watch_past_the_revision_of_a_gang() -> Result<()> {
    require!(DEV);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("gang-bookmark").await?;
    let seen = unscheduled_gang(&ns).await?;
    // The bindings are the last events of this selection.
    let unbound = Selection {
        namespace: ns.name.clone(),
        fields: "spec.nodeName=".into(),
        ..Selection::default()
    };
    let version = ns.get_pod("b").await?["metadata"]["resourceVersion"]
        .as_str()
        .context("a version")?
        .to_owned();
    let mut events = ns.client.watch::<Pod>(&unbound, &Start::After(version)).await?;
    bind(&ns, &ns.client, "", &seen, &["a", "b"]).await?;
    let mut bindings = 0;
    let revision = loop {
        match events.next().await.context("the watch ended")?? {
            Event::Deleted(_) => bindings += 1,
            Event::Bookmark { revision, .. } if bindings == 2 => break revision,
            _ => {}
        }
    };
    ns.pod("next", member("absent")).await?;
    let mut resumed = ns.client.watch::<Pod>(&unbound, &Start::After(revision)).await?;
    assert!(matches!(resumed.next().await, Some(Ok(Event::Added(_)))));
    cluster.release().await
}

#[tokio::test]
async fn the_dependent_of_a_missing_pod_group_is_collected() -> Result<()> {
    require!(DEV);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("gang-owner").await?;
    let created = ns.post(GROUPS, group("g", 2)).await?;
    for (name, uid) in [("g", &created["metadata"]["uid"]), ("missing", &json!("missing-group"))] {
        let owner = json!({"apiVersion": created["apiVersion"], "kind": "PodGroup", "name": name, "uid": uid});
        ns.post("v1/configmaps", json!({"metadata": {"name": name, "ownerReferences": [owner]}}))
            .await?;
    }
    let [kept, collected] = ["/g", "/missing"].map(|name| ns.path("v1/configmaps") + name);
    until("the dependent is gone", || async {
        ns.client
            .request(Method::GET, &collected, None)
            .await
            .is_err_and(|error| error.is_not_found())
    })
    .await;
    ns.client.request(Method::GET, &kept, None).await?;
    cluster.release().await
}

/// The lost member is kubernetes#136334.
#[tokio::test]
async fn a_pod_group_shows_each_step_of_its_life() -> Result<()> {
    require!(DEV);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("gang-life").await?;
    ns.pod("a", member("g")).await?;
    ns.until_event("a", "FailedScheduling", "pod group \"g\" does not exist").await;
    ns.post(GROUPS, group("g", 2)).await?;
    until_condition(&ns, "PodGroupInitiallyScheduled", "False").await;
    let why = cluster.trireme(&["why", "a", "--namespace", &ns.name]).await;
    let why = why.unwrap_or_else(|error| format!("{error:#}"));
    assert!(why.contains("has 1 of 2 Pods"), "{why}");
    ns.pod("b", member("g")).await?;
    until_condition(&ns, "PodGroupInitiallyScheduled", "True").await;
    ns.delete("v1/pods", "b").await?;
    until_condition(&ns, "MinCountSatisfied", "False").await;
    ns.until_event("g", "BelowMinCount", "1 of 2").await;
    ns.delete(GROUPS, "g").await?;
    ns.pod("c", member("g")).await?;
    until_condition(&ns, "MinCountSatisfied", "True").await;
    for name in ["a", "c"] {
        ns.delete("v1/pods", name).await?;
    }
    until("the group is gone", || async {
        get_group(&ns).await.is_err_and(|error| error.is_not_found())
    })
    .await;
    cluster.release().await
}

#[tokio::test]
async fn a_job_that_waits_beyond_its_latest_start_gets_an_event() -> Result<()> {
    require!(DEV);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("deadline").await?;
    let annotations = json!({"scheduling.trireme.dev/deadline": "1h2s", "scheduling.trireme.dev/expected-duration": "1h"});
    let spec = json!({"restartPolicy": "Never", "nodeSelector": {"absent": "label"},
        "containers": [{"name": "c", "image": DEMO_IMAGE}]});
    let job = json!({"metadata": {"name": "j", "annotations": annotations}, "spec": {"template": {"spec": spec}}});
    ns.post("batch/v1/jobs", job).await?;
    ns.until_event("j", "DeadlineAtRisk", "had to start by").await;
    cluster.release().await
}

mod slow {
    use super::*;
    use futures::{StreamExt, stream};
    use harness::{Cluster, Options};
    use std::collections::{BTreeMap, BTreeSet};
    use std::time::Duration;
    use suite::machines::{MACHINES, install, kubectl};

    /// A cluster with Nodes that have no agent, so that only the scheduler changes Pods.
    async fn cluster(masters: usize) -> Result<(Cluster, Namespace)> {
        let cluster =
            Cluster::isolated(Options { masters, ..Options::simulated(0) }.with_upstream_profile())
                .await?;
        let ns = Namespace::create(&cluster, "gangs").await?;
        for number in 0..4 {
            let node = json!({"metadata": {"name": format!("node-{number}")},
                "status": {"capacity": {"cpu": "8", "memory": "8Gi", "pods": "1000"}}});
            ns.client.request(Method::POST, "/api/v1/nodes", Some(&node)).await?;
        }
        Ok((cluster, ns))
    }

    /// Creates an object while masters may be down.
    async fn ensure(ns: &Namespace, resource: &str, body: Value) {
        until("an object is created", || async {
            let sent = ns.client.request(Method::POST, &ns.path(resource), Some(&body)).await;
            sent.err().is_none_or(|error| error.is_already_exists())
        })
        .await;
    }

    /// The master whose scheduler is active.
    async fn scheduling_master(ns: &Namespace) -> Result<String> {
        let path = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-scheduler";
        let lease = ns.client.request(Method::GET, path, None).await?;
        let holder = lease["spec"]["holderIdentity"].as_str().unwrap_or_default();
        Ok(holder.split_once('_').context("no holder")?.0.to_owned())
    }

    #[tokio::test]
    async fn no_revision_shows_part_of_a_gang_while_leaders_are_killed() -> Result<()> {
        require!(DEV);
        let (mut cluster, ns) = cluster(3).await?;
        let rounds: [&[usize]; 6] = [&[8; 12], &[200], &[3; 30], &[40; 3], &[1000], &[8; 12]];
        for (round, sizes) in (0..).zip(rounds) {
            let gangs: Vec<_> = sizes
                .iter()
                .enumerate()
                .map(|(at, size)| (format!("g{round}-{at}"), *size))
                .collect();
            let begin =
                ns.post("v1/configmaps", json!({"metadata": {"generateName": "round-"}})).await?;
            for (name, size) in &gangs {
                let pod = |at| json!({"metadata": {"name": format!("{name}-{at}")}, "spec": member(name)});
                let creating = stream::iter(0..*size).map(|at| ensure(&ns, "v1/pods", pod(at)));
                creating.buffer_unordered(16).collect::<()>().await;
            }
            let victim = match scheduling_master(&ns).await {
                Ok(master) if round % 2 == 0 => master,
                _ => cluster.leader().await?,
            };
            let pid = nix::unistd::Pid::from_raw(cluster.pid(&victim).await?);
            for (at, (name, size)) in gangs.iter().enumerate() {
                ensure(&ns, GROUPS, group(name, *size)).await;
                if at == gangs.len() / 2 {
                    // Aims at the time in which this gang is bound. Any other time is valid too.
                    tokio::time::sleep(Duration::from_millis(u64::try_from(*size)?)).await;
                    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL)?;
                }
            }
            let total = sizes.iter().sum();
            let found = harness::until_some("all gangs are bound", || async {
                binding_revisions(&ns, &begin, &format!("g{round}-"), total).await.ok()
            })
            .await;
            assert_eq!(found.len(), gangs.len(), "each gang has one revision: {found:?}");
            until("the master starts", || async { cluster.host("start", &victim).await.is_ok() })
                .await;
            let client = cluster.client_of(&victim)?;
            until("the master is ready", || async { client.text("/readyz").await.is_ok() }).await;
        }
        cluster.stop().await
    }

    /// Groups with the revisions at which their Pods got a node, from the history since `begin`.
    async fn binding_revisions(
        ns: &Namespace,
        begin: &Value,
        prefix: &str,
        pods: usize,
    ) -> Result<BTreeSet<[String; 2]>> {
        let (mut history, mut bound) = (watch(ns, begin).await?, BTreeMap::new());
        while bound.len() < pods {
            let pod = next_pod(&mut history).await?;
            let name = pod["metadata"]["name"].as_str().unwrap_or_default();
            if pod["spec"]["nodeName"].is_string() && name.starts_with(prefix) {
                let found = [&pod["spec"]["schedulingGroup"], &pod["metadata"]["resourceVersion"]];
                bound.entry(name.to_owned()).or_insert(found.map(Value::to_string));
            }
        }
        Ok(bound.into_values().collect())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_store_in_a_static_pod_binds_the_largest_gang_at_one_revision() -> Result<()> {
        require!(Containers, MACHINES);
        let site = harness::site::Site::new().await?;
        let master = &site.machine("m1", 1, 1).await?;
        install(master, None).await?;
        master.run("trireme init --static-pods '--eviction-hard=nodefs.available<100Mi'").await?;
        let create = async |count: usize, object: Value| {
            master
                .run(&format!("for n in $(seq {count}); do echo '{object}'; done >/tmp/objects"))
                .await?;
            kubectl(master, "create --validate=false -f /tmp/objects").await
        };
        // Together they have several times the size of an ordinary request.
        let metadata = json!({"generateName": "p-", "annotations": {"padding": "x".repeat(4000)}});
        let spec = with(member("g"), json!({"nodeSelector": {"agent": "none"}}));
        create(
            1000,
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}),
        )
        .await?;
        let node = json!({"apiVersion": "v1", "kind": "Node", "status": {"capacity": {"pods": "2000"}},
            "metadata": {"name": "large", "labels": {"agent": "none"}}});
        create(1, node).await?;
        let kind = json!({"apiVersion": "scheduling.k8s.io/v1beta1", "kind": "PodGroup"});
        create(1, with(group("g", 1000), kind)).await?;
        let versions = harness::until_some("the gang is bound", || async {
            let list = "get pods --field-selector spec.nodeName=large -o 'jsonpath={.items[*].metadata.resourceVersion}'";
            kubectl(master, list).await.ok().filter(|all| all.split_whitespace().count() == 1000)
        }).await;
        assert_eq!(BTreeSet::from_iter(versions.split_whitespace()).len(), 1);
        Ok(())
    }

    #[tokio::test]
    async fn an_admission_policy_sees_each_binding_of_a_gang() -> Result<()> {
        require!(DEV);
        let (mut cluster, ns) = cluster(1).await?;
        let seen = unscheduled_gang(&ns).await?;
        let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods/binding"]});
        let check = json!({"expression": "request.name != 'b'", "message": "not b"});
        for (resource, spec) in [
            (
                "policies",
                json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [check]}),
            ),
            ("policybindings", json!({"policyName": "p", "validationActions": ["Deny"]})),
        ] {
            let path =
                format!("/apis/admissionregistration.k8s.io/v1/validatingadmission{resource}");
            ns.client
                .request(
                    Method::POST,
                    &path,
                    Some(&json!({"metadata": {"name": "p"}, "spec": spec})),
                )
                .await?;
        }
        let pods = ["a", "b"];
        until("the policy applies", || async {
            bind(&ns, &ns.client, "?dryRun=All", &seen, &pods).await.is_err()
        })
        .await;
        let error = bind(&ns, &ns.client, "", &seen, &pods).await.expect_err("a denial");
        assert!(error.to_string().contains("not b"), "{error}");
        assert_eq!(ns.get_pod("a").await?["spec"]["nodeName"], Value::Null);
        cluster.stop().await
    }

    #[tokio::test]
    async fn a_gang_beyond_the_limit_is_bound_pod_by_pod_with_a_warning() -> Result<()> {
        require!(DEV);
        let (mut cluster, ns) = cluster(1).await?;
        let begin = ns.post(GROUPS, group("g", 1001)).await?;
        let pod = |at| json!({"metadata": {"name": format!("p{at}")}, "spec": member("g")});
        let creating = stream::iter(0..1001).map(|at| ensure(&ns, "v1/pods", pod(at)));
        creating.buffer_unordered(16).collect::<()>().await;
        assert_eq!(binding_revisions(&ns, &begin, "p", 1001).await?.len(), 1001);
        ns.until_event("g", "BindingNotAtomic", "at most 1000 Pods").await;
        cluster.stop().await
    }
}
