//! Table of the topics that the page can subscribe to.

use crate::failure::not_found;
use crate::gateway::Gateway;
use crate::sink::Sink;
use crate::user::User;
use api::status::Status;
use futures::{FutureExt, future::BoxFuture};
use std::sync::Arc;

/// A subscription; it is dropped when the page cancels it.
pub(crate) type Running = BoxFuture<'static, Result<(), Status>>;

/// State that the subscriptions of one socket share.
pub(crate) struct Topics {
    gateway: Arc<Gateway>,
    user: User,
    map: crate::map::Sources,
}

impl Topics {
    pub(crate) fn new(gateway: Arc<Gateway>, user: User) -> Self {
        Self { gateway, user, map: Default::default() }
    }

    /// `message` is the page's whole message, with the parameters.
    pub(crate) fn start(&self, topic: &str, message: &str, sink: Sink) -> Result<Running, Status> {
        let user = self.user.clone();
        Ok(match topic {
            "watch" => crate::watch::run(user, parameters(message)?, sink).boxed(),
            "logs" => crate::logs::run(user, parameters(message)?, sink).boxed(),
            "map" => crate::map::run(user, parameters(message)?, sink, self.map.clone()).boxed(),
            "overview" => crate::overview::run(user, parameters(message)?, sink).boxed(),
            "drill" => self.gateway.drills.clone().follow(user, sink).boxed(),
            _ => return Err(not_found(&format!("topic {topic:?}"))),
        })
    }
}

fn parameters<T: serde::de::DeserializeOwned>(message: &str) -> Result<T, Status> {
    serde_json::from_str(message)
        .map_err(|error| Status::bad_request(&format!("invalid parameters: {error}")))
}
