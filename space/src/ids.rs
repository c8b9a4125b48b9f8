//! Keeps the request ids of one tenant from filling the disks of all.
//!
//! Groups never drop an id early, so a tenant's new writes must wait instead. Each node counts the
//! ids that a tenant has added through it, and admits more while they take less than half of the
//! space that is still free. The heaviest tenants stop first, and space is left for the others.
//!
//! Deletes must go on even then, but they leave ids too. Beyond their half, those that remove
//! nothing draw on a share of the recovery space. On a full disk, those whose ids keep the row's
//! value go only as fast as these ids expire.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::action::Action;
use api::limits::{
    CLIENT_ID_SKEW, CLIENT_ID_TTL, INTERNAL_ID_SKEW, INTERNAL_ID_TTL, REPLAY_RESULT_BYTES_MAX,
};
use api::outcome::Value;
use api::service::{RequestError, Tenant};
use api::{CollectionId, Outcome, RequestClass, Unavailable, Verdict};
use failpoints::bounds::or_tiny;

use crate::admission::Space;
use crate::shares::{IDS_OF_EMPTY_DELETES, LOOKUPS_OF_IDS, Work};

/// What an account may hold besides its half of the free space, and what one of deletes may.
const ALLOWANCE_BYTES: u64 = 16 << 20;
const DELETES_ALLOWANCE_BYTES: u64 = 4 << 10;

/// The least that a node's [`TokenBucket`] holds.
const BUCKET_BYTES_MIN: u64 = 256 << 10;

/// About the space that a lookup of an id takes in the log.
const PROBE_BYTES: u64 = 256;

/// The size of a dedup item without a value, and of its entry in the index.
const ID_BYTES: u64 = 36 + 14;

/// The ids that expire in one period are counted together.
const PERIOD_SECONDS: u64 = 10;

/// A write that is about to leave its id in a group.
pub struct NewId<'a> {
    /// Who sends it.
    pub tenant: Tenant,
    /// How long its id is kept.
    pub class: RequestClass,
    /// The collection that it writes to.
    pub collection: CollectionId,
    /// What it does.
    pub action: &'a Action,
    /// The size of the cluster. Each node admits ids by itself, from an equal part of each share.
    pub nodes: u64,
}

/// The space that a majority of a group's voters has for ids.
pub struct IdBudget {
    /// What writes may still take.
    pub(crate) spare_bytes: u64,
    pub(crate) above_floor_bytes: u64,
    /// By how much this node's rows have shrunk while space was tight.
    pub(crate) deleted_bytes: u64,
}

impl IdBudget {
    /// For a write whose group is not known yet.
    pub const UNLIMITED: Self =
        Self { spare_bytes: u64::MAX, above_floor_bytes: u64::MAX, deleted_bytes: 0 };
}

/// Whom an id is charged to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Account {
    /// Deletes have an account of their own, so that a tenant who has filled a disk can empty it.
    Tenant { tenant: Tenant, collection: Option<CollectionId>, grows_state: bool },
    /// The values that deletes have left in their ids on a full disk. Each class has its own, so
    /// that keyed deletes do not hold up `rdbctl del --prefix`.
    DeletedValues(RequestClass),
}

/// The space that the ids of this node's writes take.
pub struct IdSpace {
    space: Arc<Space>,
    started: Instant,
    /// Held for one update.
    ledger: Mutex<Ledger>,
}

struct Ledger {
    balances: BTreeMap<Account, Balance>,
    /// The same bytes, by the period in which they expire.
    expiring_bytes: BTreeMap<(u64, Account), u64>,
    empty_deletes: TokenBucket,
    probes: TokenBucket,
}

#[derive(Default)]
struct Balance {
    bytes: u64,
    /// Whether its last delete was admitted by the bucket.
    uses_bucket: bool,
}

/// A share of the recovery space, which refills within the lifetime of an id.
struct TokenBucket {
    share_bytes: u64,
    refilled_at: Instant,
}

impl NewId<'_> {
    fn account(&self, grows_state: bool) -> Account {
        let collection = (self.tenant == Tenant::Unnamed).then_some(self.collection);
        Account::Tenant { tenant: self.tenant, collection, grows_state }
    }
}

impl IdSpace {
    /// Creates the empty ledger of a node.
    pub fn new(space: Arc<Space>) -> Self {
        let started = Instant::now();
        let bucket = |share| TokenBucket {
            share_bytes: space.thresholds.share_bytes(share),
            refilled_at: started,
        };
        let ledger = Ledger {
            balances: BTreeMap::new(),
            expiring_bytes: BTreeMap::new(),
            empty_deletes: bucket(IDS_OF_EMPTY_DELETES),
            probes: bucket(LOOKUPS_OF_IDS),
        };
        Self { space, started, ledger: Mutex::new(ledger) }
    }

    /// Admits a new id, unless its account holds too much of its group's `budget`.
    pub fn admit(
        &self,
        id: &NewId<'_>,
        budget: impl FnOnce() -> IdBudget,
    ) -> Result<(), RequestError> {
        let budget = LazyCell::new(budget);
        if self.deletes_row_on_full_disk(id)
            && budget.spare_bytes == 0
            && self.held_bytes(Account::DeletedValues(id.class))
                > budget.above_floor_bytes / id.nodes
        {
            return Err(Unavailable::NoSpaceForRequest.into());
        }

        let grows_state = id.action.grows_state();
        let account = id.account(grows_state);
        let held_bytes = self.held_bytes(account);
        let allowance_bytes =
            if grows_state { or_tiny(ALLOWANCE_BYTES, 1 << 10) } else { DELETES_ALLOWANCE_BYTES };
        let Some(extra_bytes) = held_bytes.checked_sub(allowance_bytes) else { return Ok(()) };

        let spare_bytes = budget.spare_bytes;
        let is_admitted = if grows_state {
            // The ids of deletes only take the place of their rows. Without any space, the leader
            // rejects the write, and names the disk or the map.
            spare_bytes == 0 || extra_bytes < spare_bytes / 2 + budget.deleted_bytes
        } else {
            let fits = extra_bytes < spare_bytes / 2;
            let mut ledger = self.ledger.lock();
            ledger.balances.entry(account).and_modify(|balance| balance.uses_bucket = !fits);
            fits || ledger.empty_deletes.has_tokens()
        };
        is_admitted.then_some(()).ok_or(RequestError::TooManyIds { held_bytes, spare_bytes })
    }

    /// Whether a write that found no space may look up its id. That takes space in the log.
    pub fn admit_probe(&self, nodes: u64) -> bool {
        let probes = &mut self.ledger.lock().probes;
        let has_tokens = probes.has_tokens();
        if has_tokens {
            probes.spend(PROBE_BYTES, nodes);
        }
        has_tokens
    }

    /// Counts the id of a write that has just run.
    pub fn charge(&self, id: &NewId<'_>, outcome: &Outcome) {
        // The id of a delete keeps the row's value, so the puts that feed such deletes must wait.
        let account = id.account(id.action.grows_state() || outcome.verdict == Verdict::Done);
        let value_bytes = kept_value_bytes(outcome);
        let keeps_deleted_value = value_bytes > 0 && self.deletes_row_on_full_disk(id);
        let period = (self.started.elapsed() + lifetime(id.class)).as_secs() / PERIOD_SECONDS;

        let mut ledger = self.ledger.lock();
        if ledger.add(account, period, ID_BYTES + value_bytes).uses_bucket {
            ledger.empty_deletes.spend(ID_BYTES + value_bytes, id.nodes);
        }
        if keeps_deleted_value {
            ledger.add(Account::DeletedValues(id.class), period, value_bytes);
        }
    }

    fn deletes_row_on_full_disk(&self, id: &NewId<'_>) -> bool {
        let is_delete = id.action.operation().is_some_and(|operation| !operation.grows_state());
        is_delete && !self.space.allows(Work::Write)
    }

    fn held_bytes(&self, account: Account) -> u64 {
        let period = self.started.elapsed().as_secs() / PERIOD_SECONDS;
        self.ledger.lock().held_bytes(account, period)
    }
}

/// Returns how long a group keeps an id at most.
fn lifetime(class: RequestClass) -> Duration {
    match class {
        RequestClass::Internal => INTERNAL_ID_TTL + INTERNAL_ID_SKEW,
        RequestClass::Client => CLIENT_ID_TTL + CLIENT_ID_SKEW,
    }
}

/// Returns the length of the value that an id keeps for a replay.
fn kept_value_bytes(outcome: &Outcome) -> u64 {
    match &outcome.value {
        Value::Bytes(value) if value.len() <= REPLAY_RESULT_BYTES_MAX => value.len() as u64,
        _ => 0,
    }
}

impl TokenBucket {
    fn has_tokens(&self) -> bool {
        self.refilled_at < Instant::now() + CLIENT_ID_TTL
    }

    fn spend(&mut self, bytes: u64, nodes: u64) {
        let bucket_bytes = BUCKET_BYTES_MIN.max(self.share_bytes / nodes);
        let micros = bytes * CLIENT_ID_TTL.as_secs() * 1_000_000 / bucket_bytes;
        self.refilled_at = self.refilled_at.max(Instant::now()) + Duration::from_micros(micros);
    }
}

impl Ledger {
    fn add(&mut self, account: Account, period: u64, bytes: u64) -> &Balance {
        *self.expiring_bytes.entry((period, account)).or_default() += bytes;
        let balance = self.balances.entry(account).or_default();
        balance.bytes += bytes;
        balance
    }

    /// Forgets what has expired before `period`, and returns what is left in the account.
    fn held_bytes(&mut self, account: Account, period: u64) -> u64 {
        while let Some(oldest) = self.expiring_bytes.first_entry()
            && oldest.key().0 < period
        {
            let ((_, owner), bytes) = oldest.remove_entry();
            let balance = self.balances.get_mut(&owner).expect("both maps are charged");
            balance.bytes -= bytes;
            if balance.bytes == 0 {
                self.balances.remove(&owner);
            }
        }
        self.balances.get(&account).map_or(0, |balance| balance.bytes)
    }
}

#[cfg(test)]
mod tests;
