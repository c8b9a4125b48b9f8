//! Keeps the request ids of one tenant from filling the disks of all.
//!
//! Groups never drop an id early, so a tenant's new writes must wait instead. Each node counts the
//! ids that a tenant has added through it, and admits more while they take less than half of the
//! space that is still free. The heaviest tenants stop first, and space is left for the others.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::limits::{
    CLIENT_ID_SKEW, CLIENT_ID_TTL, INTERNAL_ID_SKEW, INTERNAL_ID_TTL, REPLAY_RESULT_BYTES_MAX,
};
use api::outcome::Value;
use api::service::{RequestError, Tenant};
use api::{CollectionId, Outcome, RequestClass, Verdict};
use failpoints::bounds::or_tiny;

/// What an account may hold even on a full disk.
const ALLOWANCE_BYTES: u64 = 16 << 20;

/// The size of a dedup item without a value, and of its entry in the index.
const ID_BYTES: u64 = 36 + 14;

/// The ids that expire in one period are counted together.
const PERIOD_SECONDS: u64 = 10;

/// Whom a write's id is charged to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct IdAccount {
    tenant: Tenant,
    collection: Option<CollectionId>,
    /// Deletes have an account of their own, so that a tenant who has filled a disk can empty it.
    grows_state: bool,
}

impl IdAccount {
    pub(super) fn new(tenant: Tenant, collection: CollectionId, grows_state: bool) -> Self {
        Self { tenant, collection: (tenant == Tenant::Unnamed).then_some(collection), grows_state }
    }
}

/// The space that the ids of this node's writes take.
pub(super) struct IdSpace {
    started: Instant,
    /// Held for one update.
    ledger: Mutex<Ledger>,
}

#[derive(Default)]
struct Ledger {
    held_bytes: BTreeMap<IdAccount, u64>,
    /// The same bytes, by the period in which they expire.
    expiring_bytes: BTreeMap<(u64, IdAccount), u64>,
}

impl IdSpace {
    pub(super) fn new() -> Self {
        Self { started: Instant::now(), ledger: Mutex::default() }
    }

    /// Admits a new id, unless the account holds too much of a group's `spare_bytes`.
    pub(super) fn admit(
        &self,
        account: IdAccount,
        spare_bytes: impl FnOnce() -> u64,
    ) -> Result<(), RequestError> {
        let period = self.started.elapsed().as_secs() / PERIOD_SECONDS;
        let held_bytes = self.ledger.lock().held_bytes(account, period);
        let Some(extra_bytes) = held_bytes.checked_sub(or_tiny(ALLOWANCE_BYTES, 1 << 10)) else {
            return Ok(());
        };

        let spare_bytes = spare_bytes();
        // The leader rejects this write, and names the disk or the map.
        let is_full = spare_bytes == 0 && account.grows_state;
        if extra_bytes < spare_bytes / 2 || is_full {
            return Ok(());
        }
        Err(RequestError::TooManyIds { held_bytes, spare_bytes })
    }

    /// Counts the id of a write that has just run.
    pub(super) fn charge(&self, account: IdAccount, class: RequestClass, outcome: &Outcome) {
        // A delete that took effect has freed about as much as its id takes.
        if !account.grows_state && outcome.verdict == Verdict::Done {
            return;
        }

        let bytes = match &outcome.value {
            Value::Bytes(value) if value.len() <= REPLAY_RESULT_BYTES_MAX => {
                ID_BYTES + value.len() as u64
            }
            _ => ID_BYTES,
        };
        let lifetime = match class {
            RequestClass::Internal => INTERNAL_ID_TTL + INTERNAL_ID_SKEW,
            RequestClass::Client => CLIENT_ID_TTL + CLIENT_ID_SKEW,
        };
        let period = (self.started.elapsed() + lifetime).as_secs() / PERIOD_SECONDS;

        let mut ledger = self.ledger.lock();
        *ledger.held_bytes.entry(account).or_default() += bytes;
        *ledger.expiring_bytes.entry((period, account)).or_default() += bytes;
    }
}

impl Ledger {
    /// Forgets what has expired before `period`, and returns what is left in the account.
    fn held_bytes(&mut self, account: IdAccount, period: u64) -> u64 {
        while let Some(oldest) = self.expiring_bytes.first_entry()
            && oldest.key().0 < period
        {
            let ((_, owner), bytes) = oldest.remove_entry();
            let left = self.held_bytes.remove(&owner).expect("both maps are charged") - bytes;
            if left > 0 {
                self.held_bytes.insert(owner, left);
            }
        }
        self.held_bytes.get(&account).copied().unwrap_or(0)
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
        let space = IdSpace::new();
        let role = |name, id| IdAccount::new(Tenant::role(name, 50), CollectionId(id), true);
        assert_eq!(fill(&space, role("heavy", 1), Verdict::Mismatch, SPARE_BYTES), 20);

        assert!(space.admit(role("heavy", 2), || SPARE_BYTES).is_err());
        assert!(space.admit(role("light", 1), || SPARE_BYTES).is_ok());
        assert!(space.admit(role("heavy", 1), || 2 * SPARE_BYTES).is_ok());

        tokio::time::advance(CLIENT_ID_TTL + CLIENT_ID_SKEW).await;
        assert!(space.admit(role("heavy", 1), || SPARE_BYTES).is_err());
        tokio::time::advance(CLIENT_ID_SKEW).await;
        assert!(space.admit(role("heavy", 1), || SPARE_BYTES).is_ok());
        assert!(space.ledger.lock().held_bytes.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn on_a_full_disk_only_deletes_without_effect_are_limited() {
        let space = IdSpace::new();
        let account = |grows_state| IdAccount::new(Tenant::Unnamed, CollectionId(1), grows_state);
        fill(&space, account(true), Verdict::Done, SPARE_BYTES);

        assert_eq!(fill(&space, account(false), Verdict::Done, 0), 30);
        assert_eq!(fill(&space, account(false), Verdict::Mismatch, 0), 16);
    }
}
