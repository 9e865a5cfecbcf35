//! Calls of a driver's node service.

use hyper_util::rt::TokioIo;
use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::net::UnixStream;
use tonic::Code;
use tonic::transport::{Channel, Endpoint, Uri};

use crate::pb::node_client::NodeClient;
use crate::pb::node_service_capability::Type;
use crate::pb::node_service_capability::rpc::Type as Capability;
use crate::pb::volume_capability::access_mode::Mode;
use crate::pb::volume_capability::{AccessMode, AccessType, BlockVolume, MountVolume};
use crate::pb::{self, VolumeCapability};

/// Timeout of a call: mounting may take a driver minutes.
const CALL_TIMEOUT: Duration = Duration::from_secs(120);

/// Failed call of a driver.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("connection to {socket} failed: {source}")]
    Connect { socket: PathBuf, source: tonic::transport::Error },
    #[error("rpc error: code = {} desc = {}", code_name(.0.code()), .0.message())]
    Call(#[from] tonic::Status),
}

/// Meaning of a failed call for its repetition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// The operation may still be running.
    Uncertain,
    /// The volume's state forbids the operation, as a mount does with offline expansion.
    Precondition,
    /// The operation can't succeed with these arguments.
    Infeasible,
    /// The operation has ended, and may succeed another time.
    Final,
}

impl Error {
    /// Classifies the error by its gRPC code, as the kubelet does.
    pub fn failure(&self) -> Failure {
        let Self::Call(status) = self else { return Failure::Uncertain };
        match status.code() {
            Code::Cancelled
            | Code::DeadlineExceeded
            | Code::Unavailable
            | Code::ResourceExhausted
            | Code::Aborted => Failure::Uncertain,
            Code::FailedPrecondition => Failure::Precondition,
            Code::InvalidArgument | Code::OutOfRange | Code::NotFound => Failure::Infeasible,
            _ => Failure::Final,
        }
    }
}

/// Name of a gRPC code, as Go prints it in errors that users search for.
fn code_name(code: Code) -> String {
    format!("{code:?}")
}

/// Node as a driver knows it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeInfo {
    pub id: String,
    /// Volumes that can be attached; `None` is no limit.
    pub max_volumes: Option<i64>,
    /// Labels that say which volumes the node can reach.
    pub topology: BTreeMap<String, String>,
}

/// Access to a volume.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Access {
    pub is_block: bool,
    pub fs_type: String,
    pub mount_options: Vec<String>,
    /// First of the PersistentVolume's `accessModes`.
    pub mode: String,
    /// `fsGroup`, where the driver sets the owner itself.
    pub mount_group: String,
}

/// Volume of a driver.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Volume {
    pub id: String,
    pub access: Access,
    /// Attributes that the driver gave the volume when it was created.
    pub context: HashMap<String, String>,
    /// Result of attaching the volume to the node.
    pub publish_context: HashMap<String, String>,
}

/// A driver that is reached through its socket.
#[derive(Debug, Clone)]
pub struct Driver {
    client: NodeClient<Channel>,
    capabilities: Vec<Capability>,
}

/// Opens a channel to a Unix socket.
pub async fn connect(socket: &Path) -> Result<Channel, Error> {
    let path = socket.to_owned();
    let connector = tower::service_fn(move |_: Uri| {
        let path = path.clone();
        async move { UnixStream::connect(path).await.map(TokioIo::new) }
    });
    // The authority is never resolved; gRPC servers only want one.
    let endpoint = Endpoint::from_static("http://localhost").timeout(CALL_TIMEOUT);
    let connected = endpoint.connect_with_connector(connector).await;
    connected.map_err(|source| Error::Connect { socket: socket.to_owned(), source })
}

impl Driver {
    /// Connects to a driver and reads its capabilities.
    pub async fn connect(socket: &Path) -> Result<Self, Error> {
        let mut client = NodeClient::new(connect(socket).await?);
        let response = client.node_get_capabilities(pb::NodeGetCapabilitiesRequest {}).await?;
        let capabilities = response.into_inner().capabilities.into_iter();
        let capabilities = capabilities
            .filter_map(|capability| capability.r#type.map(|Type::Rpc(rpc)| rpc.r#type()));
        Ok(Self { client, capabilities: capabilities.collect() })
    }

    fn has(&self, capability: Capability) -> bool {
        self.capabilities.contains(&capability)
    }

    /// Whether volumes are staged once per node before they are published to Pods.
    pub fn stages(&self) -> bool {
        self.has(Capability::StageUnstageVolume)
    }

    /// Whether the node has a part in growing volumes.
    pub fn expands(&self) -> bool {
        self.has(Capability::ExpandVolume)
    }

    /// Whether the driver gives files to `fsGroup` itself.
    pub fn sets_mount_group(&self) -> bool {
        self.has(Capability::VolumeMountGroup)
    }

    /// Asks the driver for its name of this node.
    pub async fn node_info(&self) -> Result<NodeInfo, Error> {
        let response = self.client.clone().node_get_info(pb::NodeGetInfoRequest {}).await?;
        let info = response.into_inner();
        let topology = info.accessible_topology.unwrap_or_default().segments;
        Ok(NodeInfo {
            id: info.node_id,
            max_volumes: Some(info.max_volumes_per_node).filter(|most| *most > 0),
            topology: topology.into_iter().collect(),
        })
    }

    fn capability(&self, access: &Access) -> VolumeCapability {
        let access_type = if access.is_block {
            AccessType::Block(BlockVolume {})
        } else {
            AccessType::Mount(MountVolume {
                fs_type: access.fs_type.clone(),
                mount_flags: access.mount_options.clone(),
                volume_mount_group: access.mount_group.clone(),
            })
        };
        let mode = mode(&access.mode, self.has(Capability::SingleNodeMultiWriter));
        VolumeCapability {
            access_mode: Some(AccessMode { mode: mode.into() }),
            access_type: Some(access_type),
        }
    }

    /// Mounts a volume for the whole node.
    pub async fn stage(
        &self,
        volume: &Volume,
        staging: &Path,
        secrets: HashMap<String, String>,
    ) -> Result<(), Error> {
        let request = pb::NodeStageVolumeRequest {
            volume_id: volume.id.clone(),
            publish_context: volume.publish_context.clone(),
            staging_target_path: text(staging),
            volume_capability: Some(self.capability(&volume.access)),
            secrets,
            volume_context: volume.context.clone(),
        };
        self.client.clone().node_stage_volume(request).await?;
        Ok(())
    }

    /// Undoes [`stage`](Self::stage).
    pub async fn unstage(&self, id: &str, staging: &Path) -> Result<(), Error> {
        let request = pb::NodeUnstageVolumeRequest {
            volume_id: id.to_owned(),
            staging_target_path: text(staging),
        };
        self.client.clone().node_unstage_volume(request).await?;
        Ok(())
    }

    /// Mounts a volume for a Pod. `staging` is where it was staged, for drivers that stage.
    pub async fn publish(
        &self,
        volume: &Volume,
        (staging, target): (Option<&Path>, &Path),
        read_only: bool,
        secrets: HashMap<String, String>,
    ) -> Result<(), Error> {
        let request = pb::NodePublishVolumeRequest {
            volume_id: volume.id.clone(),
            publish_context: volume.publish_context.clone(),
            staging_target_path: staging.map(text).unwrap_or_default(),
            target_path: text(target),
            volume_capability: Some(self.capability(&volume.access)),
            readonly: read_only,
            secrets,
            volume_context: volume.context.clone(),
        };
        self.client.clone().node_publish_volume(request).await?;
        Ok(())
    }

    /// Undoes [`publish`](Self::publish).
    pub async fn unpublish(&self, id: &str, target: &Path) -> Result<(), Error> {
        let request =
            pb::NodeUnpublishVolumeRequest { volume_id: id.to_owned(), target_path: text(target) };
        self.client.clone().node_unpublish_volume(request).await?;
        Ok(())
    }

    /// Grows the file system of a volume that has become larger. Returns its size.
    pub async fn expand(
        &self,
        volume: &Volume,
        (staging, path): (Option<&Path>, &Path),
        bytes: i64,
        secrets: HashMap<String, String>,
    ) -> Result<i64, Error> {
        let request = pb::NodeExpandVolumeRequest {
            volume_id: volume.id.clone(),
            volume_path: text(path),
            capacity_range: Some(pb::CapacityRange { required_bytes: bytes, limit_bytes: 0 }),
            staging_target_path: staging.map(text).unwrap_or_default(),
            volume_capability: Some(self.capability(&volume.access)),
            secrets,
        };
        let response = self.client.clone().node_expand_volume(request).await?;
        Ok(response.into_inner().capacity_bytes)
    }
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

/// Converts an access mode. Drivers that tell writers on one node apart get the newer modes.
fn mode(mode: &str, tells_writers_apart: bool) -> Mode {
    match (mode, tells_writers_apart) {
        ("ReadWriteMany", _) => Mode::MultiNodeMultiWriter,
        ("ReadOnlyMany", _) => Mode::MultiNodeReaderOnly,
        ("ReadWriteOncePod", true) => Mode::SingleNodeSingleWriter,
        ("ReadWriteOnce", true) => Mode::SingleNodeMultiWriter,
        _ => Mode::SingleNodeWriter,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn access_modes_follow_the_volume_and_the_driver() {
        assert_eq!(mode("ReadWriteOnce", false), Mode::SingleNodeWriter);
        assert_eq!(mode("ReadWriteOnce", true), Mode::SingleNodeMultiWriter);
        assert_eq!(mode("ReadWriteOncePod", false), Mode::SingleNodeWriter);
        assert_eq!(mode("ReadWriteOncePod", true), Mode::SingleNodeSingleWriter);
        assert_eq!(mode("ReadOnlyMany", true), Mode::MultiNodeReaderOnly);
    }
}
