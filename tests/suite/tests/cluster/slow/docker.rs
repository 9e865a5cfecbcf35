//! Docker Engine as an administrator runs it: on an installed machine beside other containers, and with a registry.

use anyhow::{Result, ensure};
use harness::registry::{Access, Image, Packing, Registry};
use harness::site::{Machine, Site};
use harness::{Load, Slot};
use requirements::require;
use runtime::private_engine::PrivateEngine;
use serde_json::json;
use std::path::Path;
use suite::REGISTRY;
use suite::machines::{LOWER_EVICTION_THRESHOLD, MACHINES, install, kubectl, object, run_pod};
use suite::namespace::{DEMO_IMAGE, container_status, is_ready};
use suite::wait::until;

const ENDPOINT: &str = "unix:///run/engine.sock";
const PROGRAMS: [&str; 4] = ["docker", "dockerd", "containerd", "containerd-shim-runc-v2"];

async fn docker(machine: &Machine, args: &str) -> Result<String> {
    machine.run(&format!("/tmp/docker --host {ENDPOINT} {args}")).await
}

/// Starts dockerd without `live-restore`, which is its default.
async fn start_engine(machine: &Machine) -> Result<()> {
    let flags = "--config-file /tmp/daemon.json --data-root /tmp/engine --bridge none --iptables=false --userland-proxy=false";
    let line = format!(
        "echo {{}} >/tmp/daemon.json; PATH=/tmp:$PATH setsid dockerd --host {ENDPOINT} {flags}"
    );
    machine.run(&format!("{line} >>/tmp/engine.log 2>&1 </dev/null &")).await?;
    until("the engine responds", || async { docker(machine, "ps").await.is_ok() }).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_is_set_up_and_removed_beside_other_containers() -> Result<()> {
    require!(Containers, MACHINES, Program("dockerd"), Program("docker"));
    let site = Site::new().await?;
    let machine = &site.machine("m1", 1, 1).await?;
    install(machine, None).await?;
    let copy = format!("for name in {}; do cp \"$(command -v $name)\" .; done", PROGRAMS.join(" "));
    ensure!(
        std::process::Command::new("sh")
            .args(["-ec", &copy])
            .current_dir(machine.dir.join("tmp"))
            .status()?
            .success()
    );
    let init = format!("trireme init --runtime docker --container-runtime-endpoint {ENDPOINT}");
    ensure!(machine.fail(&init).await?.contains(ENDPOINT), "an absent engine is named");
    start_engine(machine).await?;
    machine.run(&init).await?;
    machine.run(LOWER_EVICTION_THRESHOLD).await?;
    run_pod(machine, machine).await?;
    ensure!(machine.run("(trireme doctor || true) | grep runtime").await?.contains("responds"));
    let refusal =
        machine.fail("trireme node --config /etc/trireme/node.yaml --runtime cri").await?;
    ensure!(refusal.contains("still run on runtime docker"), "{refusal}");

    machine.run("pid=$(cat /run/docker.pid); kill $pid; while kill -0 $pid; do sleep 0.1; done; rm /tmp/terminated").await?;
    start_engine(machine).await?;
    until("the container is restarted", || async {
        let pod = object(machine, "pod web").await.unwrap_or_default();
        is_ready(&pod)
            && container_status(&pod, "web")["restartCount"].as_u64() > Some(0)
            && kubectl(machine, "logs web").await.is_ok_and(|log| log == "hello\n")
    })
    .await;
    kubectl(machine, "exec web -- ip address show eth0").await?;

    let other = docker(machine, &format!("run --detach --network none {DEMO_IMAGE}")).await?;
    machine.run("trireme uninstall --yes && test -e /tmp/terminated").await?;
    for filter in ["--all", "--filter status=running"] {
        assert_eq!(docker(machine, &format!("ps --quiet --no-trunc {filter}")).await?, other);
    }
    assert_eq!(
        docker(machine, "images --format {{.Repository}}:{{.Tag}}").await?.trim(),
        DEMO_IMAGE
    );
    Ok(())
}

#[tokio::test]
async fn a_private_image_is_pulled_with_its_credential_and_can_be_collected() -> Result<()> {
    require!(Containers, REGISTRY, Program("dockerd"));
    let _slot = Slot::isolated(Load::Light).await?;
    let dir = tempfile::tempdir()?;
    let engine = PrivateEngine {
        driver: "docker".into(),
        dir: dir.path().join("engine"),
        run_dir: dir.path().join("run"),
        cgroup: format!("/trireme/test-docker-pull-{}", std::process::id()),
        // That of the slot.
        netns: Some("/proc/thread-self/ns/net".into()),
        ..PrivateEngine::default()
    };
    let mut process = engine.spawn()?;
    let pulled = pull_and_remove(&engine, dir.path()).await;
    engine.remove().await?;
    process.wait()?;
    pulled
}

async fn pull_and_remove(engine: &PrivateEngine, dir: &Path) -> Result<()> {
    let access = Access { user: Some(("name".into(), "right".into())), tls: None };
    let registry = Registry::start(&dir.join("registry"), [127, 0, 0, 1].into(), &access).await?;
    let stored = Image::new(&json!({"User": "7"}), &[(vec![0; 1024], Packing::Gzip)])?;
    registry.put("app", Some("1"), &stored)?;
    let config = runtime::Config {
        endpoint: Some(engine.socket()),
        state_dir: dir.join("state"),
        ..runtime::Config::new("n", dir)
    };
    let driver = runtime::open("docker", config)?;
    until("the engine responds", || async { driver.check_ready().await.is_ok() }).await;
    let (repository, keys) = (format!("{}/app", registry.address), vec!["secret".to_owned()]);
    let pull = |version: &str, password: &str| {
        let credential = registry::Credential {
            username: "name".into(),
            password: password.into(),
            ..Default::default()
        };
        let image = format!("{repository}{version}");
        driver.pull(runtime::Pull {
            image,
            credential: Some(credential),
            keys: keys.clone(),
            ..Default::default()
        })
    };
    let refused = pull(":1", "wrong").await;
    ensure!(format!("{refused:?}").contains("unauthorized"), "{refused:?}");
    let image = pull(":1", "right").await?;
    ensure!(image.digest == stored.digest && image.user == "7", "{image:?}");
    ensure!(image.allows(&repository, &keys) && !image.allows(&repository, &[]), "{image:?}");
    ensure!(pull(&format!(":2@{}", stored.digest), "right").await?.id == image.id);
    ensure!(matches!(&driver.list_images().await?[..], [only] if !only.pinned));
    driver.remove_image(&image.id).await?;
    ensure!(driver.list_images().await?.is_empty());
    Ok(())
}
