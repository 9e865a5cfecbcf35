//! Flags of the storage that `trireme apiserver` doesn't use: of the embedded store beside `--etcd-servers`, or of an
//! external etcd without it.

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};

use crate::store::StoreFlags;

const TLS_MIN_VERSION: &str = "tls_min_version";
/// Flags of the store that the API server has too.
const SHARED: [&str; 3] = ["name", "feature_gates", TLS_MIN_VERSION];
const OF_ETCD: [&str; 4] = ["etcd_cafile", "etcd_certfile", "etcd_keyfile", "etcd_prefix"];

/// Findings about the given flags; it adds none of its own.
#[derive(Debug, Default)]
pub(super) struct UnusedStorage {
    pub warnings: Vec<String>,
    /// `--tls-min-version`, if it was parsed as the store's.
    pub tls_min_version: Option<String>,
}

impl Args for UnusedStorage {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

impl FromArgMatches for UnusedStorage {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let is_given = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
        let store = StoreFlags::augment_args(Command::new("store"));
        let of_store = store.get_arguments().map(|arg| arg.get_id().as_str());
        let (unused, when): (Vec<&str>, _) = match is_given("etcd_servers") {
            true => (of_store.filter(|id| !SHARED.contains(id)).collect(), "with"),
            false => (OF_ETCD.to_vec(), "without"),
        };
        let warning =
            |id: &str| format!("--{} has no effect {when} --etcd-servers", id.replace('_', "-"));
        let version =
            matches.get_one::<String>(TLS_MIN_VERSION).filter(|_| is_given(TLS_MIN_VERSION));
        Ok(Self {
            warnings: unused.into_iter().filter(|id| is_given(id)).map(warning).collect(),
            tls_min_version: version.cloned(),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
