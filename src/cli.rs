//! The command line: one row per command, implemented in the module of the same name.

#[cfg(test)]
mod flag_reference;

use anyhow::Result;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use std::process::ExitCode;
use stdx::telemetry::Format;

use crate::process_setup::ProcessFlags;
use crate::{
    apiserver, certs, cloud_controller_manager, completion, config_file, controllers, dev, dns,
    doctor, drill, env, history, host, image, kubeconfig, machine, metrics, node, proxy, restore,
    scheduler, server, snapshot, status, store, terminal, token, version, why,
};

/// Default filter for noisy targets: openraft warns of every late heartbeat and every failed connection to a member,
/// and logs an error when a stopping member drops messages. The consensus crate logs what matters. The DNS server
/// logs as configured in its Corefile.
const NOISY_TARGETS: &str =
    "openraft=error,openraft::raft::raft_inner=off,netlink_packet_route=error,dns=info";

/// Kubernetes whose masters you can kill.
///
/// One binary contains every component of a cluster: masters, which each run a Kubernetes v1.37 API server, a
/// scheduler, controllers and a member of a replicated store with the etcd v3 API; and nodes with an agent, a Pod
/// network and a service proxy.
///
/// Start a cluster on this machine:  trireme dev --data-dir /tmp/trireme
#[derive(Debug, Parser)]
#[command(name = "trireme", version = version::text(), propagate_version = true, args_override_self = true)]
#[command(
    after_help = "Flags can also be set in a YAML file, one key per flag, with --config FILE, \
                        and some in the environment, as shown in the help of each command."
)]
pub(crate) struct Cli {
    /// Log level (error, warn, info, debug, trace) or filter such as `info,store=debug` [default: info for services, else warn].
    #[arg(
        long,
        global = true,
        env = "TRIREME_LOG",
        value_name = "FILTER",
        help_heading = "Global options"
    )]
    log: Option<String>,
    /// Log format. `console` is an alias of text.
    #[arg(
        long,
        global = true,
        env = "TRIREME_LOG_FORMAT",
        default_value = "text",
        value_name = "FORMAT",
        help_heading = "Global options"
    )]
    log_format: LogFormat,
    #[command(flatten)]
    pub process: ProcessFlags,
    #[command(subcommand)]
    pub command: Command,
    /// Warnings about the command line, logged once logging is initialised.
    #[arg(skip)]
    pub warnings: Vec<String>,
}

/// Log formats.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum LogFormat {
    #[value(alias = "console")]
    Text,
    Json,
}

impl Cli {
    /// Initialises logging.
    pub(crate) fn init_log(&self) {
        stdx::telemetry::init(&self.log_filter(), self.log_format());
        if self.command.is_service() {
            tracing::info!(version = version::text(), "trireme starting");
        }
        self.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    }

    /// The `EnvFilter` expression.
    fn log_filter(&self) -> String {
        let command_filter = match &self.command {
            Command::Store(args) => args.log_filter(),
            _ => None,
        };
        let default = match &self.command {
            // It forces a cluster on a temporary copy, also before a refusal.
            Command::Recover(_) => "consensus::forced_recovery=error,warn",
            command if command.is_service() => "info",
            _ => "warn",
        };
        format!(
            "{NOISY_TARGETS},{}",
            command_filter.as_deref().or(self.log.as_deref()).unwrap_or(default)
        )
    }

    /// The log format.
    fn log_format(&self) -> Format {
        match self.log_format {
            LogFormat::Text => Format::Text,
            LogFormat::Json => Format::Json,
        }
    }
}

/// Subcommands; their help texts are at the arguments.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Init(Box<machine::init::Args>),
    Join(Box<machine::join::Args>),
    Rejoin(machine::rejoin::Args),
    Recover(machine::recover::Args),
    Backup(crate::backup::command::Args),
    History(history::Args),
    Restore(restore::Args),
    Service(machine::service_command::Args),
    Uninstall(machine::uninstall::Args),
    Forget(machine::forget::Args),
    SetAddress(machine::address_change::command::Args),
    Settings(crate::settings::command::Args),
    Dev(dev::Args),
    Status(status::Args),
    Dashboard(crate::dashboard::command::Args),
    Env(env::Args),
    Kubeconfig(kubeconfig::Args),
    Doctor(doctor::Args),
    Drill(Box<drill::Args>),
    Why(why::Args),
    Host(host::Args),
    Image(image::Args),
    Token(token::Args),
    Certs(certs::Args),
    Server(Box<server::Args>),
    Node(Box<node::Args>),
    Store(Box<store::Args>),
    Snapshot(snapshot::Args),
    Apiserver(Box<apiserver::Args>),
    Controllers(Box<controllers::Args>),
    CloudControllerManager(Box<cloud_controller_manager::Args>),
    Scheduler(scheduler::Args),
    Proxy(proxy::Args),
    Dns(dns::Args),
    Metrics(metrics::Args),
    Completion(completion::Args),
    #[command(hide = true)]
    Man(completion::ManArgs),
    #[command(hide = true)]
    Engine(dev::engines::Args),
    #[command(hide = true)]
    DrillProbe(drill::ProbeArgs),
    #[command(hide = true)]
    Fault(crate::faults::executor::Args),
}

impl Command {
    /// Whether the command runs until it is stopped, and reports through its log.
    fn is_service(&self) -> bool {
        matches!(
            self,
            Self::Server(_)
                | Self::Node(_)
                | Self::Store(_)
                | Self::Apiserver(_)
                | Self::Controllers(_)
                | Self::CloudControllerManager(_)
                | Self::Scheduler(_)
                | Self::Proxy(_)
                | Self::Dns(_)
                | Self::Metrics(_)
        )
    }

    /// Runs the command to completion.
    pub(crate) async fn run(self) -> Result<()> {
        match self {
            Self::Init(args) => Box::pin(machine::init::run(*args)).await,
            Self::Join(args) => Box::pin(machine::join::run(*args)).await,
            Self::Rejoin(args) => Box::pin(machine::rejoin::run(args)).await,
            Self::Recover(args) => Box::pin(machine::recover::run(args)).await,
            Self::Backup(args) => Box::pin(crate::backup::command::run(args)).await,
            Self::History(args) => Box::pin(history::run(args)).await,
            Self::Restore(args) => Box::pin(restore::run(args)).await,
            Self::Service(args) => Box::pin(machine::service_command::run(args)).await,
            Self::Uninstall(args) => Box::pin(machine::uninstall::run(args)).await,
            Self::Forget(args) => Box::pin(machine::forget::run(args)).await,
            Self::SetAddress(args) => Box::pin(machine::address_change::command::run(args)).await,
            Self::Settings(args) => Box::pin(crate::settings::command::run(args)).await,
            Self::Dev(args) => dev::run(args, crate::dashboard::config::dev_config).await,
            Self::Status(args) => Box::pin(status::run(args)).await,
            Self::Dashboard(args) => Box::pin(crate::dashboard::command::run(args)).await,
            Self::Env(args) => env::run(&args).await,
            Self::Kubeconfig(args) => kubeconfig::run(args).await,
            Self::Doctor(args) => Box::pin(doctor::run(args)).await,
            Self::Drill(args) => Box::pin(drill::run(*args)).await,
            Self::DrillProbe(args) => drill::probe(args).await,
            Self::Why(args) => Box::pin(why::run(args)).await,
            Self::Host(args) => host::run(args).await,
            Self::Image(args) => image::run(args).await,
            Self::Token(args) => token::run(args).await,
            Self::Certs(args) => Box::pin(certs::run(args)).await,
            Self::Server(args) => Box::pin(server::run(*args)).await,
            Self::Node(args) => node::run(*args).await,
            Self::Store(args) => store::run(*args).await,
            Self::Snapshot(args) => snapshot::run(args).await,
            Self::Apiserver(args) => Box::pin(apiserver::run(*args)).await,
            Self::Controllers(args) => Box::pin(controllers::run(*args)).await,
            Self::CloudControllerManager(args) => {
                Box::pin(cloud_controller_manager::run(*args)).await
            }
            Self::Scheduler(args) => Box::pin(scheduler::run(args)).await,
            Self::Proxy(args) => proxy::run(args).await,
            Self::Dns(args) => dns::run(args).await,
            Self::Metrics(args) => metrics::run(args).await,
            Self::Completion(args) => completion::run(&args, Cli::command()),
            Self::Fault(args) => Box::pin(crate::faults::executor::run(args)).await,
            Self::Engine(args) => dev::engines::run(&args),
            Self::Man(args) => completion::write_manual(&args, Cli::command()),
        }
    }
}

/// Parses the command line, including the config file it names.
pub(crate) fn parse() -> Result<Cli, ExitCode> {
    let failed = |error: anyhow::Error| {
        terminal::error(&error);
        ExitCode::FAILURE
    };
    let args: Vec<_> = std::env::args_os().collect();
    if apiserver::command_line::wants_version(&args) {
        terminal::line(apiserver::command_line::version());
        return Err(ExitCode::SUCCESS);
    }
    let args = apiserver::command_line::prepare(args);
    let prepared = store::prepare(args).map_err(failed)?;
    if prepared.wants_version {
        terminal::line(store::version());
        return Err(ExitCode::SUCCESS);
    }
    let mut command = Cli::command();
    let config_file::Expanded { args, mut warnings } =
        config_file::expand(prepared.args, &command).map_err(failed)?;
    warnings.extend(prepared.warnings.iter().map(ToString::to_string));
    if !prepared.uses_environment {
        let without = |arg: clap::Arg| arg.env(None::<&str>);
        command = command.mut_subcommand("store", |store| store.mut_args(without));
    }
    let matches = command.try_get_matches_from(args);
    match matches.and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => Ok(Cli { warnings, ..cli }),
        Err(error) => {
            let _ = error.print();
            Err(ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_definition_is_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn services_log_at_info_and_other_commands_at_warn() {
        for (line, level) in [
            ("server", "info"),
            ("node", "info"),
            ("status", "warn"),
            ("node --log=error", "error"),
        ] {
            let filter =
                Cli::parse_from(["trireme"].into_iter().chain(line.split(' '))).log_filter();
            assert_eq!(filter.rsplit(',').next(), Some(level), "{line}");
        }
    }

    #[test]
    fn false_in_a_config_file_turns_off_every_flag_that_is_on_by_default() {
        let (program, file) = (Cli::command(), tempfile::NamedTempFile::new().unwrap());
        let config = format!("--config={}", file.path().display());
        let mut checked = Vec::new();
        for command in program.get_subcommands() {
            let is_on = |flag: &&clap::Arg| flag.get_default_values() == ["true"];
            for name in command.get_arguments().filter(is_on).filter_map(clap::Arg::get_long) {
                std::fs::write(&file, format!("{name}: false")).unwrap();
                let args = ["trireme", command.get_name(), &config].map(Into::into).to_vec();
                let args = config_file::expand(args, &program).unwrap().args;
                assert_eq!(args[2..], [format!("--{name}=false").as_str()]);
                checked.push(name);
            }
        }
        assert!(checked.contains(&"enable-priority-and-fairness"), "{checked:?}");
        std::fs::write(&file, "anonymous-auth: false").unwrap();
        let args = ["trireme", "server", &config].map(Into::into).to_vec();
        assert_eq!(
            config_file::expand(args, &program).unwrap().args[2..],
            ["--anonymous-auth=false"]
        );
    }
}
