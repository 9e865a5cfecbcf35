//! `trireme dev`: joining, restarts, clean-up, and rejection of invalid input.

use anyhow::{Context, Result};
use harness::{Cluster, Kubectl, Load, Options, Slot, WAIT_TIMEOUT, binary};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use requirements::require;
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule,
};
use std::collections::BTreeSet;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use suite::namespace::Namespace;
use suite::wait::until;
use suite::web;
use suite::{DEV, KUBECTL, SLEEP};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use crate::CLUSTER;

/// Mounts and processes that refer to a data directory.
pub(crate) fn leftovers(dir: &Path) -> Vec<String> {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let dir = dir.to_string_lossy().into_owned();
    let mounts = read("/proc/self/mounts");
    let mut found: Vec<String> =
        mounts.lines().filter(|line| line.contains(&dir)).map(str::to_owned).collect();
    for process in std::fs::read_dir("/proc").into_iter().flatten().flatten() {
        let line = read(&format!("{}/cmdline", process.path().display()));
        if line.contains(&dir) && process.file_name() != *std::process::id().to_string() {
            found.push(line.replace('\0', " "));
        }
    }
    found
}

/// Path that doesn't exist yet, in a temporary directory that lives as long as the returned handle.
fn new_path() -> Result<(TempDir, PathBuf)> {
    let parent = tempfile::Builder::new().permissions(Permissions::from_mode(0o755)).tempdir()?;
    let path = parent.path().join("cluster");
    Ok((parent, path))
}

/// Runs `trireme dev`, which must fail before it is ready; returns its stderr.
async fn rejected(dir: &Path, args: &[&str]) -> Result<String> {
    let data = format!("--data-dir={}", dir.display());
    let mut command = Command::new(binary());
    command.args(["dev", "--api-port=0", &data]).args(args).kill_on_drop(true);
    failed(command).await
}

/// Runs a command that must fail; returns its stderr.
async fn failed(mut command: Command) -> Result<String> {
    let output = tokio::time::timeout(WAIT_TIMEOUT, command.output()).await;
    let output = output.with_context(|| format!("{command:?} still runs"))??;
    assert!(!output.status.success(), "{command:?} must fail");
    Ok(String::from_utf8_lossy(&output.stderr).into_owned())
}

#[tokio::test]
async fn restart_keeps_objects_and_cleans_up_after_a_crash() -> Result<()> {
    require!(Containers, KUBECTL);
    let mut cluster = Cluster::isolated(Options::default()).await?;
    web::apply(&Namespace::create(&cluster, "web").await?).await?;
    cluster.stop().await?;
    assert_eq!(leftovers(cluster.dir()), Vec::<String>::new(), "after a clean stop");
    cluster.boot().await?;
    web::until_ready(&Namespace::existing(&cluster, "web")?, 3).await;
    cluster.kill_dev()?;
    cluster.boot().await?;
    web::until_ready(&Namespace::existing(&cluster, "web")?, 3).await;
    cluster.stop().await?;
    assert_eq!(leftovers(cluster.dir()), Vec::<String>::new(), "after a crash and a restart");
    Ok(())
}

/// Signer and requesting user, without a token's ID, of each certificate signing request.
async fn certificate_requests(cluster: &Cluster) -> Result<Vec<String>> {
    let columns = "--output=custom-columns=:spec.signerName,:spec.username";
    let table = cluster.kubectl().stdout(&["get", "csr", "--no-headers", columns]).await?;
    let row = |line: &str| {
        let line = line.split_whitespace().collect::<Vec<_>>().join(" ");
        line.split_inclusive("system:bootstrap").next().unwrap_or_default().to_owned()
    };
    Ok(table.lines().map(row).collect::<BTreeSet<_>>().into_iter().collect())
}

#[tokio::test]
async fn hosts_join_with_bootstrap_tokens_that_are_deleted_afterwards() -> Result<()> {
    require!(Containers, KUBECTL);
    let mut cluster = Cluster::isolated(Options { nodes: 1, ..Options::default() }).await?;
    let expected = [
        "kubernetes.io/kube-apiserver-client system:node:node-1",
        "kubernetes.io/kube-apiserver-client-kubelet system:bootstrap",
        "kubernetes.io/kubelet-serving system:node:node-1",
    ];
    assert_eq!(certificate_requests(&cluster).await?, expected);
    for (master, state) in [("master-1", "new"), ("master-2", "existing"), ("master-3", "existing")]
    {
        let flags = std::fs::read_to_string(cluster.dir().join(master).join("server.yaml"))?;
        assert!(flags.contains(&format!("initial-cluster-state: {state}")), "{master}: {flags}");
    }
    until("the tokens and the keys for new masters are deleted", || async {
        let secrets = cluster.kubectl().stdout(&["get", "secrets", "-A", "-o", "name"]).await;
        secrets.is_ok_and(|secrets| secrets.is_empty())
    })
    .await;
    cluster.stop().await
}

#[tokio::test]
async fn cluster_without_bootstrap_tokens_starts_without_joining() -> Result<()> {
    require!(Containers, KUBECTL);
    let flags = vec!["--server-flag=--enable-bootstrap-token-auth=false".to_owned()];
    let mut cluster = Cluster::isolated(Options { nodes: 1, flags, ..Options::default() }).await?;
    assert_eq!(certificate_requests(&cluster).await?, Vec::<String>::new());
    cluster.stop().await
}

#[tokio::test]
async fn first_start_that_failed_is_repeated() -> Result<()> {
    require!(Containers, KUBECTL);
    let mut cluster = Cluster::isolated(Options { nodes: 1, ..Options::default() }).await?;
    cluster.stop().await?;
    std::fs::remove_dir_all(cluster.dir())?;
    // The node fails while the masters are joining.
    let error = rejected(cluster.dir(), &["--nodes=1", "--node-flag=--max-pods=many"]).await?;
    assert!(error.contains("node-1 exited during startup: error: invalid value"), "{error}");
    cluster.boot().await?;
    assert_eq!(certificate_requests(&cluster).await?.len(), 3);
    assert_eq!(cluster.status().await?["members"].as_array().map(Vec::len), Some(3));
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn env_command_prints_variables_for_kubectl_and_etcdctl() -> Result<()> {
    require!(DEV);
    let cluster = CLUSTER.acquire().await?;
    let output = cluster.trireme(&["env"]).await?;
    assert!(output.contains("export KUBECONFIG=") && output.contains("ETCDCTL_ENDPOINTS="));
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn status_command_shows_the_leader() -> Result<()> {
    require!(DEV);
    let cluster = CLUSTER.acquire().await?;
    until("a member is the leader", || async { cluster.leader().await.is_ok() }).await;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn data_directory_in_use_is_rejected() -> Result<()> {
    require!(DEV);
    let cluster = CLUSTER.acquire().await?;
    let args = ["--runtime=simulated", "--masters=1", "--nodes=1"];
    let error = rejected(cluster.dir(), &args).await?;
    assert!(error.contains("in use by another run"), "{error}");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_manifests_are_rejected_with_their_field() -> Result<()> {
    require!(DEV, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let pod = "apiVersion: v1\nkind: Pod\n";
    for (rest, error) in [
        ("metadata: {name: [}\n", "error"),
        ("metadata: {name: x}\nspec: {containers: []}\n", "spec.containers: Required value"),
    ] {
        let manifest = format!("{pod}{rest}");
        let output = cluster.kubectl().pipe(&["apply", "-f", "-"], manifest.as_bytes()).await?;
        assert!(!output.ok && output.stderr.contains(error), "{}", output.stderr);
    }
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_flags_are_rejected_before_anything_is_created() -> Result<()> {
    let (_parent, dir) = new_path()?;
    for (flag, message) in [
        ("--masters=2", "use 1, 3, 5 or 7"),
        ("--masters=0", "use 1, 3, 5 or 7"),
        ("--runtime=hyper", "use one of oci, cri, docker, simulated"),
        ("--profile=slow", "use fast or upstream"),
        ("--no-such-flag", "unexpected argument"),
        ("--import=/no/such/image.tar", "is not a file"),
    ] {
        let error = rejected(&dir, &[flag]).await?;
        assert!(error.contains(message), "{flag}: {error}");
        assert!(!dir.exists(), "{flag}: the data directory was created");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn api_port_in_use_is_rejected() -> Result<()> {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let port = format!("--api-port={}", listener.local_addr()?.port());
    let (_parent, dir) = new_path()?;
    let data = format!("--data-dir={}", dir.display());
    let mut command = Command::new(binary());
    command.args(["dev", "--runtime=simulated", &port, &data]).kill_on_drop(true);
    let error = failed(command).await?;
    assert!(error.contains("is in use"), "{error}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn directory_with_other_contents_is_rejected() -> Result<()> {
    let newer = r#"{"kind":"trireme-dev-cluster","format":99}"#;
    for (file, text, message) in [
        ("notes.txt", "some notes", "contains other files"),
        ("cluster.json", newer, "newer trireme"),
    ] {
        let (_parent, dir) = new_path()?;
        std::fs::create_dir_all(&dir)?;
        std::fs::write(dir.join(file), text)?;
        let error = rejected(&dir, &["--runtime=simulated"]).await?;
        assert!(error.contains(message), "{file}: {error}");
    }
    let error = rejected(Path::new("/proc/trireme"), &["--runtime=simulated"]).await?;
    assert!(error.contains("can't be created"), "{error}");
    Ok(())
}

/// A mounted tmpfs; it is unmounted when this is dropped.
struct Disk(TempDir);

impl Disk {
    fn mount(options: &str, flags: MsFlags) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        mount(Some("tmpfs"), dir.path(), Some("tmpfs"), flags, Some(options))?;
        Ok(Self(dir))
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = umount2(self.0.path(), MntFlags::MNT_DETACH);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn full_or_read_only_disk_is_rejected() -> Result<()> {
    require!(Root);
    let small = Disk::mount("size=32m", MsFlags::empty())?;
    let error = rejected(&small.0.path().join("t"), &["--runtime=simulated"]).await?;
    assert!(error.contains("MiB left"), "{error}");
    let read_only = Disk::mount("size=512m", MsFlags::MS_RDONLY)?;
    let error = rejected(&read_only.0.path().join("t"), &["--runtime=simulated"]).await?;
    assert!(error.contains("on a writable disk"), "{error}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_runc_is_reported() -> Result<()> {
    require!(Root);
    let (_parent, dir) = new_path()?;
    let mut command = Command::new(binary());
    command.args(["dev", "--runtime=oci", "--api-port=0"]).kill_on_drop(true);
    command.arg(format!("--data-dir={}", dir.display())).env("PATH", "/nowhere");
    let error = failed(command).await?;
    assert!(error.contains("runc is not installed"), "{error}");
    assert!(!dir.exists(), "the data directory was created");
    Ok(())
}

/// Denies netfilter sockets to this thread and the processes that it starts, as on a kernel without nftables.
fn deny_nftables() -> Result<()> {
    const NETLINK_NETFILTER: u64 = 12;
    let is =
        |at, value| SeccompCondition::new(at, SeccompCmpArgLen::Dword, SeccompCmpOp::Eq, value);
    let netfilter = SeccompRule::new(vec![
        is(0, u64::try_from(nix::libc::AF_NETLINK)?)?,
        is(2, NETLINK_NETFILTER)?,
    ])?;
    let filter = SeccompFilter::new(
        [(nix::libc::SYS_socket, vec![netfilter])].into(),
        SeccompAction::Allow,
        SeccompAction::Errno(nix::libc::EPROTONOSUPPORT.cast_unsigned()),
        std::env::consts::ARCH.try_into()?,
    )?;
    let program: BpfProgram = filter.try_into()?;
    Ok(seccompiler::apply_filter(&program)?)
}

#[test]
fn missing_nftables_is_reported() -> Result<()> {
    require!(Containers);
    let (_parent, dir) = new_path()?;
    let mut dev = std::process::Command::new(binary());
    dev.args(["dev", "--runtime=oci", "--masters=1", "--nodes=1", "--api-port=0"])
        .arg(format!("--data-dir={}", dir.display()));
    // A filter can't be removed, so it gets a thread of its own.
    let output = std::thread::scope(|scope| {
        let run = || deny_nftables().and_then(|()| Ok(dev.output()?));
        scope.spawn(run).join().expect("the thread doesn't panic")
    })?;
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("nftables is not available"), "{error}");
    assert!(error.contains("--runtime simulated"), "{error}");
    assert!(!dir.exists(), "the data directory was created");
    assert_eq!(leftovers(&dir), Vec::<String>::new());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_image_archive_is_reported_and_the_cluster_removed() -> Result<()> {
    require!(Containers);
    let (_parent, dir) = new_path()?;
    let archive = dir.with_extension("tar");
    std::fs::write(&archive, vec![7; 4096])?;
    let import = format!("--import={}", archive.display());
    let error = rejected(&dir, &[&import, "--masters=1", "--nodes=1"]).await?;
    assert!(error.contains("importing") && error.contains(&*archive.to_string_lossy()), "{error}");
    assert!(!dir.exists(), "{error}");
    Ok(())
}

#[tokio::test]
async fn unprivileged_user_gets_simulated_nodes_and_a_note() -> Result<()> {
    require!(KUBECTL);
    /// Debian's unprivileged user.
    const UID: u32 = 65534;
    let _slot = Slot::isolated(Load::Light).await?;
    let (_parent, home) = new_path()?;
    std::fs::create_dir_all(&home)?;
    let mut command = Command::new(binary());
    if nix::unistd::geteuid().is_root() {
        let program = home.join("trireme");
        // Copied by another process: a child that is forked while this process writes the file would keep it busy.
        let copied = Command::new("cp").arg(binary()).arg(&program).status().await?;
        assert!(copied.success());
        std::os::unix::fs::chown(&home, Some(UID), Some(UID))?;
        command = Command::new(program);
        command.uid(UID).gid(UID);
    }
    let data = format!("--data-dir={}/t", home.display());
    let mut dev = command
        .args(["dev", "--masters=3", "--nodes=2", "--api-port=0", &data])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut stdout = BufReader::new(dev.stdout.take().context("stdout is piped")?).lines();
    let line = tokio::time::timeout(WAIT_TIMEOUT, stdout.next_line()).await;
    let line = line.context("it doesn't get ready")??.context("it exited before it was ready")?;
    let kubectl = Kubectl::new(home.join("t/kubeconfig"));
    let nodes = kubectl.stdout(&["get", "nodes", "-o", "name"]).await;
    let pid = Pid::from_raw(i32::try_from(dev.id().context("a process ID")?)?);
    kill(pid, Signal::SIGTERM)?;
    let output = tokio::time::timeout(WAIT_TIMEOUT, dev.wait_with_output()).await??;
    let note = String::from_utf8_lossy(&output.stderr);
    assert!(line.starts_with("ready in"), "{line}");
    assert_eq!(nodes?.lines().count(), 2);
    assert!(output.status.success() && note.contains("not root"), "{note}");
    Ok(())
}

#[tokio::test]
async fn ready_services_notify_systemd_but_containers_do_not() -> Result<()> {
    require!(Containers, KUBECTL);
    let (_parent, path) = new_path()?;
    let socket = tokio::net::UnixDatagram::bind(&path)?;
    let notify_socket = Some(path.clone());
    let options = Options { masters: 1, nodes: 1, notify_socket, ..Options::default() };
    let mut cluster = Cluster::isolated(options).await?;
    let mut message = [0; 64];
    for _service in ["master", "node"] {
        let length = tokio::time::timeout(WAIT_TIMEOUT, socket.recv(&mut message)).await??;
        assert_eq!(&message[..length], b"READY=1\n");
    }
    // With NOTIFY_SOCKET in its environment, runc would wait for a message from the container.
    let ns = Namespace::create(&cluster, "notify").await?;
    ns.run("pod", SLEEP).await?;
    ns.until_ready("pod").await;
    cluster.stop().await
}
