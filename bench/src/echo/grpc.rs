//! A gRPC service that responds to puts and gets like a node, without storing anything.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use api::wire::kv;
use api::wire::kv::kv_server::{Kv, KvServer};
use api::wire::kv::write_response::Result as Done;
use load::{Action, Operation};
use tonic::transport::{Identity, Server, ServerTlsConfig};
use tonic::{Request, Response, Status, Streaming};

/// The benchmark's default value size.
const VALUE_BYTES: usize = 100;

/// Returns the responses that the benchmark expects.
struct EchoService;

/// Serves with the certificate of node `name` until the process is killed.
pub(super) async fn listen(folder: &Path, name: &str, port: u16) -> Result<(), String> {
    let file = |ending: &str| {
        let path = folder.join(format!("{name}.{ending}"));
        fs::read(&path).map_err(|error| format!("{}: {error}", path.display()))
    };
    let tls = ServerTlsConfig::new().identity(Identity::from_pem(file("crt")?, file("key")?));
    let server = Server::builder().tls_config(tls).map_err(|error| error.to_string())?;
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let served =
        server.tcp_nodelay(true).add_service(KvServer::new(EchoService)).serve(address).await;
    served.map_err(|error| format!("listen on {address}: {error}"))
}

/// Computes the value that the benchmark expects for `key`.
fn value(key: &[u8]) -> String {
    let digits = key.strip_prefix(b"key-").and_then(|digits| str::from_utf8(digits).ok());
    let row = digits.and_then(|digits| digits.parse().ok()).unwrap_or_default();
    let (action, value_bytes) = (Action::Get, VALUE_BYTES);
    Operation { action, collection: 0, row, value_bytes, draft: 0 }.value()
}

#[tonic::async_trait]
impl Kv for EchoService {
    type StreamStream = Streaming<kv::StreamAnswers>;

    async fn put(&self, _: Request<kv::PutRequest>) -> Result<Response<kv::WriteResponse>, Status> {
        let result = Done::Done.into();
        Ok(Response::new(kv::WriteResponse { result, version: 1, ..Default::default() }))
    }

    async fn get(
        &self,
        request: Request<kv::GetRequest>,
    ) -> Result<Response<kv::GetResponse>, Status> {
        let key = request.into_inner().key;
        let row = kv::Row { value: value(&key).into(), key, version: 1, ..Default::default() };
        Ok(Response::new(kv::GetResponse { row: Some(row), revision: None }))
    }

    async fn delete(
        &self,
        _: Request<kv::DeleteRequest>,
    ) -> Result<Response<kv::WriteResponse>, Status> {
        Err(not_echoed())
    }

    async fn append(
        &self,
        _: Request<kv::AppendRequest>,
    ) -> Result<Response<kv::WriteResponse>, Status> {
        Err(not_echoed())
    }

    async fn increment(
        &self,
        _: Request<kv::IncrementRequest>,
    ) -> Result<Response<kv::WriteResponse>, Status> {
        Err(not_echoed())
    }

    async fn range(
        &self,
        _: Request<kv::RangeRequest>,
    ) -> Result<Response<kv::RangeResponse>, Status> {
        Err(not_echoed())
    }

    async fn count(
        &self,
        _: Request<kv::CountRequest>,
    ) -> Result<Response<kv::CountResponse>, Status> {
        Err(not_echoed())
    }

    async fn txn(&self, _: Request<kv::TxnRequest>) -> Result<Response<kv::TxnResponse>, Status> {
        Err(not_echoed())
    }

    async fn stream(
        &self,
        _: Request<Streaming<kv::StreamRequests>>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        Err(not_echoed())
    }
}

fn not_echoed() -> Status {
    Status::unimplemented("the echo server supports only put and get")
}
