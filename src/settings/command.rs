//! `trireme settings`: shows and changes the settings of a running cluster.

use anyhow::Result;
use client::Client;
use std::{collections::BTreeMap, net::IpAddr, path::Path, path::PathBuf};

use super::flags::Assignment;
use super::names::Endpoint;
use super::stored::{self, Values};
use super::table::SETTINGS;
use crate::api_address::check;
use crate::machine::{files, join_string};
use crate::terminal::{self, Output};

/// Show or change the settings of a cluster. All masters apply them without a restart.
#[derive(Debug, clap::Args)]
#[command(after_help = help())]
pub(crate) struct Args {
    /// Data directory of a dev cluster [default: the cluster of this master].
    #[arg(long, env = "TRIREME_DATA_DIR", value_name = "DIR", global = true)]
    data_dir: Option<PathBuf>,
    /// Kubeconfig of an administrator [default: that of --data-dir, or admin.conf on a master, or $KUBECONFIG].
    #[arg(long, value_name = "FILE", global = true)]
    kubeconfig: Option<PathBuf>,
    /// Output format: text or json.
    #[arg(long, short, default_value = "text", global = true)]
    output: Output,
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Replace the values of settings.
    Set {
        /// Settings and their values.
        #[arg(required = true, value_name = "KEY=VALUE")]
        values: Vec<Assignment>,
    },
    /// Give settings their defaults.
    Unset {
        /// Names of settings.
        #[arg(required = true, value_name = "KEY")]
        names: Vec<String>,
    },
}

fn help() -> String {
    let rows = SETTINGS.iter().map(|setting| format!("\n  {:<24} {}", setting.name, setting.help));
    std::iter::once("Settings:".to_owned()).chain(rows).collect()
}

/// Runs the action, and prints all settings.
pub(crate) async fn run(args: Args) -> Result<()> {
    let kubeconfig = match (args.kubeconfig, args.data_dir) {
        (None, Some(dir)) => crate::dev::open(&dir)?.0.file("kubeconfig"),
        (given, _) => files::admin_kubeconfig(given)
            .or_else(|error| std::env::var_os("KUBECONFIG").map(PathBuf::from).ok_or(error))?,
    };
    let client = Client::from_kubeconfig(&kubeconfig)?;
    match &args.action {
        Some(Action::Set { values }) => {
            set(&client, &kubeconfig, &Values::from_iter(values)).await?
        }
        Some(Action::Unset { names }) => {
            stored::change(
                &client,
                &Vec::from_iter(names.iter().map(|name| (name.as_str(), None))),
            )
            .await?;
        }
        None => {}
    }
    let values = stored::read(&client).await?;
    let all: BTreeMap<_, _> =
        SETTINGS.iter().map(|setting| (setting.name, values.get(setting.name))).collect();
    match args.output {
        Output::Json => terminal::line(serde_json::to_string_pretty(&all)?),
        Output::Text => {
            all.iter().for_each(|(name, value)| terminal::line(format!("{name}={value}")))
        }
    }
    values.errors().for_each(|error| terminal::note(format!("  ! ignored: {error:#}")));
    Ok(())
}

async fn set(client: &Client, kubeconfig: &Path, values: &Values) -> Result<()> {
    let Some(address) = values.virtual_address() else { return values.write(client).await };
    if stored::read(client).await?.virtual_address() != Some(address) {
        let urls = join_string::create::api_servers(client).await?;
        let ip = |url: &String| url.parse::<Endpoint>().ok()?.host.parse::<IpAddr>().ok();
        check::ensure_free_in(client, address, &Vec::from_iter(urls.iter().filter_map(ip))).await?;
    }
    values.write(client).await?;
    check::until_served(kubeconfig, address).await
}
