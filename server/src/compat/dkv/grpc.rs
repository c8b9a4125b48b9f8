//! Implements dkv's gRPC services, `dkv.v0`.

use api::wire::dkv::cluster_service_server::ClusterService;
use api::wire::dkv::kv_store_server::KvStore;
use api::wire::dkv::{GetReply, GetRequest, PutReply, PutRequest, StatusReply, StatusRequest};
use tonic::metadata::MetadataValue;
use tonic::{Request, Response};

use crate::compat::dkv;
use crate::grpc::{Calls, GrpcResult, status};
use crate::http::error::HttpError;

#[tonic::async_trait]
impl KvStore for Calls {
    async fn put(&self, request: Request<PutRequest>) -> GrpcResult<PutReply> {
        let put = request.map(|it| ("put", dkv::put(it.key, it.value, &self.0.options)));
        let mut written = self.unary(put).await?;
        if written.get_ref().replay {
            written.metadata_mut().insert("rdb-replay", MetadataValue::from_static("true"));
        }
        Ok(written.map(|_| PutReply { message: dkv::SUCCESS.to_owned() }))
    }

    async fn get(&self, request: Request<GetRequest>) -> GrpcResult<GetReply> {
        let found = self.unary(request.map(|it| ("get", dkv::get(it.key)))).await?;
        let row =
            found.into_inner().row.ok_or_else(|| status::of(&HttpError::not_found(dkv::NO_ROW)))?;
        Ok(Response::new(GetReply { key: row.key, value: row.value }))
    }
}

#[tonic::async_trait]
impl ClusterService for Calls {
    async fn status(&self, _: Request<StatusRequest>) -> GrpcResult<StatusReply> {
        dkv::status(&self.0).map(Response::new).map_err(|error| status::of(&error))
    }
}
