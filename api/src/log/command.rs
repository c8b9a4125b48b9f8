//! Commands, which are clients' writes as a data group's log stores them.
//!
//! A command contains everything that is needed to apply it. The node that received the request
//! decides the ids, issue time, keys and limits, never the node that applies it. The command is
//! encoded once, and passes unchanged from the entry node to the log, the peers and the state
//! machine.

use bytes::{BufMut, Bytes, BytesMut};
use xxhash_rust::xxh3::Xxh3Default;

use crate::action::{Action, EXTENDED};
use crate::author::Author;
use crate::codec::{Malformed, Reader, put_bytes};
use crate::encode::Encode;
use crate::id::{CollectionId, Fingerprint, RequestId, ShardId};

mod condition;

pub use condition::Condition;

/// The fields that all commands have, whatever their operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The request id. It makes retries safe, because each id is applied at most once.
    pub id: RequestId,
    /// The class of the id, which decides how long the group remembers it.
    pub class: RequestClass,
    /// When the request was issued, in milliseconds of group time.
    pub issued_at_ms: u64,
    /// A hash of the request. A known id with a different fingerprint is rejected.
    pub fingerprint: Fingerprint,
    /// The key's shard, whose ownership is checked at apply time. It is 0 in the meta group.
    pub shard: ShardId,
    /// The id that the collection's name resolved to when the request was routed, or
    /// [`CollectionId::NONE`]. It is 0 in the meta group.
    pub collection: CollectionId,
}

/// The origin of a request id, which decides how long a group remembers it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequestClass {
    /// An id for the retries of a node, the proxy or a stream. It is remembered for
    /// [`INTERNAL_ID_TTL`](crate::limits::INTERNAL_ID_TTL).
    Internal,
    /// An id from a client's `Idempotency-Key`. It is remembered for
    /// [`CLIENT_ID_TTL`](crate::limits::CLIENT_ID_TTL).
    Client,
}

/// A request to change one collection in one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// The request's id, route and issue time.
    pub header: Header,
    /// The change to make.
    pub action: Action,
    /// Who asked for it, if the history should say so. Requires cluster version 7.
    pub author: Option<Author>,
}

/// What a command does to its row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Writes `value` under `key` if the condition holds.
    Put {
        /// The user key.
        key: Bytes,
        /// The new value.
        value: Bytes,
        /// What must hold for the write to happen.
        condition: Condition,
    },
    /// Adds `value` to a collection that is used as a set, under a key derived from the value. If
    /// the value is already there, nothing changes.
    PutValue {
        /// The derived key: `hex(sha256(collection, 0, value))`.
        key: Bytes,
        /// The value to add.
        value: Bytes,
    },
    /// Removes the row under `key` if the condition holds.
    Delete {
        /// The user key.
        key: Bytes,
        /// What must hold for the removal to happen.
        condition: Condition,
    },
    /// Removes `value` from a collection that is used as a set.
    DeleteValue {
        /// The derived key: `hex(sha256(collection, 0, value))`.
        key: Bytes,
        /// The value to remove.
        value: Bytes,
    },
    /// Appends bytes to the value under `key`. An absent row counts as empty.
    Append {
        /// The user key.
        key: Bytes,
        /// The bytes to append.
        value: Bytes,
        /// The maximum length of the resulting value, as configured on the entry node.
        bytes_max: u32,
    },
    /// Adds to the integer that the row holds as decimal text. An absent row counts as 0. The
    /// verdict is `Conflict` for any other value, and `TooLarge` if the sum overflows 64 bits.
    /// Requires cluster version 3.
    Increment {
        /// The user key.
        key: Bytes,
        /// The amount to add.
        by: i64,
    },
}

const CLASS_INTERNAL: u8 = 0;
const CLASS_CLIENT: u8 = 1;

const OPERATION_PUT: u8 = 1;
const OPERATION_PUT_VALUE: u8 = 2;
const OPERATION_DELETE: u8 = 3;
const OPERATION_DELETE_VALUE: u8 = 4;
const OPERATION_APPEND: u8 = 5;
const OPERATION_INCREMENT: u8 = 6;

impl RequestClass {
    /// Returns the tag that encodes the class in the log and in dedup keys.
    pub fn tag(self) -> u8 {
        match self {
            Self::Internal => CLASS_INTERNAL,
            Self::Client => CLASS_CLIENT,
        }
    }

    /// Returns the class with this tag.
    pub fn from_tag(tag: u8) -> Result<Self, Malformed> {
        match tag {
            CLASS_INTERNAL => Ok(Self::Internal),
            CLASS_CLIENT => Ok(Self::Client),
            _ => Err(Malformed::UnknownTag { field: "request class", tag: tag.into() }),
        }
    }
}

impl Header {
    /// The length of an encoded header.
    pub const ENCODED_BYTES: usize = 16 + 1 + 8 + 8 + 2 + 4;

    /// Appends the header's encoding.
    pub fn encode(&self, buf: &mut BytesMut) {
        buf.put_slice(&self.id.0);
        buf.put_u8(self.class.tag());
        buf.put_u64(self.issued_at_ms);
        buf.put_u64(self.fingerprint.0);
        buf.put_u16(self.shard.0);
        buf.put_u32(self.collection.0);
    }

    /// Decodes a header from the front of `reader`.
    pub fn decode(reader: &mut Reader) -> Result<Self, Malformed> {
        Ok(Self {
            id: RequestId(reader.array("request id")?),
            class: RequestClass::from_tag(reader.u8("request class")?)?,
            issued_at_ms: reader.u64("issue time")?,
            fingerprint: Fingerprint(reader.u64("fingerprint")?),
            shard: ShardId(reader.u16("shard")?),
            collection: CollectionId(reader.u32("collection")?),
        })
    }
}

impl Command {
    /// Encodes the command for the log.
    pub fn encode(&self) -> Bytes {
        let bytes = Header::ENCODED_BYTES + self.action.size_hint() + self.author_bytes();
        let mut buf = BytesMut::with_capacity(bytes);
        self.header.encode(&mut buf);
        self.action.encode(&mut buf);
        self.author.iter().for_each(|author| author.put(&mut buf));
        buf.freeze()
    }

    /// Decodes a command. Its key and values share memory with `encoded`.
    pub fn decode(encoded: Bytes) -> Result<Self, Malformed> {
        let mut reader = Reader::new(encoded);
        let header = Header::decode(&mut reader)?;
        let action = Action::decode(&mut reader)?;
        let author = (!reader.is_empty()).then(|| Author::take(&mut reader)).transpose()?;
        reader.end()?;
        Ok(Self { header, action, author })
    }

    /// Returns the size of the author's encoding, which each change of the command repeats.
    pub fn author_bytes(&self) -> usize {
        self.author.as_ref().map_or(0, |author| 1 + author.as_str().len())
    }

    /// Evaluates [`Action::grows_state`] for an encoded command without decoding it. Returns
    /// true if the bytes are too short to be a command.
    pub fn grows_state(encoded: &[u8]) -> bool {
        match encoded.get(Header::ENCODED_BYTES..) {
            Some([EXTENDED, flag, ..]) => *flag != 0,
            Some([tag, ..]) => grows_state(*tag),
            _ => true,
        }
    }

    /// Whether an encoded command renews a lease. It does not decode the command.
    pub fn is_renewal(encoded: &[u8]) -> bool {
        // The tags of `Action::Lease` and `LeaseOp::Renew`.
        matches!(encoded.get(Header::ENCODED_BYTES..), Some([EXTENDED, _, 3, 2, ..]))
    }
}

impl Operation {
    /// Creates an append without a length limit. [`Write::new`](crate::service::Write::new) sets
    /// the limit.
    pub fn append(key: Bytes, value: Bytes) -> Self {
        Self::Append { key, value, bytes_max: u32::MAX }
    }

    /// Returns whether the operation may make the state larger. Such operations are rejected when
    /// the disk is nearly full, while deletes still run.
    pub fn grows_state(&self) -> bool {
        grows_state(self.tag())
    }

    /// Returns whether the operation writes a row if none exists. Only such an operation creates
    /// its collection.
    pub fn creates_row(&self) -> bool {
        self.grows_state() && self.condition().is_none_or(|condition| condition.holds(None))
    }

    /// Returns the user key of the row.
    pub fn key(&self) -> &Bytes {
        match self {
            Self::Put { key, .. }
            | Self::PutValue { key, .. }
            | Self::Delete { key, .. }
            | Self::DeleteValue { key, .. }
            | Self::Append { key, .. }
            | Self::Increment { key, .. } => key,
        }
    }

    /// Returns the operation's name, as `rdb inspect` prints it.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Put { .. } => "put",
            Self::PutValue { .. } => "put value",
            Self::Delete { .. } => "delete",
            Self::DeleteValue { .. } => "delete value",
            Self::Append { .. } => "append",
            Self::Increment { .. } => "increment",
        }
    }

    /// Returns the value that the client sent, if the operation takes one.
    pub fn value(&self) -> Option<&Bytes> {
        match self {
            Self::Put { value, .. }
            | Self::PutValue { value, .. }
            | Self::DeleteValue { value, .. }
            | Self::Append { value, .. } => Some(value),
            Self::Delete { .. } | Self::Increment { .. } => None,
        }
    }

    /// Returns the condition, if the operation takes one.
    pub fn condition(&self) -> Option<&Condition> {
        match self {
            Self::Put { condition, .. } | Self::Delete { condition, .. } => Some(condition),
            _ => None,
        }
    }

    /// Hashes the operation together with the collection's *name*, so that a retry still matches
    /// after the collection was dropped and created again. The entry node's settings are left out,
    /// so that a retry through another node matches too.
    pub fn fingerprint(&self, collection: &str) -> Fingerprint {
        let mut hasher = Xxh3Default::new();
        let mut field = |bytes: &[u8]| {
            hasher.update(&(bytes.len() as u64).to_be_bytes());
            hasher.update(bytes);
        };
        field(collection.as_bytes());
        field(&[self.tag()]);
        field(self.key());
        match self {
            Self::Put { value, condition, .. } => {
                field(value);
                field(&condition.encoded());
            }
            Self::Delete { condition, .. } => field(&condition.encoded()),
            Self::PutValue { value, .. }
            | Self::DeleteValue { value, .. }
            | Self::Append { value, .. } => field(value),
            Self::Increment { by, .. } => field(&by.to_be_bytes()),
        }
        Fingerprint(hasher.digest())
    }

    fn tag(&self) -> u8 {
        match self {
            Self::Put { .. } => OPERATION_PUT,
            Self::PutValue { .. } => OPERATION_PUT_VALUE,
            Self::Delete { .. } => OPERATION_DELETE,
            Self::DeleteValue { .. } => OPERATION_DELETE_VALUE,
            Self::Append { .. } => OPERATION_APPEND,
            Self::Increment { .. } => OPERATION_INCREMENT,
        }
    }

    /// Returns the total length of the operation's key and values.
    pub fn size(&self) -> usize {
        let expected = match self {
            Self::Put { condition: Condition::Value(expected), .. } => expected.len(),
            _ => 0,
        };
        self.key().len() + self.value().map_or(0, Bytes::len) + expected
    }
}

impl Encode for Operation {
    fn put(&self, buf: &mut BytesMut) {
        buf.put_u8(self.tag());
        put_bytes(buf, self.key());
        match self {
            Self::Put { value, condition, .. } => {
                put_bytes(buf, value);
                condition.encode(buf);
            }
            Self::Delete { condition, .. } => condition.encode(buf),
            Self::PutValue { value, .. } | Self::DeleteValue { value, .. } => {
                put_bytes(buf, value);
            }
            Self::Append { value, bytes_max, .. } => {
                put_bytes(buf, value);
                buf.put_u32(*bytes_max);
            }
            Self::Increment { by, .. } => buf.put_i64(*by),
        }
    }

    fn take(reader: &mut Reader) -> Result<Self, Malformed> {
        let tag = reader.u8("operation")?;
        let key = reader.bytes("key")?;
        Ok(match tag {
            OPERATION_PUT => {
                let value = reader.bytes("value")?;
                Self::Put { key, value, condition: Condition::decode(reader)? }
            }
            OPERATION_PUT_VALUE => Self::PutValue { key, value: reader.bytes("value")? },
            OPERATION_DELETE => Self::Delete { key, condition: Condition::decode(reader)? },
            OPERATION_DELETE_VALUE => Self::DeleteValue { key, value: reader.bytes("value")? },
            OPERATION_APPEND => {
                let value = reader.bytes("value")?;
                Self::Append { key, value, bytes_max: reader.u32("value limit")? }
            }
            OPERATION_INCREMENT => Self::Increment { key, by: reader.u64("addend")?.cast_signed() },
            _ => return Err(Malformed::UnknownTag { field: "operation", tag: tag.into() }),
        })
    }
}

fn grows_state(operation: u8) -> bool {
    !matches!(operation, OPERATION_DELETE | OPERATION_DELETE_VALUE)
}

#[cfg(test)]
impl Header {
    /// An arbitrary header for tests.
    pub(crate) fn sample() -> Self {
        Self {
            id: RequestId([9; 16]),
            class: RequestClass::Client,
            issued_at_ms: 77,
            fingerprint: Fingerprint(5),
            shard: ShardId(3),
            collection: CollectionId(8),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::limits::{ENTRY_BYTES_MAX, KEY_BYTES_MAX, VALUE_BYTES_HARD_MAX};
    use crate::{Content, Payload};

    fn bytes() -> impl Strategy<Value = Bytes> {
        proptest::collection::vec(any::<u8>(), 0..64).prop_map(Bytes::from)
    }

    fn condition() -> impl Strategy<Value = Condition> {
        prop_oneof![
            Just(Condition::Always),
            Just(Condition::Absent),
            any::<u64>().prop_map(Condition::Version),
            bytes().prop_map(Condition::Value),
            proptest::collection::vec(any::<u64>(), 0..4).prop_map(Condition::Among),
            proptest::collection::vec(any::<u64>(), 0..4).prop_map(Condition::NotAmong),
        ]
    }

    fn operation() -> impl Strategy<Value = Operation> {
        prop_oneof![
            (bytes(), bytes(), condition()).prop_map(|(key, value, condition)| Operation::Put {
                key,
                value,
                condition
            }),
            (bytes(), bytes()).prop_map(|(key, value)| Operation::PutValue { key, value }),
            (bytes(), condition())
                .prop_map(|(key, condition)| Operation::Delete { key, condition }),
            (bytes(), bytes()).prop_map(|(key, value)| Operation::DeleteValue { key, value }),
            (bytes(), bytes(), any::<u32>())
                .prop_map(|(key, value, bytes_max)| Operation::Append { key, value, bytes_max }),
            (bytes(), any::<i64>()).prop_map(|(key, by)| Operation::Increment { key, by }),
        ]
    }

    proptest! {
        #[test]
        fn a_command_decodes_to_itself_and_no_prefix_of_it_decodes(operation in operation()) {
            let action = operation.into();
            let command = Command { header: Header::sample(), action, author: None };
            let encoded = command.encode();
            prop_assert_eq!(Command::grows_state(&encoded), command.action.grows_state());
            prop_assert_eq!(Command::decode(encoded.clone()), Ok(command));
            for end in 0..encoded.len() {
                prop_assert!(Command::decode(encoded.slice(..end)).is_err());
            }
        }

        #[test]
        fn any_bytes_are_rejected_or_a_command(
            encoded in proptest::collection::vec(any::<u8>(), 0..200),
        ) {
            let encoded = Bytes::from(encoded);
            if let Ok(command) = Command::decode(encoded.clone()) {
                prop_assert_eq!(command.encode(), encoded);
            }
        }
    }

    #[test]
    fn the_author_follows_the_action() {
        let action = Action::Compact(3);
        let anonymous = Command { header: Header::sample(), action, author: None };
        let signed = Command { author: Some(Author::new("token:a")), ..anonymous.clone() };
        assert_eq!(signed.encode(), [&anonymous.encode()[..], b"\x07token:a"].concat());
        assert_eq!(Command::decode(signed.encode()), Ok(signed));
    }

    #[test]
    fn an_unknown_operation_is_rejected() {
        let mut buf = BytesMut::new();
        Header::sample().encode(&mut buf);
        buf.put_u8(99);
        put_bytes(&mut buf, b"key");
        let found = Command::decode(buf.freeze());
        assert_eq!(found, Err(Malformed::UnknownTag { field: "operation", tag: 99 }));
    }

    #[test]
    fn the_fingerprint_tells_requests_apart() {
        let put = |key: &'static str, value: &'static str| Operation::Put {
            key: key.into(),
            value: value.into(),
            condition: Condition::Always,
        };
        assert_eq!(put("a", "bc").fingerprint("c"), put("a", "bc").fingerprint("c"));
        assert_ne!(put("a", "bc").fingerprint("c"), put("ab", "c").fingerprint("c"));
        assert_ne!(put("a", "b").fingerprint("c"), put("a", "b").fingerprint("d"));
    }

    #[test]
    fn the_largest_command_fits_an_entry() {
        let key = Bytes::from(vec![0; KEY_BYTES_MAX]);
        let value = Bytes::from(vec![0; VALUE_BYTES_HARD_MAX]);
        let condition = Condition::Value(value.clone());
        let operation = Operation::Put { key, value, condition };
        let author = Some(Author::new(&"a".repeat(1_000)));
        let command =
            Command { header: Header::sample(), action: operation.into(), author }.encode();
        let entry = Payload::encode(0, &Content::Commands(vec![command]));
        assert!(entry.0.len() < ENTRY_BYTES_MAX, "{} bytes", entry.0.len());
    }
}
