//! A user that is logged in.

use crate::credentials::Credentials;
use crate::failure::{status_of, unavailable};
use crate::upstream::{USER_AGENT, Upstream};
use api::status::Status;
use client::Client;
use http::Method;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::json;
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;

/// The page must load without a quorum, too.
const PROFILE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone)]
pub(crate) struct User {
    /// Never repeats a write that may have been executed.
    pub client: Client,
    credentials: Arc<dyn Credentials>,
    profile: Arc<Mutex<Profile>>,
}

/// The user as the API server knows it, and that server's version.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Profile {
    pub username: String,
    pub groups: Vec<String>,
    pub version: String,
}

impl User {
    pub(crate) fn new(credentials: Arc<dyn Credentials>) -> Self {
        let client = Client::over(Arc::new(Upstream::new(credentials.clone())), USER_AGENT);
        Self { client, credentials, profile: Arc::default() }
    }

    /// Masters and current credentials, for connections to a certain master.
    pub(crate) async fn config(&self) -> Result<client::UserConfig, Status> {
        let mut config = (*self.credentials.current().await.map_err(status_of)?).clone();
        config.base.user_agent = USER_AGENT.into();
        Ok(config)
    }

    /// Empty if no master has ever responded.
    pub(crate) async fn name(&self) -> String {
        self.profile().await.unwrap_or_default().username
    }

    /// The current profile, or the last one while no master responds. Fails only for rejected credentials.
    pub(crate) async fn profile(&self) -> Result<Profile, Status> {
        match self.review(PROFILE_TIMEOUT).await {
            Err(status) if !matches!(status.code, 401 | 502) => Ok(self.profile.lock().clone()),
            result => result,
        }
    }

    /// Asks a master, as `kubectl auth whoami` does.
    pub(crate) async fn review(&self, limit: Duration) -> Result<Profile, Status> {
        let path = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
        let body = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"});
        let both = futures::future::join(
            self.client.request(Method::POST, path, Some(&body)),
            self.client.request(Method::GET, "/version", None),
        );
        let (review, version) =
            timeout(limit, both).await.map_err(|_| unavailable("no master responds"))?;
        let review = review.map_err(status_of)?;
        let mut profile = Profile::deserialize(&review["status"]["userInfo"]).unwrap_or_default();
        profile.version = version.unwrap_or_default()["gitVersion"].as_str().unwrap_or("").into();
        *self.profile.lock() = profile.clone();
        Ok(profile)
    }
}
