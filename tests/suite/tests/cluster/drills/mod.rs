//! `trireme drill` on dev clusters, and with commands on upstream's etcd and Kubernetes.

mod planted;

use anyhow::{Context, Result};
use client::{Client, ListOptions};
use harness::{Cluster, Options, binary};
use k8s_openapi::api::core::v1::Namespace;
use planted::Proxies;
use serde_json::Value;
use tokio::process::Command;

/// A drill with these steps and little load.
fn drill(cluster: &Cluster, steps: &str) -> Result<Command> {
    let path = cluster.dir().join("scenario.yaml");
    std::fs::write(&path, format!("steps: [{steps}]"))?;
    let mut command = Command::new(binary());
    command
        .arg("drill")
        .arg(path)
        .arg("--data-dir")
        .arg(cluster.dir())
        .arg("--interval=100ms")
        .kill_on_drop(true);
    Ok(command)
}

/// Runs a drill that must exit with this code and print this text; returns its report.
async fn expect(command: &mut Command, code: i32, text: &str) -> Result<Value> {
    let output = command.arg("--output=json").output().await?;
    let progress = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() == Some(code) && progress.contains(text),
        "{}, {text:?}:\n{progress}",
        output.status
    );
    Ok(serde_json::from_slice(&output.stdout).unwrap_or_default())
}

/// A field of all items of a list.
fn column<'a>(list: &'a Value, field: &str) -> Vec<&'a str> {
    list.as_array().into_iter().flatten().filter_map(|item| item[field].as_str()).collect()
}

/// Namespaces with the label of drills that are not being deleted.
async fn namespaces(client: &Client) -> Result<Vec<String>> {
    let all = client.list::<Namespace>("", &ListOptions::labels("trireme.dev/drill")).await?.items;
    let live = all.into_iter().filter(|one| one.metadata.deletion_timestamp.is_none());
    live.map(|one| one.metadata.name.context("no name")).collect()
}

fn one_master(runtime: &'static str) -> Options {
    Options { masters: 1, nodes: 2, runtime, ..Options::default() }.with_upstream_profile()
}

#[tokio::test]
async fn a_drill_with_commands_passes_reports_and_cleans_up() -> Result<()> {
    let mut cluster = Cluster::isolated(one_master("simulated")).await?;
    let (proxies, page) = (Proxies::start(&cluster, None).await?, cluster.dir().join("drill.html"));
    let mut command = proxies.drill("{fault: cut, target: host/c, duration: 2s}")?;
    command.args(["--yes", "--skip-probe=address,scheduling,controllers", "--report"]).arg(&page);
    let report = expect(&mut command, 0, "c was unavailable").await?;
    assert_eq!(report["verdict"], "passed");
    assert_eq!(column(&report["steps"][0]["pauses"], "probe"), ["writes", "watches"]);
    assert!(std::fs::read_to_string(page)?.contains("<svg"));
    assert!(namespaces(&cluster.client()?).await?.is_empty());
    cluster.stop().await
}

mod slow {
    use super::planted::Bug;
    use super::*;
    use drill::{faults::Process, target::Target};
    use harness::{Load, Slot, repository_file, until};
    use http::Method;
    use nix::sys::signal::Signal;
    use requirements::require;
    use serde_json::json;

    #[tokio::test]
    async fn a_drill_kills_the_leader_but_never_the_quorum() -> Result<()> {
        let mut cluster = Cluster::isolated(Options::simulated(1).with_upstream_profile()).await?;
        let kill = "{fault: kill, target: store-leader, duration: 1s}";
        let both = format!("{kill}, {{fault: kill, target: host/master-1+master-2}}");
        let refused = expect(&mut drill(&cluster, &both)?, 2, "would cost the quorum").await?;
        assert_eq!(column(&refused["steps"], "status"), ["planned", "refused"]);
        let page = cluster.dir().join("drill.html");
        let report =
            expect(drill(&cluster, kill)?.arg("--report").arg(&page), 0, "nothing was lost")
                .await?;
        assert_eq!(report["verdict"], "passed");
        assert_eq!(column(&report["checks"], "status")[..4], ["passed"; 4]);
        let probes = column(&report["steps"][0]["pauses"], "probe");
        assert_eq!(probes, ["writes", "address", "watches", "scheduling", "controllers"]);
        assert!(std::fs::read_to_string(page)?.contains("<svg"));
        assert!(namespaces(&cluster.client()?).await?.is_empty());
        cluster.stop().await
    }

    #[tokio::test]
    async fn a_dev_cluster_passes_the_default_scenario() -> Result<()> {
        require!(Containers);
        let _slot = Slot::isolated(Load::Exclusive).await?;
        let mut command = Command::new(repository_file("scripts/drill.sh"));
        command.arg(binary()).env("DEV_FLAGS", "--node-flag=--resolv-conf=/dev/null");
        let report = expect(&mut command, 0, "processes of a StatefulSet").await?;
        assert_eq!(column(&report["steps"], "status"), ["passed"; 9]);
        assert_eq!(column(&report["checks"], "status"), ["passed"; 6]);
        assert!(column(&report["timeline"], "probe").ends_with(&["services", "dns"]));
        Ok(())
    }

    #[tokio::test]
    async fn ctrl_c_ends_the_fault_and_cleans_up() -> Result<()> {
        let mut cluster = Cluster::isolated(Options::simulated(1).with_upstream_profile()).await?;
        let mut running =
            drill(&cluster, "{fault: freeze, target: host/master-2, duration: 10m}")?.spawn()?;
        let target = cluster.target();
        until("the fault begins", || async {
            target.topology().await.is_ok_and(|now| now.has_fault)
        })
        .await;
        let process = running.id().and_then(|id| Process::find(id.cast_signed()));
        process.context("the drill has exited")?.signal(Signal::SIGINT)?;
        assert_eq!(running.wait().await?.code(), Some(3));
        assert!(namespaces(&cluster.client()?).await?.is_empty());
        crate::faults::until_whole(&target).await;
        cluster.stop().await
    }

    #[tokio::test]
    async fn a_planted_lost_write_is_found() -> Result<()> {
        finds(Bug::LosesWrites, "lost-write").await
    }

    #[tokio::test]
    async fn a_planted_stale_read_is_found() -> Result<()> {
        finds(Bug::CachesReads, "stale-read").await
    }

    #[tokio::test]
    async fn a_planted_gap_in_a_watch_is_found() -> Result<()> {
        finds(Bug::DropsEvents, "watch-gap").await
    }

    #[tokio::test]
    async fn a_planted_write_of_a_deposed_leader_is_found() -> Result<()> {
        finds(Bug::IgnoresFences, "deposed-leader").await
    }

    #[tokio::test]
    async fn a_planted_copy_of_a_pod_is_found() -> Result<()> {
        require!(Containers);
        finds(Bug::CopiesPod, "pod-twice").await
    }

    #[tokio::test]
    async fn a_planted_eviction_is_found() -> Result<()> {
        finds(Bug::EvictsPods, "false-eviction").await
    }

    /// The bug must fail its check, and end the drill.
    async fn finds(bug: Bug, check: &str) -> Result<()> {
        let runtime = if bug == Bug::CopiesPod { "oci" } else { "simulated" };
        let mut cluster = Cluster::isolated(one_master(runtime)).await?;
        let proxies = Proxies::start(&cluster, Some(bug)).await?;
        let mut command = proxies
            .drill("{fault: cut, target: host/c, duration: 1s}, {fault: cut, target: host/b}")?;
        if bug == Bug::CopiesPod {
            command.arg("--image").arg(runtime::image::node_binary::name());
        }
        let (report, planted) =
            tokio::join!(expect(command.arg("--yes"), 1, "violated"), proxies.misbehave());
        let report = planted.and(report)?;
        let checks =
            column(&report["checks"], "name").into_iter().zip(column(&report["checks"], "status"));
        let failed: Vec<_> =
            checks.filter(|(_, status)| *status == "failed").map(|(name, _)| name).collect();
        // Readers miss a lost write too.
        assert!(
            failed[0] == check && (failed.len() == 1 || bug == Bug::LosesWrites),
            "{:#}",
            report["checks"]
        );
        assert_eq!(column(&report["steps"], "status"), ["failed", "skipped"]);
        cluster.stop().await
    }

    #[tokio::test]
    async fn the_exit_code_follows_confirmation_effect_and_pauses() -> Result<()> {
        let mut cluster = Cluster::isolated(one_master("simulated")).await?;
        let proxies = Proxies::start(&cluster, None).await?;
        let cut = || proxies.drill("{fault: cut, target: host/c, duration: 2s}");
        expect(&mut cut()?, 2, "confirm with --yes").await?;
        expect(cut()?.arg("--plan"), 0, "2 of 3 members remain").await?;
        expect(cut()?.args(["--yes", "--max-pause=1m"]), 0, "c was unavailable").await?;
        let url = format!("{}/version", proxies.urls[2]);
        let flags = ["--yes", "--probe", &url, "--max-pause", &format!("{url}=1s")];
        expect(cut()?.args(flags), 1, "/version paused for").await?;
        let mut harmless = proxies.drill("{fault: freeze, target: host/c, duration: 8s}")?;
        assert_eq!(
            expect(harmless.arg("--yes"), 3, "no visible effect").await?["verdict"],
            "inconclusive"
        );
        cluster.stop().await
    }

    #[tokio::test]
    async fn a_killed_drill_leaves_no_fault_and_the_next_deletes_only_its_namespace() -> Result<()>
    {
        let mut cluster = Cluster::isolated(one_master("simulated")).await?;
        let (proxies, client) = (Proxies::start(&cluster, None).await?, cluster.client()?);
        let copy = json!({"metadata": {"name": "trireme-drill-mine", "labels": {"trireme.dev/drill": "trireme-drill-1"}}});
        client.request(Method::POST, "/api/v1/namespaces", Some(&copy)).await?;
        let mut first =
            proxies.drill("{fault: cut, target: host/c, duration: 10m}")?.arg("--yes").spawn()?;
        until("the fault begins", || async { proxies.is_cut() }).await;
        let next = || proxies.drill("{fault: cut, target: host/c, duration: 1s}");
        let mut clean = Command::new(binary());
        let refusal =
            clean.args(["drill", "--clean", "--data-dir"]).arg(cluster.dir()).output().await?;
        assert!(
            String::from_utf8_lossy(&refusal.stderr).contains("another drill is running"),
            "{refusal:?}"
        );
        first.kill().await?;
        until("the fault ends", || async { !proxies.is_cut() }).await;
        expect(next()?.arg("--yes"), 0, "of a drill that was killed").await?;
        assert_eq!(namespaces(&client).await?, ["trireme-drill-mine"]);
        cluster.stop().await
    }

    #[tokio::test]
    async fn a_plan_names_workloads_at_risk_and_respects_their_budgets() -> Result<()> {
        require!(Containers);
        let mut cluster = Cluster::isolated(Options { nodes: 1, ..one_master("oci") }).await?;
        let (kubectl, example) = (cluster.kubectl(), repository_file("examples/web.yaml"));
        kubectl.stdout(&["apply", "-f", &example.to_string_lossy()]).await?;
        kubectl.stdout(&["rollout", "status", "deployment/web"]).await?;
        kubectl
            .stdout(&["create", "pdb", "web", "--selector=app=web", "--min-available=1"])
            .await?;
        let cut = || drill(&cluster, "{fault: cut, target: node}");
        expect(&mut cut()?, 2, "PodDisruptionBudget default/web").await?;
        expect(
            cut()?.args(["--plan", "--ignore-disruption-budgets"]),
            0,
            "replicas of ReplicaSet default/web",
        )
        .await?;
        cluster.stop().await
    }

    #[tokio::test]
    async fn etcd_passes_a_drill() -> Result<()> {
        require!(Oracle("etcd"), Program("curl"));
        let _slot = Slot::isolated(Load::Light).await?;
        let mut command = Command::new(repository_file("tests/oracles/reference-ha.sh"));
        command.arg("etcd").arg(binary()).arg(repository_file("examples/drill/scenario.yaml"));
        let report = expect(&mut command, 0, "nothing was lost").await?;
        assert_eq!(column(&report["steps"], "status"), ["passed", "passed", "skipped", "skipped"]);
        Ok(())
    }
}
