//! The OCI runtimes of a node, by the `handler` of a RuntimeClass.

use super::cli::Cli;
use crate::error::Doing;
use crate::{Config, Error, Handler, Mount, Result, Version};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use tokio::sync::OnceCell;

/// Runtimes that are handlers without configuration. No other name is looked up on the PATH: a RuntimeClass must not
/// run an arbitrary program of the node.
const WELL_KNOWN: [&str; 4] = ["crun", "runc", "runsc", "youki"];

/// A runtime that has told its version and features.
pub(super) struct OciRuntime {
    pub(super) cli: Cli,
    pub(super) version: Version,
    pub(super) features: Handler,
}

/// All handlers. The default one has an empty name.
pub(super) struct Handlers(BTreeMap<String, (Cli, OnceCell<OciRuntime>)>);

impl Handlers {
    /// Finds the programs, without running any. `root` is their state directory.
    pub(super) fn find(config: &Config, root: &Path) -> Result<Self> {
        let cli = |program: &Path, args: &[String]| {
            let (program, args) = (find_runtime(program)?, args.to_vec());
            Ok::<_, Error>(Cli { program, args, root: root.to_owned(), is_gvisor: false })
        };
        let mut all = BTreeMap::new();
        for (name, words) in &config.handlers {
            let invalid =
                |reason: &str| Error::Invalid(format!("runtime handler {name}: {reason}"));
            let (program, args) = words.split_first().ok_or_else(|| invalid("no program"))?;
            let found = cli(program.as_ref(), args).map_err(|error| invalid(&error.to_string()))?;
            all.insert(name.clone(), found);
        }
        let configured = all.get(&*config.runtime.to_string_lossy()).cloned();
        let default = configured.map_or_else(|| cli(&config.runtime, &[]), Ok)?;
        let name = config.runtime.file_name().unwrap_or_default().to_string_lossy();
        all.entry(name.into_owned()).or_insert_with(|| default.clone());
        all.insert(String::new(), default);
        for name in WELL_KNOWN {
            if let Ok(found) = cli(name.as_ref(), &[]) {
                all.entry(name.to_owned()).or_insert(found);
            }
        }
        Ok(Self(all.into_iter().map(|(name, cli)| (name, (cli, OnceCell::new()))).collect()))
    }

    pub(super) fn default_cli(&self) -> &Cli {
        &self.0[""].0
    }

    /// The runtime of a handler, which is probed at its first use.
    pub(super) async fn get(&self, name: &str) -> Result<&OciRuntime> {
        let (cli, runtime) = self.0.get(name).ok_or_else(|| Error::no_handler(name))?;
        runtime.get_or_try_init(|| probe(name, cli.clone())).await
    }

    /// Probes all runtimes. The error of one that fails is reported to the pods that ask for it.
    pub(super) async fn probe_all(&self) {
        futures::future::join_all(self.0.keys().map(|name| self.get(name))).await;
    }

    /// The handlers that have been probed.
    pub(super) fn features(&self) -> Vec<Handler> {
        self.0.values().filter_map(|(_, runtime)| Some(runtime.get()?.features.clone())).collect()
    }
}

async fn probe(handler: &str, mut cli: Cli) -> Result<OciRuntime> {
    let text = cli.version().await.doing(|| format!("run {} --version", cli.program.display()))?;
    let mut words = text.split_whitespace();
    let name = words.next().unwrap_or("oci").to_owned();
    let version = words.find(|word| word.contains(|one: char| one.is_ascii_digit()));
    cli.is_gvisor = name == "runsc";
    // crun has had the option since 1.4, and `features` only since 1.8.6.
    let has_option = name == "crun" || cli.supports_mount_option(Mount::RECURSIVE_READ_ONLY).await;
    let features = Handler {
        name: handler.to_owned(),
        recursive_read_only_mounts: has_option && is_kernel_at_least([5, 12]),
        // The first kernel with overlays of id-mapped layers.
        user_namespaces: !cli.is_gvisor && is_kernel_at_least([5, 19]),
    };
    let version = Version { name, version: version.unwrap_or("unknown").to_owned() };
    Ok(OciRuntime { cli, version, features })
}

/// Whether the kernel has at least this major and minor version.
pub fn is_kernel_at_least(version: [u32; 2]) -> bool {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    release.split(['.', '-']).map_while(|part| part.parse::<u32>().ok()).ge(version)
}

/// Finds the OCI runtime's binary by name or path.
fn find_runtime(program: &Path) -> Result<PathBuf> {
    if program.components().count() > 1 {
        let found = std::path::absolute(program).ok().filter(|path| path.is_file());
        return found
            .ok_or_else(|| Error::Unsupported(format!("no OCI runtime at {}", program.display())));
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    let usual = ["/usr/local/sbin", "/usr/sbin", "/sbin"].map(PathBuf::from);
    let mut dirs = std::env::split_paths(&path).chain(usual);
    dirs.find_map(|dir| Some(dir.join(program)).filter(|path| path.is_file())).ok_or_else(|| {
        Error::Unsupported(format!(
            "no OCI runtime {:?} on this machine; \
             install it (Debian: apt install runc), or use --oci-runtime or --runtime simulated",
            program.display()
        ))
    })
}
