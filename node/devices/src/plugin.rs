//! Calls of a device plugin.

use crate::pb::v1beta1::{self as pb, Edits, Empty, Ids, device_plugin_client::DevicePluginClient};
use csi::Error;
use std::{path::Path, time::Duration};
use tonic::{Request, Status, Streaming, transport::Channel};

/// Timeout of a call; upstream's for `PreStartContainer`.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub(crate) struct Plugin {
    client: DevicePluginClient<Channel>,
    options: pb::Options,
}

fn request<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(CALL_TIMEOUT);
    request
}

impl Plugin {
    pub(crate) async fn connect(socket: &Path) -> Result<(Self, Streaming<pb::DeviceList>), Error> {
        let mut client = DevicePluginClient::new(csi::connect(socket).await?);
        let options = client.get_device_plugin_options(request(Empty {})).await?.into_inner();
        let lists = client.list_and_watch(Empty {}).await?.into_inner();
        Ok((Self { client, options }, lists))
    }

    pub(crate) fn needs_pre_start(&self) -> bool {
        self.options.pre_start_required
    }

    /// The plugin's favourites; empty if it has no opinion.
    pub(crate) async fn preferred(mut self, choice: pb::Choice) -> Result<Vec<String>, Error> {
        if !self.options.get_preferred_allocation_available {
            return Ok(Vec::new());
        }
        let message = request(pb::PreferenceRequest { containers: vec![choice] });
        let response = self.client.get_preferred_allocation(message).await?.into_inner();
        Ok(response.containers.into_iter().next().unwrap_or_default().ids)
    }

    pub(crate) async fn allocate(mut self, ids: Vec<String>) -> Result<Edits, Error> {
        let message = request(pb::IdsOfContainers { containers: vec![Ids { ids }] });
        let response = self.client.allocate(message).await?.into_inner();
        let missing = || Status::internal("no containers in the allocation response").into();
        response.containers.into_iter().next().ok_or_else(missing)
    }

    pub(crate) async fn pre_start(mut self, ids: Vec<String>) -> Result<(), Error> {
        self.client.pre_start_container(request(Ids { ids })).await?;
        Ok(())
    }
}
