//! Serves gRPC's standard services: health checks and reflection.
//!
//! `grpc.health.v1` reports the same as `/readyz`, for load balancers and Kubernetes. Reflection
//! describes `rdb.v1` to tools such as grpcurl, in both `v1` and `v1alpha`.

use std::sync::Arc;
use std::time::Duration;

use api::wire::{dkv, kv};
use axum::Router;
use futures::stream::{self, BoxStream};
use tokio::time::Instant;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};
use tonic_reflection::server::Builder;

use crate::admin::health;
use crate::grpc::stream::QUIET_MAX;
use crate::state::ServerState;

/// How often `Watch` checks for a change.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The longest request. These services need no credentials, and their requests hold only a name.
const MESSAGE_BYTES_MAX: usize = 4 << 10;

/// Every service that clients can call.
const SERVICES: [&str; 10] = [
    kv::kv_server::SERVICE_NAME,
    kv::collections_server::SERVICE_NAME,
    kv::watch_server::SERVICE_NAME,
    kv::lease_server::SERVICE_NAME,
    kv::lock_server::SERVICE_NAME,
    dkv::kv_store_server::SERVICE_NAME,
    dkv::cluster_service_server::SERVICE_NAME,
    tonic_health::pb::health_server::SERVICE_NAME,
    tonic_reflection::pb::v1::server_reflection_server::SERVICE_NAME,
    tonic_reflection::pb::v1alpha::server_reflection_server::SERVICE_NAME,
];

/// The route of the health service.
pub(crate) fn health(state: &Arc<ServerState>) -> Router<Arc<ServerState>> {
    let server = HealthServer::new(Readiness(Arc::clone(state)))
        .max_decoding_message_size(MESSAGE_BYTES_MAX);
    Router::new().route_service("/grpc.health.v1.Health/{call}", server)
}

/// The routes of reflection.
pub(crate) fn reflection() -> Router<Arc<ServerState>> {
    let described = || {
        Builder::configure()
            .register_encoded_file_descriptor_set(kv::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let readable = "the descriptors that the build generated are valid";
    Router::new()
        .route_service(
            "/grpc.reflection.v1.ServerReflection/{call}",
            described().build_v1().expect(readable).max_decoding_message_size(MESSAGE_BYTES_MAX),
        )
        .route_service(
            "/grpc.reflection.v1alpha.ServerReflection/{call}",
            described()
                .build_v1alpha()
                .expect(readable)
                .max_decoding_message_size(MESSAGE_BYTES_MAX),
        )
}

/// The health service, which runs the checks of `/readyz`.
struct Readiness(Arc<ServerState>);

impl Readiness {
    fn status(&self) -> ServingStatus {
        let ready = health::checks(&self.0).iter().all(|check| check.failure.is_none());
        if ready { ServingStatus::Serving } else { ServingStatus::NotServing }
    }
}

/// Whether the service is ours. The empty name stands for the whole server.
fn is_known(service: &str) -> bool {
    service.is_empty() || SERVICES.contains(&service)
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}

#[tonic::async_trait]
impl Health for Readiness {
    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        if is_known(&request.get_ref().service) {
            Ok(Response::new(response(self.status())))
        } else {
            Err(Status::not_found(format!("no such service; there are {}", SERVICES.join(", "))))
        }
    }

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let known = is_known(&request.get_ref().service);
        let readiness = Self(Arc::clone(&self.0));
        let changes = stream::unfold((readiness, None), move |(readiness, reported)| async move {
            let again = Instant::now() + QUIET_MAX;
            loop {
                let stops = readiness.0.draining.is_cancelled();
                let status = if known { readiness.status() } else { ServingStatus::ServiceUnknown };
                if reported != Some(status) || Instant::now() >= again {
                    return Some((Ok(response(status)), (readiness, Some(status))));
                }
                if stops {
                    return None;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        });
        Ok(Response::new(Box::pin(changes)))
    }
}
