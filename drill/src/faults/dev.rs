//! A dev cluster as a target.
//!
//! Each request is a JSON line on a connection of its own to `trireme dev`. A fault has two responses, at its start
//! and at its end. It also ends with its connection, and so with the drill.

use async_trait::async_trait;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Instant, SystemTime};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

use crate::target::{Fault, Target, TargetError, Topology};

/// Name of the socket in the data directory.
pub const SOCKET: &str = "drill.sock";
const MAX_MESSAGE_BYTES: u64 = 1 << 20;

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Request {
    Topology,
    Inject(Fault),
}

/// Either end of a connection.
pub struct Connection(BufReader<UnixStream>);

impl Connection {
    pub fn new(stream: UnixStream) -> Self {
        Self(BufReader::new(stream))
    }

    pub async fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        self.0.write_all((serde_json::to_string(message)? + "\n").as_bytes()).await
    }

    pub async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let mut line = String::new();
        match (&mut self.0).take(MAX_MESSAGE_BYTES).read_line(&mut line).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(serde_json::from_str(&line)?),
        }
    }

    async fn response<T: DeserializeOwned>(&mut self) -> Result<T, TargetError> {
        self.receive::<Result<T, TargetError>>().await.map_err(broken)?
    }
}

fn broken(error: io::Error) -> TargetError {
    TargetError::Failed(format!("no response from `trireme dev`: {error}"))
}

/// The running dev cluster of a data directory.
pub struct DevCluster {
    dir: PathBuf,
    reservation: Mutex<Option<File>>,
    fault: Mutex<Option<Connection>>,
}

impl DevCluster {
    pub fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), reservation: Mutex::default(), fault: Mutex::default() }
    }

    async fn send(&self, request: &Request) -> Result<Connection, TargetError> {
        let dir = self.dir.display();
        let stream = UnixStream::connect(self.dir.join(SOCKET)).await.map_err(|error| {
            TargetError::Refused(match error.kind() {
                io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused => format!(
                    "no cluster of this version is running in {dir}; start it with: trireme dev --data-dir {dir}"
                ),
                _ => format!("connecting to {dir}/{SOCKET}: {error}"),
            })
        })?;
        let mut connection = Connection::new(stream);
        connection.send(request).await.map_err(broken)?;
        Ok(connection)
    }
}

#[async_trait]
impl Target for DevCluster {
    async fn topology(&self) -> Result<Topology, TargetError> {
        self.send(&Request::Topology).await?.response().await
    }

    async fn acquire(&self) -> Result<(), TargetError> {
        let path = self.dir.join("drill.lock");
        let failed = |error| TargetError::Refused(format!("locking {}: {error}", path.display()));
        let file = File::create(&path).map_err(failed)?;
        file.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => {
                TargetError::Refused("another drill is running on this cluster".to_owned())
            }
            TryLockError::Error(error) => failed(error),
        })?;
        *self.reservation.lock() = Some(file);
        Ok(())
    }

    async fn inject(&self, fault: &Fault) -> Result<Instant, TargetError> {
        let mut connection = self.send(&Request::Inject(fault.clone())).await?;
        let began: SystemTime = connection.response().await?;
        *self.fault.lock() = Some(connection);
        Ok(Instant::now() - began.elapsed().unwrap_or_default())
    }

    async fn heal(&self) -> Result<(), TargetError> {
        let Some(mut connection) = self.fault.lock().take() else { return Ok(()) };
        connection.0.shutdown().await.map_err(broken)?;
        connection.response().await
    }

    async fn release(&self) {
        *self.fault.lock() = None;
        *self.reservation.lock() = None;
    }
}
