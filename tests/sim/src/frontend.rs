//! The client protocol of simulated nodes.
//!
//! Client and node exchange JSON frames, one request and response at a time. The node is called
//! through [`Service`], as in every real front end. HTTP and TLS are tested on real processes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use api::limits::VALUE_BYTES_DEFAULT;
use api::outcome::Value;
use api::service::{Call, Consistency, Get, OutsideId, RequestError, Service, Write, WriteResult};
use api::{Applied, Condition, Operation, RequestId};
use control::Control;
use oracle::workload::{Action, Reply, Shown};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use turmoil::net::{TcpListener, TcpStream};

use crate::coordination::adapter::{self, Envelope};
use crate::node::CLIENT_PORT;

const FRAME_BYTES_MAX: usize = 4 << 20;

/// The collection that all clients use.
pub const COLLECTION: &str = "sim";

/// A client request.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Request {
    /// Makes retries safe, if there is one.
    pub idempotency_key: Option<String>,
    /// How long the client waits, milliseconds.
    pub timeout_ms: u64,
    /// The row.
    pub key: String,
    /// What to do with it.
    pub action: Action,
}

/// A request of either workload.
#[derive(Deserialize)]
#[serde(untagged)]
enum Frame {
    Row(Request),
    Coordination(Envelope),
}

/// Serves clients until the host crashes.
pub async fn serve(control: Arc<Control>) -> io::Result<()> {
    let listener = TcpListener::bind(("0.0.0.0", CLIENT_PORT)).await?;
    loop {
        let (stream, _) = listener.accept().await?;
        let control = Arc::clone(&control);
        tokio::spawn(async move {
            // A client may disconnect at any time, which is not an error.
            let _ended = serve_connection(stream, &control).await;
        });
    }
}

async fn serve_connection(mut stream: TcpStream, control: &Arc<Control>) -> io::Result<()> {
    loop {
        let frame = read(&mut stream).await?;
        // Run the request in its own task, so that a disconnect does not cancel a write.
        let control = Arc::clone(control);
        match frame {
            Frame::Row(request) => {
                let reply = tokio::spawn(async move { perform(&*control, request).await });
                write(&mut stream, &reply.await.map_err(io::Error::other)?).await?;
            }
            Frame::Coordination(envelope) => {
                let reply =
                    tokio::spawn(async move { adapter::perform(&*control, envelope).await });
                write(&mut stream, &reply.await.map_err(io::Error::other)?).await?;
            }
        }
    }
}

/// Sends one message.
pub async fn write(stream: &mut TcpStream, message: &impl Serialize) -> io::Result<()> {
    let bytes = serde_json::to_vec(message)?;
    stream.write_u32(u32::try_from(bytes.len()).map_err(io::Error::other)?).await?;
    stream.write_all(&bytes).await
}

/// Receives one message.
pub async fn read<T: for<'de> Deserialize<'de>>(stream: &mut TcpStream) -> io::Result<T> {
    let length = stream.read_u32().await? as usize;
    if length > FRAME_BYTES_MAX {
        return Err(io::Error::other("a frame is too long"));
    }
    let mut bytes = vec![0; length];
    stream.read_exact(&mut bytes).await?;
    Ok(serde_json::from_slice(&bytes)?)
}

async fn perform(service: &impl Service, request: Request) -> Reply {
    let key = request.key.clone().into_bytes().into();
    let id = request.idempotency_key.as_deref();
    let id = id.map(|key| OutsideId::Client(RequestId::from_idempotency_key(key.as_bytes())));
    let call = Call { request_id: id, ..Call::within(Duration::from_millis(request.timeout_ms)) };
    let operation = match request.action {
        Action::Get | Action::GetStale => {
            let stale = request.action == Action::GetStale;
            let consistency = if stale { Consistency::Stale } else { Consistency::Linearizable };
            let get = Get { collection: COLLECTION.to_owned(), key, revision: None, consistency };
            return match service.get(call, get).await {
                Ok(found) => Reply::Done {
                    row: found
                        .row
                        .map(|row| Shown { value: Some(text(&row.value)), version: row.version }),
                    mismatch: false,
                },
                Err(failure) => Reply::NotApplied(failure.to_string()),
            };
        }
        Action::Put(value) => {
            Operation::Put { key, value: value.into(), condition: Condition::Always }
        }
        Action::Delete => Operation::Delete { key, condition: Condition::Always },
        Action::Cas(expected, value) => {
            let condition = expected.map_or(Condition::Absent, |it| Condition::Value(it.into()));
            Operation::Put { key, value: value.into(), condition }
        }
        Action::Append(value) => Operation::append(key, value.into()),
    };
    let write = valid_write(COLLECTION, operation.clone());
    match service.write(call, write).await {
        Ok(written) => done(&operation, &written.result),
        Err(failure) => failed(&failure),
    }
}

/// Builds a write with the default limits.
pub fn valid_write(collection: &str, operation: Operation) -> Write {
    Write::new(collection.to_owned(), operation, VALUE_BYTES_DEFAULT).expect("the write is valid")
}

fn done(operation: &Operation, result: &WriteResult) -> Reply {
    let value = match (operation, result.value()) {
        (_, Value::Bytes(bytes)) => Some(text(bytes)),
        (Operation::Put { value, .. }, _) if matches!(result, WriteResult::Stored { .. }) => {
            Some(text(value))
        }
        (_, Value::None | Value::Omitted) => None,
    };
    let row = (result.version() > 0).then(|| Shown { value, version: result.version() });
    Reply::Done { row, mismatch: matches!(result, WriteResult::Mismatch { .. }) }
}

fn failed(failure: &RequestError) -> Reply {
    let text = failure.to_string();
    match failure.applied() {
        Applied::No => Reply::NotApplied(text),
        Applied::Unknown => Reply::Unknown(text),
    }
}

pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
