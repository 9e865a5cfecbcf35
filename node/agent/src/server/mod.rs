//! The node's HTTPS server, at the kubelet's paths: logs, exec, attach and port-forward for the API
//! server, [metrics](crate::stats) for monitoring systems, and provisioning of local volumes for the
//! controllers. [`access`] has the rules of authentication and authorization.

pub(crate) mod access;
mod blobs;
mod channels;
mod configz;
mod exec;
mod flows;
mod logs;
mod node_logs;
mod port_channels;
mod port_forward;
mod request;
mod spdy;
mod upgrade;
mod volumes;
mod websocket;

use http::Response;
use k8s_openapi::List;
use k8s_openapi::api::core::v1::Pod;
use runtime::Runtime;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use stdx::Shutdown;
use stdx::serve::Body;
use tokio::net::TcpListener;

use self::access::{Access, Peer};
use self::request::{Request, json, plain, respond};
use crate::stats::summary::Summary;
use crate::stats::{self, NodeUsage, NodeView, PodView, Sample};
use crate::volume::local_provisioner::LocalProvisioner;

/// A container of a Pod, as the target of a request.
#[derive(Clone, Debug)]
pub(crate) struct ContainerTarget {
    pub(crate) sandbox_id: Option<String>,
    /// `None` while the Pod has no address that this node can reach.
    pub(crate) pod_ip: Option<IpAddr>,
    /// `None` before the container was created.
    pub(crate) container_id: Option<String>,
    pub(crate) name: String,
    /// `None` before the container was created.
    pub(crate) log_path: Option<PathBuf>,
    /// Log of the previous instance.
    pub(crate) previous_log_path: Option<PathBuf>,
    pub(crate) is_running: bool,
    /// Reason in the status of a container that waits.
    pub(crate) waiting_reason: Option<String>,
}

/// The Pods of this node, as the server needs them.
pub(crate) trait PodSource: Send + Sync + 'static {
    /// Finds a container of a Pod; without a name, the Pod's default container.
    fn find(&self, namespace: &str, pod: &str, container: Option<&str>) -> Option<ContainerTarget>;
    fn list(&self) -> List<Pod>;
    /// All Pods with their containers and disk usage.
    fn views(&self) -> Vec<PodView>;
}

#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) config: Arc<crate::config::Config>,
    pub(crate) pods: Arc<dyn PodSource>,
    pub(crate) node: Arc<NodeView>,
    pub(crate) usage: Arc<NodeUsage>,
    pub(crate) access: Arc<Access>,
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) provisioner: LocalProvisioner,
    /// Weak, so that no open connection delays its cleanup at a shutdown.
    pub(crate) flows: std::sync::Weak<::flows::Collector>,
}

/// Serves until shutdown.
pub(crate) async fn serve(
    (listener, tls): (TcpListener, Arc<rustls::ServerConfig>),
    server: Server,
    shutdown: Shutdown,
) {
    stdx::serve::listen("agent", listener, Some(tls), shutdown, move |peer, request| {
        let server = server.clone();
        async move {
            let request = Request::new(request);
            match server.access.check(&peer, &request).await {
                Ok(Peer::Node(from)) => server.route_node(&request, &from).await,
                Ok(peer) => server.route(request, peer == Peer::Trusted).await,
                Err(response) => response,
            }
        }
    })
    .await;
}

impl Server {
    /// Routes a request of another node.
    async fn route_node(&self, request: &Request, from: &str) -> Response<Body> {
        let path: Vec<&str> = request.path.iter().map(|part| &**part).collect();
        match path[..] {
            ["images", "v2", ref blob @ ..] => {
                blobs::serve(request, blob, (from, &self.node.name), &*self.runtime).await
            }
            _ => plain(403, "Forbidden"),
        }
    }

    /// Routes a request of a client that may send it. `is_trusted` allows requests beyond the
    /// kubelet's.
    async fn route(&self, request: Request, is_trusted: bool) -> Response<Body> {
        let path: Vec<&str> = request.path.iter().map(|part| &**part).collect();
        match path[..] {
            ["healthz", ..] => plain(200, "ok"),
            ["metrics", ref which @ ..] => self.metrics(which).await,
            ["stats", "summary"] => self.summary(&request).await,
            ["stats", "load"] => {
                json(serde_json::json!(self.usage.load.measure().await).to_string())
            }
            ["pods"] => match serde_json::to_string(&self.pods.list()) {
                Ok(text) => json(text),
                Err(error) => plain(500, &error.to_string()),
            },
            // `nodes/proxy` reaches this path, so the request carries no order.
            ["fault-orders"] => match &self.config.fault_orders {
                Some(orders) => {
                    orders.notify_one();
                    plain(200, "ok")
                }
                None => plain(404, "404 page not found"),
            },
            ["flows"] => flows::serve(&self.flows).await,
            ["runningpods"] => self.running_pods().await,
            ["configz"] => json(configz::encode(&self.config).to_string()),
            ["logs", ref file @ ..] => node_logs::serve(&self.config, file).await,
            ["volumes", name] if is_trusted => {
                volumes::serve(&request, name, self.provisioner.clone()).await
            }
            [action, namespace, pod, ref rest @ ..] => {
                // The Pod's uid may come before the container. It is not needed.
                let (container, port) = (rest.last().copied(), rest.last().copied());
                let container =
                    if matches!(action, "portForward" | "pipe") { None } else { container };
                let Some(target) = self.pods.find(namespace, pod, container) else {
                    return match container {
                        Some(name) => {
                            plain(404, &format!("container {name} not found in pod {pod}"))
                        }
                        None => plain(404, &format!("pod {namespace}/{pod} not found")),
                    };
                };
                let runtime = self.runtime.clone();
                match (action, port.and_then(|port| port.parse().ok())) {
                    ("exec", _) => exec::serve(exec::Kind::Exec, request, target, runtime),
                    ("attach", _) => exec::serve(exec::Kind::Attach, request, target, runtime),
                    ("portForward", _) => port_forward::serve(request, target, runtime),
                    ("pipe", Some(port)) => port_forward::pipe(request, target, port).await,
                    ("containerLogs", _) => {
                        let pod = logs::PodName { namespace: namespace.into(), name: pod.into() };
                        logs::serve(&request, target, pod, self.pods.clone())
                    }
                    _ => plain(404, "404 page not found"),
                }
            }
            _ => plain(404, "404 page not found"),
        }
    }

    /// Serves the Pods that run according to the runtime, whether or not the API server has them.
    async fn running_pods(&self) -> Response<Body> {
        let listed =
            tokio::try_join!(self.runtime.list_pod_sandboxes(), self.runtime.list_containers());
        let (sandboxes, mut containers) = match listed {
            Ok(listed) => listed,
            Err(error) => return plain(500, &stdx::chain(&error)),
        };
        containers.retain(|one| one.state == runtime::ContainerState::Running);
        let items = sandboxes.iter().filter(|sandbox| sandbox.ready).map(|sandbox| {
            let own = containers.iter().filter(|one| one.sandbox == sandbox.id);
            let own: Vec<_> = own
                .map(|one| serde_json::json!({"name": one.config.name, "image": one.image}))
                .collect();
            let runtime::SandboxConfig { name, namespace, uid, .. } = &sandbox.config;
            let metadata = serde_json::json!({"name": name, "namespace": namespace, "uid": uid});
            serde_json::json!({"metadata": metadata, "spec": {"containers": own}})
        });
        let items: Vec<_> = items.collect();
        json(serde_json::json!({"apiVersion": "v1", "kind": "PodList", "items": items}).to_string())
    }

    /// Serves `/metrics` and the paths below it.
    async fn metrics(&self, which: &[&str]) -> Response<Body> {
        let pods = self.pods.views();
        let text = match which {
            [] => {
                self.usage.disk.register();
                crate::metrics::encode() + &stats::kubelet::encode(&self.node.name, &pods)
            }
            ["resource"] => stats::resource::encode(&pods, self.sample().await.as_deref()),
            ["cadvisor"] => {
                self.usage.disk.register();
                stats::cadvisor::encode(&self.node, &pods, self.sample().await.as_deref())
            }
            ["slis"] => client::metrics::health_checks(&[("ping", "healthz", true)]),
            ["probes"] => self.usage.probes.encode(self.node.started_at),
            _ => return plain(404, "404 page not found"),
        };
        respond(200, stdx::metrics::MEDIA_TYPE, stdx::serve::full(text))
    }

    async fn summary(&self, request: &Request) -> Response<Body> {
        let is_short = request.flag("only_cpu_and_memory");
        if !is_short {
            self.usage.disk.register();
        }
        let Some(sample) = self.sample().await else {
            return plain(500, "Internal Error: failed to measure the node");
        };
        let (node, pods, usage) = (&*self.node, &*self.pods.views(), &*self.usage);
        let summary = Summary { node, pods, sample: &sample, usage, is_short };
        json(summary.encode().to_string())
    }

    /// The latest sample; `None` if measuring fails.
    async fn sample(&self) -> Option<Arc<Sample>> {
        let sample = self.usage.sample().await;
        let warn = |error: &runtime::Error| {
            tracing::warn!(error = stdx::chain(error), "resource usage not measured");
        };
        sample.inspect_err(warn).ok()
    }
}
