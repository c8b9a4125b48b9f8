//! Tests gRPC health checks and reflection.

use tokio_stream::once;
use tonic::Code;
use tonic::transport::{Channel, Endpoint};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

use crate::harness::{Node, start};

async fn channel(node: &Node) -> Channel {
    Endpoint::from_shared(node.url("")).unwrap().connect().await.unwrap()
}

#[tokio::test]
async fn health_is_what_readyz_says() {
    let node = start().await;
    let mut client = HealthClient::new(channel(&node).await);
    let request = |service: &str| HealthCheckRequest { service: service.to_owned() };
    for service in ["", "rdb.v1.Kv"] {
        let response = client.check(request(service)).await.unwrap();
        assert_eq!(response.get_ref().status(), ServingStatus::Serving);
    }
    assert_eq!(client.check(request("other")).await.unwrap_err().code(), Code::NotFound);
    let mut changes = client.watch(request("")).await.unwrap().into_inner();
    let mut next = async || changes.message().await.unwrap().unwrap().status();
    assert_eq!(next().await, ServingStatus::Serving);
    *node.fake.unready.lock() = Some("read-only".to_owned());
    assert_eq!(next().await, ServingStatus::NotServing);
}

#[tokio::test]
async fn reflection_describes_the_interface() {
    let node = start().await;
    let mut client = ServerReflectionClient::new(channel(&node).await);
    let send = MessageRequest::ListServices(String::new());
    let request = ServerReflectionRequest { host: String::new(), message_request: Some(send) };
    let mut responses = client.server_reflection_info(once(request)).await.unwrap().into_inner();
    let response = responses.message().await.unwrap().unwrap().message_response;
    let Some(MessageResponse::ListServicesResponse(list)) = response else {
        panic!("{response:?}")
    };
    let names: Vec<_> = list.service.iter().map(|service| service.name.as_str()).collect();
    assert!(names.contains(&"rdb.v1.Kv") && names.contains(&"grpc.health.v1.Health"), "{names:?}");
    let mut health = HealthClient::new(channel(&node).await);
    for name in names {
        let checked = health.check(HealthCheckRequest { service: name.to_owned() }).await;
        assert!(checked.is_ok(), "{name}: {checked:?}");
    }
}
