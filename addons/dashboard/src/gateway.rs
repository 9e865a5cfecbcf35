//! State that all requests share, and the two ways to log in.

use crate::assets::Assets;
use crate::config::{Access, Config};
use crate::drills::Drills;
use crate::failure::unauthorized;
use crate::sessions::Sessions;
use crate::token_logins::TokenLogins;
use crate::user::User;
use api::status::Status;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;
use stdx::Shutdown;
use tokio::sync::Semaphore;

/// Limit on WebSockets: one for each tab, and one for each terminal.
const MAX_SOCKETS: usize = 512;

pub(crate) struct Gateway {
    pub assets: Assets,
    pub drills: Arc<Drills>,
    pub sockets: Arc<Semaphore>,
    pub shutdown: Shutdown,
    cluster: String,
    logins: Logins,
}

enum Logins {
    Local { user: User, namespace: Option<String>, sessions: Mutex<Sessions> },
    Addon(Box<TokenLogins>),
}

pub(crate) struct Session {
    pub user: User,
    /// Closes the session's WebSockets.
    pub ended: Shutdown,
}

impl Gateway {
    pub(crate) fn new(config: Config, shutdown: Shutdown) -> Self {
        let logins = match config.access {
            Access::Local { credentials, namespace } => Logins::Local {
                user: User::new(credentials),
                namespace,
                sessions: Mutex::default(),
            },
            Access::Addon { masters } => Logins::Addon(Box::new(TokenLogins::new(*masters))),
        };
        Self {
            assets: Assets::new(config.web_dir),
            drills: Arc::new(Drills::new(config.open_drill_cluster, &shutdown)),
            sockets: Arc::new(Semaphore::new(MAX_SOCKETS)),
            shutdown,
            cluster: config.cluster,
            logins,
        }
    }

    pub(crate) fn is_local(&self) -> bool {
        matches!(self.logins, Logins::Local { .. })
    }

    pub(crate) fn one_time_token(&self) -> Option<String> {
        match &self.logins {
            Logins::Local { sessions, .. } => Some(sessions.lock().issue_token()),
            Logins::Addon(_) => None,
        }
    }

    /// Returns the secret that the page sends from now on.
    pub(crate) async fn log_in(&self, token: &str) -> Result<String, Status> {
        let token = token.trim_start_matches('\u{feff}').trim();
        match &self.logins {
            Logins::Local { sessions, .. } => {
                // Users paste the whole link, too.
                let token = token.rsplit_once("#token=").map_or(token, |(_, token)| token);
                let secret = sessions.lock().open(token, self.shutdown.child());
                secret.ok_or_else(|| unauthorized("this link was already used or has expired"))
            }
            Logins::Addon(logins) => {
                let token = token.strip_prefix("Bearer ").unwrap_or(token);
                logins.log_in(token).await.map(|_| token.to_owned())
            }
        }
    }

    pub(crate) fn log_out(&self, secret: &str) {
        match &self.logins {
            Logins::Local { sessions, .. } => {
                sessions.lock().find(secret).iter().for_each(Shutdown::trigger)
            }
            Logins::Addon(logins) => logins.forget(secret),
        }
    }

    pub(crate) async fn session(&self, secret: &str) -> Result<Session, Status> {
        match &self.logins {
            _ if secret.is_empty() => Err(unauthorized("not signed in")),
            Logins::Local { user, sessions, .. } => {
                let ended = sessions.lock().find(secret);
                let ended = ended.ok_or_else(|| unauthorized("the session has ended"))?;
                Ok(Session { user: user.clone(), ended })
            }
            Logins::Addon(logins) => {
                Ok(Session { user: logins.user(secret).await?, ended: self.shutdown.clone() })
            }
        }
    }

    /// Response to `GET /gateway/session`.
    pub(crate) async fn describe(&self, user: &User) -> Result<Value, Status> {
        let profile = user.profile().await?;
        let of_context = match &self.logins {
            Logins::Local { namespace, .. } => namespace.as_deref(),
            Logins::Addon(_) => None,
        };
        let account = profile.username.strip_prefix("system:serviceaccount:");
        let namespace = of_context.or(account.and_then(|account| account.split(':').next()));
        Ok(json!({
            "user": profile.username,
            "groups": profile.groups,
            "namespace": namespace.unwrap_or("default"),
            "cluster": self.cluster,
            "version": profile.version,
        }))
    }
}
