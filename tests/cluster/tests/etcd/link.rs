//! Calls an etcd endpoint over gRPC or JSON, with messages in their JSON form either way.

use std::path::Path;
use std::sync::LazyLock;

use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, SerializeOptions};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::{Certificate, Channel, ClientTlsConfig};
use tonic::{Status, Streaming};

use super::WAIT_MAX;

static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(api::wire::etcd::DESCRIPTORS).unwrap());

/// Each gRPC method's name, service and JSON path.
const METHODS: [(&str, &str, &str); 12] = [
    ("Range", "KV", "kv/range"),
    ("RangeStream", "KV", ""),
    ("Put", "KV", "kv/put"),
    ("DeleteRange", "KV", "kv/deleterange"),
    ("Txn", "KV", "kv/txn"),
    ("Compact", "KV", "kv/compaction"),
    ("Watch", "Watch", "watch"),
    ("LeaseGrant", "Lease", "lease/grant"),
    ("LeaseRevoke", "Lease", "lease/revoke"),
    ("LeaseKeepAlive", "Lease", "lease/keepalive"),
    ("LeaseTimeToLive", "Lease", "lease/timetolive"),
    ("LeaseLeases", "Lease", "lease/leases"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Grpc,
    Json,
}

/// A connection to a store.
pub(super) enum Link {
    Grpc(Channel),
    Json(reqwest::Client, String),
}

/// The responses of one call. An error is a response with `code` and `message`.
pub(super) enum Call {
    Grpc(mpsc::Sender<Value>, Box<Result<Streaming<Value>, Status>>),
    /// The response, and the bytes of it that were read but not yet returned.
    Json(Box<reqwest::Response>, Vec<u8>),
}

impl Link {
    pub(super) async fn connect(protocol: Protocol, url: &str, ca: &Path) -> Self {
        let pem = std::fs::read(ca).unwrap();
        if protocol == Protocol::Json {
            let ca = reqwest::Certificate::from_pem(&pem).unwrap();
            let http = reqwest::Client::builder().tls_certs_only([ca]).http1_only().no_proxy();
            return Self::Json(http.build().unwrap(), url.to_owned());
        }
        let mut endpoint = Channel::from_shared(url.to_owned()).unwrap();
        if url.starts_with("https") {
            let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(pem));
            endpoint = endpoint.tls_config(tls).unwrap();
        }
        Self::Grpc(endpoint.connect().await.unwrap())
    }

    /// Returns the first response to a request.
    pub(super) async fn call(&self, name: &str, request: &Value) -> Value {
        self.open(name, request, &[]).await.next().await
    }

    /// Starts a call. Only gRPC sends the metadata.
    pub(super) async fn open(
        &self,
        name: &str,
        request: &Value,
        metadata: &[(&'static str, &str)],
    ) -> Call {
        let (_, service, path) = METHODS.into_iter().find(|method| method.0 == name).unwrap();
        let channel = match self {
            Self::Grpc(channel) => channel.clone(),
            Self::Json(http, url) => {
                let sent = http.post(format!("{url}/v3/{path}")).body(request.to_string()).send();
                let response = timeout(WAIT_MAX, sent).await.unwrap().unwrap();
                return Call::Json(Box::new(response), Vec::new());
            }
        };
        let service = POOL.get_service_by_name(&format!("etcdserverpb.{service}")).unwrap();
        let method = service.methods().find(|method| method.name() == name).unwrap();
        let (sender, mut receiver) = mpsc::channel(16);
        sender.send(request.clone()).await.unwrap();
        if !method.is_client_streaming() {
            receiver.close();
        }
        let requests = futures::stream::poll_fn(move |context| receiver.poll_recv(context));
        let mut requests = tonic::Request::new(requests);
        for (name, value) in metadata {
            requests.metadata_mut().insert(*name, value.parse().unwrap());
        }
        let mut grpc = tonic::client::Grpc::new(channel).max_decoding_message_size(usize::MAX);
        grpc.ready().await.unwrap();
        let path = format!("/{}/{name}", service.full_name()).parse().unwrap();
        let codec = JsonCodec { request: method.input(), response: method.output() };
        let started = timeout(WAIT_MAX, grpc.streaming(requests, path, codec)).await.unwrap();
        Call::Grpc(sender, Box::new(started.map(tonic::Response::into_inner)))
    }
}

impl Call {
    /// Sends another request on a gRPC stream.
    pub(super) async fn send(&self, request: Value) {
        let Self::Grpc(sender, _) = self else { panic!("a JSON call has one request") };
        sender.send(request).await.unwrap();
    }

    pub(super) async fn next(&mut self) -> Value {
        timeout(WAIT_MAX, self.receive()).await.expect("a response arrives in time")
    }

    async fn receive(&mut self) -> Value {
        match self {
            Self::Grpc(_, stream) => {
                let message = match &mut **stream {
                    Ok(stream) => stream.message().await,
                    Err(status) => Err(status.clone()),
                };
                let error = |it: Status| json!({"code": it.code() as i32, "message": it.message()});
                message.map_or_else(error, |message| message.expect("the stream goes on"))
            }
            Self::Json(response, buffer) => {
                while !buffer.contains(&b'\n')
                    && let Some(chunk) = response.chunk().await.unwrap()
                {
                    buffer.extend(chunk);
                }
                let end = buffer.iter().position(|&byte| byte == b'\n');
                let line = Vec::from_iter(buffer.drain(..end.map_or(buffer.len(), |end| end + 1)));
                let mut message: Value = serde_json::from_slice(&line).unwrap();
                if response.status() != 200 {
                    message["status"] = response.status().as_u16().into();
                    // Only some builds of etcd repeat the message there.
                    let error = message.as_object_mut().unwrap().remove("error");
                    assert!(error.is_none_or(|error| error == message["message"]));
                }
                let is_stream =
                    ["/v3/watch", "/v3/lease/keepalive"].contains(&response.url().path());
                if is_stream { message["result"].take() } else { message }
            }
        }
    }
}

#[derive(Clone)]
struct JsonCodec {
    request: MessageDescriptor,
    response: MessageDescriptor,
}

impl Codec for JsonCodec {
    type Encode = Value;
    type Decode = Value;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        self.clone()
    }

    fn decoder(&mut self) -> Self {
        self.clone()
    }
}

impl Encoder for JsonCodec {
    type Item = Value;
    type Error = Status;

    fn encode(&mut self, item: Value, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        DynamicMessage::deserialize(self.request.clone(), item).unwrap().encode(buffer).unwrap();
        Ok(())
    }
}

impl Decoder for JsonCodec {
    type Item = Value;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Value>, Status> {
        let message = DynamicMessage::decode(self.response.clone(), buffer).unwrap();
        let options = SerializeOptions::new().use_proto_field_name(true);
        Ok(Some(message.serialize_with_options(serde_json::value::Serializer, &options).unwrap()))
    }
}
