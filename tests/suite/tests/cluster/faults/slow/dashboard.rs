//! The status route of installed clusters, and their drills from a dashboard.

use anyhow::{Context, Result};
use harness::site::Machine;
use harness::until_some;
use requirements::require;
use serde_json::{Value, json};
use suite::machines::{MACHINES, kubectl, object};

use super::Lab;
use crate::faults::until_whole;

/// A dashboard with login by token, as seen from a machine.
struct Gateway<'a> {
    machine: &'a Machine,
    address: String,
    token: String,
}

impl<'a> Gateway<'a> {
    async fn sign_in(machine: &'a Machine, address: &str) -> Result<Self> {
        kubectl(machine, "create serviceaccount operator").await?;
        let binding = "operator --clusterrole cluster-admin --serviceaccount default:operator";
        kubectl(machine, &format!("create clusterrolebinding {binding}")).await?;
        let token = kubectl(machine, "create token operator").await?.trim().to_owned();
        let gateway = Self { machine, address: address.to_owned(), token };
        until_some("the dashboard responds", || async { gateway.call("session", None).await.ok() })
            .await;
        Ok(gateway)
    }

    async fn call(&self, path: &str, body: Option<&Value>) -> Result<Value> {
        let Self { machine, address, token } = self;
        let post = body.map(|body| format!("--post-data '{body}'")).unwrap_or_default();
        let wget = format!("busybox wget -qO- --header 'Authorization: Bearer {token}' {post}");
        Ok(serde_json::from_str(
            &machine.run(&format!("{wget} 'http://{address}/gateway/{path}'")).await?,
        )?)
    }

    async fn refusal(&self, host: &str) -> Result<String> {
        Ok(self.call("drills/plan", Some(&cut(host))).await?["refusal"].to_string())
    }

    async fn assert_cut_passes(&self, host: &str) -> Result<()> {
        let started = self.call("drills", Some(&cut(host))).await?;
        let path = format!("drills/report?id={}", started["id"]);
        let files =
            until_some("the drill has ended", || async { self.call(&path, None).await.ok() }).await;
        let report: Value = serde_json::from_str(files["json"].as_str().context("a report")?)?;
        assert_eq!(report["verdict"], "passed", "{}", report["reason"]);
        Ok(())
    }
}

fn cut(host: &str) -> Value {
    let scenario = format!("steps: [{{fault: cut, target: host/{host}, duration: 10s}}]");
    json!({"scenario": scenario, "intervalMs": 250, "confirmed": [[format!("cut {host}"), "planned"]]})
}

async fn until_status(master: &Machine, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    let get = format!(
        "--server https://{}:6443 get --raw /apis/status.trireme.dev/v1/cluster",
        master.ip
    );
    until_some(what, || async {
        serde_json::from_str(&kubectl(master, &get).await.ok()?).ok().filter(&holds)
    })
    .await
}

#[tokio::test]
async fn a_dashboard_on_a_master_cuts_that_master_once_drills_are_enabled() -> Result<()> {
    require!(Containers, MACHINES);
    let lab = Lab::new("", "--no-node").await?;
    let m1 = &lab.machines[0];
    let flags = "--token-login --no-open --port 8480 --kubeconfig /var/lib/trireme/admin.conf";
    m1.run(&format!("trireme dashboard {flags} >/var/log/trireme/dashboard.log 2>&1 &")).await?;
    let gateway = Gateway::sign_in(m1, "127.0.0.1:8480").await?;
    until_whole(&lab.target()?).await;
    assert!(gateway.refusal("m1").await?.contains("trireme settings set drills=true"));
    m1.run("trireme settings set drills=true").await?;
    gateway.assert_cut_passes("m1").await
}

#[tokio::test]
async fn the_addon_drills_all_hosts_but_its_own() -> Result<()> {
    require!(Containers, MACHINES);
    let lab = Lab::new("--set drills=true", "--no-node").await?;
    let m1 = &lab.machines[0];
    m1.run("trireme settings set dashboard=true").await?;
    let (ip, node) = until_some("the addon has an address", || async {
        let pods = object(m1, "pods -n kube-system -l k8s-app=trireme-dashboard").await.ok()?;
        let text = |path| Some(pods["items"][0].pointer(path)?.as_str()?.to_owned());
        text("/status/podIP").zip(text("/spec/nodeName"))
    })
    .await;
    let gateway = Gateway::sign_in(m1, &format!("{ip}:8480")).await?;
    until_whole(&lab.target()?).await;
    assert!(gateway.refusal(&node).await?.contains("does not support the fault cut"));
    gateway.assert_cut_passes("m3").await
}

#[tokio::test]
async fn masters_of_static_pods_report_a_failover_and_the_loss_of_the_quorum() -> Result<()> {
    require!(Containers, MACHINES);
    let lab = Lab::new("--static-pods", "").await?;
    let is_whole = |status: &Value| {
        status["failure_tolerance"] == 1 && status["api_address"]["holder"].is_string()
    };
    let status = until_status(&lab.machines[0], "all masters work", is_whole).await;
    let (holder, others): (Vec<_>, Vec<_>) =
        lab.machines[..3].iter().partition(|one| status["api_address"]["holder"] == one.name);
    holder[0].set_cable(false).await?;
    until_status(others[0], "the move of the address is on record", |status| {
        let mut failovers = api::fields::list(status, "failovers").iter();
        status["failure_tolerance"] == 0
            && failovers.any(|one| one["role"] == "address" && one["from"] == holder[0].name)
    })
    .await;
    others[1].set_cable(false).await?;
    let summary = "no quorum: 1 of 3 masters respond, 2 needed";
    until_status(others[0], summary, |status| status["summary"] == summary).await;
    Ok(())
}
