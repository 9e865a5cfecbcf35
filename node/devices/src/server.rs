//! The node's sockets, and the connections to registered plugins.

use crate::authority;
use crate::manager::{Manager, Pods};
use crate::pb::v1::pod_resources_lister_server::PodResourcesListerServer;
use crate::pb::v1beta1::registration_server::{Registration, RegistrationServer};
use crate::pb::v1beta1::{Empty, RegisterRequest};
use crate::plugin::Plugin;
use crate::state::Endpoint;
use hyper::{body::Incoming, server::conn::http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt};
use std::path::{Component, Path, PathBuf};
use std::{collections::HashMap, convert::Infallible, fs, io, sync::Arc, time::Duration};
use stdx::{FailureLog, Shutdown};
use tokio::net::UnixListener;
use tonic::{Request, Response, Status};

const VERSION: &str = "v1beta1";
const PLUGINS_DIR: &str = "device-plugins";
/// Some plugins register before they listen.
const CONNECT_ATTEMPTS: u32 = 20;
const CONNECT_DELAY: Duration = Duration::from_millis(500);
const RETRY_DELAY: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub struct Server {
    pub manager: Arc<Manager>,
    kubelet_dir: PathBuf,
    is_resource_name: fn(&str) -> bool,
    /// Ends of the connections to plugins, by resource and socket.
    connections: Arc<Mutex<HashMap<(String, PathBuf), Shutdown>>>,
    shutdown: Shutdown,
}

impl Server {
    pub fn new(
        manager: Manager,
        kubelet_dir: PathBuf,
        is_resource_name: fn(&str) -> bool,
        shutdown: Shutdown,
    ) -> Self {
        let (manager, connections) = (Arc::new(manager), Arc::default());
        Self { manager, kubelet_dir, is_resource_name, connections, shutdown }
    }

    /// Serves both sockets until the future is dropped.
    pub async fn run(&self, pods: Arc<dyn Pods>) {
        self.manager.pods.get_or_init(|| pods);
        let registration = async {
            let listener = listen(&self.kubelet_dir.join(PLUGINS_DIR)).await;
            serve(listener, RegistrationServer::new(self.clone())).await;
        };
        let pod_resources = async {
            let listener = listen(&self.kubelet_dir.join("pod-resources")).await;
            serve(listener, PodResourcesListerServer::from_arc(self.manager.clone())).await;
        };
        tokio::join!(registration, pod_resources);
    }

    /// Follows the plugin at a socket until it stops.
    pub fn add(&self, resource: String, socket: PathBuf) -> Result<(), String> {
        if !(self.is_resource_name)(&resource) {
            return Err(format!("the ResourceName {resource:?} is invalid"));
        }
        let (manager, stop) = (self.manager.clone(), self.shutdown.child());
        let mut connections = self.connections.lock();
        connections.retain(|_, stop| !stop.is_triggered());
        if let Some(earlier) = connections.insert((resource.clone(), socket.clone()), stop.clone())
        {
            earlier.trigger();
        }
        let connections = self.connections.clone();
        stdx::task::spawn("device-plugin", async move {
            let ended = stop.guard(Box::pin(follow(&manager, &resource, &socket))).await;
            // A later connection to the same socket owns the endpoint.
            let _connections = connections.lock();
            if let Some(ended) = ended.filter(|_| !stop.is_triggered()) {
                let error = ended.err().map(|error| error.to_string());
                tracing::warn!(resource, error, "device plugin disconnected");
                manager.update(&resource, |all| all.retain(|one| one.socket != socket));
                stop.trigger();
            }
        });
        Ok(())
    }
}

#[tonic::async_trait]
impl Registration for Server {
    async fn register(&self, request: Request<RegisterRequest>) -> Result<Response<Empty>, Status> {
        let RegisterRequest { version, endpoint, resource_name } = request.into_inner();
        let path = Path::new(endpoint.trim_start_matches('/'));
        let added = if version != VERSION {
            Err(format!(
                "requested API version {version:?} is not supported by kubelet. Supported versions are [{VERSION:?}]"
            ))
        } else if path.components().any(|part| part == Component::ParentDir) {
            Err(format!("the endpoint {endpoint:?} is outside the directory of device plugins"))
        } else {
            self.add(resource_name, self.kubelet_dir.join(PLUGINS_DIR).join(path))
        };
        added.map(|()| Response::new(Empty {})).map_err(Status::invalid_argument)
    }
}

async fn follow(manager: &Manager, resource: &str, socket: &Path) -> Result<(), csi::Error> {
    let mut attempts = 1..CONNECT_ATTEMPTS;
    let (plugin, mut lists) = loop {
        match Plugin::connect(socket).await {
            Err(_) if attempts.next().is_some() => tokio::time::sleep(CONNECT_DELAY).await,
            connected => break connected?,
        }
    };
    tracing::info!(resource, "device plugin registered");
    while let Some(list) = lists.message().await? {
        let devices = list.devices.into_iter().map(|device| (device.id.clone(), device)).collect();
        let endpoint = Endpoint { socket: socket.into(), plugin: plugin.clone(), devices };
        manager.update(resource, |all| match all.iter().position(|one| one.socket == socket) {
            Some(at) => all[at] = endpoint,
            None => all.push(endpoint),
        });
    }
    Ok(())
}

async fn listen(dir: &Path) -> UnixListener {
    let mut failures = FailureLog::new(format!("listening on {}/kubelet.sock", dir.display()));
    loop {
        let bound = bind(dir);
        failures.record(&bound);
        match bound {
            Ok(listener) => return listener,
            Err(_) => tokio::time::sleep(RETRY_DELAY).await,
        }
    }
}

/// Removes all sockets of the directory first: that is the signal for plugins to register again.
fn bind(dir: &Path) -> io::Result<UnixListener> {
    let socket = dir.join("kubelet.sock");
    if std::os::unix::net::UnixStream::connect(&socket).is_ok() {
        return Err(io::Error::other("another agent or kubelet listens there"));
    }
    fs::create_dir_all(stdx::file::parent(dir))?;
    fs::DirBuilder::new().recursive(true).mode(0o750).create(dir)?;
    for entry in fs::read_dir(dir)?.flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_socket()) {
            fs::remove_file(entry.path())?;
        }
    }
    UnixListener::bind(socket)
}

/// Serves a gRPC service; its connections end with the future.
pub(crate) async fn serve<S>(listener: UnixListener, service: S)
where
    S: tower::Service<
            http::Request<Incoming>,
            Response = http::Response<tonic::body::Body>,
            Error = Infallible,
        >,
    S: Clone + Send + 'static,
    S::Future: Send + 'static,
{
    let mut connections = tokio::task::JoinSet::new();
    let mut failures = FailureLog::new("accepting a connection on kubelet.sock");
    loop {
        let accepted = listener.accept().await;
        failures.record(&accepted);
        let Ok((stream, _)) = accepted else {
            tokio::time::sleep(CONNECT_DELAY).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        let (from_client, to_client) = stream.into_split();
        let (reader, writer) = tokio::io::duplex(authority::MAX_FRAME_BYTES);
        let stream = TokioIo::new(tokio::io::join(reader, to_client));
        let service = TowerToHyperService::new(service.clone());
        let serving = http2::Builder::new(TokioExecutor::new()).serve_connection(stream, service);
        connections.spawn(async move {
            tokio::select! {
                _ = authority::copy(from_client, writer) => {}
                _ = serving => {}
            }
        });
    }
}
