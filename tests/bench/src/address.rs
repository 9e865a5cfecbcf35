//! Time until unmodified kubectl and etcdctl work again at the virtual address, after its holder has lost power.
//!
//! The holder also leads the store, which is the worst case. Its cable is pulled, so that, as in a power loss, no
//! packet tells of the failure. The times include the command that pulls it, and the start of the client.

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Options, until, until_some};
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use crate::figures;

const ROUNDS: usize = 5;
/// Interval of attempts to connect. Clients started at this rate would take all processors.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_secs(20);
/// Time for the failure detection to learn a new leader's heartbeats.
const SETTLE_TIME: Duration = Duration::from_secs(1);

struct Bench {
    cluster: Cluster,
    address: String,
}

/// Runs the benchmark and prints its figures.
pub(crate) async fn run() -> Result<()> {
    let is_built =
        ["kubectl", "etcdctl"].iter().all(|name| requirements::oracles().join(name).exists());
    ensure!(is_built, "kubectl and etcdctl are missing: run tests/oracles/build.sh");
    let [mut kubectl, mut etcdctl, mut watch] = [const { Vec::new() }; 3];
    for _ in 0..ROUNDS {
        kubectl.push(
            round(async |bench, holder| bench.write(holder, || bench.kubectl()).await).await?,
        );
        etcdctl.push(
            round(async |bench, holder| {
                bench.write(holder, || bench.etcdctl("put /key new")).await
            })
            .await?,
        );
        watch.push(round(Bench::watch).await?);
    }
    figures::print("power loss to a write of kubectl", &mut kubectl, "500 ms");
    figures::print("power loss to a write of etcdctl", &mut etcdctl, "500 ms");
    figures::print("power loss to a new event in an open watch of etcdctl", &mut watch, "500 ms");
    Ok(())
}

/// Measures one failure of a new cluster.
async fn round(measure: impl AsyncFn(&Bench, &str) -> Result<Duration>) -> Result<Duration> {
    let cluster = Cluster::start(Options::simulated(0)).await?;
    let status = cluster.status().await?;
    let address = status["api_address"]["address"]
        .as_str()
        .context("a virtual address needs root")?
        .to_owned();
    let mut bench = Bench { cluster, address };
    until("kubectl works", || succeeds(bench.kubectl())).await;
    sleep(SETTLE_TIME).await;
    let holder = until_some("the holder leads the store", || bench.leading_holder()).await;
    let time = timeout(TIMEOUT, measure(&bench, &holder))
        .await
        .context("no success after the failure")??;
    bench.cluster.host("kill", &holder).await?;
    bench.cluster.stop().await?;
    Ok(time)
}

async fn succeeds(mut command: Command) -> bool {
    command.kill_on_drop(true).output().await.is_ok_and(|output| output.status.success())
}

impl Bench {
    fn program(&self, name: &str, args: &str) -> Command {
        let mut command = Command::new(requirements::oracles().join(name));
        command
            .current_dir(self.cluster.dir())
            .args(args.split(' '))
            .stderr(Stdio::null())
            .kill_on_drop(true);
        command
    }

    fn kubectl(&self) -> Command {
        let access = format!(
            "--kubeconfig=kubeconfig --cache-dir=cache --server=https://{}:6443",
            self.address
        );
        self.program(
            "kubectl",
            &format!("{access} create configmap at-{}", jiff::Timestamp::now().as_nanosecond()),
        )
    }

    fn etcdctl(&self, args: &str) -> Command {
        self.etcdctl_at(&format!("https://{}:2379", self.address), args)
    }

    fn etcdctl_at(&self, url: &str, args: &str) -> Command {
        let tls = "--cacert=pki/etcd/ca.crt --cert=pki/etcd/client.crt --key=pki/etcd/client.key";
        self.program("etcdctl", &format!("{tls} --endpoints={url} {args}"))
    }

    /// The holder if it leads the store; otherwise the leadership is moved to it.
    async fn leading_holder(&self) -> Option<String> {
        let status = self.cluster.status().await.ok()?;
        let (holder, members) =
            (status["api_address"]["holder"].as_str()?, status["members"].as_array()?);
        let leader = members.iter().find(|one| one["role"] == "leader")?;
        if leader["name"] == holder {
            return Some(holder.to_owned());
        }
        let id = members.iter().find(|one| one["name"] == holder)?["id"].as_str()?;
        succeeds(self.etcdctl_at(leader["client_url"].as_str()?, &format!("move-leader {id}")))
            .await;
        sleep(SETTLE_TIME).await;
        None
    }

    /// Time from the failure to the first success of a command that starts once the address accepts connections. One
    /// that starts earlier waits a second for the retry of TCP.
    async fn write(&self, holder: &str, command: impl Fn() -> Command) -> Result<Duration> {
        let start = Instant::now();
        self.cluster.host("cut", holder).await?;
        let connect =
            || timeout(ATTEMPT_INTERVAL, TcpStream::connect((self.address.as_str(), 6443)));
        while !matches!(connect().await, Ok(Ok(_))) {}
        while !succeeds(command()).await {}
        Ok(start.elapsed())
    }

    /// Time from the failure until a watch that was open before it prints a later write.
    async fn watch(&self, holder: &str) -> Result<Duration> {
        let mut watch = self.etcdctl("watch --rev=1 /key").stdout(Stdio::piped()).spawn()?;
        let mut lines = BufReader::new(watch.stdout.take().context("a pipe")?).lines();
        ensure!(succeeds(self.etcdctl("put /key old")).await, "etcdctl put failed");
        lines.next_line().await?;
        let start = Instant::now();
        self.write(holder, || self.etcdctl("put /key new")).await?;
        while lines.next_line().await?.context("the watch has ended")? != "new" {}
        Ok(start.elapsed())
    }
}
