//! `trireme rejoin`: replaces the store member of this master by a new one, and leaves its node alone.

use anyhow::{Context, Result, bail, ensure};
use std::net::IpAddr;

use super::ports::{CLIENT_PORT, Ports, url};
use super::service::{Service, System};
use super::setup::{InitialCluster, Machine};
use super::store_members::StoreMembers;
use super::{address, files, health, store_files};
use crate::terminal::{self, Steps};

/// Keys of `server.yaml` that belong to the member that is replaced.
const MEMBER_KEYS: [&str; 3] = ["initial-cluster", "initial-cluster-state", "force-new-cluster"];

/// Replace this master's copy of the store by that of the other masters.
///
/// For a store that is damaged or deleted, a master that was removed, and after a recovery on another master. Pods keep
/// running, and the previous copy is kept in the data directory. If interrupted, the command can be repeated.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// IP address of a master that works.
    master: IpAddr,
}

/// Replaces the member and waits until this master is ready.
pub(crate) async fn run(Args { master }: Args) -> Result<()> {
    ensure!(nix::unistd::geteuid().is_root(), "`trireme rejoin` must run as root");
    ensure!(
        Service::Server.is_set_up() && files::kubeconfig("admin").exists(),
        "this machine has no configuration or certificates of a master: use `trireme join`"
    );
    let (flags, mut steps) = (files::read_flags("server")?, Steps::start());
    let (peer_url, api) = (store_files::peer_url(&flags)?, health::endpoint(Service::Server)?);
    ensure!(
        master != api.ip() && !master.is_loopback(),
        "{master} is this machine: name another master"
    );
    ensure!(address::is_own(api.ip()), "this machine no longer has its address {}", api.ip());
    let mut store =
        StoreMembers::connect(&files::pki().join("etcd"), &[url(master, CLIENT_PORT)]).await?;
    let is_learner =
        store.known().await?.iter().any(|one| one.is_learner && one.peer_urls == [peer_url]);
    if !is_learner && health::of_service(Service::Server).await.is_ok() {
        bail!(
            "this master works; to replace its store all the same, run `trireme service stop` first"
        );
    }
    let no_quorum = || {
        format!(
            "{master} has no quorum without this master, whose store is unchanged; see there: trireme status"
        )
    };
    store.list().await.with_context(no_quorum)?;
    let was_running = Service::Server.is_running();
    Service::Server.stop().await?;
    // The data stays in place until the others have shown that they can do without it.
    let added = store.add_learner(peer_url).await;
    if added.is_err() && was_running {
        Service::Server.start()?;
    }
    let (id, members) = added?;
    let machine = this_master()?;
    // Before the data goes: an empty member with the flags of `init` would found a cluster.
    let path = files::config("server.yaml");
    let cluster = InitialCluster::joined(&machine.name, peer_url, members);
    files::write(&path, with_cluster(&stdx::file::read_text(&path)?, &cluster)?.as_bytes())?;
    if let Some(aside) = store_files::set_aside(&store_files::data_dir(&flags))? {
        steps.done(format!("previous store in {}", aside.display()));
    }
    Service::Server.start()?;
    tokio::select! {
        promoted = store.promote(id) => promoted?,
        error = machine.exited(Service::Server) => return Err(error),
    }
    steps.done("voting member of the store");
    machine.until_api_ready().await?;
    if machine.runs_pods && !Service::Node.is_running() {
        Service::Node.start()?;
    }
    terminal::line(format!("{} rejoined in {}", machine.name, terminal::short(steps.elapsed())));
    Ok(())
}

/// This machine, by its config files.
pub(super) fn this_master() -> Result<Machine> {
    let api = health::endpoint(Service::Server)?;
    Ok(Machine {
        name: files::own_name()?,
        address: api.ip(),
        secondary_address: None,
        ports: Ports { api: api.port(), ..Ports::default() },
        tls_san: Vec::new(),
        dir: files::state(),
        runs_pods: Service::Node.is_set_up(),
        node_flags: files::Flags::new(),
        services: Box::new(System),
    })
}

/// Text of `server.yaml` for another initial cluster. Comments are kept if each key to replace has one line.
pub(super) fn with_cluster(text: &str, cluster: &InitialCluster) -> Result<String> {
    let (state, members) = cluster.flags();
    let new = files::Flags::from_iter([
        ("initial-cluster".to_owned(), members.into()),
        ("initial-cluster-state".to_owned(), state.into()),
    ]);
    let stays =
        |line: &&str| !line.split_once(':').is_some_and(|(key, _)| MEMBER_KEYS.contains(&key));
    let lines: Vec<&str> = text.lines().filter(stays).collect();
    let edited = format!("{}\n{}", lines.join("\n"), serde_yaml_ng::to_string(&new)?);
    let mut flags: files::Flags = serde_yaml_ng::from_str(text)?;
    flags.retain(|key, _| !MEMBER_KEYS.contains(&key.as_str()));
    flags.extend(new);
    match serde_yaml_ng::from_str(&edited).is_ok_and(|read: files::Flags| read == flags) {
        true => Ok(edited),
        false => Ok(serde_yaml_ng::to_string(&flags)?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_keys_of_the_member_change() {
        let cluster = InitialCluster::Existing(vec![("a".into(), "u".into())]);
        let new = "initial-cluster: a=u\ninitial-cluster-state: existing\n";
        let text = "# ours\r\ninitial-cluster: old\r\nb: 1\r\nforce-new-cluster: true";
        assert_eq!(with_cluster(text, &cluster).unwrap(), format!("# ours\nb: 1\n{new}"));
        let folded = "b: 1\ninitial-cluster:\n  old";
        assert_eq!(with_cluster(folded, &cluster).unwrap(), format!("b: 1\n{new}"));
    }
}
