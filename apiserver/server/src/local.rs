//! In-process client transport: requests pass the same pipeline as those over HTTPS, as the component's own user.

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use std::sync::Arc;
use stdx::serve::Body;

use crate::chain;
use crate::identity::UserInfo;
use crate::request::Incoming;
use crate::state::ServerState;

/// Transport of a component in this process.
pub(crate) struct Local {
    server: Arc<ServerState>,
    user: UserInfo,
}

impl Local {
    /// Creates a transport for requests of a user.
    pub(crate) fn new(server: Arc<ServerState>, user: UserInfo) -> Self {
        Self { server, user }
    }
}

#[async_trait]
impl client::Transport for Local {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, client::Error> {
        let incoming = Incoming::local(self.user.clone(), request);
        Ok(chain::serve(self.server.clone(), incoming).await)
    }

    fn is_local(&self) -> bool {
        true
    }
}
