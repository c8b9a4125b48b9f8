//! Implements the service `rdb.v1.Kv`.

use api::wire::kv;
use api::wire::kv::kv_server::Kv;
use tonic::{Request, Streaming};

use super::call::{GrpcCall, GrpcResult};
use super::{methods, txn, watch};

#[tonic::async_trait]
impl Kv for GrpcCall {
    type StreamStream = watch::Messages<kv::StreamAnswers>;

    async fn put(&self, request: Request<kv::PutRequest>) -> GrpcResult<kv::WriteResponse> {
        self.kv("put", methods::put(request.into_inner(), self.options())).await
    }

    async fn delete(&self, request: Request<kv::DeleteRequest>) -> GrpcResult<kv::WriteResponse> {
        self.kv("delete", methods::delete(request.into_inner(), self.options())).await
    }

    async fn append(&self, request: Request<kv::AppendRequest>) -> GrpcResult<kv::WriteResponse> {
        self.kv("append", methods::append(request.into_inner(), self.options())).await
    }

    async fn increment(
        &self,
        request: Request<kv::IncrementRequest>,
    ) -> GrpcResult<kv::WriteResponse> {
        self.kv("increment", methods::increment(request.into_inner(), self.options())).await
    }

    async fn get(&self, request: Request<kv::GetRequest>) -> GrpcResult<kv::GetResponse> {
        self.kv("get", methods::get(request.into_inner())).await
    }

    async fn range(&self, request: Request<kv::RangeRequest>) -> GrpcResult<kv::RangeResponse> {
        self.kv("range", methods::range(request.into_inner())).await
    }

    async fn count(&self, request: Request<kv::CountRequest>) -> GrpcResult<kv::CountResponse> {
        self.kv("count", methods::count(request.into_inner())).await
    }

    async fn txn(&self, request: Request<kv::TxnRequest>) -> GrpcResult<kv::TxnResponse> {
        self.kv("txn", txn::request(request.into_inner(), self.options())).await
    }

    async fn stream(
        &self,
        _request: Request<Streaming<kv::StreamRequests>>,
    ) -> GrpcResult<Self::StreamStream> {
        unreachable!("the router passes this method to `framed::stream`")
    }
}
