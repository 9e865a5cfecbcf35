//! Flags and output of `trireme dashboard`.

use anyhow::{Context, Result, ensure};
use std::io::IsTerminal;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};

use super::browser;
use super::config::{addon_config, local_config};
use super::serving::{self, Serving};
use crate::dns::{SERVICE_ACCOUNT, in_cluster_config, until_signal};
use crate::terminal;
use crate::user_kubeconfig::{self, UserContext, exec_plugin::Credential};

/// Connections of a Pod to Service `kubernetes`. Each reaches any master, so the client can leave one without a quorum.
const SERVICE_CONNECTIONS: usize = 4;

/// Open the dashboard in a browser: overview, resources, logs, terminals, a live map and drills.
///
/// Serves on 127.0.0.1 with your kubeconfig until Ctrl-C, and prints a URL that signs in once. Enter prints another.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Port; 0 selects a free one [default: 8480, or a free one].
    #[arg(long, short)]
    port: Option<u16>,
    /// Print the URL, and don't open a browser.
    #[arg(long)]
    no_open: bool,
    /// Kubeconfig [default: the files in KUBECONFIG, admin.conf on a master, or ~/.kube/config].
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Context of the kubeconfig [default: the current one].
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
    /// Data directory of a dev cluster, in place of a kubeconfig.
    #[arg(long, value_name = "DIR", conflicts_with = "kubeconfig")]
    data_dir: Option<PathBuf>,
    /// Let users sign in with their own bearer tokens, and use no credentials of the kubeconfig.
    #[arg(long)]
    token_login: bool,
    /// Run in the Pod of the addon: on all addresses, with --token-login.
    #[arg(long, conflicts_with_all = ["kubeconfig", "context", "data_dir"])]
    in_cluster: bool,
    /// Serve the page from this directory, for work on it.
    #[arg(long, value_name = "DIR")]
    web_dir: Option<PathBuf>,
}

/// Runs until SIGINT or SIGTERM.
pub(crate) async fn run(args: Args) -> Result<()> {
    if let Some(dir) = &args.web_dir {
        ensure!(dir.join("index.html").is_file(), "--web-dir {} has no index.html", dir.display());
    }
    let listener = if args.in_cluster {
        match serving::listen(Ipv6Addr::UNSPECIFIED.into(), args.port).await {
            Ok(both_families) => both_families,
            Err(_) => serving::listen(Ipv4Addr::UNSPECIFIED.into(), args.port).await?,
        }
    } else {
        serving::listen(Ipv4Addr::LOCALHOST.into(), args.port).await?
    };
    let config = dashboard::Config { web_dir: args.web_dir.clone(), ..config(&args).await? };
    terminal::note(format_args!("Dashboard of {}:", config.cluster));
    let stopped = until_signal();
    let serving = Serving::start(config, listener)?;
    terminal::line(serving.url());
    if !args.in_cluster && !args.token_login {
        serving.print_url_on_enter(terminal::line);
        if std::io::stdin().is_terminal() {
            terminal::note(
                "The URL signs in once, within an hour. Enter prints another; Ctrl-C stops.",
            );
        }
    }
    if !args.in_cluster && !args.no_open {
        let opened = browser::open(serving.url());
        stdx::task::spawn("browser", async {
            if let Err(error) = opened.await {
                terminal::note(format_args!("Open the URL yourself: {error:#}"));
            }
        });
    }
    stopped.triggered().await;
    serving.stop().await;
    Ok(())
}

async fn config(args: &Args) -> Result<dashboard::Config> {
    if args.in_cluster {
        let ca = Path::new(SERVICE_ACCOUNT).join("ca.crt");
        ensure!(ca.exists(), "{} is missing: --in-cluster is for the addon's Pod", ca.display());
        let own = in_cluster_config().context("--in-cluster")?;
        let servers = vec![own.servers[0].clone(); SERVICE_CONNECTIONS];
        let masters = client::Config { servers, token_file: None, ..own };
        return Ok(addon_config(masters.into(), "trireme".into()));
    }
    let files =
        user_kubeconfig::locate(args.kubeconfig.as_deref(), args.data_dir.as_deref()).await?;
    if args.token_login {
        let context = UserContext::load(&files, args.context.as_deref())?;
        context.check_route()?;
        let server = &context.servers[0];
        ensure!(server.scheme() == "https", "--token-login sends no tokens without TLS: {server}");
        return Ok(addon_config(context.config(Credential::default()), context.name));
    }
    local_config(files, args.context.as_deref()).await
}
