//! Finds plugins that register with the node agent through sockets in a directory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use crate::driver::{Error, connect};
use crate::pb::registration::registration_client::RegistrationClient;
use crate::pb::registration::{InfoRequest, PluginInfo, RegistrationStatus};

/// Plugin type of drivers.
const CSI_PLUGIN: &str = "CSIPlugin";
const DRA_PLUGIN: &str = "DRAPlugin";
/// Supported major version of CSI.
const MAJOR_VERSION: &str = "1.";
/// Timeout of a registrar's answer. Other plugins wait meanwhile.
const INQUIRY_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between scans of the directory.
pub const SCAN_INTERVAL: Duration = Duration::from_secs(1);

/// A driver that requests its registration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plugin {
    pub name: String,
    /// Socket of its node service.
    pub socket: PathBuf,
    /// Socket of its registrar.
    registrar: PathBuf,
}

/// Change of the CSI drivers in the directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    Added(Plugin),
    /// Name of a driver whose registrar is gone.
    Removed(String),
}

/// Change of a plugin of any type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    Csi(Change),
    /// A new device plugin, whose name is its resource. Its removal is not reported.
    DevicePlugin(Plugin),
    /// A driver of dynamic resources, with its gRPC services.
    DraPlugin(Plugin, Vec<String>),
    /// An instance of such a driver is gone; there are two during a rolling update.
    DraPluginRemoved(Plugin),
}

/// Sockets of a directory that were seen, with the changes that their removal means.
#[derive(Debug, Default)]
pub struct Directory {
    path: PathBuf,
    known: BTreeMap<PathBuf, (SystemTime, Option<Event>)>,
}

impl Directory {
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), known: BTreeMap::new() }
    }

    /// [`Self::scan_all`] for CSI drivers only.
    pub async fn scan(&mut self) -> Vec<Change> {
        let of_csi = |event| if let Event::Csi(change) = event { Some(change) } else { None };
        self.scan_all().await.into_iter().filter_map(of_csi).collect()
    }

    /// Finds sockets that were added, replaced or removed.
    pub async fn scan_all(&mut self) -> Vec<Event> {
        let found = sockets(&self.path);
        let mut changes = Vec::new();
        self.known.retain(|socket, (made, removal)| {
            let stays = found.get(socket) == Some(made);
            changes.extend(removal.take_if(|_| !stays));
            stays
        });
        for (socket, made) in found {
            if self.known.contains_key(&socket) {
                continue;
            }
            match tokio::time::timeout(INQUIRY_TIMEOUT, inquire(&socket)).await {
                Ok(Ok(change)) => {
                    let removal = match &change {
                        Some(Event::Csi(Change::Added(driver))) => {
                            Some(Event::Csi(Change::Removed(driver.name.clone())))
                        }
                        Some(Event::DraPlugin(plugin, _)) => {
                            Some(Event::DraPluginRemoved(plugin.clone()))
                        }
                        _ => None,
                    };
                    self.known.insert(socket, (made, removal));
                    changes.extend(change);
                }
                // Its server may not listen yet: the next scan retries.
                Ok(Err(error)) => tracing::debug!(%error, "plugin does not answer yet"),
                Err(_) => tracing::warn!(socket = %socket.display(), "plugin does not answer"),
            }
        }
        changes
    }

    /// Reports a plugin again at the next scan, after its registration has failed.
    pub fn forget(&mut self, plugin: &Plugin) {
        self.known.remove(&plugin.registrar);
    }
}

impl Plugin {
    /// Sends the result of the registration to the registrar, which exits after a failure.
    pub async fn notify(&self, result: Result<(), String>) -> Result<(), Error> {
        let mut client = RegistrationClient::new(connect(&self.registrar).await?);
        let status = RegistrationStatus {
            plugin_registered: result.is_ok(),
            error: result.err().unwrap_or_default(),
        };
        client.notify_registration_status(status).await?;
        Ok(())
    }
}

/// Sockets in a directory and the directories below it, with their modification times.
fn sockets(dir: &Path) -> BTreeMap<PathBuf, SystemTime> {
    use std::os::unix::fs::FileTypeExt;
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        let Ok(meta) = entry.metadata() else { continue };
        if meta.is_dir() {
            found.extend(sockets(&entry.path()));
        } else if meta.file_type().is_socket() {
            found.insert(entry.path(), meta.modified().unwrap_or(SystemTime::UNIX_EPOCH));
        }
    }
    found
}

/// Asks a registrar for its plugin; `None` for plugins of an unknown type or version.
async fn inquire(registrar: &Path) -> Result<Option<Event>, Error> {
    let mut client = RegistrationClient::new(connect(registrar).await?);
    let info = client.get_info(InfoRequest {}).await?.into_inner();
    let PluginInfo { r#type, name, endpoint, supported_versions } = info;
    let is_for_devices =
        r#type == "DevicePlugin" && supported_versions.iter().any(|one| one == "v1beta1");
    if r#type != CSI_PLUGIN && r#type != DRA_PLUGIN && !is_for_devices {
        tracing::warn!(plugin = name, kind = r#type, "plugins of this type are not supported");
        return Ok(None);
    }
    let socket = if endpoint.is_empty() { registrar.to_owned() } else { PathBuf::from(endpoint) };
    let plugin = Plugin { name, socket, registrar: registrar.to_owned() };
    if r#type == DRA_PLUGIN {
        return Ok(Some(Event::DraPlugin(plugin, supported_versions)));
    }
    if is_for_devices {
        return Ok(Some(Event::DevicePlugin(plugin)));
    }
    if !supported_versions
        .iter()
        .any(|version| version.trim_start_matches('v').starts_with(MAJOR_VERSION))
    {
        let why = format!(
            "none of the versions {supported_versions:?} is supported, need {MAJOR_VERSION}x"
        );
        plugin.notify(Err(why)).await?;
        return Ok(None);
    }
    Ok(Some(Event::Csi(Change::Added(plugin))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pb::registration::RegistrationStatusResponse;
    use crate::pb::registration::registration_server::{Registration, RegistrationServer};
    use hyper::server::conn::http2;
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use hyper_util::service::TowerToHyperService;
    use tokio::net::UnixListener;
    use tonic::{Request, Response, Status};

    struct Registrar;

    #[tonic::async_trait]
    impl Registration for Registrar {
        async fn get_info(&self, _: Request<InfoRequest>) -> Result<Response<PluginInfo>, Status> {
            Ok(Response::new(PluginInfo {
                r#type: CSI_PLUGIN.to_owned(),
                name: "disk.example.com".to_owned(),
                endpoint: "/csi/csi.sock".to_owned(),
                supported_versions: vec!["1.0.0".to_owned()],
            }))
        }

        async fn notify_registration_status(
            &self,
            _: Request<RegistrationStatus>,
        ) -> Result<Response<RegistrationStatusResponse>, Status> {
            Ok(Response::new(RegistrationStatusResponse {}))
        }
    }

    #[tokio::test]
    async fn drivers_come_and_go_with_their_sockets() {
        let dir = tempfile::tempdir().expect("a directory");
        let socket = dir.path().join("disk.example.com-reg.sock");
        let listener = UnixListener::bind(&socket).expect("a socket");
        let server = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let service = TowerToHyperService::new(RegistrationServer::new(Registrar));
                let connection = http2::Builder::new(TokioExecutor::new());
                let served = connection.serve_connection(TokioIo::new(stream), service);
                tokio::spawn(served);
            }
        });
        let mut directory = Directory::new(dir.path());
        let changes = directory.scan().await;
        let [Change::Added(plugin)] = &changes[..] else { panic!("{changes:?}") };
        assert_eq!(plugin.socket, Path::new("/csi/csi.sock"));
        plugin.notify(Ok(())).await.expect("notified");
        assert_eq!(directory.scan().await, []);
        std::fs::remove_file(&socket).expect("removed");
        assert_eq!(directory.scan().await, [Change::Removed("disk.example.com".to_owned())]);
        server.abort();
    }
}
