//! Users of the addon. The page sends the user's token with every request, so any replica can serve it.
//!
//! The cache grants nothing, since the API server checks the token each time. It keeps a connection per user, so that
//! one user's unread streams can't use up the flow-control window of another.

use crate::failure::unauthorized;
use crate::sessions::{Key, key_of};
use crate::user::User;
use api::status::Status;
use parking_lot::Mutex;
use std::{collections::HashMap, sync::Arc, time::Duration};
use tokio::{sync::Semaphore, time::Instant};

const MAX_TOKEN_BYTES: usize = 16 << 10;
const MAX_CACHED_USERS: usize = 256;
const IDLE_TIMEOUT: Duration = Duration::from_secs(3600);
/// Limit on concurrent checks of unknown tokens; each opens a connection.
const MAX_REVIEWS: usize = 16;
const REVIEW_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) struct TokenLogins {
    masters: client::UserConfig,
    /// Users with the time of their last request.
    users: Mutex<HashMap<Key, (User, Instant)>>,
    reviews: Semaphore,
}

impl TokenLogins {
    pub(crate) fn new(masters: client::UserConfig) -> Self {
        Self { masters, users: Mutex::default(), reviews: Semaphore::new(MAX_REVIEWS) }
    }

    pub(crate) async fn user(&self, token: &str) -> Result<User, Status> {
        if let Some((user, used)) = self.users.lock().get_mut(&key_of(token)) {
            *used = Instant::now();
            return Ok(user.clone());
        }
        self.log_in(token).await
    }

    /// Has the API server check a token.
    pub(crate) async fn log_in(&self, token: &str) -> Result<User, Status> {
        if !(1..=MAX_TOKEN_BYTES).contains(&token.len())
            || !token.bytes().all(|byte| byte.is_ascii_graphic())
        {
            return Err(unauthorized("a token is one word of ASCII characters, at most 16 KiB"));
        }
        let _turn = self.reviews.acquire().await;
        let mut config = self.masters.clone();
        config.base.token = Some(token.into());
        let user = User::new(Arc::new(Arc::new(config)));
        match user.review(REVIEW_TIMEOUT).await {
            Ok(profile) if profile.username != "system:anonymous" => {}
            Err(status) if status.code != 401 => return Err(status),
            _ => {
                return Err(unauthorized(
                    "the cluster rejects this token: it is invalid or expired",
                ));
            }
        }
        let mut users = self.users.lock();
        users.retain(|_, (_, used)| used.elapsed() < IDLE_TIMEOUT);
        if users.len() >= MAX_CACHED_USERS {
            let oldest = users.values().map(|(_, used)| *used).min();
            users.retain(|_, (_, used)| Some(*used) != oldest);
        }
        users.insert(key_of(token), (user.clone(), Instant::now()));
        Ok(user)
    }

    pub(crate) fn forget(&self, token: &str) {
        self.users.lock().remove(&key_of(token));
    }
}
