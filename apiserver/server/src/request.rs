//! HTTP requests before and after authentication.

use bytes::Bytes;
use http::Request;
use http::request::Parts;
use http_body_util::BodyExt;
use stdx::serve::{Body, PeerInfo};

use crate::identity::UserInfo;

/// Request before authentication.
pub(crate) struct Incoming {
    /// Method, URI, headers and extensions of the connection.
    pub parts: Parts,
    pub body: Body,
    /// Address and certificates of the client.
    pub peer: PeerInfo,
    /// User of a request from inside this process; `None` for connections.
    pub identity: Option<UserInfo>,
}

impl Incoming {
    pub(crate) fn from_connection(peer: PeerInfo, request: Request<hyper::body::Incoming>) -> Self {
        let (mut parts, body) = request.into_parts();
        // Sessions belong to processes: only a call from inside can bind a Lease to this one.
        parts.headers.remove(client::SESSION);
        let body = body.map_err(Into::into).boxed_unsync();
        Self { parts, body, peer, identity: None }
    }

    pub(crate) fn local(identity: UserInfo, request: Request<Bytes>) -> Self {
        let (parts, body) = request.into_parts();
        let body = stdx::serve::full(body);
        Self { parts, body, peer: PeerInfo::default(), identity: Some(identity) }
    }
}

/// Authenticated request.
pub(crate) struct Authenticated {
    /// Method, URI, headers and extensions of the connection.
    pub parts: Parts,
    pub body: Body,
    /// Address and certificates of the client.
    pub peer: PeerInfo,
    pub user: UserInfo,
}
