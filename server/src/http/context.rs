//! Where a request arrived, and who sent it.

use std::any::Any;
use std::convert::Infallible;
use std::sync::{Arc, OnceLock};

use axum::extract::FromRequestParts;
use axum::http::request::Parts;

use super::error::HttpError;
use super::proxy::Caller;

/// What is known about a request before it is routed. The router's layer adds it to every request.
#[derive(Clone, Debug)]
pub(crate) struct RequestContext {
    pub(crate) caller: Caller,
    /// Whether it came through the gateway, which buffers whole responses.
    pub(crate) is_relayed: bool,
    /// Whether it came from a web page of an origin that is not allowed.
    pub(crate) is_foreign: bool,
    /// Why no route may serve it. Each API reports this in its own format.
    pub(crate) rejection: Option<Box<HttpError>>,
    pub(crate) rationed: Option<Rationed>,
}

/// The extension of a stream through the proxy that takes one of the last connections, and so
/// needs a permit from its role's share. The connection keeps a clone until the stream ends.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rationed(Arc<OnceLock<Box<dyn Any + Send + Sync>>>);

impl Rationed {
    /// Holds `permit` until the stream ends.
    pub(crate) fn hold(&self, permit: impl Any + Send + Sync) {
        self.0.get_or_init(|| Box::new(permit));
    }
}

/// The extension of a request that exceeds a limit of its connection.
#[derive(Clone, Debug)]
pub(crate) struct Rejected(pub(crate) HttpError);

impl RequestContext {
    /// Fails with the request's rejection, if it has one.
    pub(crate) fn check(&self) -> Result<(), HttpError> {
        self.rejection.as_deref().cloned().map_or(Ok(()), Err)
    }
}

impl<S: Sync> FromRequestParts<S> for RequestContext {
    type Rejection = Infallible;

    async fn from_request_parts(head: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(head.extensions.remove().expect("the layer adds it, and each route takes it once"))
    }
}

/// The socket at which requests arrive.
#[derive(Debug)]
pub(crate) struct Listener {
    pub(crate) port: u16,
    pub(crate) is_tls: bool,
    /// Whether its address is not on loopback.
    pub(crate) is_exposed: bool,
    /// The collection of an etcd listener, which serves only etcd's API and the probes.
    pub(crate) etcd_store: Option<String>,
}
