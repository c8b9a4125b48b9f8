//! The random clients: they run transactions, write rows with TTLs, and contend for a lock.

use futures::future::{join_all, join3};

use super::{HASHED, KEYS, ORDERED};
use crate::coordination::client::{Client, Driver};
use crate::coordination::locks::guard;
use crate::coordination::protocol::{
    Api, Compare, Keys, Lifetime, OpResult, Operand, Relation, Request, Response, StoredRow, Txn,
    TxnOp,
};

/// The name of the lock.
const LOCK: &str = "lock";

/// The prefix of rows whose TTL exceeds the clock skew that a group tolerates.
const LONG_LIVED: &str = "long/";

/// The counter that clients push to, and the length at which they delete its entries. That has two
/// digits, so that comparing it as text goes wrong.
const QUEUE: &str = "queue";
const QUEUE_LENGTH_MAX: i64 = 10;

/// The longest pause between two requests of a client.
const PAUSE_MS: u64 = 300;

/// What a client remembers, so that its compares and historical reads are plausible.
#[derive(Default)]
struct Seen {
    rows: Vec<StoredRow>,
    revisions: Vec<u64>,
}

/// Runs random clients until the recorder ends the run, and each of them has succeeded once.
pub async fn write_randomly(driver: &impl Driver) {
    let client = |collection| Client::new(driver, collection);
    let transactors = [ORDERED; 2].map(client);
    let writers = [ORDERED, HASHED, HASHED].map(client);
    let contenders = [ORDERED; 3].map(client);
    let [etcd_transactors, etcd_contenders] = [2, 2].map(|n| Client::of_etcd(driver, ORDERED, n));
    join3(
        join_all(transactors.iter().chain(&etcd_transactors).map(Client::transact)),
        join_all(writers.iter().map(Client::write_rows)),
        join_all(contenders.iter().chain(&etcd_contenders).map(Client::contend)),
    )
    .await;
}

pub(super) fn delete_long_lived() -> Txn {
    Txn { then: vec![TxnOp::Delete(Keys::Prefix(LONG_LIVED.to_owned()))], ..Txn::default() }
}

impl<D: Driver> Client<'_, D> {
    /// Pauses, and returns whether the client should send another request.
    async fn goes_on(&self, has_succeeded: bool) -> bool {
        self.driver.sleep(self.driver.roll(PAUSE_MS)).await;
        self.driver.recorder().is_running() || !has_succeeded
    }

    fn one_in(&self, times: u64) -> bool {
        self.driver.roll(times) == 0
    }

    fn pick<T: Clone>(&self, items: &[T]) -> Option<T> {
        let index = self.driver.roll(items.len().max(1) as u64);
        items.get(usize::try_from(index).ok()?).cloned()
    }

    fn key(&self) -> String {
        self.pick(&KEYS).unwrap_or_default().to_owned()
    }

    fn keys(&self, prefix: &str) -> Keys {
        match self.driver.roll(4) {
            3 => Keys::Prefix(prefix.to_owned()),
            number => Keys::Key(format!("{prefix}{number}")),
        }
    }

    fn lifetime(&self) -> Lifetime {
        if self.api == Api::Native && self.one_in(2) {
            Lifetime::TtlMs(1 + self.driver.roll(1_200))
        } else {
            Lifetime::Forever
        }
    }

    async fn write_rows(&self) {
        let mut has_succeeded = false;
        while self.goes_on(has_succeeded).await {
            let request = match self.driver.roll(40) {
                0 if self.collection == ORDERED => {
                    let key = format!("{LONG_LIVED}{}", self.driver.recorder().new_id());
                    Request::Put(self.put(&key, Lifetime::TtlMs(6_500)))
                }
                0..20 => Request::Put(self.put(&self.key(), self.lifetime())),
                20..24 => Request::Delete { key: self.key() },
                _ => Request::Get { key: self.key() },
            };
            has_succeeded |= self.call(request).await.is_ok();
        }
    }

    async fn transact(&self) {
        let mut seen = Seen::default();
        while self.goes_on(!seen.revisions.is_empty()).await {
            let request = match self.driver.roll(10) {
                0 => Request::List { revision: None },
                1 => Request::List { revision: self.pick(&seen.revisions) },
                2 if self.api == Api::Native => Request::Txn(self.push_or_clear()),
                _ => Request::Txn(self.txn(&seen)),
            };
            let Response::Txn { revision, results, .. } = self.call(request).await else {
                continue;
            };
            seen.revisions.push(revision);
            if let Some(OpResult::Rows(rows)) = results.unwrap_or_default().pop() {
                seen.rows = rows;
            }
        }
    }

    /// Puts and deletes use different prefixes, because a branch may change a key only once.
    fn txn(&self, seen: &Seen) -> Txn {
        let (written, deleted) = if self.one_in(2) { ("a/", "b/") } else { ("b/", "a/") };
        let first = self.driver.roll(3);
        let put = |offset: u64| {
            let put = self.put(&format!("{written}{}", (first + offset) % 3), self.lifetime());
            TxnOp::Put { put, previous: self.one_in(2) }
        };
        let read = |prefix| {
            let revision = self.pick(&seen.revisions).filter(|_| self.one_in(3));
            TxnOp::Range { keys: self.keys(prefix), revision }
        };
        let read_all = || TxnOp::Range { keys: Keys::Prefix(String::new()), revision: None };
        let delete = || TxnOp::Delete(self.keys(deleted));
        let nested = || {
            let other = match self.api {
                Api::Native => TxnOp::Increment("count".to_owned()),
                Api::Etcd => put(2),
            };
            let (then, otherwise) = (vec![put(1)], vec![other]);
            TxnOp::Txn(Txn { compare: vec![self.compare(seen)], then, otherwise })
        };
        if self.api == Api::Etcd && self.one_in(3) {
            // etcd's API has a method for each single operation.
            let op = self.pick(&[put(0), delete(), read(written), read_all()]);
            return Txn { then: Vec::from_iter(op), ..Txn::default() };
        }
        let (then, otherwise) = match self.driver.roll(6) {
            0 => (vec![read(written), read_all()], vec![read(deleted)]),
            1 => (vec![put(0), put(1)], Vec::new()),
            2 => (vec![delete()], vec![put(0), read_all()]),
            3 => (vec![read(written), put(0), nested(), read_all()], vec![read_all()]),
            _ => (vec![put(0), read(written), delete(), read(deleted)], vec![delete(), read_all()]),
        };
        let compare = (0..self.driver.roll(3)).map(|_| self.compare(seen)).collect();
        Txn { compare, then, otherwise }
    }

    fn push_or_clear(&self) -> Txn {
        let keys = Keys::Key(QUEUE.to_owned());
        let operand = Operand::Number(QUEUE_LENGTH_MAX);
        let values = (0..=self.driver.roll(4)).map(|_| self.new_value()).collect();
        Txn {
            compare: vec![Compare { keys, relation: Relation::Less, operand }],
            then: vec![TxnOp::Push { key: QUEUE.to_owned(), values }],
            otherwise: vec![TxnOp::Delete(Keys::Prefix(QUEUE.to_owned()))],
        }
    }

    /// Changes the value of a leased row if it exists, or moves it to this lease.
    fn update_leased(&self, lease: &str) -> Txn {
        let key = self.leased_key();
        let keys = Keys::Key(key.clone());
        let exists = Compare { keys, relation: Relation::Greater, operand: Operand::Version(0) };
        let update = if self.one_in(2) {
            TxnOp::Update { key, value: Some(self.new_value()), lease: None }
        } else {
            TxnOp::Update { key, value: None, lease: Some(lease.to_owned()) }
        };
        Txn { compare: vec![exists], then: vec![update], ..Txn::default() }
    }

    fn leased_key(&self) -> String {
        format!("leased/{}", self.driver.roll(4))
    }

    fn compare(&self, seen: &Seen) -> Compare {
        use Relation::{Equal, Greater, Less, NotEqual};
        let row = self
            .pick(&seen.rows)
            .unwrap_or_else(|| StoredRow { key: self.key(), ..StoredRow::default() });
        let operand = match self.driver.roll(4) {
            0 => Operand::Value(row.value),
            1 => Operand::Version(row.version),
            2 => Operand::Created(row.created),
            _ => Operand::Writes(row.writes),
        };
        let keys = if self.one_in(4) { self.keys("a/") } else { Keys::Key(row.key) };
        let relation = self.pick(&[Equal, Equal, NotEqual, Less, Greater]).unwrap_or(Equal);
        Compare { keys, relation, operand }
    }

    /// Takes the lock again and again, each time under a new lease.
    async fn contend(&self) {
        let mut has_held = false;
        while self.goes_on(has_held).await {
            let ttl_ms = 2_000 + if self.api == Api::Native { self.driver.roll(500) } else { 0 };
            let Response::Lease(lease) = self.call(Request::Grant { ttl_ms }).await else {
                continue;
            };
            let key = self.leased_key();
            self.call(Request::Put(self.put(&key, Lifetime::Lease(lease.clone())))).await;
            if let Some(token) = self.acquire(&lease).await {
                has_held = true;
                self.hold(&lease, token, ttl_ms).await;
            }
            if self.api == Api::Native && self.one_in(2) {
                self.call(Request::Txn(self.update_leased(&lease))).await;
            }
            // Some clients die, and leave their lease to expire.
            if !self.one_in(8) {
                if self.one_in(2) {
                    self.call(Request::Unlock { name: LOCK.to_owned(), lease: lease.clone() })
                        .await;
                }
                self.call(Request::Revoke { lease }).await;
            }
        }
    }

    async fn acquire(&self, lease: &str) -> Option<u64> {
        let wait = !self.one_in(5);
        loop {
            let request = Request::Lock { name: LOCK.to_owned(), lease: lease.to_owned(), wait };
            match self.call(request).await {
                Response::Token(Some(token)) => return Some(token),
                Response::Token(None) | Response::NotApplied(_) | Response::Unknown(_) if wait => {
                    self.driver.sleep(self.driver.roll(PAUSE_MS)).await;
                }
                _ => return None,
            }
        }
    }

    /// Makes guarded writes. Some holders pause until about the end of their lease, or beyond it.
    async fn hold(&self, lease: &str, token: u64, ttl_ms: u64) {
        for _ in 0..=self.driver.roll(2) {
            let pause_ms =
                if self.one_in(10) { ttl_ms - 300 + self.driver.roll(1_200) } else { 20 };
            self.driver.sleep(pause_ms).await;
            let put = TxnOp::Put { put: self.put("guarded", Lifetime::Forever), previous: false };
            let txn =
                Txn { compare: vec![guard(LOCK, lease, token)], then: vec![put], ..Txn::default() };
            self.call(Request::Txn(txn)).await;
            self.call(Request::Renew { lease: lease.to_owned() }).await;
        }
    }
}
