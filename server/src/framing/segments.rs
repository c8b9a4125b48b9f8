//! Encodes protobuf messages without copying their long values, so that watchers share them.
//!
//! Fields may come in any order, so a long one is appended to the encoding of the others.

use api::wire::{etcd, kv};
use bytes::Bytes;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, message};

use super::response::framed_start;
use crate::http::outlet::{self, SEGMENT_BYTES, Segments};

/// A message that may hold long values.
pub(crate) trait Segmented: Message + Sized + 'static {
    /// Removes the fields that may be long, and returns their encoding.
    fn take_long_fields(&mut self) -> Vec<Bytes>;

    /// Encodes the message as the field `number` of another.
    fn into_field(mut self, number: u32) -> Vec<Bytes> {
        let length = self.encoded_len();
        let long = if length > SEGMENT_BYTES { self.take_long_fields() } else { Vec::new() };
        let mut start = field_header(number, length);
        start.reserve_exact(self.encoded_len());
        self.encode_raw(&mut start);
        [start.into()].into_iter().chain(long).collect()
    }
}

/// Frames a gRPC message that consists of `head`, and of `items` in its repeated field `number`.
pub(crate) fn framed<T: Send + 'static, M: Segmented>(
    head: &impl Message,
    number: u32,
    items: Vec<T>,
    convert: impl Fn(&T) -> M + Send + 'static,
) -> Segments {
    let length = items.iter().map(|item| message::encoded_len(number, &convert(item))).sum();
    let start = Bytes::from(framed_start(head, length));
    Box::new([start].into_iter().chain(repeated(number, items, convert)))
}

/// Encodes `items` as the repeated field `number`.
pub(crate) fn repeated<T: Send + 'static, M: Segmented>(
    number: u32,
    items: Vec<T>,
    convert: impl Fn(&T) -> M + Send + 'static,
) -> impl Iterator<Item = Bytes> + Send {
    outlet::each(items, "", move |item| Box::new(convert(item).into_field(number).into_iter()))
}

/// Starts the field `number`, whose content has this length.
pub(crate) fn field_header(number: u32, length: usize) -> Vec<u8> {
    let mut header = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut header);
    encode_varint(length as u64, &mut header);
    header
}

fn take_bytes(number: u32, value: &mut Bytes) -> Vec<Bytes> {
    if value.is_empty() {
        return Vec::new();
    }
    vec![field_header(number, value.len()).into(), std::mem::take(value)]
}

fn take_message(number: u32, field: &mut Option<impl Segmented>) -> Vec<Bytes> {
    field.take().map(|message| message.into_field(number)).unwrap_or_default()
}

impl Segmented for kv::Row {
    fn take_long_fields(&mut self) -> Vec<Bytes> {
        take_bytes(2, &mut self.value)
    }
}

impl Segmented for kv::Event {
    fn take_long_fields(&mut self) -> Vec<Bytes> {
        [take_message(2, &mut self.row), take_message(3, &mut self.previous)].concat()
    }
}

impl Segmented for etcd::KeyValue {
    fn take_long_fields(&mut self) -> Vec<Bytes> {
        take_bytes(5, &mut self.value)
    }
}

impl Segmented for etcd::Event {
    fn take_long_fields(&mut self) -> Vec<Bytes> {
        [take_message(2, &mut self.kv), take_message(3, &mut self.prev_kv)].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check<M: Segmented + Default + Clone + PartialEq>(event: &M, value: &Bytes) {
        let segments = event.clone().into_field(1);
        assert!(segments.iter().any(|segment| segment.as_ptr() == value.as_ptr()));
        let encoded = segments.concat();
        assert_eq!(encoded.len(), message::encoded_len(1, event));
        assert!(M::decode_length_delimited(&encoded[1..]).unwrap() == *event);
    }

    #[test]
    fn events_share_their_long_values_and_decode_unchanged() {
        let value = Bytes::from(vec![7; 20_000]);
        let row = |version| Some(kv::Row { value: value.clone(), version, ..Default::default() });
        check(&kv::Event { r#type: 2, row: row(2), previous: row(1), cause: 1 }, &value);
        let pair =
            |lease| Some(etcd::KeyValue { value: value.clone(), lease, ..Default::default() });
        check(&etcd::Event { r#type: 1, kv: pair(2), prev_kv: pair(1) }, &value);
    }
}
