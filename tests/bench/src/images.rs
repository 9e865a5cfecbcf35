//! Time to pull and unpack an image, compared with containerd on the same registry.

use anyhow::{Context, Result, bail};
use harness::registry::{Access, Image, Packing, Registry};
use harness::until;
use serde_json::json;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::process::{Child, Command};

use crate::figures;

/// Directories of this machine that become layers: programs, libraries, many small files.
const LAYERS: [&str; 4] =
    ["/usr/bin", "/usr/lib/x86_64-linux-gnu", "/usr/lib/python3", "/usr/share"];
/// Maximum size of a layer in bytes.
const MAX_LAYER: u64 = 120 << 20;
/// Number of measured pulls of each kind.
const PULLS: usize = 5;
/// Name of the image.
const NAME: &str = "bench/image";

/// Runs the benchmark and prints its figures.
pub(crate) async fn run() -> Result<()> {
    let dir = tempfile::TempDir::with_prefix("trireme-bench-images-")?;
    measure(dir.path()).await
}

async fn measure(dir: &Path) -> Result<()> {
    let storage = dir.join("registry");
    let registry =
        Registry::start(&storage, Ipv4Addr::LOCALHOST.into(), &Access::default()).await?;
    for (tag, packing) in [("gzip", Packing::Gzip), ("zstd", Packing::Zstd)] {
        let mut layers = Vec::new();
        for folder in LAYERS.iter().filter(|folder| Path::new(folder).is_dir()) {
            layers.push((layer(Path::new(folder))?, packing));
        }
        let unpacked: usize = layers.iter().map(|(tar, _)| tar.len()).sum();
        let image = Image::new(&json!({}), &layers)?;
        registry.put(NAME, Some(tag), &image)?;
        let (packed, unpacked) = (image.len() as f64 / 1e6, unpacked as f64 / 1e6);
        println!("{tag}: {} layers, {packed:.0} MB, {unpacked:.0} MB unpacked", layers.len());
        let name = format!("{}/{NAME}:{tag}", registry.address);
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        let containerd = Containerd::start(&dir.join(format!("containerd-{tag}"))).await;
        for at in 0..PULLS {
            ours.push(pull(&dir.join(format!("node-{tag}-{at}")), &name).await?);
            if let Ok(containerd) = &containerd {
                theirs.push(containerd.pull(&name).await?);
            }
        }
        figures::print(&format!("trireme image pull, {tag}"), &mut ours, "-");
        figures::print(&format!("ctr images pull, {tag}"), &mut theirs, "-");
        let median = |all: &[Duration]| all.get(all.len() / 2).map(Duration::as_secs_f64);
        let Some(ours) = median(&ours) else { bail!("nothing was pulled") };
        println!("{tag}: {:.0} MB/s packed, {:.0} MB/s unpacked", packed / ours, unpacked / ours);
        if let Some(theirs) = median(&theirs) {
            println!("{tag}: {:.2} times containerd's speed (goal 1.5)", theirs / ours);
        }
    }
    Ok(())
}

/// Tar archive of a directory's files, up to [`MAX_LAYER`].
fn layer(folder: &Path) -> Result<Vec<u8>> {
    let limit = format!("head -c {MAX_LAYER}");
    let script = format!("tar -C {} -cf - --sort=name . | {limit}", folder.display());
    let output = std::process::Command::new("sh").args(["-c", &script]).output()?;
    // Drops the last file if it was truncated.
    let mut whole = tar::Builder::new(Vec::new());
    let mut cut = tar::Archive::new(&output.stdout[..]);
    for entry in cut.entries()? {
        let Ok(mut entry) = entry else { break };
        let (mut header, path) = (entry.header().clone(), entry.path()?.into_owned());
        let mut bytes = Vec::new();
        if std::io::Read::read_to_end(&mut entry, &mut bytes).is_err()
            || bytes.len() as u64 != header.size()?
        {
            break;
        }
        let kind = header.entry_type();
        if kind.is_file() || kind.is_dir() {
            whole.append_data(&mut header, path, &bytes[..])?;
        }
    }
    Ok(whole.into_inner()?)
}

/// Pulls into the image store of a new node.
async fn pull(root: &Path, name: &str) -> Result<Duration> {
    std::fs::create_dir_all(root)?;
    let start = Instant::now();
    let root_dir = format!("--root-dir={}", root.display());
    let mut command = Command::new(harness::binary());
    command.args(["image", "pull", name, &root_dir]);
    succeed(&mut command).await?;
    let took = start.elapsed();
    std::fs::remove_dir_all(root)?;
    Ok(took)
}

async fn succeed(command: &mut Command) -> Result<()> {
    let output = command.stdin(Stdio::null()).output().await.context("starting a command")?;
    if !output.status.success() {
        bail!("{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(())
}

/// Separate containerd process, if the package is installed; it is killed on drop.
struct Containerd {
    socket: String,
    _process: Child,
}

impl Containerd {
    async fn start(dir: &Path) -> Result<Self> {
        std::fs::create_dir_all(dir)?;
        let config = dir.join("config.toml");
        std::fs::write(
            &config,
            "version = 2\ndisabled_plugins = [\"io.containerd.grpc.v1.cri\"]\n",
        )?;
        let socket = dir.join("containerd.sock");
        let process = Command::new("containerd")
            .arg("--config")
            .arg(&config)
            .arg("--root")
            .arg(dir.join("root"))
            .arg("--state")
            .arg(dir.join("state"))
            .arg("--address")
            .arg(&socket)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .context("containerd is not installed: no comparison")?;
        until("containerd listens", || async { socket.exists() }).await;
        Ok(Self { socket: socket.display().to_string(), _process: process })
    }

    fn ctr(&self, args: &[&str]) -> Command {
        let mut command = Command::new("ctr");
        command.args(["--address", &self.socket]).args(args);
        command
    }

    /// Pulls an image and removes it again.
    async fn pull(&self, name: &str) -> Result<Duration> {
        let start = Instant::now();
        succeed(&mut self.ctr(&["images", "pull", "--plain-http", name])).await?;
        let took = start.elapsed();
        succeed(&mut self.ctr(&["images", "remove", "--sync", name])).await?;
        Ok(took)
    }
}
