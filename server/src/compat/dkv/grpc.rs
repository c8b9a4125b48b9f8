//! Implements dkv's gRPC services, `dkv.v0`.

use api::wire::dkv::cluster_service_server::ClusterService;
use api::wire::dkv::kv_store_server::KvStore;
use api::wire::dkv::{GetReply, GetRequest, PutReply, PutRequest, StatusReply, StatusRequest};
use tonic::metadata::MetadataValue;
use tonic::{Request, Response};

use crate::compat::dkv;
use crate::grpc::call::{GrpcCall, GrpcResult};
use crate::grpc::status;
use crate::http::error::HttpError;

#[tonic::async_trait]
impl KvStore for GrpcCall {
    async fn put(&self, request: Request<PutRequest>) -> GrpcResult<PutReply> {
        let PutRequest { key, value } = request.into_inner();
        let mut written = self.kv("put", dkv::put(key, value, self.options())).await?;
        if written.get_ref().replay {
            written.metadata_mut().insert("rdb-replay", MetadataValue::from_static("true"));
        }
        Ok(written.map(|_| PutReply { message: dkv::SUCCESS.to_owned() }))
    }

    async fn get(&self, request: Request<GetRequest>) -> GrpcResult<GetReply> {
        let found = self.kv("get", dkv::get(request.into_inner().key)).await?;
        let row = found
            .into_inner()
            .row
            .ok_or_else(|| status::from_error(&HttpError::not_found(dkv::NO_ROW)))?;
        Ok(Response::new(GetReply { key: row.key, value: row.value }))
    }
}

#[tonic::async_trait]
impl ClusterService for GrpcCall {
    async fn status(&self, _: Request<StatusRequest>) -> GrpcResult<StatusReply> {
        dkv::status(&self.guard.state)
            .map(Response::new)
            .map_err(|error| status::from_error(&error))
    }
}
