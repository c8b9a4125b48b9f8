//! Keeps the request ids of one tenant from filling the disks of all.
//!
//! Groups never drop an id early, so a tenant's new writes must wait instead. Each node counts the
//! ids that a tenant has added through it, and admits more while they take less than half of the
//! space that is still free. The heaviest tenants stop first, and space is left for the others.
//!
//! Deletes must go on even then, but one that removes nothing leaves an id too. So beyond their
//! half, such deletes draw on a part of the disk's reserve, which all tenants share.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::limits::{
    CLIENT_ID_SKEW, CLIENT_ID_TTL, INTERNAL_ID_SKEW, INTERNAL_ID_TTL, REPLAY_RESULT_BYTES_MAX,
};
use api::outcome::Value;
use api::service::{RequestError, Tenant};
use api::{CollectionId, Outcome, RequestClass, Verdict};
use failpoints::bounds::or_tiny;

/// What an account may hold besides its half of the free space, and what one of deletes may.
const ALLOWANCE_BYTES: u64 = 16 << 20;
const DELETES_ALLOWANCE_BYTES: u64 = 4 << 10;

/// A [`Ration`] has 1/n of the reserve. Every node has its own, and snapshots copy the ids.
const RATION_PARTS: u64 = 64;
const RATION_BYTES_MIN: u64 = 256 << 10;

/// About the space that a lookup of an id takes in the log.
const PROBE_BYTES: u64 = 256;

/// The size of a dedup item without a value, and of its entry in the index.
const ID_BYTES: u64 = 36 + 14;

/// The ids that expire in one period are counted together.
const PERIOD_SECONDS: u64 = 10;

/// Whom a write's id is charged to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct IdAccount {
    tenant: Tenant,
    collection: Option<CollectionId>,
    /// Deletes have an account of their own, so that a tenant who has filled a disk can empty it.
    grows_state: bool,
}

impl IdAccount {
    pub fn new(tenant: Tenant, collection: CollectionId, grows_state: bool) -> Self {
        Self { tenant, collection: (tenant == Tenant::Unnamed).then_some(collection), grows_state }
    }
}

/// The space that the ids of this node's writes take.
pub struct IdSpace {
    started: Instant,
    /// Held for one update.
    ledger: Mutex<Ledger>,
}

struct Ledger {
    balances: BTreeMap<IdAccount, Balance>,
    /// The same bytes, by the period in which they expire.
    expiring_bytes: BTreeMap<(u64, IdAccount), u64>,
    empty_deletes: Ration,
    probes: Ration,
}

#[derive(Default)]
struct Balance {
    bytes: u64,
    /// Whether its last delete was admitted by the ration.
    is_rationed: bool,
}

/// A token bucket that refills within the lifetime of an id.
#[derive(Clone, Copy)]
struct Ration {
    bytes: u64,
    refilled_at: Instant,
}

impl IdSpace {
    /// Creates the ledger of a node that keeps `reserve_bytes` free above its floor.
    pub fn new(reserve_bytes: u64) -> Self {
        let started = Instant::now();
        let ration = Ration {
            bytes: RATION_BYTES_MIN.max(reserve_bytes / RATION_PARTS),
            refilled_at: started,
        };
        let ledger = Ledger {
            balances: BTreeMap::new(),
            expiring_bytes: BTreeMap::new(),
            empty_deletes: ration,
            probes: ration,
        };
        Self { started, ledger: Mutex::new(ledger) }
    }

    /// Admits a new id, unless the account holds too much of a group's `spare_bytes`.
    pub fn admit(
        &self,
        account: IdAccount,
        spare_bytes: impl FnOnce() -> u64,
    ) -> Result<(), RequestError> {
        let period = self.started.elapsed().as_secs() / PERIOD_SECONDS;
        let held_bytes = self.ledger.lock().held_bytes(account, period);
        let allowance_bytes = if account.grows_state {
            or_tiny(ALLOWANCE_BYTES, 1 << 10)
        } else {
            DELETES_ALLOWANCE_BYTES
        };
        let Some(extra_bytes) = held_bytes.checked_sub(allowance_bytes) else { return Ok(()) };

        let spare_bytes = spare_bytes();
        let fits = extra_bytes < spare_bytes / 2;
        let is_admitted = if account.grows_state {
            // Without any space, the leader rejects the write, and names the disk or the map.
            fits || spare_bytes == 0
        } else {
            let mut ledger = self.ledger.lock();
            ledger.balances.entry(account).and_modify(|balance| balance.is_rationed = !fits);
            fits || ledger.empty_deletes.is_left()
        };
        is_admitted.then_some(()).ok_or(RequestError::TooManyIds { held_bytes, spare_bytes })
    }

    /// Whether a write that found no space may look up its id. That takes space in the log.
    pub fn admit_probe(&self) -> bool {
        let probes = &mut self.ledger.lock().probes;
        let is_left = probes.is_left();
        if is_left {
            probes.spend(PROBE_BYTES);
        }
        is_left
    }

    /// Counts the id of a write that has just run.
    pub fn charge(&self, mut account: IdAccount, class: RequestClass, outcome: &Outcome) {
        // The id of a delete keeps the row's value, so the puts that feed such deletes must wait.
        account.grows_state |= outcome.verdict == Verdict::Done;

        let bytes = ID_BYTES + kept_value_bytes(outcome);
        let period = (self.started.elapsed() + lifetime(class)).as_secs() / PERIOD_SECONDS;

        let mut ledger = self.ledger.lock();
        *ledger.expiring_bytes.entry((period, account)).or_default() += bytes;
        let balance = ledger.balances.entry(account).or_default();
        balance.bytes += bytes;
        if balance.is_rationed {
            ledger.empty_deletes.spend(bytes);
        }
    }
}

/// Returns how long a group keeps an id at most.
pub fn lifetime(class: RequestClass) -> Duration {
    match class {
        RequestClass::Internal => INTERNAL_ID_TTL + INTERNAL_ID_SKEW,
        RequestClass::Client => CLIENT_ID_TTL + CLIENT_ID_SKEW,
    }
}

/// Returns the length of the value that an id keeps for a replay.
pub fn kept_value_bytes(outcome: &Outcome) -> u64 {
    match &outcome.value {
        Value::Bytes(value) if value.len() <= REPLAY_RESULT_BYTES_MAX => value.len() as u64,
        _ => 0,
    }
}

impl Ration {
    fn is_left(&self) -> bool {
        self.refilled_at < Instant::now() + CLIENT_ID_TTL
    }

    fn spend(&mut self, bytes: u64) {
        let micros = bytes * CLIENT_ID_TTL.as_secs() * 1_000_000 / self.bytes;
        self.refilled_at = self.refilled_at.max(Instant::now()) + Duration::from_micros(micros);
    }
}

impl Ledger {
    /// Forgets what has expired before `period`, and returns what is left in the account.
    fn held_bytes(&mut self, account: IdAccount, period: u64) -> u64 {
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
mod tests {
    use super::*;

    const SPARE_BYTES: u64 = 8 << 20;

    /// Runs up to 30,000 writes with the longest result, and returns the MiB that were admitted.
    fn fill(space: &IdSpace, account: IdAccount, verdict: Verdict, spare_bytes: u64) -> u64 {
        let value = Value::Bytes(vec![0; REPLAY_RESULT_BYTES_MAX].into());
        let outcome = Outcome { verdict, number: 1, value };
        let mut writes = 0;
        while writes < 30_000 && space.admit(account, || spare_bytes).is_ok() {
            space.charge(account, RequestClass::Client, &outcome);
            writes += 1;
        }
        (writes * (ID_BYTES + REPLAY_RESULT_BYTES_MAX as u64)) >> 20
    }

    #[tokio::test(start_paused = true)]
    async fn a_heavy_tenant_waits_alone_until_its_ids_expire_or_space_is_freed() {
        let space = IdSpace::new(0);
        let role = |name, id| IdAccount::new(Tenant::role(name, 50), CollectionId(id), true);
        assert_eq!(fill(&space, role("heavy", 1), Verdict::Mismatch, SPARE_BYTES), 20);

        assert!(space.admit(role("heavy", 2), || SPARE_BYTES).is_err());
        assert!(space.admit(role("light", 1), || SPARE_BYTES).is_ok());
        assert!(space.admit(role("heavy", 1), || 2 * SPARE_BYTES).is_ok());

        tokio::time::advance(CLIENT_ID_TTL + CLIENT_ID_SKEW).await;
        assert!(space.admit(role("heavy", 1), || SPARE_BYTES).is_err());
        tokio::time::advance(CLIENT_ID_SKEW).await;
        assert!(space.admit(role("heavy", 1), || SPARE_BYTES).is_ok());
        assert!(space.ledger.lock().balances.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn deletes_that_remove_rows_make_only_puts_wait() {
        let space = IdSpace::new(0);
        let account = |grows_state| IdAccount::new(Tenant::Unnamed, CollectionId(1), grows_state);

        assert_eq!(fill(&space, account(false), Verdict::Done, 0), 30);
        assert!(space.admit(account(true), || SPARE_BYTES).is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn on_a_full_disk_all_empty_deletes_share_a_ration_that_refills() {
        let space = IdSpace::new(512 << 20);
        let account = |id| IdAccount::new(Tenant::Unnamed, CollectionId(id), false);
        assert_eq!(fill(&space, account(1), Verdict::Mismatch, 1 << 30), 30);

        let admitted = [1, 2, 3].map(|id| fill(&space, account(id), Verdict::Mismatch, 0));
        assert_eq!(admitted, [8, 0, 0]);
        assert_eq!(fill(&space, account(4), Verdict::Done, 0), 30);

        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(fill(&space, account(1), Verdict::Done, 0), 30);
    }
}
