//! Recovery of a cluster that has lost its quorum: from the data of a stopped member, or from a snapshot.
//!
//! Either way the result is a new cluster of one member, which ends the members of its predecessors when they return.
//!
//! # Revisions
//!
//! Clients may have seen revisions that the recovered data lacks. So the new cluster begins at a higher one, and
//! everything before counts as compacted: watchers list again. A fixed increase, as with `etcdutl --bump-revision`, would
//! repeat revisions when one snapshot is restored twice. The first revision is therefore the time in microseconds since
//! 1970. No cluster outruns that, and it stays below 2^53, which JavaScript and jq can count, until the year 2255.

use std::{
    fs, io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use futures::future::BoxFuture;
use stdx::Shutdown;

pub use crate::replacement::{MEMBER_DIRS, Replacement, undo_interrupted};
use crate::{
    Config, Error, Member,
    auth::Tokens,
    export::export,
    member,
    snapshot::{self, Restore, blocking},
};

/// Revisions to skip if the clock is behind the newest known revision.
const SKIPPED_REVISIONS: i64 = 1_000_000_000;

/// Everything that a stopped member has.
#[derive(Debug)]
pub struct Salvaged {
    /// Snapshot in the work directory of the replacement.
    pub snapshot: PathBuf,
    pub revision: i64,
    /// The newest members that it knew.
    pub members: Vec<Member>,
}

/// Options of a recovered cluster.
#[derive(Debug)]
pub struct Successor {
    pub snapshot: PathBuf,
    pub skip_hash_check: bool,
    /// Name of its only member.
    pub name: String,
    pub peer_url: String,
    /// Ids of the clusters that it replaces, besides those that the data directory knows.
    pub predecessors: Vec<u64>,
    /// Highest revision known to have been used.
    pub known_revision: i64,
}

/// Applies the whole log of a stopped member to a copy of its state. Its last entries may have been acknowledged,
/// although it never learned that they are committed.
pub fn salvage(replacement: &Replacement) -> BoxFuture<'_, Result<Salvaged, Error>> {
    Box::pin(async move {
        let (from, copy) = (replacement.data_dir().to_owned(), replacement.work_dir().join("copy"));
        let mut config = offline(&copy);
        let copying = move || {
            MEMBER_DIRS.iter().try_for_each(|name| copy_dir(&from.join(name), &copy.join(name)))
        };
        blocking(move || {
            copying().map_err(|error| Error::Start(format!("copying the store: {error}")))
        })
        .await?;
        let machine =
            member::open(&config, Tokens::new(&config.auth_token, config.auth_token_ttl)?).await?;
        let members = consensus::prepare_forced_start(&config.consensus(), &machine).await?;
        drop(machine);
        config.force_new_cluster = true;
        let member = member::start_on(Isolated, config, Shutdown::new()).await?;
        let snapshot = replacement.work_dir().join("salvaged.db");
        let exported = async {
            let mut leading = member.leading();
            tokio::select! {
                true = async { leading.wait_for(|leads| *leads).await.is_ok() } => {}
                closed = member.closed() => return Err(closed.err().unwrap_or(Error::Stopped)),
            }
            let (revision, member, path) =
                (member.barrier().await?, member.clone(), snapshot.clone());
            let failed = |error: io::Error| Error::Start(error.to_string());
            blocking(move || {
                export(&member, &path, &mut |_| Ok(())).map(|()| revision).map_err(failed)
            })
            .await
        };
        let revision = exported.await;
        member.consensus().kill().await;
        Ok(Salvaged { snapshot, revision: revision?, members })
    })
}

/// Builds the new member of a replacement.
pub fn build(
    replacement: &Replacement,
    mut successor: Successor,
) -> BoxFuture<'_, Result<(), Error>> {
    Box::pin(async move {
        if replacement.data_dir().join("raft").exists() {
            match consensus::read_lineage(&offline(replacement.data_dir()).consensus()).await {
                Ok(lineage) => successor.predecessors.extend(lineage),
                Err(error) => tracing::warn!(
                    error = stdx::chain(&error),
                    "cluster id of the previous store unknown"
                ),
            }
        }
        let file = successor.snapshot.clone();
        let saved = blocking(move || snapshot::contents(&file)).await?.revision;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
        let (now, known) = (i64::try_from(now).unwrap_or(0), saved.max(successor.known_revision));
        let first = if now > known { now } else { known.saturating_add(SKIPPED_REVISIONS) };
        let restore = Restore {
            file: successor.snapshot,
            data_dir: replacement.new_dir(),
            name: successor.name.clone(),
            peer_urls: vec![successor.peer_url.clone()],
            initial: vec![(successor.name, vec![successor.peer_url])],
            token: format!("recovered-{:x}", stdx::simulated::random()),
            skip_hash_check: successor.skip_hash_check,
            bump_revision: 1,
            mark_compacted: true,
        };
        snapshot::make(restore, &successor.predecessors, Some(first)).await
    })
}

/// Configuration of a member that reaches no other.
fn offline(data_dir: &Path) -> Config {
    let mut config =
        Config::new("offline", data_dir.to_owned(), SocketAddr::from(([127, 0, 0, 1], 0)));
    config.environment.network = Some(Arc::new(Isolated));
    config
}

/// Network without peers.
#[derive(Debug)]
struct Isolated;

impl consensus::Network for Isolated {
    fn connect(&self, _: &str, _: u16) -> BoxFuture<'static, io::Result<Box<dyn consensus::Io>>> {
        Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) })
    }
}

impl stdx::serve::Accept for Isolated {
    type Stream = tokio::net::TcpStream;

    async fn next(&self) -> io::Result<(Self::Stream, Option<SocketAddr>)> {
        std::future::pending().await
    }
}

/// Copies a directory. The tables of RocksDB never change, and are linked.
fn copy_dir(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        let (from, to) = (from.join(&name), to.join(&name));
        if from.is_dir() {
            copy_dir(&from, &to)?;
        } else if from.extension().is_none_or(|end| end != "sst")
            || fs::hard_link(&from, &to).is_err()
        {
            fs::copy(&from, &to)?;
        }
    }
    Ok(())
}
