//! A client that uses a plain gRPC library, with no knowledge of rdb.
//!
//! The client has no retry policy. Like the Go and Java libraries, it only reopens a stream that
//! the server rejected before processing it.

use std::fs;
use std::path::Path;
use std::time::Duration;

use api::wire::kv::kv_client::KvClient;
use api::wire::kv::put_request::Condition;
use api::wire::kv::write_response::Result as Done;
use api::wire::kv::{AppendRequest, DeleteRequest, GetRequest, PutRequest, WriteResponse};
use oracle::workload::{Action, Reply, Shown};
use tokio::time::timeout;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};
use tonic::{Request, Status};

use crate::context::COLLECTION;

const CONNECT_MAX: Duration = Duration::from_secs(2);

/// The HTTP/2 error code of a stream that the server did not process.
const REFUSED_STREAM: &str = "REFUSED_STREAM";

/// A gRPC client of one endpoint.
#[derive(Clone, Debug)]
pub struct GrpcClient(KvClient<Channel>);

impl GrpcClient {
    /// Creates a client of the endpoint at `base`, whose certificate is signed by the CA in `ca`.
    pub fn new(base: &str, ca: &Path) -> Self {
        Self(KvClient::new(endpoint(base, ca).connect_lazy()))
    }

    /// Performs `action` on a row, and waits at most `time_limit` for the response.
    pub async fn send(
        &self,
        key: &str,
        action: &Action,
        id: Option<&str>,
        time_limit: Duration,
    ) -> Reply {
        loop {
            let called = timeout(time_limit, self.call(key, action, id)).await;
            let status = match called.unwrap_or_else(|_| Err(Status::cancelled("no response"))) {
                Ok(reply) => return reply,
                Err(status) => status,
            };
            if format!("{status:?}").contains(REFUSED_STREAM) {
                continue;
            }
            let applied = status.metadata().get("rdb-applied").map(|said| said.as_bytes());
            let why = status.to_string();
            return match applied {
                Some(b"no") => Reply::NotApplied(why),
                // A failed read has no effect.
                _ if action.reads() => Reply::NotApplied(why),
                _ => Reply::Unknown(why),
            };
        }
    }

    async fn call(&self, key: &str, action: &Action, id: Option<&str>) -> Result<Reply, Status> {
        let (mut client, collection) = (self.0.clone(), COLLECTION.to_owned());
        let key = key.to_owned().into();
        let (value, condition) = match action {
            Action::Get | Action::GetStale => {
                let stale = *action == Action::GetStale;
                let found = client
                    .get(GetRequest { collection, key, stale, revision: None })
                    .await?
                    .into_inner();
                let row = found.row.map(|row| shown(Some(&row.value), row.version));
                return Ok(Reply::Done { row, mismatch: false });
            }
            Action::Delete => {
                let request = named(DeleteRequest { collection, key, if_version: None }, id);
                return Ok(written(client.delete(request).await?.into_inner(), None));
            }
            Action::Append(value) => {
                let value = value.clone().into();
                let request =
                    named(AppendRequest { collection, key, value, ..Default::default() }, id);
                return Ok(written(client.append(request).await?.into_inner(), None));
            }
            Action::Put(value) => (value, None),
            Action::Cas(None, value) => (value, Some(Condition::IfVersion(0))),
            Action::Cas(Some(expected), value) => {
                (value, Some(Condition::IfValue(expected.clone().into())))
            }
        };
        let put = PutRequest {
            collection,
            key,
            value: value.clone().into(),
            condition,
            ..Default::default()
        };
        Ok(written(client.put(named(put, id)).await?.into_inner(), Some(value)))
    }
}

/// The settings for connections to `base`, whose certificate is signed by the CA in `ca`.
pub(crate) fn endpoint(base: &str, ca: &Path) -> Endpoint {
    let ca = fs::read(ca).expect("the test created the CA certificate");
    let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(ca));
    let endpoint = Endpoint::from_shared(base.to_owned()).and_then(|line| line.tls_config(tls));
    endpoint.expect("endpoint addresses are valid").connect_timeout(CONNECT_MAX)
}

/// Wraps a message in a request, with `id` as its idempotency key.
pub(crate) fn named<M>(message: M, id: Option<&str>) -> Request<M> {
    let mut request = Request::new(message);
    if let Some(id) = id {
        request.metadata_mut().insert("idempotency-key", id.parse().expect("ids are ASCII"));
    }
    request
}

/// Converts a write's response. The response omits the written value, so `put` supplies it.
fn written(response: WriteResponse, put: Option<&String>) -> Reply {
    let mismatch = response.result() == Done::Mismatch;
    let value = response.value.as_deref();
    let value = if mismatch { value } else { put.map(String::as_bytes).or(value) };
    let row = (response.version > 0).then(|| shown(value, response.version));
    Reply::Done { row, mismatch }
}

fn shown(value: Option<&[u8]>, version: u64) -> Shown {
    Shown { value: value.map(|value| String::from_utf8_lossy(value).into_owned()), version }
}
