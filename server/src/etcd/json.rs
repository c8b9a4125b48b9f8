//! Converts messages between protobuf and the JSON of etcd's gateway.
//!
//! Responses have the field names of `etcd.proto`, and no field at its default. Requests may also
//! have names in camel case, numbers for strings and enums, and unknown fields. They may not
//! repeat a field, in either spelling.

use std::borrow::Cow;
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

/// The names of the fields that are in base64, in all requests but `Authenticate`.
const BYTES_FIELDS: [&[u8]; 5] = [b"key", b"value", b"range_end", b"rangeEnd", b"name"];

const LINE_BREAKS: [&[u8]; 6] = [br"\n", br"\r", br"\u000a", br"\u000A", br"\u000d", br"\u000D"];

/// Converts a request of `method`.
pub(super) fn to_protobuf(method: Method, json: &[u8]) -> Result<Bytes, Error> {
    api::json::check_unique(json, camel_case).map_err(invalid)?;
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    let json = if method == Method::Authenticate { json.into() } else { join_base64_lines(json) };
    let parser = &mut serde_json::Deserializer::from_slice(&json);
    let parsed =
        DynamicMessage::deserialize_with_options(describe(method).input(), parser, &options);
    Ok(parsed.map_err(invalid)?.encode_to_vec().into())
}

/// Removes the line breaks that MIME encoders put into base64. `json` must be valid.
fn join_base64_lines(json: &[u8]) -> Cow<'_, [u8]> {
    if !json.contains(&b'\\') {
        return json.into();
    }

    let mut joined = Vec::with_capacity(json.len());
    let mut rest = json;
    let mut string_start = None;
    let mut last_string = 0..0;
    let mut is_base64 = false;
    while let Some(&byte) = rest.first() {
        if is_base64
            && byte == b'\\'
            && let Some(after) = LINE_BREAKS.iter().find_map(|escape| rest.strip_prefix(*escape))
        {
            rest = after;
            continue;
        }

        match (byte, string_start) {
            (b'"', None) => string_start = Some(joined.len() + 1),
            (b'"', Some(start)) => {
                last_string = start..joined.len();
                string_start = None;
            }
            (b':', None) => {
                let name = joined.get(last_string.clone());
                is_base64 = name.is_some_and(|name| BYTES_FIELDS.contains(&name));
            }
            (b',' | b'{', None) => is_base64 = false,
            _ => {}
        }

        let length = if byte == b'\\' { 2 } else { 1 };
        joined.extend(rest.split_off(..length).expect("valid JSON does not end in a backslash"));
    }
    joined.into()
}

/// Serde's message may quote a value of any length.
fn invalid(error: serde_json::Error) -> Error {
    Error::invalid(format!("{:.200}", error.to_string()))
}

/// Converts a response of `method`.
pub(super) fn from_protobuf(method: Method, message: Bytes) -> Vec<u8> {
    let message = DynamicMessage::decode(describe(method).output(), message);
    let options = SerializeOptions::new().use_proto_field_name(true);
    let mut json = Vec::new();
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

pub(super) fn describe(method: Method) -> MethodDescriptor {
    let (service, name) = method.names();
    let service = POOL.services().find(|described| described.name() == service);
    let method = service.and_then(|service| service.methods().find(|method| method.name() == name));
    method.expect("every method is in etcd.proto")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_breaks_are_ignored_only_in_base64() {
        let put = |fields: &str| {
            let json = format!(r#"{{"success": [{{"request_put": {{{fields}}}}}]}}"#);
            to_protobuf(Method::Txn, json.as_bytes()).ok()
        };
        let expected = put(r#""key": "YWJj", "value": "YW/jZA==""#).unwrap();
        let wrapped = r#""x": "\":", "key" : "YW\r\nJj\n", "value": "YW\/j\u000aZA==\n""#;
        assert_eq!(put(wrapped), Some(expected));
        assert_eq!(put(r#""key": "YW\\nJj""#), None);
        assert_eq!(put(r#""key": "YWJj", "lease": "1\n2""#), None);
        let login = to_protobuf(Method::Authenticate, br#"{"name": "a\nb"}"#).unwrap();
        assert!(login.ends_with(b"a\nb"));
    }
}
