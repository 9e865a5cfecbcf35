//! One-time tokens of `trireme dashboard`, and the sessions that they open.
//!
//! Only digests are compared, so the duration of a comparison tells nothing about a secret.

use sha2::{Digest, Sha256};
use std::{collections::VecDeque, time::Duration};
use stdx::Shutdown;
use tokio::time::Instant;

/// An unused token stays in terminals and logs.
const TOKEN_LIFETIME: Duration = Duration::from_secs(3600);
/// Limit on unused tokens, and on sessions; the oldest one ends first.
const MAX_ENTRIES: usize = 256;

pub(crate) type Key = [u8; 32];

pub(crate) fn key_of(secret: &str) -> Key {
    Sha256::digest(secret).into()
}

fn random_secret() -> String {
    hex::encode(rand::random::<[u8; 16]>())
}

#[derive(Default)]
pub(crate) struct Sessions {
    tokens: VecDeque<(Key, Instant)>,
    open: VecDeque<(Key, Shutdown)>,
}

impl Sessions {
    pub(crate) fn issue_token(&mut self) -> String {
        if self.tokens.len() == MAX_ENTRIES {
            self.tokens.pop_front();
        }
        let token = random_secret();
        self.tokens.push_back((key_of(&token), Instant::now()));
        token
    }

    /// Spends a token and returns the secret of a new session, at whose end `ended` is triggered.
    pub(crate) fn open(&mut self, token: &str, ended: Shutdown) -> Option<String> {
        let key = key_of(token);
        self.tokens.retain(|(_, issued)| issued.elapsed() < TOKEN_LIFETIME);
        let index = self.tokens.iter().position(|(known, _)| *known == key)?;
        self.tokens.remove(index);
        self.open.retain(|(_, ended)| !ended.is_triggered());
        if self.open.len() == MAX_ENTRIES {
            self.open.pop_front()?.1.trigger();
        }
        let secret = random_secret();
        self.open.push_back((key_of(&secret), ended));
        Some(secret)
    }

    /// The signal that ends a session.
    pub(crate) fn find(&self, secret: &str) -> Option<Shutdown> {
        let key = key_of(secret);
        let (_, ended) = self.open.iter().find(|(known, _)| *known == key)?;
        (!ended.is_triggered()).then(|| ended.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_opens_one_session_and_is_no_secret_itself() {
        let mut sessions = Sessions::default();
        let token = sessions.issue_token();
        assert!(sessions.find(&token).is_none());
        assert!(sessions.open("", Shutdown::new()).is_none());
        let secret = sessions.open(&token, Shutdown::new()).unwrap();
        assert!(sessions.open(&token, Shutdown::new()).is_none());
        sessions.find(&secret).unwrap().trigger();
        assert!(sessions.find(&secret).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn an_unused_token_expires() {
        let mut sessions = Sessions::default();
        let token = sessions.issue_token();
        tokio::time::advance(TOKEN_LIFETIME).await;
        assert!(sessions.open(&token, Shutdown::new()).is_none());
    }
}
