//! The manager with a plugin on real sockets. The plugin's devices are only names.

use crate::pb::v1::{GetRequest, pod_resources_lister_client::PodResourcesListerClient};
use crate::pb::v1beta1::device_plugin_server::{DevicePlugin, DevicePluginServer};
use crate::pb::v1beta1::{self as pb, Empty, registration_client::RegistrationClient};
use crate::{Container, Count, Edits, Error, Manager, Pod, Pods, Server};
use futures::{StreamExt, stream::BoxStream};
use parking_lot::Mutex;
use std::{path::Path, sync::Arc};
use tokio::{net::UnixListener, sync::watch, task::JoinHandle};
use tonic::{Request, Response, Status, transport::Channel};

const RESOURCE: &str = "example.com/gpu";
type Reply<T> = Result<Response<T>, Status>;

/// The Pods of a node, and a plugin with the devices a, b and c that prefers the last ones.
#[derive(Default)]
struct World {
    pods: Mutex<Vec<Pod>>,
    unhealthy: watch::Sender<&'static str>,
    pre_started: Mutex<Vec<String>>,
}

impl Pods for World {
    fn list(&self) -> Vec<Pod> {
        self.pods.lock().clone()
    }

    fn wake(&self, _: &str) {}
}

fn list(unhealthy: &str) -> pb::DeviceList {
    let devices = ["a", "b", "c"].map(|id| {
        let health = if id == unhealthy { "Unhealthy" } else { "Healthy" };
        pb::Device { id: id.into(), health: health.into(), topology: None }
    });
    pb::DeviceList { devices: devices.into() }
}

#[tonic::async_trait]
impl DevicePlugin for World {
    type ListAndWatchStream = BoxStream<'static, Result<pb::DeviceList, Status>>;

    async fn get_device_plugin_options(&self, _: Request<Empty>) -> Reply<pb::Options> {
        Ok(pb::Options { pre_start_required: true, get_preferred_allocation_available: true }
            .into())
    }

    async fn list_and_watch(&self, _: Request<Empty>) -> Reply<Self::ListAndWatchStream> {
        let changes = tokio_stream::wrappers::WatchStream::new(self.unhealthy.subscribe());
        Ok(Response::new(changes.map(list).map(Ok).boxed()))
    }

    async fn get_preferred_allocation(
        &self,
        request: Request<pb::PreferenceRequest>,
    ) -> Reply<pb::IdsOfContainers> {
        let choice = request.into_inner().containers.remove(0);
        let ids = choice.available.into_iter().rev().take(choice.size as usize).collect();
        Ok(pb::IdsOfContainers { containers: vec![pb::Ids { ids }] }.into())
    }

    async fn allocate(&self, request: Request<pb::IdsOfContainers>) -> Reply<pb::AllocateResponse> {
        let envs = [("IDS".into(), request.get_ref().containers[0].ids.concat())].into();
        Ok(pb::AllocateResponse { containers: vec![Edits { envs, ..Edits::default() }] }.into())
    }

    async fn pre_start_container(&self, request: Request<pb::Ids>) -> Reply<Empty> {
        self.pre_started.lock().push(request.get_ref().ids.concat());
        Ok(Empty {}.into())
    }
}

struct Node {
    dir: tempfile::TempDir,
    world: Arc<World>,
    manager: Arc<Manager>,
    running: JoinHandle<()>,
}

async fn connect(dir: &Path) -> Channel {
    loop {
        match csi::connect(&dir.join("kubelet.sock")).await {
            Ok(channel) => return channel,
            Err(_) => tokio::task::yield_now().await,
        }
    }
}

impl Node {
    async fn start(dir: tempfile::TempDir, world: Arc<World>) -> Self {
        let (manager, shutdown) =
            (Manager::open(dir.path().join("checkpoint")), stdx::Shutdown::new());
        let server = Server::new(manager, dir.path().into(), |name| name == RESOURCE, shutdown);
        let (manager, pods) = (server.manager.clone(), world.clone());
        let running = tokio::spawn(async move { server.run(pods).await });
        connect(&dir.path().join("device-plugins")).await;
        Self { dir, world, manager, running }
    }

    async fn new() -> Self {
        Self::start(tempfile::tempdir().unwrap(), Arc::default()).await
    }

    async fn register(&self, fields: [&str; 3]) -> Reply<Empty> {
        let [version, endpoint, resource_name] = fields.map(str::to_owned);
        let mut client =
            RegistrationClient::new(connect(&self.dir.path().join("device-plugins")).await);
        client.register(pb::RegisterRequest { version, endpoint, resource_name }).await
    }

    async fn start_plugin(&self) -> JoinHandle<()> {
        let listener = UnixListener::bind(self.dir.path().join("device-plugins/p")).unwrap();
        let service = DevicePluginServer::from_arc(self.world.clone());
        let plugin = tokio::spawn(crate::server::serve(listener, service));
        self.register(["v1beta1", "p", RESOURCE]).await.unwrap();
        self.until_allocatable(3).await;
        plugin
    }

    async fn until_allocatable(&self, allocatable: usize) {
        while self.manager.counts().get(RESOURCE) != Some(&Count { capacity: 3, allocatable }) {
            self.manager.changed().await;
        }
    }

    fn pod(&self, name: &str, containers: &[(&str, usize)]) -> Pod {
        let containers = containers.iter().map(|&(name, count)| Container {
            name: name.into(),
            is_init: name == "init",
            limits: [(RESOURCE.into(), count), ("example.com/no-plugin".into(), 1)].into(),
        });
        let pod = Pod {
            uid: name.into(),
            name: name.into(),
            containers: containers.collect(),
            ..Pod::default()
        };
        self.world.pods.lock().push(pod.clone());
        pod
    }

    async fn ids(&self, pod: &Pod, container: &str) -> Result<String, Error> {
        Ok(self.manager.prepare(pod, container).await?[0].envs["IDS"].clone())
    }
}

#[tokio::test]
async fn containers_get_preferred_devices_and_those_of_init_containers() {
    let node = Node::new().await;
    let _plugin = node.start_plugin().await;
    let pod = node.pod("p", &[("init", 2), ("one", 1), ("two", 2)]);
    for (container, ids) in [("init", "bc"), ("one", "b"), ("two", "ca")] {
        assert_eq!(node.ids(&pod, container).await.unwrap(), ids);
    }
    assert_eq!(*node.world.pre_started.lock(), ["bc", "b", "ca"]);
    let mut client =
        PodResourcesListerClient::new(connect(&node.dir.path().join("pod-resources")).await);
    let found =
        client.get(GetRequest { name: "p".into(), namespace: String::new() }).await.unwrap();
    let first = &found.get_ref().pod.as_ref().unwrap().containers[0];
    assert_eq!((&*first.name, &*first.devices[0].ids[0]), ("one", "b"));
    assert_eq!(
        client.get_allocatable_resources(Empty {}).await.unwrap().get_ref().devices.len(),
        3
    );
}

#[tokio::test]
async fn a_device_is_given_out_only_while_it_is_healthy_and_free() {
    let node = Node::new().await;
    let _plugin = node.start_plugin().await;
    node.world.unhealthy.send_replace("c");
    node.until_allocatable(2).await;
    let [one, two, three] = ["1", "2", "3"].map(|name| node.pod(name, &[("c", 1)]));
    let (first, second) = tokio::try_join!(node.ids(&one, "c"), node.ids(&two, "c")).unwrap();
    assert!(["ab", "ba"].contains(&&*format!("{first}{second}")));
    assert!(matches!(node.ids(&three, "c").await, Err(Error::Refused(_))));
    node.world.pods.lock()[0].is_terminating = true;
    assert!(matches!(node.ids(&three, "c").await, Err(Error::Pending(_))));
    node.world.pods.lock().remove(0);
    assert_eq!(node.ids(&three, "c").await.unwrap(), first);
}

#[tokio::test]
async fn allocations_outlast_the_plugin_and_the_agent() {
    let node = Node::new().await;
    let plugin = node.start_plugin().await;
    let pod = node.pod("p", &[("c", 1)]);
    assert_eq!(node.ids(&pod, "c").await.unwrap(), "c");
    plugin.abort();
    node.until_allocatable(0).await;
    assert_eq!(node.manager.health("p", "c")[RESOURCE]["c"], "Unknown");
    node.running.abort();
    node.running.await.unwrap_err();
    let node = Node::start(node.dir, node.world).await;
    assert!(matches!(node.ids(&pod, "c").await, Err(Error::Pending(_))));
    let _plugin = node.start_plugin().await;
    assert_eq!(node.ids(&node.pod("q", &[("c", 1)]), "c").await.unwrap(), "b");
    assert_eq!(node.ids(&pod, "c").await.unwrap(), "c");
}

#[tokio::test]
async fn invalid_registrations_are_refused() {
    let node = Node::new().await;
    for (fields, cause) in [
        (["v0", "p", RESOURCE], "version"),
        (["v1beta1", "../p", RESOURCE], "endpoint"),
        (["v1beta1", "p", "cpu"], "ResourceName"),
    ] {
        assert!(node.register(fields).await.unwrap_err().message().contains(cause));
    }
}
