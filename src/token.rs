//! `trireme token`: bootstrap tokens; compatible with `kubeadm token`.
//!
//! [`api::bootstrap_token`] defines tokens and their Secrets; this module creates, lists and deletes them.

use anyhow::{Context, Result, bail};
use api::bootstrap_token::{NAME_PREFIX, NAMESPACE, Record, SECRET_TYPE, Token, is_id};
use client::Client;
use http::Method;
use jiff::Timestamp;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::Duration;

use crate::bootstrap_token::{NODE_GROUP, SECRETS, create, generate, record};
use crate::machine::files;
use crate::machine::join_string::create::{self as join_string, Masters};
use crate::store::duration;
use crate::terminal::{self, Output};

/// Create, list and delete bootstrap tokens.
///
/// Machines authenticate with a bootstrap token while they join the cluster.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Kubeconfig of an administrator [default: admin.conf on a master].
    #[arg(long, env = "KUBECONFIG", value_name = "FILE", global = true)]
    kubeconfig: Option<PathBuf>,
    /// Output format: text or json.
    #[arg(long, short, default_value = "text", global = true)]
    output: Output,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Create a token and print it.
    Create(Create),
    /// List all tokens.
    List,
    /// Delete tokens.
    #[command(alias = "delete")]
    Revoke {
        /// Tokens or token IDs.
        #[arg(required = true, value_name = "TOKEN")]
        tokens: Vec<String>,
    },
}

/// Flags of `token create`; names and defaults are kubeadm's.
#[derive(Debug, clap::Args)]
struct Create {
    /// Token, such as abcdef.0123456789abcdef [default: random].
    token: Option<Token>,
    /// Time to live, such as 2h; 0 never expires.
    #[arg(long, default_value = "24h", value_name = "DURATION", value_parser = duration::parse)]
    ttl: Duration,
    /// Human-readable description.
    #[arg(long, default_value = "")]
    description: String,
    /// Groups that the token authenticates as.
    #[arg(long, value_delimiter = ',', default_value = NODE_GROUP, value_name = "LIST")]
    groups: Vec<String>,
    /// Usages: signing, authentication.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "signing,authentication",
        value_name = "LIST"
    )]
    usages: Vec<String>,
    /// Print the command that joins another machine as a node.
    #[arg(long, conflicts_with_all = ["token", "usages"])]
    print_join_command: bool,
    /// Print the command that joins another machine as a master.
    #[arg(long, conflicts_with_all = ["token", "usages", "print_join_command"])]
    print_master_join_command: bool,
    /// Directory of the certificate authorities for new masters.
    #[arg(long, default_value = "/var/lib/trireme/pki", value_name = "DIR")]
    cert_dir: PathBuf,
}

/// Runs the action.
pub(crate) async fn run(args: Args) -> Result<()> {
    let kubeconfig = &files::admin_kubeconfig(args.kubeconfig)?;
    let client = Client::from_kubeconfig(kubeconfig)
        .with_context(|| format!("kubeconfig {}", kubeconfig.display()))?;
    match args.action {
        Action::Create(flags) if flags.print_join_command || flags.print_master_join_command => {
            let urls = join_string::api_servers(&client).await?;
            let ca_pem = client::kubeconfig::load(kubeconfig)?.tls.ca_pem()?;
            let masters = Masters { urls, ca_pem };
            let pki = flags.print_master_join_command.then_some(&*flags.cert_dir);
            let string = join_string::create(&client, &masters, pki, flags.ttl).await?;
            let command = format!("trireme join {string}");
            match args.output {
                Output::Text => terminal::line(command),
                Output::Json => terminal::line(format!("{:#}", json!({"command": command}))),
            }
        }
        Action::Create(flags) => {
            let token = flags.token.unwrap_or_else(generate);
            let record = Record {
                description: flags.description,
                usages: flags.usages,
                ..record(token, flags.ttl, &flags.groups)
            };
            create(&client, &record).await?;
            match args.output {
                Output::Text => terminal::line(&record.token),
                Output::Json => terminal::line(format!("{:#}", to_json(&record))),
            }
        }
        Action::List => {
            let all = list(&client).await?;
            match args.output {
                Output::Text => table(&all),
                Output::Json => {
                    let all: Vec<Value> = all.iter().map(to_json).collect();
                    terminal::line(format!("{:#}", Value::Array(all)));
                }
            }
        }
        Action::Revoke { tokens } => {
            for token in &tokens {
                let id = token.split_once('.').map_or(token.as_str(), |(id, _)| id);
                revoke(&client, id).await?;
                if args.output == Output::Text {
                    terminal::line(format!("bootstrap token {id:?} deleted"));
                }
            }
        }
    }
    Ok(())
}

/// Lists all tokens, sorted by ID.
pub(crate) async fn list(client: &Client) -> Result<Vec<Record>> {
    let selector = format!("fieldSelector=type%3D{}", SECRET_TYPE.replace('/', "%2F"));
    let path = format!("{SECRETS}?{selector}");
    let secrets = client.request(Method::GET, &path, None).await.context("listing tokens")?;
    let secrets = secrets["items"].as_array().cloned().unwrap_or_default();
    let mut all: Vec<Record> =
        secrets.iter().filter_map(|secret| Record::from_secret(secret).ok()).collect();
    all.sort_by(|one, other| one.token.id.cmp(&other.token.id));
    Ok(all)
}

/// Deletes a token by its ID.
pub(crate) async fn revoke(client: &Client, id: &str) -> Result<()> {
    if !is_id(id) {
        bail!("{id:?} is neither a token nor a token ID (six lower-case letters and digits)");
    }
    let path = format!("{SECRETS}/{NAME_PREFIX}{id}");
    match client.request(Method::DELETE, &path, None).await {
        Err(error) if error.is_not_found() => {
            bail!("token {id:?} not found in namespace {NAMESPACE}")
        }
        removed => removed.map(drop).context("deleting the token"),
    }
}

/// JSON representation of a token, as printed by kubeadm.
fn to_json(record: &Record) -> Value {
    let mut shown = json!({"token": record.token.to_string(), "usages": record.usages,
        "groups": record.extra_groups});
    if !record.description.is_empty() {
        shown["description"] = record.description.as_str().into();
    }
    if let Some(at) = record.expiration {
        shown["ttl"] = remaining(at).into();
        shown["expires"] = expires(at).into();
    }
    shown
}

fn expires(at: Timestamp) -> String {
    api::meta::rfc3339(at)
}

/// Remaining time in hours, minutes or seconds.
fn remaining(at: Timestamp) -> String {
    match at.duration_since(Timestamp::now()).as_secs() {
        ..=0 => "<invalid>".to_owned(),
        seconds @ 1..120 => format!("{seconds}s"),
        seconds @ 120..7200 => format!("{}m", seconds / 60),
        seconds => format!("{}h", seconds / 3600),
    }
}

fn table(all: &[Record]) {
    terminal::line(format!(
        "{:<25} {:<11} {:<22} {:<24} {:<28} {}",
        "TOKEN", "TTL", "EXPIRES", "USAGES", "DESCRIPTION", "EXTRA GROUPS"
    ));
    for record in all {
        let or_none = |text: String| if text.is_empty() { "<none>".to_owned() } else { text };
        terminal::line(format!(
            "{:<25} {:<11} {:<22} {:<24} {:<28} {}",
            record.token.to_string(),
            record.expiration.map_or("<forever>".to_owned(), remaining),
            record.expiration.map_or("<never>".to_owned(), expires),
            or_none(record.usages.join(",")),
            or_none(record.description.clone()),
            or_none(record.extra_groups.join(",")),
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::SignedDuration;

    #[test]
    fn a_random_token_is_one() {
        let token = generate();
        assert_eq!(token.to_string().parse(), Ok(token.clone()));
        assert_ne!(generate(), token);
    }

    #[test]
    fn a_token_lives_as_long_as_asked() {
        let groups = [NODE_GROUP.to_owned()];
        let hour = record(generate(), Duration::from_secs(3600), &groups);
        assert!(!hour.is_expired(Timestamp::now()));
        assert!(hour.is_expired(Timestamp::now() + SignedDuration::from_hours(1)));
        assert!(hour.to_secret().is_ok());
        assert_eq!(record(generate(), Duration::ZERO, &groups).expiration, None);
    }
}
