//! The caller of a [`Handle`], and what it may do. Its identity is determined for each request,
//! because tokens expire and users change.

use std::sync::Arc;

use bytes::Bytes;
use proto::etcdserverpb::InternalRaftRequest;
use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::{Access, AuthError, Identity};
use crate::{Error, Handle, pending::Applied, state::State};

/// Caller of a [`Handle`].
#[derive(Debug, Clone, Default)]
pub(crate) enum Caller {
    /// The process that runs the member.
    #[default]
    Process,
    /// A client on the network.
    Client {
        token: Option<Arc<str>>,
        /// Verified client certificates, if `--client-cert-auth` makes them name users.
        certs: Option<Arc<Vec<CertificateDer<'static>>>>,
    },
}

impl Handle {
    /// Returns a handle to the same member for another caller.
    pub(crate) fn with_caller(&self, caller: Caller) -> Self {
        Self { inner: self.inner.clone(), caller }
    }

    /// Determines the caller's identity; a token takes precedence over a certificate.
    pub(crate) async fn identify(&self) -> Result<Identity, Error> {
        let Caller::Client { token, certs } = &self.caller else { return Ok(Identity::Process) };
        if !self.inner.state().auth.read().is_enabled() {
            return Ok(Identity::Anonymous);
        }
        if let Some(token) = token {
            return Box::pin(self.inner.authentication.identify(token)).await;
        }
        let Some(name) = certs.as_ref().and_then(|certs| common_name(certs)) else {
            return Ok(Identity::Anonymous);
        };
        let revision = self.inner.state().auth.read().revision();
        Ok(Identity::User { name, revision })
    }

    /// Rejects anonymous callers if auth is enabled.
    pub(crate) async fn identify_user(&self) -> Result<Identity, Error> {
        let identity = self.identify().await?;
        self.inner.state().auth.read().check_user(&identity)?;
        Ok(identity)
    }

    /// Rejects callers without the role root if auth is enabled.
    pub(crate) async fn check_admin(&self) -> Result<(), Error> {
        let identity = self.identify().await?;
        Ok(self.inner.state().auth.read().check_admin(&identity)?)
    }

    /// Proposes a request with the caller's permissions.
    pub(crate) fn propose(
        &self,
        request: InternalRaftRequest,
    ) -> impl Future<Output = Result<Applied, Error>> {
        // In a box: the message has room for every kind of request.
        let request = Box::new(request);
        async move {
            let identity = self.identify().await?;
            self.inner.proposer.propose_as(&identity, *request).await
        }
    }

    /// Reads the local state after `check` has allowed it. Fails if users or roles have changed
    /// meanwhile, because the caller may have lost the permission.
    pub(crate) async fn read<T>(
        &self,
        check: impl FnOnce(&State, &Identity) -> Result<(), AuthError>,
        read: impl FnOnce(&State) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let identity = self.identify().await?;
        let state = self.inner.state();
        check(&state, &identity)?;
        let response = read(&state)?;
        identity.check_unchanged(state.auth.read().revision())?;
        Ok(response)
    }

    /// Rejects a watch of keys that the caller may not read.
    pub(crate) async fn check_watch(&self, key: &Bytes, range_end: &Bytes) -> Result<(), Error> {
        let identity = self.identify().await?;
        let state = self.inner.state();
        Ok(state.auth.read().check_keys(&identity, Access::Read, key, range_end)?)
    }

    /// Rejects access to a lease unless the caller has it to all keys of the lease.
    pub(crate) async fn check_lease(&self, access: Access, id: i64) -> Result<Identity, Error> {
        let identity = self.identify_user().await?;
        let state = self.inner.state();
        state.auth.read().check_lease(&identity, access, &state.leases.read(), id)?;
        Ok(identity)
    }

    /// Rejects listing the leases unless the caller may read the keys of all of them.
    pub(crate) async fn check_lease_list(&self) -> Result<(), Error> {
        let identity = self.identify_user().await?;
        let state = self.inner.state();
        let (auth, leases) = (state.auth.read(), state.leases.read());
        if auth.check_admin(&identity).is_ok() {
            return Ok(());
        }
        for (_, lease) in leases.iter() {
            for key in &lease.keys {
                auth.check_keys(&identity, Access::Read, key, &Bytes::new())?;
            }
        }
        Ok(())
    }
}

/// Common name of the first certificate; the last one if it has several, as in Go. `None` if the
/// certificate can't be parsed.
pub(crate) fn common_name(certs: &[CertificateDer<'static>]) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(certs.first()?).ok()?;
    let last = certificate.subject().iter_common_name().last();
    Some(last.and_then(|name| name.as_str().ok()).unwrap_or_default().to_owned())
}
