//! Client of the Container Runtime Interface, the gRPC API of containerd and CRI-O. The driver in crate `runtime` maps
//! Pods to its calls.

use hyper_util::rt::TokioIo;
use pb::image_service_client::ImageServiceClient;
use pb::runtime_service_client::RuntimeServiceClient;
use std::path::Path;
use tokio::net::UnixStream;
use tonic::transport::{Channel, Endpoint, Uri};

pub use tonic::{Code, Response, Status};

/// Maximum size of a response, as in the kubelet.
const MAX_MESSAGE_BYTES: usize = 16 << 20;

/// Messages and clients, generated from `protos/`.
#[allow(clippy::all, clippy::pedantic, clippy::excessive_nesting, reason = "generated")]
pub mod pb {
    tonic::include_proto!("runtime.v1");
}

/// A connection that is opened by the first call, and again after it was lost.
pub struct Client(Channel);

impl Client {
    /// Must be called in a Tokio runtime.
    pub fn new(socket: &Path) -> Self {
        let path = socket.to_owned();
        let connector = tower::service_fn(move |_: Uri| {
            let path = path.clone();
            async move { UnixStream::connect(path).await.map(TokioIo::new) }
        });
        // The authority is never resolved; gRPC servers only want one.
        Self(Endpoint::from_static("http://localhost").connect_with_connector_lazy(connector))
    }

    pub fn runtime(&self) -> RuntimeServiceClient<Channel> {
        RuntimeServiceClient::new(self.0.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    pub fn images(&self) -> ImageServiceClient<Channel> {
        ImageServiceClient::new(self.0.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
}
