//! `trireme uninstall`: removes this machine from its cluster and deletes all files of the cluster. `trireme forget`:
//! removes a lost machine from the cluster.

use anyhow::{Context, Result, bail};
use client::Client;
use std::io::{BufRead, IsTerminal};
use std::path::Path;
use std::time::Duration;

use super::files::{self, Keep};
use super::service::Service;
use super::store_members::StoreMembers;
use crate::dev::cleanup;
use crate::terminal::{self, Steps};
use crate::{node, target_cluster};

/// Timeout for leaving the cluster, which may be unreachable.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Remove this machine from its cluster and delete everything except the program.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Data to keep: volumes (PersistentVolumes on this machine), images, store, logs.
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    keep: Vec<Keep>,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
}

/// Leaves the cluster and deletes all files.
pub(crate) async fn run(args: Args) -> Result<()> {
    if !nix::unistd::geteuid().is_root() {
        bail!("`trireme uninstall` must run as root");
    }
    if !args.yes && !confirm(&args.keep)? {
        bail!("cancelled");
    }
    let mut steps = Steps::start();
    match tokio::time::timeout(TIMEOUT, leave()).await {
        Ok(Ok(())) => steps.done("left the cluster"),
        Ok(Err(error)) => terminal::note(format!(
            "  ! this machine is still registered in the cluster: {error:#}"
        )),
        Err(_) => {
            terminal::note("  ! the cluster is unreachable; this machine is still registered there")
        }
    }
    clear(&args.keep).await?;
    steps.done("containers, network and files removed");
    Ok(())
}

fn confirm(keep: &[Keep]) -> Result<bool> {
    if !std::io::stdin().is_terminal() {
        bail!("this deletes the data of this machine: confirm with --yes");
    }
    let kept = if keep.is_empty() { String::new() } else { " except what --keep names".to_owned() };
    terminal::note(format!(
        "This deletes all containers, volumes and data of this machine{kept}. Continue? [y/N]"
    ));
    let mut response = String::new();
    std::io::stdin().lock().read_line(&mut response)?;
    Ok(matches!(response.trim(), "y" | "Y" | "yes"))
}

/// Remove a lost machine from the cluster.
///
/// Run this on a master. A machine that still works is removed with `trireme uninstall` on that machine.
#[derive(Debug, clap::Args)]
pub(crate) struct ForgetArgs {
    /// Name of the machine, as shown by `trireme status`.
    name: String,
}

/// Removes a lost machine from the store members and the nodes. Must run on a master.
pub(crate) async fn forget(args: ForgetArgs) -> Result<()> {
    let name = args.name;
    if name == files::own_name()? {
        bail!("{name} is this machine: use `trireme uninstall`");
    }
    match remove(&name).await? {
        true => terminal::line(format!("{name} removed from the cluster")),
        false => bail!("machine {name:?} not found; see: trireme status"),
    }
    Ok(())
}

/// Leaves the cluster. Only masters are authorised to: the Node object of another machine has to be deleted on a
/// master.
async fn leave() -> Result<()> {
    if files::kubeconfig("admin").exists() {
        return remove(&files::own_name()?).await.map(drop);
    }
    if files::kubeconfig("kubelet").exists() {
        bail!("run on a master: trireme forget {}", files::own_name()?);
    }
    Ok(())
}

/// Removes a machine from the store members and the nodes; returns whether it was either.
async fn remove(name: &str) -> Result<bool> {
    let target = target_cluster::open(None).await?;
    let client = Client::from_kubeconfig(&target.kubeconfig)?;
    let deleted =
        client.request(http::Method::DELETE, &format!("/api/v1/nodes/{name}"), None).await;
    let was_node = match deleted {
        Err(error) if error.is_not_found() => false,
        deleted => deleted.map(|_| true).context("deleting the node")?,
    };
    let others = target.masters.iter().filter(|master| master.name != name);
    let others: Vec<String> = others.map(|master| master.client_url.clone()).collect();
    if others.is_empty() || others.len() == target.masters.len() {
        return Ok(was_node);
    }
    let mut store = StoreMembers::connect(&target.store_pki, &others).await?;
    let members = store.known().await?;
    let member = members.iter().find(|member| target_cluster::name_of(member) == name);
    if let Some(member) = member {
        store.remove(member.id).await?;
    }
    Ok(was_node || member.is_some())
}

/// Stops the services and removes containers, network configuration and files from this machine.
pub(super) async fn clear(keep: &[Keep]) -> Result<()> {
    for service in [Service::Node, Service::Server] {
        service.disable().await.with_context(|| format!("stopping the {service:?} service"))?;
        service.remove_unit()?;
    }
    let name = files::own_name()?;
    let root = Path::new(files::NODE_DIR);
    let config = node::runtime_config(&name, root, Path::new(files::RUN_DIR), node::CGROUP);
    runtime::oci::cleanup(config).await.context("removing the containers")?;
    cleanup::unmount(files::state().as_path())?;
    cleanup::detach_loop_devices(files::state().as_path())?;
    cleanup::remove_empty_cgroups(node::CGROUP);
    network::clear().await.context("removing the Pod network")?;
    proxy::cleanup(proxy::TABLE).context("removing the nftables rules of Services")?;
    files::remove_all(keep)
}
