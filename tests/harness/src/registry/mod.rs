//! A real image registry: Debian's docker-registry, whose storage tests write directly, with a
//! fault-injecting proxy in front.

mod debian;
mod image;
mod proxy;

pub use debian::debian;
pub use image::{Image, Packing, architecture, index};
pub use proxy::{Proxy, Rules};

use anyhow::{Context, Result};
use serde_json::json;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use crate::site::Machine;

/// Program of the Debian package.
const PROGRAM: &str = "docker-registry";

/// TLS and credentials of a registry.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// Paths of certificate and key; `None` is plain HTTP.
    pub tls: Option<(PathBuf, PathBuf)>,
    /// Required name and password.
    pub user: Option<(String, String)>,
}

/// A running registry; dropping it kills the process.
pub struct Registry {
    /// Listening address.
    pub address: SocketAddr,
    dir: PathBuf,
    _process: Child,
}

impl Registry {
    /// Starts a registry on a free port of a local address, with its storage below `dir`.
    pub async fn start(dir: &Path, ip: IpAddr, access: &Access) -> Result<Self> {
        let command = |file: &Path| {
            let mut command = Command::new(PROGRAM);
            command.arg("serve").arg(file);
            command
        };
        Self::launch((dir, dir), SocketAddr::new(ip, 0), access, command).await
    }

    /// Starts a registry on a machine, at port 5000.
    pub async fn on(machine: &Machine) -> Result<Self> {
        let inside = Path::new("/tmp/registry");
        let outside = machine.dir.join("tmp/registry");
        let command =
            |file: &Path| machine.command(&format!("exec {PROGRAM} serve {}", file.display()));
        let at = SocketAddr::new(machine.ip.into(), 5000);
        Self::launch((&outside, inside), at, &Access::default(), command).await
    }

    /// Starts a registry with its storage in `dir`, which its process sees as `inside`.
    async fn launch(
        (dir, inside): (&Path, &Path),
        at: SocketAddr,
        access: &Access,
        command: impl FnOnce(&Path) -> Command,
    ) -> Result<Self> {
        std::fs::create_dir_all(dir)?;
        let mut config = json!({
            "version": 0.1,
            "log": {"level": "info"},
            "storage": {"filesystem": {"rootdirectory": inside}},
            "http": {"addr": at.to_string()},
        });
        if let Some((certificate, key)) = &access.tls {
            config["http"]["tls"] = json!({"certificate": certificate, "key": key});
        }
        if let Some((name, password)) = &access.user {
            let file = dir.join("htpasswd");
            std::fs::write(&file, format!("{name}:{}\n", bcrypt::hash(password, 4)?))?;
            config["auth"] = json!({"htpasswd": {"realm": "test", "path": file}});
        }
        let file = dir.join("config.yml");
        // JSON is valid YAML.
        std::fs::write(&file, config.to_string())?;
        let mut process = command(&inside.join("config.yml"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("starting {PROGRAM}; scripts/setup.sh installs it"))?;
        let mut lines = BufReader::new(process.stderr.take().context("piped above")?).lines();
        let mut log = String::new();
        let address = loop {
            let line = lines.next_line().await?;
            let line = line.with_context(|| format!("the registry ended:\n{log}"))?;
            let address = line.split("listening on ").nth(1);
            let address = address.and_then(|rest| rest.split([',', '"', ' ']).next()?.parse().ok());
            if let Some(address) = address {
                break address;
            }
            log.push_str(&line);
            log.push('\n');
        };
        // The registry blocks when its stderr is not read. In a thread: it may outlive this test's runtime.
        let mut stderr = std::fs::File::from(lines.into_inner().into_inner().into_owned_fd()?);
        std::thread::spawn(move || std::io::copy(&mut stderr, &mut std::io::sink()));
        Ok(Self { address, dir: dir.to_owned(), _process: process })
    }

    /// Adds an image or an index to a repository.
    pub fn put(&self, repository: &str, tag: Option<&str>, image: &Image) -> Result<()> {
        let root = self.dir.join("docker/registry/v2");
        let repository = root.join("repositories").join(repository);
        let link = |path: PathBuf, digest: &str| write(&path.join("link"), digest.as_bytes());
        for (digest, bytes) in &image.blobs {
            let hex = digest.trim_start_matches("sha256:");
            write(&root.join("blobs/sha256").join(&hex[..2]).join(hex).join("data"), bytes)?;
            link(repository.join("_layers/sha256").join(hex), digest)?;
        }
        let hex = image.digest.trim_start_matches("sha256:");
        let manifests = repository.join("_manifests");
        link(manifests.join("revisions/sha256").join(hex), &image.digest)?;
        if let Some(tag) = tag {
            link(manifests.join("tags").join(tag).join("current"), &image.digest)?;
            link(manifests.join("tags").join(tag).join("index/sha256").join(hex), &image.digest)?;
        }
        Ok(())
    }
}

fn write(path: &Path, bytes: &[u8]) -> Result<()> {
    std::fs::create_dir_all(path.parent().context("a file has a folder")?)?;
    std::fs::write(path, bytes).with_context(|| format!("writing {}", path.display()))
}
