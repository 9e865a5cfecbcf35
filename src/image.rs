//! `trireme image`: container images of a node, or of all nodes of a dev cluster.

use anyhow::{Context, Result, bail};
use runtime::image::{Store, reference};
use runtime::{Image, Pull};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::node::container_runtime::RuntimeFlags;
use crate::{dev, machine::files, terminal};

/// Pull, import, list, remove and export container images of a node.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    trireme image pull docker.io/library/busybox:1.36\n  \
    trireme image export -o app.tar example.org/app:1     on a machine with network access\n  \
    trireme image import app.tar                          on a node without")]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Action,
}

/// Actions on images.
#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Pull an image from its registry, using the node's mirrors and credentials.
    Pull {
        /// Image reference, such as busybox:1.36 or example.org/app@sha256:…
        image: String,
        /// Registry credentials in the format of docker's config.json, tried before the node's.
        #[arg(long, value_name = "FILE")]
        authfile: Option<PathBuf>,
        #[command(flatten)]
        selection: NodeSelection,
    },
    /// Import an image archive (docker save, OCI layout or ACI; plain or compressed) or a directory in OCI layout.
    Import {
        /// Path of the archive or directory.
        archive: PathBuf,
        /// Repository for images that have only a tag in the archive; they become `NAME:tag`.
        #[arg(long, value_name = "NAME")]
        base_name: Option<String>,
        #[command(flatten)]
        selection: NodeSelection,
    },
    /// List all images.
    List {
        #[command(flatten)]
        selection: NodeSelection,
    },
    /// Remove an image that no container uses.
    Remove {
        /// Name or ID of the image.
        image: String,
        #[command(flatten)]
        selection: NodeSelection,
    },
    /// Export images to an archive that `import`, docker, skopeo and containerd can read.
    Export {
        /// Names or IDs of the images.
        #[arg(required = true)]
        images: Vec<String>,
        /// Path of the archive.
        #[arg(long, short, value_name = "FILE")]
        output: PathBuf,
        #[command(flatten)]
        selection: NodeSelection,
    },
    /// Build the demo image from a static busybox, as an archive.
    Demo {
        /// Path of the archive.
        #[arg(long, short, default_value = "demo.tar")]
        output: PathBuf,
        /// Path of the static busybox binary.
        #[arg(long, default_value = "/bin/busybox")]
        busybox: PathBuf,
    },
}

/// Selects the nodes to act on.
#[derive(Debug, clap::Args)]
struct NodeSelection {
    /// Root directory of a node; takes precedence over --data-dir [default: /var/lib/trireme/node].
    #[arg(long, value_name = "DIR")]
    root_dir: Option<PathBuf>,
    /// Data directory of a dev cluster: acts on all its nodes.
    #[arg(long, env = "TRIREME_DATA_DIR", value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

/// Image flags of a node; names are the kubelet's.
#[derive(Debug, clap::Args)]
pub(crate) struct NodeArgs {
    /// Disk usage in percent above which unused images are garbage collected; 100 disables it.
    #[arg(long, default_value_t = 85, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(0..=100))]
    image_gc_high_threshold: u8,
    /// Disk usage in percent to which garbage collection frees space.
    #[arg(long, default_value_t = 80, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(0..=100))]
    image_gc_low_threshold: u8,
    /// Configuration file of credential provider plugins (CredentialProviderConfig).
    #[arg(long, value_name = "FILE")]
    image_credential_provider_config: Option<PathBuf>,
    /// Directory of the credential provider plugins' binaries.
    #[arg(long, value_name = "DIR")]
    image_credential_provider_bin_dir: Option<PathBuf>,
    /// Let other nodes resolve tags while a registry is down, and get private layers from them. A
    /// compromised node can then choose the images of this one.
    #[arg(long)]
    image_trust_nodes: bool,
}

impl NodeArgs {
    /// Image configuration of a node with this root directory.
    pub(crate) fn config(&self, root: &Path) -> Result<agent::ImageConfig> {
        let (high, low) = (self.image_gc_high_threshold, self.image_gc_low_threshold);
        if low >= high {
            bail!(
                "--image-gc-low-threshold ({low}) must be below --image-gc-high-threshold ({high})"
            );
        }
        let config = agent::ImageConfig::new(root);
        std::fs::create_dir_all(&config.archives)
            .with_context(|| format!("creating {}", config.archives.display()))?;
        Ok(agent::ImageConfig {
            gc_high_percent: high,
            gc_low_percent: low,
            trusts_nodes: self.image_trust_nodes,
            provider_config: self.image_credential_provider_config.clone(),
            provider_bin_dir: self.image_credential_provider_bin_dir.clone(),
            ..config
        })
    }
}

/// A node with its images.
struct Node {
    name: String,
    root: PathBuf,
    config: runtime::Config,
    images: Images,
}

/// The place of a node's images.
enum Images {
    Store(Arc<Store>),
    Engine(Arc<dyn runtime::Runtime>),
}

/// Runs the action.
pub(crate) async fn run(args: Args) -> Result<()> {
    match args.action {
        Action::Pull { image, authfile, selection } => {
            for node in selection.nodes()? {
                pull(&node, &image, authfile.as_deref()).await?;
            }
        }
        Action::Import { archive, base_name, selection } => {
            let nodes = selection.nodes()?;
            if !archive.is_file() && !archive.is_dir() {
                bail!("{} is neither a file nor a directory", archive.display());
            }
            for node in nodes {
                let images = node.import(&archive, base_name.as_deref()).await;
                let images = images
                    .with_context(|| format!("importing {} on {}", archive.display(), node.name))?;
                for image in images {
                    terminal::line(format!(
                        "{}\t{}\t{}",
                        node.name,
                        image.tags.join(","),
                        image.id
                    ));
                }
            }
        }
        Action::List { selection } => {
            for node in selection.nodes()? {
                for image in node.list().await? {
                    let names = if image.tags.is_empty() { &image.digests } else { &image.tags };
                    let names = names.join(",");
                    terminal::line(format!("{}\t{names}\t{}\t{}", node.name, image.id, image.size));
                }
            }
        }
        Action::Remove { image, selection } => {
            for node in selection.nodes()? {
                remove(&node, &image).await?;
            }
        }
        Action::Export { images, output, selection } => {
            let nodes = selection.nodes()?;
            let stores =
                nodes.iter().map(|node| node.store("export")).collect::<Result<Vec<_>>>()?;
            let has = |store: &&&Store| images.iter().all(|name| store.resolve(name).is_some());
            let store =
                stores.iter().find(has).or(stores.first()).context("the cluster has no nodes")?;
            store.export(&images, &output)?;
            terminal::line(output.display());
        }
        Action::Demo { output, busybox } => {
            runtime::image::build_busybox(&busybox, &output).context("building the demo image")?;
            terminal::line(format!("{} ({})", output.display(), runtime::image::DEMO));
        }
    }
    Ok(())
}

/// Pulls an image, trying each matching credential, and prints the transfer rate.
async fn pull(node: &Node, requested: &str, authfile: Option<&Path>) -> Result<()> {
    let settings = agent::ImageConfig::new(&node.root);
    let repository = reference::parse(requested)?.name();
    let mirrors = agent::node_credentials(&settings.credential_files);
    let mut credentials = match authfile {
        None => Vec::new(),
        Some(file) => {
            let json =
                std::fs::read(file).with_context(|| format!("reading {}", file.display()))?;
            let keyring = registry::Keyring::from_config_json(&json);
            keyring.with_context(|| file.display().to_string())?.find(&repository)
        }
    };
    credentials.extend(mirrors.find(&repository));
    let mut credentials: Vec<_> = credentials.into_iter().map(Some).collect();
    if credentials.is_empty() {
        credentials.push(None);
    }
    let start = Instant::now();
    let mut failure = None;
    for credential in credentials {
        let pull = Pull {
            image: requested.to_owned(),
            credential,
            // Images pulled by an administrator are available to all Pods.
            keys: vec![runtime::NODE_PODS_ACCESSIBLE.into()],
            hosts: registry::Hosts { dirs: settings.hosts_dirs.clone() },
            mirrors: mirrors.clone(),
            ..Pull::default()
        };
        match node.pull(pull).await {
            Ok(image) => {
                let speed = speed(image.size, start.elapsed());
                // Prefer the name that was requested.
                let asked = reference::normalize(requested).ok();
                let names = image.tags.iter().chain(&image.digests);
                let name = names.clone().find(|name| Some(*name) == asked.as_ref());
                let name = name.or(names.clone().next()).unwrap_or(&image.id);
                terminal::line(format!(
                    "{}\t{name}\t{}\t{}\t{speed}",
                    node.name, image.id, image.size
                ));
                return Ok(());
            }
            Err(error) => failure = Some(error),
        }
    }
    Err(failure.context("no credentials were tried")?.into())
}

/// Formats duration and transfer rate.
fn speed(bytes: u64, time: Duration) -> String {
    // Both are far below 2^52.
    #[allow(clippy::cast_precision_loss, reason = "the rate is only printed")]
    let megabytes = bytes as f64 / 1e6;
    let seconds = time.as_secs_f64().max(1e-3);
    format!("{seconds:.2} s, {:.1} MB/s", megabytes / seconds)
}

/// Removes an image unless a container uses it.
async fn remove(node: &Node, name: &str) -> Result<()> {
    let missing = || format!("image {name:?} not found on {}", node.name);
    let store = match &node.images {
        Images::Store(store) => store,
        Images::Engine(engine) => {
            engine.resolve_image(name).await?.with_context(missing)?;
            return engine.remove_image(name).await.with_context(|| node.name.clone());
        }
    };
    let found = store.resolve(name).with_context(missing)?;
    let last = store.deleted_with(name).is_some();
    let users = runtime::containers_of_image(&node.config, &found.image);
    if let Some(user) = users.first().filter(|_| last) {
        let (container, pod) =
            (&user.config.name, user.config.labels.get("io.kubernetes.pod.name"));
        let pod = pod.map(|pod| format!(" of Pod {pod}")).unwrap_or_default();
        bail!("image {name:?} is in use on {}: by container {container}{pod}", node.name);
    }
    store.remove(name)?;
    Ok(())
}

impl NodeSelection {
    /// Opens the image stores of the selected nodes. Running agents notice changes; containers are not affected.
    fn nodes(&self) -> Result<Vec<Node>> {
        let Some(dir) = self.data_dir.as_ref().filter(|_| self.root_dir.is_none()) else {
            let root = self.root_dir.clone().unwrap_or_else(|| files::NODE_DIR.into());
            if !root.is_dir() {
                bail!(
                    "no node in {}: set --root-dir, or --data-dir of a dev cluster",
                    root.display()
                );
            }
            let name = nix::unistd::gethostname().context("reading the host name")?;
            return Ok(vec![Node::open(&name.to_string_lossy(), root)?]);
        };
        let (dir, cluster) = dev::open(dir)?;
        if cluster.simulated() {
            bail!("simulated nodes have no images");
        }
        cluster
            .nodes()
            .map(|host| Node::open(&host.name, dir.host(&host.name).join("data")))
            .collect()
    }
}

impl Node {
    fn open(name: &str, root: PathBuf) -> Result<Self> {
        let config = runtime::Config::new(name, &root);
        let images = match RuntimeFlags::recorded(&root)? {
            flags if flags.has_engine() => Images::Engine(flags.open(config.clone())?),
            _ => Images::Store(Arc::new(Store::open(&config.images())?)),
        };
        Ok(Self { name: name.to_owned(), root, config, images })
    }

    /// The node's own store, which `feature` needs.
    fn store(&self, feature: &str) -> Result<&Store> {
        match &self.images {
            Images::Store(store) => Ok(store),
            Images::Engine(_) => bail!(
                "{feature} is not supported on {}, whose images are in an engine: use `docker` or `ctr -n k8s.io images`",
                self.name
            ),
        }
    }

    async fn import(&self, archive: &Path, base_name: Option<&str>) -> Result<Vec<Image>> {
        Ok(match (&self.images, base_name) {
            (Images::Engine(engine), None) => engine.import_image(archive).await?,
            _ => self.store("--base-name")?.import_named(archive, base_name)?,
        })
    }

    async fn list(&self) -> runtime::Result<Vec<Image>> {
        match &self.images {
            Images::Store(store) => Ok(store.list()),
            Images::Engine(engine) => engine.list_images().await,
        }
    }

    async fn pull(&self, pull: Pull) -> runtime::Result<Image> {
        match &self.images {
            Images::Store(store) => store.pull(pull).await,
            Images::Engine(engine) => engine.pull(pull).await,
        }
    }
}
