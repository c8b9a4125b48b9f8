//! Implements tonic's traits for etcd's services, and passes requests to their generated servers.
//!
//! As with etcd's own gateway, a request in JSON becomes a gRPC call. The traits leave out `Range`,
//! `RangeStream`, `Put`, `Txn`, `Watch` and `Snapshot`, and `Observe` bypasses its server
//! (ADR 0043).

use std::sync::Arc;

use api::wire::etcd as wire;
use api::wire::etcd::auth_server::AuthServer;
use api::wire::etcd::cluster_server::{Cluster, ClusterServer};
use api::wire::etcd::kv_server::{Kv, KvServer};
use api::wire::etcd::lease_server::{Lease, LeaseServer};
use api::wire::etcd::maintenance_server::{Maintenance, MaintenanceServer};
use api::wire::etcd_election::election_server::ElectionServer;
use api::wire::etcd_lock::lock_server::LockServer;
use axum::http;
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::{Request, Response, Status, Streaming};
use tower::Service;

use super::error::Error;
use super::method::Method;
use super::output::{self, EncodedStream, Output};
use super::session::{Session, Store};
use super::{Exchange, cluster, election, hash, lease, txn};
use crate::grpc::call::GrpcResult;

/// The longest keepalive without unknown fields. tonic keeps the memory of a stream's largest
/// message, and a node may have as many keepalive streams as watches.
const KEEPALIVE_BYTES_MAX: usize = 11;

/// One admitted call.
pub(super) struct EtcdCall {
    pub(super) exchange: Exchange,
    pub(super) session: Arc<Session>,
}

/// An admitted call that may wait for long. tonic keeps it until the response, so its method takes
/// the session out, and ends it before waiting. It then no longer counts as a request.
pub(super) struct WaitingCall {
    pub(super) store: Arc<Store>,
    /// When a gRPC client stops waiting.
    pub(super) deadline: Option<Instant>,
    /// Locked only to take the session.
    session: Mutex<Option<Arc<Session>>>,
}

impl WaitingCall {
    fn new(call: EtcdCall) -> Self {
        Self {
            store: Arc::clone(&call.session.store),
            deadline: call.exchange.deadline(),
            session: Mutex::new(Some(call.session)),
        }
    }

    pub(super) fn take_session(&self) -> Arc<Session> {
        self.session.lock().take().expect("a call runs one method")
    }
}

impl EtcdCall {
    /// Runs a unary method. The response is collected, so that its memory can be reserved.
    pub(super) async fn unary(self, method: Method, request: Bytes) -> Result<Output, Error> {
        let response = self.serve(method, stream::iter([Ok(request)]).boxed()).await?;
        Ok(Output::Message(response.collect().await?.to_bytes().into()))
    }

    /// Passes requests that are within the limits to the server of `method`.
    pub(super) async fn serve(
        self,
        method: Method,
        requests: EncodedStream,
    ) -> Result<http::Response<Body>, Error> {
        let frames = requests.map(|message| {
            Ok::<_, Status>(Frame::data(Bytes::from(output::framed(&message?, 0)?)))
        });
        let request = http::Request::post(method.grpc_path())
            .body(Body::new(StreamBody::new(frames)))
            .expect("the path of a method is a valid URI");

        let responding = match method {
            Method::DeleteRange | Method::Compact => {
                KvServer::new(self).max_decoding_message_size(usize::MAX).call(request)
            }
            Method::LeaseGrant
            | Method::LeaseRevoke
            | Method::LeaseTimeToLive
            | Method::LeaseLeases => {
                LeaseServer::new(self).max_decoding_message_size(usize::MAX).call(request)
            }
            Method::LeaseKeepAlive => {
                LeaseServer::new(self).max_decoding_message_size(KEEPALIVE_BYTES_MAX).call(request)
            }
            Method::MemberList => ClusterServer::new(self).call(request),
            Method::Status | Method::Alarm | Method::Defragment | Method::HashKv => {
                MaintenanceServer::new(self).call(request)
            }
            Method::Authenticate | Method::AuthStatus => {
                AuthServer::new(WaitingCall::new(self)).call(request)
            }
            Method::Lock | Method::Unlock => LockServer::new(WaitingCall::new(self)).call(request),
            Method::Campaign
            | Method::Proclaim
            | Method::Leader
            | Method::Observe
            | Method::Resign => ElectionServer::new(WaitingCall::new(self))
                .max_decoding_message_size(usize::MAX)
                .call(request),
            Method::Range
            | Method::RangeStream
            | Method::Put
            | Method::Txn
            | Method::Watch
            | Method::Snapshot => {
                unreachable!("the exchange serves these")
            }
        };

        let Ok(mut response) = responding.await;
        match response.extensions_mut().remove::<Status>() {
            Some(failure) if method.op() == "lock" => Err(election::recode(failure.into())),
            Some(failure) => Err(failure.into()),
            None => Ok(response),
        }
    }
}

#[tonic::async_trait]
impl Kv for EtcdCall {
    async fn delete_range(
        &self,
        request: Request<wire::DeleteRangeRequest>,
    ) -> GrpcResult<wire::DeleteRangeResponse> {
        Ok(Response::new(txn::delete(&self.session, request.into_inner()).await?))
    }

    async fn compact(
        &self,
        request: Request<wire::CompactionRequest>,
    ) -> GrpcResult<wire::CompactionResponse> {
        Ok(Response::new(txn::compact(&self.session, request.into_inner()).await?))
    }
}

#[tonic::async_trait]
impl Lease for EtcdCall {
    type LeaseKeepAliveStream = BoxStream<'static, Result<wire::LeaseKeepAliveResponse, Status>>;

    async fn lease_grant(
        &self,
        request: Request<wire::LeaseGrantRequest>,
    ) -> GrpcResult<wire::LeaseGrantResponse> {
        Ok(Response::new(lease::grant(&self.session, request.into_inner()).await?))
    }

    async fn lease_revoke(
        &self,
        request: Request<wire::LeaseRevokeRequest>,
    ) -> GrpcResult<wire::LeaseRevokeResponse> {
        Ok(Response::new(lease::revoke(&self.session, request.into_inner()).await?))
    }

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<wire::LeaseKeepAliveRequest>>,
    ) -> GrpcResult<Self::LeaseKeepAliveStream> {
        let requests = request.into_inner().err_into().boxed();
        let responses =
            lease::keep_alive(Arc::clone(&self.session.store), &self.session.guard, requests)?;
        Ok(Response::new(responses.err_into().boxed()))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<wire::LeaseTimeToLiveRequest>,
    ) -> GrpcResult<wire::LeaseTimeToLiveResponse> {
        Ok(Response::new(lease::time_to_live(&self.session, request.into_inner()).await?))
    }

    async fn lease_leases(
        &self,
        _: Request<wire::LeaseLeasesRequest>,
    ) -> GrpcResult<wire::LeaseLeasesResponse> {
        Ok(Response::new(lease::list(&self.session).await?))
    }
}

#[tonic::async_trait]
impl Cluster for EtcdCall {
    async fn member_list(
        &self,
        _: Request<wire::MemberListRequest>,
    ) -> GrpcResult<wire::MemberListResponse> {
        Ok(Response::new(cluster::members(&self.exchange, &self.session.store)?))
    }
}

#[tonic::async_trait]
impl Maintenance for EtcdCall {
    async fn alarm(&self, request: Request<wire::AlarmRequest>) -> GrpcResult<wire::AlarmResponse> {
        Ok(Response::new(cluster::alarms(&self.session, request.into_inner()).await?))
    }

    async fn status(&self, _: Request<wire::StatusRequest>) -> GrpcResult<wire::StatusResponse> {
        Ok(Response::new(cluster::status(&self.session).await?))
    }

    async fn hash_kv(
        &self,
        request: Request<wire::HashKvRequest>,
    ) -> GrpcResult<wire::HashKvResponse> {
        Ok(Response::new(hash::hash_kv(&self.session, request.into_inner()).await?))
    }

    async fn defragment(
        &self,
        _: Request<wire::DefragmentRequest>,
    ) -> GrpcResult<wire::DefragmentResponse> {
        let header = self.session.store.header(self.session.revision().await?);
        Ok(Response::new(wire::DefragmentResponse { header }))
    }
}
