//! `trireme snapshot`: snapshots in etcd's file format, to back up the store and to migrate data from and to etcd.
//! Flags and output are those of etcdctl and etcdutl.

use anyhow::{Context, Result, bail};
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{AuthenticateRequest, SnapshotRequest};
use std::path::PathBuf;
use std::time::Duration;
use store::snapshot::Contents;
use tokio::io::AsyncWriteExt;
use tonic::metadata::MetadataValue;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use url::Url;

use crate::machine::{files, restored_store};
use crate::store::{initial_cluster, listen_url::url_text};
use crate::{target_cluster, terminal};

/// Length of the checksum at the end of a snapshot, and the page size that the rest is a multiple of.
const CHECKSUM_LENGTH: u64 = 32;
const PAGE_SIZE: u64 = 512;
/// Endpoint of `save` outside a cluster's machines; etcdctl's default.
const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";

/// Save, inspect and restore snapshots of the store or of etcd.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

/// Snapshot subcommands.
#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Save a snapshot of a running member to a file.
    Save(Box<Save>),
    /// Show revision, size and hash of a snapshot file.
    Status(Status),
    /// Restore a snapshot file to the data directory of a new member.
    Restore(Box<Restore>),
}

/// Flags of `save`; names are etcdctl's.
#[derive(Debug, clap::Args)]
struct Save {
    /// Path of the snapshot file.
    filename: PathBuf,
    /// Client URLs of members, of which the first that responds is used [default: this master, or 127.0.0.1:2379].
    #[arg(long, env = "ETCDCTL_ENDPOINTS", value_delimiter = ',')]
    endpoints: Vec<String>,
    /// Data directory of a dev cluster whose store is saved.
    #[arg(long, env = "TRIREME_DATA_DIR", value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Certificate authority of the member.
    #[arg(long, env = "ETCDCTL_CACERT")]
    cacert: Option<PathBuf>,
    /// Client certificate.
    #[arg(long, env = "ETCDCTL_CERT", requires = "key")]
    cert: Option<PathBuf>,
    /// Private key of the client certificate.
    #[arg(long, env = "ETCDCTL_KEY", requires = "cert")]
    key: Option<PathBuf>,
    /// User name and password, if authentication is enabled.
    #[arg(long, env = "ETCDCTL_USER", value_name = "NAME[:PASSWORD]")]
    user: Option<String>,
    /// Password, if --user contains only the name.
    #[arg(long, env = "ETCDCTL_PASSWORD", requires = "user")]
    password: Option<String>,
    /// Dial timeout in seconds.
    #[arg(long, env = "ETCDCTL_DIAL_TIMEOUT", default_value_t = 2)]
    dial_timeout: u64,
}

/// Flags of `status`; names are etcdutl's.
#[derive(Debug, clap::Args)]
struct Status {
    /// Path of the snapshot file.
    filename: PathBuf,
    /// Output format.
    #[arg(long, short = 'w', default_value = "simple")]
    write_out: Output,
}

/// Output formats.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Output {
    Simple,
    Table,
    Json,
    Fields,
}

/// Flags of `restore`; names are etcdutl's.
///
/// On a master whose services are stopped, and without --data-dir and --name, the snapshot replaces this master's
/// store. The cluster then has one master, and others join again.
#[derive(Debug, clap::Args)]
struct Restore {
    /// Path of the snapshot file.
    filename: PathBuf,
    /// Data directory to create; must be empty or not exist [default: NAME.etcd; on a master, its own].
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// Name of the member [default: default].
    #[arg(long)]
    name: Option<String>,
    /// Members of the new cluster: name=peer-url,name=peer-url,…
    #[arg(long, default_value = "default=http://localhost:2380")]
    initial_cluster: String,
    /// Token of the new cluster, which keeps members of other clusters out.
    #[arg(long, default_value = "etcd-cluster")]
    initial_cluster_token: String,
    /// Peer URLs that this member advertises to the others.
    #[arg(long, value_delimiter = ',', default_value = "http://localhost:2380")]
    initial_advertise_peer_urls: Vec<Url>,
    /// Skip the integrity check, for files without a checksum such as one copied from an etcd data directory.
    #[arg(long)]
    skip_hash_check: bool,
    /// Amount by which to raise the revision, so that it never decreases for clients of the old cluster.
    #[arg(long, default_value_t = 0)]
    bump_revision: u64,
    /// Mark all revisions up to the raised one as compacted, which ends watches from before. Needs --bump-revision.
    #[arg(long)]
    mark_compacted: bool,
}

/// Runs the subcommand.
pub(crate) async fn run(args: Args) -> Result<()> {
    match args.command {
        Command::Save(save) => run_save(*save).await,
        Command::Status(status) => {
            let file = status.filename;
            let read = tokio::task::spawn_blocking(move || store::snapshot::contents(&file));
            show(&read.await??, status.write_out)
        }
        Command::Restore(restore) => run_restore(*restore).await,
    }
}

async fn run_restore(args: Restore) -> Result<()> {
    if args.data_dir.is_none() && args.name.is_none() && files::config("server.yaml").exists() {
        return restored_store::replace(args.filename, args.skip_hash_check).await;
    }
    let name = args.name.unwrap_or_else(|| "default".to_owned());
    let data_dir = args.data_dir.unwrap_or_else(|| PathBuf::from(format!("{name}.etcd")));
    let shown = data_dir.display().to_string();
    let restore = store::snapshot::Restore {
        file: args.filename,
        data_dir,
        name,
        peer_urls: args.initial_advertise_peer_urls.iter().map(url_text).collect(),
        initial: initial_cluster::parse(&args.initial_cluster)?,
        token: args.initial_cluster_token,
        skip_hash_check: args.skip_hash_check,
        bump_revision: args.bump_revision,
        mark_compacted: args.mark_compacted,
    };
    store::snapshot::restore(restore).await?;
    terminal::note(format!("restored snapshot into {shown}"));
    Ok(())
}

async fn run_save(mut args: Save) -> Result<()> {
    if args.endpoints.is_empty() {
        args.select_cluster().await?;
    }
    // The rename below would replace a device such as /dev/stdout.
    if args.filename.exists() && !args.filename.is_file() {
        bail!("could not write {}: not a regular file", args.filename.display());
    }
    let dir = stdx::file::parent(&args.filename);
    let part = tempfile::Builder::new()
        .prefix(args.filename.file_name().unwrap_or_default())
        .suffix(".part")
        .tempfile_in(dir)
        .with_context(|| format!("could not write to {}", dir.display()))?;
    let version = fetch(&args, part.reopen()?.into()).await?;
    let path = part.path().to_owned();
    let verified = tokio::task::spawn_blocking(move || store::snapshot::verify_checksum(&path));
    verified.await?.context("the snapshot arrived damaged and was not saved")?;
    part.persist(&args.filename)
        .with_context(|| format!("could not write {}", args.filename.display()))?;
    // A directory may allow writing without reading.
    if let Ok(dir) = tokio::fs::File::open(dir).await {
        dir.sync_all().await.context("writing the snapshot")?;
    }
    terminal::line(format!("Snapshot saved at {}", args.filename.display()));
    if !version.is_empty() {
        terminal::line(format!("Server version {version}"));
    }
    Ok(())
}

/// Streams a snapshot to a file; returns the member's storage version.
async fn fetch(args: &Save, mut file: tokio::fs::File) -> Result<String> {
    let channel = connect(args).await?;
    let mut request = tonic::Request::new(SnapshotRequest {});
    if let Some(token) = token(args, channel.clone()).await? {
        request.metadata_mut().insert("token", MetadataValue::try_from(token)?);
    }
    let mut client = MaintenanceClient::new(channel);
    let mut stream = client.snapshot(request).await.map_err(refused)?.into_inner();
    let mut size = 0;
    let mut version = String::new();
    while let Some(message) = stream.message().await.map_err(refused)? {
        file.write_all(&message.blob).await.context("writing the snapshot")?;
        size += message.blob.len() as u64;
        version = message.version;
    }
    if size % PAGE_SIZE != CHECKSUM_LENGTH {
        bail!("sha256 checksum not found [bytes: {size}]");
    }
    file.sync_all().await.context("writing the snapshot")?;
    Ok(version)
}

impl Save {
    /// Sets endpoints and certificates to those of the dev cluster, or of this master.
    async fn select_cluster(&mut self) -> Result<()> {
        if self.data_dir.is_none() && !files::is_member() {
            self.endpoints.push(DEFAULT_ENDPOINT.to_owned());
            return Ok(());
        }
        let target = target_cluster::open(self.data_dir.as_deref()).await?;
        self.endpoints = target.masters.into_iter().map(|master| master.client_url).collect();
        let file = |name: &str| Some(target.store_pki.join(name));
        (self.cacert, self.cert, self.key) =
            (file("ca.crt"), file("client.crt"), file("client.key"));
        Ok(())
    }
}

/// Connects to the first member that responds.
async fn connect(args: &Save) -> Result<Channel> {
    let mut failed = None;
    for endpoint in &args.endpoints {
        match connect_to(args, endpoint).await {
            Ok(channel) => return Ok(channel),
            Err(error) => failed = Some(error),
        }
    }
    Err(failed.context("no endpoint")?)
}

async fn connect_to(args: &Save, endpoint: &str) -> Result<Channel> {
    let secure = args.cacert.is_some() || args.cert.is_some();
    let url = match endpoint.contains("://") {
        true => endpoint.to_owned(),
        false => format!("{}://{endpoint}", if secure { "https" } else { "http" }),
    };
    let read =
        |path: &PathBuf| std::fs::read(path).with_context(|| format!("reading {}", path.display()));
    let mut endpoint = Endpoint::from_shared(url.clone()).with_context(|| url.clone())?;
    if url.starts_with("https://") {
        let mut tls = ClientTlsConfig::new();
        if let Some(ca) = &args.cacert {
            tls = tls.ca_certificate(Certificate::from_pem(read(ca)?));
        }
        if let (Some(cert), Some(key)) = (&args.cert, &args.key) {
            tls = tls.identity(Identity::from_pem(read(cert)?, read(key)?));
        }
        endpoint = crate::machine::store_members::with_tls(endpoint, tls)?;
    }
    let endpoint = endpoint.connect_timeout(Duration::from_secs(args.dial_timeout));
    endpoint.connect().await.with_context(|| format!("connecting to {url}"))
}

/// Authenticates and returns the token; `None` without `--user`.
async fn token(args: &Save, channel: Channel) -> Result<Option<String>> {
    let Some(user) = &args.user else { return Ok(None) };
    let (name, password) = match (&args.password, user.split_once(':')) {
        (Some(password), _) => (user.clone(), password.clone()),
        (None, Some((name, password))) => (name.to_owned(), password.to_owned()),
        (None, None) => bail!("--user {user} needs a password: --password, or NAME:PASSWORD"),
    };
    let request = AuthenticateRequest { name, password };
    let response = AuthClient::new(channel).authenticate(request).await.map_err(refused)?;
    Ok(Some(response.into_inner().token))
}

fn refused(status: tonic::Status) -> anyhow::Error {
    anyhow::anyhow!("{}", status.message())
}

fn show(contents: &Contents, form: Output) -> Result<()> {
    let Contents { hash, revision, total_key, total_size, version } = contents;
    let cells = [
        format!("{hash:x}"),
        revision.to_string(),
        total_key.to_string(),
        size(*total_size),
        version.clone(),
    ];
    match form {
        Output::Simple => terminal::line(cells.join(", ")),
        Output::Table => terminal::line(table(&cells)),
        Output::Json => terminal::line(serde_json::to_string(contents)?),
        Output::Fields => terminal::line(format!(
            "\"Hash\" : {hash}\n\"Revision\" : {revision}\n\"Keys\" : {total_key}\n\
             \"Size\" : {total_size}\n\"Version\" : {version}"
        )),
    }
    Ok(())
}

/// Formats one row with headings, in etcdutl's table style.
fn table(cells: &[String; 5]) -> String {
    let heads = ["HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", "VERSION"];
    let widths: Vec<usize> =
        heads.iter().zip(cells).map(|(head, cell)| head.len().max(cell.len())).collect();
    let rule = |left: &str, middle: &str, right: &str| {
        let parts: Vec<String> = widths.iter().map(|width| "─".repeat(width + 2)).collect();
        format!("{left}{}{right}", parts.join(middle))
    };
    let head: Vec<String> =
        heads.iter().zip(&widths).map(|(head, width)| format!(" {head:^width$} ")).collect();
    let row: Vec<String> =
        cells.iter().zip(&widths).map(|(cell, width)| format!(" {cell:>width$} ")).collect();
    [
        rule("┌", "┬", "┐"),
        format!("│{}│", head.join("│")),
        rule("├", "┼", "┤"),
        format!("│{}│", row.join("│")),
        rule("└", "┴", "┘"),
    ]
    .join("\n")
}

/// Formats a size in decimal units, like etcdutl.
fn size(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["B", "kB", "MB", "GB", "TB", "PB"];
    if bytes < 10 {
        return format!("{bytes} B");
    }
    let mut unit = 0;
    let mut divisor = 1u64;
    while bytes / divisor >= 1000 && unit + 1 < UNITS.len() {
        divisor *= 1000;
        unit += 1;
    }
    let tenths = (u128::from(bytes) * 10 + u128::from(divisor) / 2) / u128::from(divisor);
    let (whole, rest) = (tenths / 10, tenths % 10);
    // Round half to even, like Go.
    let is_up = rest > 5 || (rest == 5 && whole % 2 == 1);
    match tenths < 100 {
        true => format!("{whole}.{rest} {}", UNITS[unit]),
        false => format!("{} {}", whole + u128::from(is_up), UNITS[unit]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_read_as_etcdutl_writes_them() {
        for (bytes, text) in
            [(9, "9 B"), (20_480, "20 kB"), (2_100_000, "2.1 MB"), (16_801_792, "17 MB")]
        {
            assert_eq!(size(bytes), text);
        }
    }

    #[test]
    fn a_table_has_etcdutls_frame() {
        let cells = ["a15bfc19", "11", "5", "20 kB", "3.7.0"].map(str::to_owned);
        let lines: Vec<_> = table(&cells).lines().map(str::to_owned).collect();
        assert_eq!(lines[1], "│   HASH   │ REVISION │ TOTAL KEYS │ TOTAL SIZE │ VERSION │");
        assert_eq!(lines[3], "│ a15bfc19 │       11 │          5 │      20 kB │   3.7.0 │");
    }
}
