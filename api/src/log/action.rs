//! What a data group's command does: a write, a transaction, a lease operation or maintenance.

use bytes::{BufMut, Bytes, BytesMut};
use xxhash_rust::xxh3::Xxh3Default;

use crate::codec::{Malformed, Reader};
use crate::command::Operation;
use crate::encode::Encode;
use crate::limits::VALUE_BYTES_HARD_MAX;
use crate::load::Load;
use crate::row::{LeaseId, Lifetime};
use crate::txn::Txn;
use crate::{Fingerprint, encode_enum, encode_struct};

/// Follows the tags of [`Operation`]. After it come a byte for [`Action::grows_state`], and the
/// action. A plain write has only the encoding of its operation.
pub(super) const EXTENDED: u8 = 7;

/// What a command does in its shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Changes one row.
    Write {
        /// The change.
        operation: Operation,
        /// How long the row lives.
        lifetime: Lifetime,
        /// Whether the collection is ordered. Only the meta group has the catalog, so the first
        /// command with this flag tells the shard.
        ordered: bool,
    },
    /// Runs a transaction in an ordered collection.
    Txn(Txn),
    /// Changes a lease of an ordered collection.
    Lease(LeaseOp),
    /// Rejects reads below this revision of an ordered collection from now on.
    Compact(u64),
    /// Does a step of background work.
    Maintain(Maintenance),
    /// Does a step of a bulk load into an ordered collection.
    Load(Load),
}

encode_enum!(Action {
    1 => Write { operation, lifetime, ordered },
    2 => Txn(txn),
    3 => Lease(operation),
    4 => Compact(revision),
    5 => Maintain(step),
    6 => Load(step),
});

/// A client's operation on a lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaseOp {
    /// Creates a lease.
    Grant {
        /// The id that the client chose. Without one, it is derived from the request id.
        id: Option<LeaseId>,
        /// How long the lease lasts after each renewal.
        ttl_ms: u64,
        /// The role that granted it. Empty while auth is disabled.
        owner: String,
    },
    /// Resets the time left to the TTL.
    Renew(LeaseId),
    /// Ends the lease, and deletes its rows in one revision.
    Revoke(LeaseId),
    /// Like `Revoke`, but is a conflict unless all of the lease's rows are within the scope.
    RevokeWithin {
        /// The lease.
        id: LeaseId,
        /// The keys that may be deleted.
        scope: Scope,
    },
}

encode_enum!(LeaseOp {
    1 => Grant { id, ttl_ms, owner },
    2 => Renew(id),
    3 => Revoke(id),
    4 => RevokeWithin { id, scope },
});

/// The keys that a revocation may delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scope {
    /// Each key must start with one of these.
    pub prefixes: Vec<Bytes>,
}

encode_struct!(Scope { prefixes });

impl Scope {
    /// Whether all of these keys may be deleted.
    pub fn covers(&self, keys: &[Bytes]) -> bool {
        keys.iter().all(|key| self.prefixes.iter().any(|prefix| key.starts_with(prefix)))
    }
}

/// A step of background work on one collection in one shard. Each is safe to repeat or to delay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Maintenance {
    /// Deletes some of the rows that are due by the entry's time.
    Expire,
    /// Deletes this row if it is due.
    ExpireKey(Bytes),
    /// Subtracts time from a lease, and revokes it at zero. It is ignored if the lease was renewed
    /// since the timer started.
    Elapse {
        /// The lease.
        lease: LeaseId,
        /// Its renewal id when the timer started.
        renewal: u64,
        /// How long the timer ran.
        ms: u64,
    },
    /// Starts to record history, unless the shard does so already.
    StartHistory {
        /// Whether the collection is ordered.
        ordered: bool,
    },
    /// Stops recording the history of a hashed collection.
    StopHistory,
    /// Deletes some of the oldest changes.
    Trim {
        /// Only changes before this group time are deleted.
        before_ms: u64,
        /// Only changes up to this version are deleted.
        through: u64,
    },
    /// Gives up the changes of an ordered collection up to this revision, which may be the newest.
    /// [`Self::Trim`] then deletes them.
    DiscardHistory(u64),
}

encode_enum!(Maintenance {
    1 => Expire,
    2 => ExpireKey(key),
    3 => Elapse { lease, renewal, ms },
    4 => StartHistory { ordered },
    5 => StopHistory,
    6 => Trim { before_ms, through },
    7 => DiscardHistory(through),
});

impl From<Operation> for Action {
    fn from(operation: Operation) -> Self {
        Self::Write { operation, lifetime: Lifetime::Forever, ordered: false }
    }
}

impl Action {
    /// The body of a probe, of which a group reads only the header. Any short action would do.
    pub fn probe() -> Self {
        Self::Compact(0)
    }

    /// Whether the action may add data. Such actions are rejected while space is low. The others
    /// must go on, or a full disk would end leases and could never be emptied.
    pub fn grows_state(&self) -> bool {
        match self {
            Self::Write { operation, .. } => operation.grows_state(),
            Self::Txn(txn) => txn.grows_state(),
            Self::Lease(operation) => matches!(operation, LeaseOp::Grant { .. }),
            Self::Load(_) => true,
            Self::Compact(_) | Self::Maintain(_) => false,
        }
    }

    /// Whether the result is remembered for retries. A replayed renewal would acknowledge time that
    /// was not granted, and maintenance has no client.
    pub fn is_deduplicated(&self) -> bool {
        !matches!(self, Self::Lease(LeaseOp::Renew(_)) | Self::Maintain(_))
    }

    /// Whether the action may change rows for a client, whom the history then names.
    pub fn has_author(&self) -> bool {
        matches!(
            self,
            Self::Write { .. }
                | Self::Txn(_)
                | Self::Lease(LeaseOp::Revoke(_) | LeaseOp::RevokeWithin { .. })
        )
    }

    /// Whether only an ordered collection can run the action.
    pub fn needs_ordered(&self) -> bool {
        match self {
            Self::Write { lifetime, .. } => matches!(lifetime, Lifetime::Lease(_)),
            Self::Txn(_) | Self::Lease(_) | Self::Compact(_) | Self::Load(_) => true,
            Self::Maintain(_) => false,
        }
    }

    /// Whether the action creates its collection if that is missing.
    pub fn creates(&self) -> bool {
        match self {
            Self::Write { operation, .. } => operation.creates_row() && !self.needs_ordered(),
            Self::Txn(_) | Self::Lease(LeaseOp::Grant { .. }) | Self::Load(Load::Begin { .. }) => {
                true
            }
            Self::Lease(_) | Self::Compact(_) | Self::Maintain(_) | Self::Load(_) => false,
        }
    }

    /// The key that picks the shard in a hashed collection.
    pub fn key(&self) -> &[u8] {
        match self {
            Self::Write { operation, .. } => operation.key(),
            Self::Maintain(Maintenance::ExpireKey(key)) => key,
            _ => b"",
        }
    }

    /// Estimates the encoded size, so that a buffer rarely has to grow after it has the values.
    pub(crate) fn size_hint(&self) -> usize {
        /// The tags, lengths and numbers of one operation or compare.
        const PART_BYTES: usize = 48;

        match self {
            Self::Txn(txn) => txn.bytes() + 2 * txn.width() * PART_BYTES,
            _ => self.operation().map_or(0, Operation::size) + PART_BYTES,
        }
    }

    /// Hashes what the client asked for, to tell a retry from a reused request id. It leaves out
    /// whatever a node chooses, so that retries through other nodes agree.
    pub fn fingerprint(&self, collection: &str) -> Fingerprint {
        let asked = match self {
            Self::Write { operation, lifetime: Lifetime::Forever, .. } => {
                return operation.fingerprint(collection);
            }
            Self::Write { operation, lifetime, .. } => {
                (operation.fingerprint(collection).0, *lifetime).to_bytes()
            }
            Self::Txn(txn) => {
                let mut asked = BytesMut::with_capacity(self.size_hint());
                Self::Txn(txn.clone().with_append_limit(0)).put(&mut asked);
                asked.freeze()
            }
            Self::Lease(LeaseOp::Grant { id, ttl_ms, .. }) => {
                let grant = LeaseOp::Grant { id: *id, ttl_ms: *ttl_ms, owner: String::new() };
                Self::Lease(grant).to_bytes()
            }
            Self::Lease(LeaseOp::RevokeWithin { id, .. }) => {
                Self::Lease(LeaseOp::Revoke(*id)).to_bytes()
            }
            other => other.to_bytes(),
        };
        let mut hasher = Xxh3Default::new();
        hasher.update(&collection.to_owned().to_bytes());
        hasher.update(&asked);
        Fingerprint(hasher.digest())
    }

    /// The action's name in `rdb inspect`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Write { operation, .. } => operation.name(),
            Self::Txn(_) => "transaction",
            Self::Lease(LeaseOp::Grant { .. }) => "grant lease",
            Self::Lease(LeaseOp::Renew(_)) => "renew lease",
            Self::Lease(LeaseOp::Revoke(_) | LeaseOp::RevokeWithin { .. }) => "revoke lease",
            Self::Compact(_) => "compact",
            Self::Maintain(Maintenance::Expire | Maintenance::ExpireKey(_)) => "expire",
            Self::Maintain(Maintenance::Elapse { .. }) => "elapse lease",
            Self::Maintain(Maintenance::StartHistory { .. }) => "start history",
            Self::Maintain(Maintenance::StopHistory) => "stop history",
            Self::Maintain(Maintenance::Trim { .. }) => "trim history",
            Self::Maintain(Maintenance::DiscardHistory(_)) => "discard history",
            Self::Load(_) => "load",
        }
    }

    /// The operation of a write.
    pub fn operation(&self) -> Option<&Operation> {
        if let Self::Write { operation, .. } = self { Some(operation) } else { None }
    }

    fn as_plain(&self) -> Option<&Operation> {
        match self {
            Self::Write { operation, lifetime: Lifetime::Forever, ordered: false } => {
                Some(operation)
            }
            _ => None,
        }
    }

    /// Appends the action's encoding in a command.
    pub(super) fn encode(&self, to: &mut BytesMut) {
        if let Some(operation) = self.as_plain() {
            return operation.put(to);
        }
        to.put_u8(EXTENDED);
        self.grows_state().put(to);
        self.put(to);
    }

    /// Decodes the action of a command.
    pub(super) fn decode(reader: &mut Reader) -> Result<Self, Malformed> {
        if reader.peek() != Some(EXTENDED) {
            return Operation::take(reader).map(Self::from);
        }
        reader.u8("action")?;
        let grows_state = bool::take(reader)?;
        let action = Self::take(reader)?;
        let is_valid = match &action {
            Self::Txn(txn) => txn.check().is_ok(),
            Self::Load(step) => step.check(VALUE_BYTES_HARD_MAX).is_ok(),
            other => other.as_plain().is_none(),
        };
        let is_valid = is_valid && grows_state == action.grows_state();
        is_valid.then_some(action).ok_or(Malformed::UnknownForm { field: "action" })
    }
}
