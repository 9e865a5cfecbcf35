//! Compatibility with released versions: their commands, flags and stored data. `tests/released` has a set of files for
//! each release and storage format, named after the commit that wrote it.

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use harness::{Kubectl, Load, Slot, binary, repository_file};
use proto::etcdserverpb::{RangeRequest, kv_client::KvClient};
use requirements::require;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use suite::KUBECTL;
use suite::wait::until_some;
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tonic::transport::Channel;

/// Commit that wrote version 1 of the storage format.
const FORMAT_1: &str = "d142cdf";
/// Commit that wrote version 2, which differs in the store's log only. All data of its store is in the log.
const FORMAT_2: &str = "fe96475";
/// Commit of release 0.1.0, with format 2: a cluster with a custom resource, and a store that was killed.
const RELEASE_0_1_0: &str = "a9f7276";

fn file(commit: &str, name: &str) -> PathBuf {
    repository_file("tests/released").join(format!("{commit}-{name}"))
}

fn json(commit: &str, name: &str) -> Result<Value> {
    Ok(serde_json::from_slice(&std::fs::read(file(commit, name))?)?)
}

/// Unpacks a data directory into a temporary one, and returns both. The temporary one stays unless it is closed: after a
/// failure it has the log, and may contain mounts.
fn unpack(commit: &str, name: &str) -> Result<(TempDir, PathBuf)> {
    let mut root = TempDir::with_prefix(format!("trireme-suite-released-{name}-"))?;
    root.disable_cleanup(true);
    let archive =
        zstd::Decoder::new(std::fs::File::open(file(commit, &format!("{name}.tar.zst")))?)?;
    tar::Archive::new(archive).unpack(&root)?;
    let dir = std::fs::read_dir(&root)?.next().context("the archive holds a directory")??;
    Ok((root, dir.path()))
}

/// Starts trireme; it is killed when the handle is dropped.
fn start(args: &[String], log: &Path) -> Result<Child> {
    let log = std::fs::File::create(log)?;
    let mut command = Command::new(binary());
    command.args(args).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    Ok(command.kill_on_drop(true).spawn()?)
}

#[tokio::test]
async fn released_commands_and_flags_still_exist() -> Result<()> {
    check_commands(FORMAT_1).await?;
    check_commands(RELEASE_0_1_0).await
}

async fn check_commands(commit: &str) -> Result<()> {
    for (command, offered) in json(commit, "commands.json")?.as_object().context("commands")? {
        let help = Command::new(binary()).args(command.split_whitespace()).arg("--help").output();
        let help = String::from_utf8(help.await?.stdout)?;
        let words: BTreeSet<&str> =
            help.split(|one: char| !one.is_alphanumeric() && one != '-' && one != '_').collect();
        for name in ["flags", "environment"] {
            for one in offered[name].as_array().into_iter().flatten().filter_map(Value::as_str) {
                assert!(words.contains(one), "`trireme {command}` lacks {one} of {commit}");
            }
        }
    }
    Ok(())
}

#[tokio::test]
async fn store_opens_data_of_each_released_format() -> Result<()> {
    let _slot = Slot::isolated(Load::Light).await?;
    for commit in [FORMAT_1, FORMAT_2, RELEASE_0_1_0] {
        let (root, dir) = unpack(commit, "store")?;
        // The second start reads what the first has converted.
        for _ in 0..2 {
            check_store(commit, &dir).await?;
        }
        root.close()?;
    }
    Ok(())
}

/// Starts a store, compares its keys with the released ones, and kills it.
async fn check_store(commit: &str, dir: &Path) -> Result<()> {
    let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
    let url = format!("http://127.0.0.1:{port}");
    let args = [
        "store".to_owned(),
        format!("--data-dir={}", dir.display()),
        format!("--listen-client-urls={url}"),
        format!("--advertise-client-urls={url}"),
        "--listen-peer-urls=http://127.0.0.1:23792".to_owned(),
    ];
    let mut store = start(&args, &dir.with_extension("log"))?;
    let request =
        RangeRequest { key: vec![0].into(), range_end: vec![0].into(), ..RangeRequest::default() };
    let response = until_some("the store responds", || async {
        let channel = Channel::from_shared(url.clone()).ok()?.connect().await.ok()?;
        Some(KvClient::new(channel).range(request.clone()).await.ok()?.into_inner())
    })
    .await;
    let expected = json(commit, "store.json")?;
    let expected = expected["kvs"].as_array().context("keys")?;
    let text = |bytes: &[u8]| Value::from(STANDARD.encode(bytes));
    let found: Vec<[Value; 5]> = response
        .kvs
        .iter()
        .map(|kv| {
            let numbers = [kv.create_revision, kv.mod_revision, kv.version].map(Value::from);
            let [created, modified, version] = numbers;
            [text(&kv.key), text(&kv.value), created, modified, version]
        })
        .collect();
    let expected: Vec<[Value; 5]> = expected
        .iter()
        .map(|kv| {
            ["key", "value", "create_revision", "mod_revision", "version"]
                .map(|name| kv[name].clone())
        })
        .collect();
    assert_eq!(found, expected, "{commit}");
    Ok(store.kill().await?)
}

/// Whether a rule names only kinds that no release has had. An upgrade adds such rules to the default roles.
fn is_for_new_kinds(rule: &Value) -> bool {
    let is_new = |name: &Value| {
        matches!(name.as_str(), Some("podgroups" | "podgroups/status" | "workloads"))
    };
    rule["resources"].as_array().is_some_and(|names| names.iter().all(is_new))
}

/// Whether a value still has everything of a released one. Objects of the system may have gained fields.
fn contains(now: &Value, released: &Value) -> bool {
    match (now, released) {
        (Value::Object(now), Value::Object(released)) => {
            released.iter().all(|(key, value)| now.get(key).is_some_and(|now| contains(now, value)))
        }
        _ => now == released,
    }
}

#[tokio::test]
async fn masters_keep_all_objects_of_format_1() -> Result<()> {
    require!(Containers, KUBECTL);
    check_masters(FORMAT_1).await
}

#[tokio::test]
async fn masters_keep_all_objects_of_release_0_1_0() -> Result<()> {
    require!(Containers, KUBECTL);
    check_masters(RELEASE_0_1_0).await
}

/// Resumes a dev cluster, on the addresses that it had, and compares its objects with the released ones.
async fn check_masters(commit: &str) -> Result<()> {
    let _slot = Slot::isolated(Load::Light).await?;
    let (root, dir) = unpack(commit, "dev")?;
    // The addon would add its rule to the aggregated roles in the middle of the comparison.
    let no_metrics = "--server-flag=--disable=metrics";
    let args = ["dev", "--masters=3", "--nodes=2", "--api-port=0", no_metrics].map(str::to_owned);
    let args = [&args[..], &[format!("--data-dir={}", dir.display())]].concat();
    let log = dir.with_extension("log");
    let mut dev = start(&args, &log)?;
    until_some("the cluster is ready", || async {
        std::fs::read_to_string(&log).ok()?.contains("ready in").then_some(())
    })
    .await;
    let kubectl = Kubectl::new(dir.join("kubeconfig"));
    let mut kinds: BTreeMap<String, BTreeMap<(String, String), Value>> = BTreeMap::new();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let objects = json(commit, "objects.json")?;
    for object in objects.as_array().context("objects")? {
        let kind = text(&object[0]);
        if !kinds.contains_key(&kind) {
            let list: Value =
                serde_json::from_str(&kubectl.stdout(&["get", &kind, "-A", "-o", "json"]).await?)?;
            let items = list["items"].as_array().cloned().unwrap_or_default();
            let key = |item: &Value| {
                (text(&item["metadata"]["namespace"]), text(&item["metadata"]["name"]))
            };
            kinds.insert(kind.clone(), items.into_iter().map(|item| (key(&item), item)).collect());
        }
        let (namespace, name) = (text(&object[1]), text(&object[2]));
        let found = kinds[&kind].get(&(namespace, name.clone()));
        let found = found.with_context(|| format!("{kind} {name} is missing"))?;
        assert_eq!(found["metadata"]["uid"], object[3], "{kind} {name}");
        for (field, value) in object[4].as_object().into_iter().flatten() {
            let mut now = found[field].clone();
            if let ("rules", Value::Array(rules)) = (field.as_str(), &mut now) {
                rules.retain(|rule| !is_for_new_kinds(rule));
            }
            assert!(contains(&now, value), "{kind} {name}: {field} was {value}, is {now}");
        }
    }
    let leases = kubectl.stdout(&["get", "leases", "-n", "kube-system", "-o", "name"]).await?;
    assert!(!leases.contains("cloud"), "an upgrade turns no cloud provider on: {leases}");
    let pid = nix::unistd::Pid::from_raw(i32::try_from(dev.id().context("a process ID")?)?);
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGTERM)?;
    let ended = dev.wait().await?;
    ensure!(ended.success(), "{}", std::fs::read_to_string(&log)?);
    Ok(root.close()?)
}
