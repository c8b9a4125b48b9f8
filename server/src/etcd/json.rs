//! Converts messages between protobuf and the JSON of etcd's gateway.
//!
//! Responses have the field names of `etcd.proto`, and no field at its default. Requests may also
//! have names in camel case, numbers for strings and enums, and unknown fields. They may not
//! repeat a field, in either spelling.

use std::sync::LazyLock;

use api::wire::etcd::DESCRIPTORS;
use bytes::Bytes;
use prost::Message;
use prost_reflect::{
    DescriptorPool, DeserializeOptions, DynamicMessage, MethodDescriptor, SerializeOptions,
};

use super::error::Error;
use super::method::Method;

static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(DESCRIPTORS).expect("the build wrote the descriptors"));

/// Converts a request of `method`.
pub(super) fn to_protobuf(method: Method, json: &[u8]) -> Result<Bytes, Error> {
    api::json::check_unique(json, camel_case).map_err(invalid)?;
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    let parser = &mut serde_json::Deserializer::from_slice(json);
    let parsed =
        DynamicMessage::deserialize_with_options(describe(method).input(), parser, &options);
    Ok(parsed.map_err(invalid)?.encode_to_vec().into())
}

/// Serde's message may quote a value of any length.
fn invalid(error: serde_json::Error) -> Error {
    Error::invalid(format!("{:.200}", error.to_string()))
}

/// Converts a response of `method`.
pub(super) fn from_protobuf(method: Method, message: Bytes) -> Vec<u8> {
    let message = DynamicMessage::decode(describe(method).output(), message);
    let (options, mut json) = (SerializeOptions::new().use_proto_field_name(true), Vec::new());
    message
        .expect("the server encoded this message")
        .serialize_with_options(&mut serde_json::Serializer::new(&mut json), &options)
        .expect("every message can be written as JSON");
    json
}

/// Converts a field's name as protobuf's JSON mapping does.
fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut converted = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        converted.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        converted.extend(letters);
    }
    converted
}

fn describe(method: Method) -> MethodDescriptor {
    let (service, name) = method.names();
    let service = POOL.services().find(|it| it.name() == service);
    let method = service.and_then(|service| service.methods().find(|it| it.name() == name));
    method.expect("every method is in etcd.proto")
}
