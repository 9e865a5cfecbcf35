//! Authentication: turns passwords into tokens, and tokens into identities. Hashing is slow and
//! random, so it happens here, before anything enters the log.

use std::sync::Arc;

use proto::etcdserverpb::{AuthenticateRequest, InternalAuthenticateRequest, InternalRaftRequest};

use super::{AuthError, Identity, Passwords, store::is_passwordless};
use crate::{
    Error,
    pending::Applied,
    proposals::{Proposer, mismatched_result},
    read_barrier::ReadBarrier,
    state_machine::Machine,
};

/// Checks passwords and tokens of clients.
pub(crate) struct Authentication {
    machine: Arc<Machine>,
    consensus: consensus::Handle,
    proposer: Arc<Proposer>,
    read_barrier: Arc<ReadBarrier>,
    passwords: Passwords,
}

impl Authentication {
    pub(crate) fn new(
        machine: Arc<Machine>,
        consensus: consensus::Handle,
        proposer: Arc<Proposer>,
        read_barrier: Arc<ReadBarrier>,
        bcrypt_cost: u32,
    ) -> Self {
        let passwords = Passwords::new(bcrypt_cost);
        Self { machine, consensus, proposer, read_barrier, passwords }
    }

    fn auth_revision(&self) -> u64 {
        self.machine.current.load().auth.read().revision()
    }

    /// Finds the user of a token. The token may come from a member that is ahead of this one: waits
    /// until the entry that created it is applied here.
    pub(super) async fn identify(&self, token: &str) -> Result<Identity, Error> {
        let tokens = &self.machine.tokens;
        let index = tokens.index(token).ok_or(AuthError::InvalidToken)?;
        let applied = self.consensus.wait_applied(index);
        if tokio::time::timeout(consensus::PROPOSE_TIMEOUT, applied).await.is_err() {
            return Err(AuthError::InvalidToken.into());
        }
        Ok(tokens.identify(token, self.auth_revision()).ok_or(AuthError::InvalidToken)?)
    }

    /// Creates a token for a user name and its password.
    pub(super) async fn authenticate(&self, request: AuthenticateRequest) -> Result<String, Error> {
        let AuthenticateRequest { name, password } = request;
        self.read_barrier.wait().await?;
        loop {
            let checked = self.check_password(&name, &password).await?;
            let prefix = self.machine.tokens.prefix();
            let authenticate = Some(InternalAuthenticateRequest {
                name: name.clone(),
                // Passwords must not enter the log.
                password: String::new(),
                simple_token: prefix.clone(),
            });
            let request = InternalRaftRequest { authenticate, ..Default::default() };
            let applied = self.proposer.propose(request).await?;
            let Applied::Authenticated { index, revision } = applied else {
                return Err(mismatched_result());
            };
            let token = self.machine.tokens.issue(&name, revision, &prefix, index)?;
            // The password may have changed between the check and the log entry.
            if self.auth_revision() == checked {
                return Ok(token);
            }
        }
    }

    pub(super) async fn hash_password(&self, password: String) -> Result<String, Error> {
        self.passwords.hash(password).await
    }

    /// Verifies a password; returns the auth revision at which it was right.
    async fn check_password(&self, name: &str, password: &str) -> Result<u64, Error> {
        let (hash, revision) = {
            let state = self.machine.current.load();
            let auth = state.auth.read();
            if !auth.is_enabled() {
                return Err(AuthError::NotEnabled.into());
            }
            let user = auth.users.get(name).ok_or(AuthError::AuthFailed)?;
            if is_passwordless(user) {
                return Err(AuthError::NoPasswordUser.into());
            }
            (String::from_utf8_lossy(&user.password).into_owned(), auth.revision())
        };
        if self.passwords.verify(password.to_owned(), hash).await? {
            return Ok(revision);
        }
        tracing::info!(user = name, "invalid password");
        Err(AuthError::AuthFailed.into())
    }
}
