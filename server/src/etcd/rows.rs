//! Renders the keys of a range and the events of a watch, a segment at a time.

use std::sync::Arc;

use api::watch::{Event, EventKind};
use api::wire::etcd::event::EventType;
use api::wire::etcd::{self as wire, KeyValue, WatchResponse};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;

use super::json;
use super::method::Method;
use crate::framing::{response, segments};
use crate::http::json_segments;
use crate::http::outlet::{self, Segments, whole};

/// The number of the field `RangeResponse.kvs`.
const KVS: u32 = 2;

/// The number of the field `WatchResponse.events`.
const EVENTS: u32 = 11;

/// A response of a watch, whose events are still shared with other watches.
#[derive(Default)]
pub(super) struct Notification {
    /// All fields but the events.
    pub(super) head: WatchResponse,
    pub(super) events: Vec<Arc<Event>>,
    pub(super) with_previous: bool,
}

impl From<WatchResponse> for Notification {
    fn from(head: WatchResponse) -> Self {
        Self { head, ..Self::default() }
    }
}

impl Notification {
    pub(super) fn into_grpc(self) -> Segments {
        let Self { head, events, with_previous } = self;
        segments::framed(&head, EVENTS, events, move |change| event(change, with_previous))
    }

    pub(super) fn into_json(self) -> Segments {
        let Self { head, events, with_previous } = self;
        if events.is_empty() {
            return whole(json::from_protobuf(Method::Watch, head.encode_to_vec().into()));
        }
        let start = open_array(Method::Watch, &head, "events");
        let render = move |change: &Arc<Event>| json_event(&event(change, with_previous));
        Box::new(start.chain(outlet::each(events, ",", render)).chain(whole("]}")))
    }
}

pub(super) fn event(change: &Event, with_previous: bool) -> wire::Event {
    let kind = match change.kind {
        EventKind::Put => EventType::Put,
        EventKind::Delete(_) => EventType::Delete,
    };
    wire::Event {
        r#type: kind.into(),
        kv: Some(change.row.clone().into()),
        prev_kv: change.previous.as_ref().filter(|_| with_previous).cloned().map(KeyValue::from),
    }
}

/// The length of [`grpc_page`].
pub(super) fn encoded_len(page: &[KeyValue]) -> usize {
    prost::encoding::message::encoded_len_repeated(KVS, page)
}

/// Encodes keys as a part of a `RangeResponse`.
pub(super) fn grpc_page(page: Vec<KeyValue>) -> Segments {
    Box::new(segments::repeated(KVS, page, KeyValue::clone))
}

/// Frames a `RangeStreamResponse`, whose only field is `part`.
pub(super) fn grpc_part(mut part: wire::RangeResponse) -> Segments {
    let length = part.encoded_len();
    let field = segments::field_header(1, length);
    let prefix = response::framed_start(&(), field.len() + length);

    let page = std::mem::take(&mut part.kvs);
    Box::new(whole([prefix, field, part.encode_to_vec()].concat()).chain(grpc_page(page)))
}

/// Like [`grpc_page`], into one buffer. `length` is the page's [`encoded_len`].
pub(super) fn encode_page(kvs: Vec<KeyValue>, length: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(length);
    prost::encoding::message::encode_repeated(KVS, &kvs, &mut bytes);
    bytes
}

/// Renders a response that has a header, and opens the array `name` as its last field.
pub(super) fn open_array(method: Method, head: &impl Message, name: &str) -> Segments {
    let mut start = json::from_protobuf(method, head.encode_to_vec().into());
    start.pop();
    start.extend(format!(r#","{name}":["#).bytes());
    whole(start)
}

/// Renders a key as [`json::from_protobuf`] would.
pub(super) fn json_pair(pair: &KeyValue) -> Segments {
    let number = |name: &str, number: i64| match number {
        0 => String::new(),
        _ => format!(r#","{name}":"{number}""#),
    };
    let start = format!(r#"{{"key":"{}""#, STANDARD.encode(&pair.key))
        + &number("create_revision", pair.create_revision)
        + &number("mod_revision", pair.mod_revision)
        + &number("version", pair.version);
    let end = number("lease", pair.lease) + "}";
    if pair.value.is_empty() {
        return whole(start + &end);
    }
    let value = json_segments::base64(pair.value.clone());
    Box::new(whole(start + r#","value":""#).chain(value).chain(whole(format!("\"{end}"))))
}

fn json_event(event: &wire::Event) -> Segments {
    let mut parts = vec![whole(match event.r#type() {
        EventType::Put => r#"{"kv":"#,
        EventType::Delete => r#"{"type":"DELETE","kv":"#,
    })];
    parts.extend(event.kv.as_ref().map(json_pair));
    if let Some(previous) = &event.prev_kv {
        parts.extend([whole(r#","prev_kv":"#), json_pair(previous)]);
    }
    Box::new(parts.into_iter().flatten().chain(whole("}")))
}

#[cfg(test)]
mod tests {
    use api::ShardId;
    use api::row::{LeaseId, Lineage, Row};
    use api::watch::Cause;

    use super::*;

    #[test]
    fn segments_of_a_notification_equal_the_whole_response() {
        let deleted = Row { key: "k".into(), version: 9, ..Row::default() };
        let lineage = Some(Lineage { created: 2, writes: 3, lease: LeaseId::new(u64::MAX) });
        let stored = Row { value: vec![0xfb; 10_000].into(), lineage, ..deleted.clone() };
        let change = |kind, row, previous| {
            Arc::new(Event { shard: ShardId(0), kind, row, previous, time_ms: 0, author: None })
        };
        let events = vec![
            change(EventKind::Put, stored.clone(), None),
            change(EventKind::Delete(Cause::Client), deleted, Some(stored)),
        ];
        let head = WatchResponse { header: Some(Default::default()), ..Default::default() };
        let notification =
            || Notification { head: head.clone(), events: events.clone(), with_previous: true };
        let converted = events.iter().map(|change| event(change, true)).collect();
        let expected = WatchResponse { events: converted, ..head.clone() };

        let grpc = Vec::from_iter(notification().into_grpc()).concat();
        assert_eq!(WatchResponse::decode(&grpc[5..]).unwrap(), expected);
        let json = Vec::from_iter(notification().into_json()).concat();
        assert_eq!(json, json::from_protobuf(Method::Watch, expected.encode_to_vec().into()));
    }
}
