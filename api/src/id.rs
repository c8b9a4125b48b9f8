//! Identifiers of nodes, groups, shards, collections and requests.
//!
//! Each id has its own type. Numeric ids are written big-endian in the log and on disk, because
//! LMDB sorts keys as bytes.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

macro_rules! number_id {
    ($(#[$doc:meta])* $name:ident, $inner:ty) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize,
            Deserialize,
        )]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl From<$inner> for $name {
            fn from(number: $inner) -> Self {
                Self(number)
            }
        }
    };
}

number_id!(
    /// The id of a node: a process with a data directory. The meta group assigns it, and never
    /// reuses it.
    NodeId,
    u64
);
number_id!(
    /// The id of a Raft group. Group 0 is the meta group, and groups from 1 up hold data.
    GroupId,
    u32
);
number_id!(
    /// The number of a shard, in `0..SHARDS`. Shards are the unit of ownership and movement.
    ShardId,
    u16
);
number_id!(
    /// The id of a collection. It is never reused, so a collection that is dropped and created
    /// again gets a new one.
    CollectionId,
    u32
);
number_id!(
    /// The version of the meta group's configuration. Every change of routing increments it.
    ConfigVersion,
    u64
);
number_id!(
    /// The config version in which a shard got its current owner.
    Epoch,
    u64
);
number_id!(
    /// A short hash of a request's content, which distinguishes a retry from a reused request id.
    Fingerprint,
    u64
);

number_id!(
    /// The id of one attempt to move shards between two groups. It is the config version in which
    /// the move began.
    MoveId,
    u64
);

impl GroupId {
    /// The meta group, which stores the nodes, groups, shard map and collections.
    pub const META: Self = Self(0);
}

impl CollectionId {
    /// A placeholder for a collection that does not exist. It is never assigned, and has no rows.
    pub const NONE: Self = Self(0);

    /// The highest id that is assigned. The bits above it hold a [`RowKind`] in storage keys.
    pub const MAX: Self = Self((1 << KIND_SHIFT) - 1);

    /// The id under which this collection's rows of `kind` are stored.
    #[must_use]
    pub fn with_kind(self, kind: RowKind) -> Self {
        Self(self.base().0 | (kind as u32) << KIND_SHIFT)
    }

    /// The kind of the rows that are stored under this id, or `None` if it is unknown.
    pub fn kind(self) -> Option<RowKind> {
        RowKind::ALL.get((self.0 >> KIND_SHIFT) as usize).copied()
    }

    /// The id of the collection that the rows stored under this id belong to.
    #[must_use]
    pub fn base(self) -> Self {
        Self(self.0 & Self::MAX.0)
    }
}

const KIND_SHIFT: u32 = 28;

/// What a stored row is for. Every kind but [`Self::User`] is a system row, which the state machine
/// derives from changes of user rows. Moves, snapshots and checks treat all kinds alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowKind {
    /// A client's row.
    User = 0,
    /// The revision of a collection, and the bounds of its history.
    Metadata = 1,
    /// An entry of the change log.
    Change = 2,
    /// The row that a change replaced.
    Undo = 3,
    /// An entry of the expiry index.
    Expiry = 4,
    /// A lease.
    Lease = 5,
    /// The binding of a row to its lease.
    LeaseKey = 6,
}

impl RowKind {
    /// All kinds, in the order of their numbers.
    pub const ALL: [Self; 7] = [
        Self::User,
        Self::Metadata,
        Self::Change,
        Self::Undo,
        Self::Expiry,
        Self::Lease,
        Self::LeaseKey,
    ];

    /// Whether rows of this kind are part of a history. Backups leave those out.
    pub fn is_history(self) -> bool {
        matches!(self, Self::Metadata | Self::Change | Self::Undo)
    }
}

macro_rules! byte_id {
    ($(#[$doc:meta])* $name:ident, $bytes:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub [u8; $bytes]);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&hex::encode(self.0))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({})"), self)
            }
        }

        impl FromStr for $name {
            type Err = hex::FromHexError;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                let mut bytes = [0; $bytes];
                hex::decode_to_slice(text, &mut bytes)?;
                Ok(Self(bytes))
            }
        }

        impl TryFrom<&[u8]> for $name {
            type Error = std::array::TryFromSliceError;

            fn try_from(bytes: &[u8]) -> Result<Self, Self::Error> {
                Ok(Self(bytes.try_into()?))
            }
        }

        impl Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = String::deserialize(deserializer)?;
                text.parse().map_err(serde::de::Error::custom)
            }
        }
    };
}

pub(crate) use byte_id;

byte_id!(
    /// The id of a cluster, chosen at random when the cluster is bootstrapped.
    ClusterId,
    16
);
byte_id!(
    /// Identifies a data directory from its creation until it is wiped. A wiped node gets a new
    /// incarnation, and its peers treat it as a different node.
    Incarnation,
    16
);
byte_id!(
    /// The id of a request. It makes retries safe, because each id takes effect at most once.
    RequestId,
    16
);

/// The namespace of idempotency keys, before [`RequestId::for_principal`] scopes them.
const PRINCIPAL: &[u8] = b"anonymous";

/// The namespace of the ids that the proxy assigns.
const PROXY: &[u8] = b"proxy";

/// The namespace of the ids of requests in a stream.
const STREAM: &[u8] = b"stream";

/// The namespace of the ids of a request's steps.
const STEP: &[u8] = b"step";

impl RequestId {
    /// Builds the id that this process assigns to a request without one.
    ///
    /// `nonce` must be random for each process start, and `counter` must grow with each request.
    pub fn made_here(nonce: u64, counter: u64) -> Self {
        let mut bytes = [0; 16];
        let (high, low) = bytes.split_at_mut(8);
        high.copy_from_slice(&nonce.to_be_bytes());
        low.copy_from_slice(&counter.to_be_bytes());
        Self(bytes)
    }

    /// Derives an id from a client's `Idempotency-Key`. A key yields the same id on every node.
    pub fn from_idempotency_key(key: &[u8]) -> Self {
        Self::hashed(PRINCIPAL, key)
    }

    /// Derives an id from the name that the proxy gave a request. It cannot collide with the id of
    /// a client's key.
    pub fn from_proxy(name: &[u8]) -> Self {
        Self::hashed(PROXY, name)
    }

    /// Derives an id from a stream client's sequence number. It cannot collide with the ids of
    /// other clients, or with those derived from keys and proxy names.
    pub fn from_sequence(client: &[u8], sequence: u64) -> Self {
        Self::hashed(STREAM, &[client, &sequence.to_be_bytes()].concat())
    }

    /// Scopes this id to a principal, such as `token:app`, so that the ids of different principals
    /// cannot collide.
    #[must_use]
    pub fn for_principal(self, principal: &str) -> Self {
        Self::hashed(principal.as_bytes(), &self.0)
    }

    /// Derives the id of one of several writes that serve this request.
    #[must_use]
    pub fn for_step(self, step: &str) -> Self {
        Self::hashed(STEP, &[&self.0, step.as_bytes()].concat())
    }

    fn hashed(namespace: &[u8], name: &[u8]) -> Self {
        let mut hasher = Sha256::new();
        hasher.update(namespace);
        hasher.update([0]);
        hasher.update(name);
        let digest = hasher.finalize();
        let mut bytes = [0; 16];
        bytes.iter_mut().zip(digest).for_each(|(to, from)| *to = from);
        Self(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_ids_survive_text() {
        let id = ClusterId([7; 16]);
        assert_eq!(id.to_string().parse(), Ok(id));
        assert!("07".parse::<ClusterId>().is_err());
    }

    #[test]
    fn idempotency_keys_map_to_stable_ids() {
        let id = RequestId::from_idempotency_key(b"order-1");
        assert_eq!(id.to_string(), "85719fc287fbf2bb453a11d7b5eb46eb");
        assert_ne!(id, RequestId::from_idempotency_key(b"order-2"));
        assert_ne!(id, RequestId::from_proxy(b"order-1"));
    }

    #[test]
    fn a_sequence_number_is_its_clients_own() {
        let id = RequestId::from_sequence(b"a", 1);
        assert_eq!(id, RequestId::from_sequence(b"a", 1));
        assert_ne!(id, RequestId::from_sequence(b"a", 2));
        assert_ne!(id, RequestId::from_sequence(b"b", 1));
    }
}
