//! Tests that each coordination checker accepts a correct history, and finds a violation in it.

use oracle::coordination::locks::guard;
use oracle::coordination::protocol::{
    AUDITOR, Api, Cause, Clocks, Event, Exchange, Keys, Lifetime, Message, OpResult, Put, Request,
    Response, StoredRow, Txn, TxnOp,
};
use oracle::history::FORMAT;
use oracle::{Header, History, Line};

use crate::script::header;

const MS: u64 = 1_000_000;
const WATCHER: u64 = 9;

/// Builds the history of one collection. Times are in milliseconds, and each request takes one.
struct Script {
    is_ordered: bool,
    exchanges: Vec<Exchange>,
    /// Each change, with the time at which a watcher receives it.
    changes: Vec<(u64, Event)>,
    rows: Vec<StoredRow>,
    skew_ms: Option<u64>,
}

impl Script {
    fn new(is_ordered: bool) -> Self {
        let (exchanges, changes, rows) = Default::default();
        let mut script = Self { is_ordered, exchanges, changes, rows, skew_ms: Some(0) };
        script.call(0, Request::Create { ordered: is_ordered }, Response::Done);
        script
    }

    fn call(&mut self, at: u64, request: Request, response: Response) -> &mut Exchange {
        let (id, collection) = (self.exchanges.len() as u64 + 1, "c".to_owned());
        let (call_ns, ret_ns) = (at * MS, (at + 1) * MS);
        self.exchanges.push(Exchange {
            id,
            client: 1,
            api: Api::Native,
            collection,
            request,
            response,
            call_ns,
            ret_ns,
        });
        self.exchanges.last_mut().unwrap()
    }

    fn revision(&self) -> u64 {
        self.changes.len() as u64 + 1
    }

    /// Changes a row under the next revision, without a request.
    fn change(&mut self, at: u64, cause: Option<Cause>, mut row: StoredRow) -> u64 {
        let previous =
            self.rows.iter().position(|it| it.key == row.key).map(|it| self.rows.remove(it));
        row.version = self.revision() + 1;
        if cause.is_none() {
            if self.is_ordered {
                row.created = previous.as_ref().map_or(row.version, |it| it.created);
                row.writes = previous.as_ref().map_or(1, |it| it.writes + 1);
            }
            self.rows.push(row.clone());
            self.rows.sort_by_key(|it| it.key.clone());
        }
        self.changes.push((at + 1, Event { cause, row, previous }));
        self.revision()
    }

    fn remove(&mut self, at: u64, key: &str, cause: Cause) {
        self.change(at, Some(cause), StoredRow { key: key.to_owned(), ..StoredRow::default() });
    }

    fn write(&mut self, at: u64, key: &str, lifetime: Lifetime) -> Put {
        let lease = if let Lifetime::Lease(lease) = &lifetime { Some(lease.clone()) } else { None };
        let (key, value) = (key.to_owned(), format!("v{at}"));
        let has_ttl = matches!(lifetime, Lifetime::TtlMs(_));
        self.change(
            at,
            None,
            StoredRow {
                key: key.clone(),
                value: value.clone(),
                lease,
                has_ttl,
                ..StoredRow::default()
            },
        );
        Put { key, value, lifetime }
    }

    fn put(&mut self, at: u64, key: &str, lifetime: Lifetime) -> &mut Exchange {
        let put = self.write(at, key, lifetime);
        self.call(at, Request::Put(put), Response::Version(self.revision()))
    }

    fn read(&mut self, at: u64, past: Option<u64>, revision: u64, rows: Vec<StoredRow>) {
        let read = TxnOp::Range { keys: Keys::Prefix(String::new()), revision: past };
        let (txn, results) =
            (Txn { then: vec![read], ..Txn::default() }, vec![OpResult::Rows(rows)]);
        self.call(
            at,
            Request::Txn(txn),
            Response::Txn { succeeded: true, revision, results: Some(results) },
        );
    }

    /// Grants a lease of 2 s, and queues it for the lock. Returns its place.
    fn join(&mut self, at: u64, lease: &str) -> u64 {
        self.call(at, Request::Grant { ttl_ms: 2_000 }, Response::Lease(lease.to_owned()));
        self.write(at + 2, &format!("lock/{lease}"), Lifetime::Lease(lease.to_owned()));
        self.lock(at + 2, lease, None);
        self.revision()
    }

    fn lock(&mut self, at: u64, lease: &str, token: Option<u64>) {
        let request =
            Request::Lock { name: "lock".to_owned(), lease: lease.to_owned(), wait: true };
        self.call(at, request, Response::Token(token));
    }

    fn revoke(&mut self, at: u64, lease: &str) {
        self.call(at, Request::Revoke { lease: lease.to_owned() }, Response::Done);
        self.remove(at, &format!("lock/{lease}"), Cause::Lease);
    }

    /// Records a watch from the start that gets these messages, each a cursor and some versions.
    fn watch(&mut self, client: u64, messages: &[(u64, &[u64])]) {
        let message = |(cursor, versions): &(u64, &[u64])| {
            let changes = versions
                .iter()
                .map(|version| &self.changes[usize::try_from(*version).unwrap() - 2]);
            let at_ns = changes.clone().map(|(at, _)| at * MS).max().unwrap_or(0);
            Message {
                at_ns,
                cursor: cursor.to_string(),
                events: changes.map(|it| it.1.clone()).collect(),
            }
        };
        let response = Response::Messages(messages.iter().map(message).collect());
        let request =
            Request::Watch { prefix: String::new(), cursor: Some("1".to_owned()), for_ms: 0 };
        self.call(0, request, response).client = client;
    }

    fn history(mut self) -> History {
        let versions = Vec::from_iter((2..=self.revision()).map(|version| [version]));
        self.watch(AUDITOR, &Vec::from_iter(versions.iter().map(|it| (it[0], it.as_slice()))));
        let (rows, revision) = (self.rows.clone(), self.is_ordered.then_some(self.revision()));
        self.call(100_000, Request::List { revision: None }, Response::Rows { rows, revision });
        let mut history = History::new(Header { format: FORMAT, ..header() });
        history.push(Line::Clocks(Clocks { skew_ms: self.skew_ms })).unwrap();
        for exchange in self.exchanges {
            history.push(Line::Exchange(Box::new(exchange))).unwrap();
        }
        history
    }
}

/// Checks that a history is clean without its flaw, and has a finding with these words with it.
#[track_caller]
fn is_found(is_ordered: bool, checker: &str, words: &str, play: impl Fn(&mut Script, bool)) {
    let [clean, flawed] = [false, true].map(|is_flawed| {
        let (mut script, mut findings) = (Script::new(is_ordered), Vec::new());
        play(&mut script, is_flawed);
        oracle::coordination::check(&script.history(), &mut findings);
        findings
    });
    assert_eq!(clean, []);
    assert!(
        flawed.iter().any(|it| it.checker == checker && it.what.contains(words)),
        "{flawed:#?}"
    );
}

#[test]
fn replay_finds_a_wrong_historical_read() {
    is_found(true, "replay", "the map gives", |script, is_flawed| {
        script.put(10, "a", Lifetime::Forever);
        let old = script.rows.clone();
        script.put(20, "a", Lifetime::Forever);
        script.read(30, Some(2), 3, if is_flawed { script.rows.clone() } else { old });
    });
}

#[test]
fn replay_finds_a_stale_read() {
    is_found(true, "replay", "is stale", |script, is_flawed| {
        script.put(10, "a", Lifetime::Forever);
        script.read(if is_flawed { 12 } else { 10 }, None, 1, Vec::new());
    });
}

#[test]
fn replay_accepts_an_unknown_outcome_either_way_but_no_effect_of_a_failure() {
    is_found(true, "replay", "nothing explains", |script, is_flawed| {
        let never =
            Put { key: "a".to_owned(), value: "never".to_owned(), lifetime: Lifetime::Forever };
        script.call(5, Request::Put(never), Response::Unknown(String::new()));
        let failed = if is_flawed { Response::NotApplied } else { Response::Unknown };
        script.put(10, "a", Lifetime::Forever).response = failed(String::new());
    });
}

#[test]
fn replay_finds_half_a_transaction() {
    is_found(true, "replay", "nothing explains", |script, is_flawed| {
        let first = script.write(10, "a", Lifetime::Forever);
        let second = Put { key: "b".to_owned(), value: "lost".to_owned(), ..first.clone() };
        let puts = [first].into_iter().chain(is_flawed.then_some(second));
        let then = puts.map(|put| TxnOp::Put { put, previous: false }).collect();
        script.call(
            10,
            Request::Txn(Txn { then, ..Txn::default() }),
            Response::Unknown(String::new()),
        );
    });
}

#[test]
fn watch_finds_missing_repeated_and_reordered_events_in_both_layouts() {
    for is_ordered in [true, false] {
        for wrong in [&[2, 4][..], &[3, 4], &[2, 3], &[2, 3, 3, 4], &[3, 2, 4]] {
            is_found(is_ordered, "watch", "watcher 9", |script, is_flawed| {
                for at in [10, 20, 30] {
                    script.put(at, "a", Lifetime::Forever);
                }
                script.watch(WATCHER, &[(1, &[]), (4, if is_flawed { wrong } else { &[2, 3, 4] })]);
            });
        }
    }
}

#[test]
fn watch_finds_an_event_after_progress_that_covers_it() {
    is_found(true, "watch", "watcher 9", |script, is_flawed| {
        script.put(10, "a", Lifetime::Forever);
        script.watch(WATCHER, &[(if is_flawed { 2 } else { 1 }, &[]), (2, &[2])]);
    });
}

#[test]
fn watch_expects_the_cause_of_a_delete_except_through_etcd() {
    let wrong = [(Api::Native, Some(Cause::Unstated)), (Api::Etcd, None)];
    for flaw in wrong {
        is_found(true, "watch", "watcher 9", |script, is_flawed| {
            script.put(10, "a", Lifetime::TtlMs(1));
            script.remove(20, "a", Cause::Ttl);
            script.watch(WATCHER, &[(3, &[2, 3])]);
            let watch = script.exchanges.last_mut().unwrap();
            let Response::Messages(messages) = &mut watch.response else { unreachable!() };
            (watch.api, messages[0].events[1].cause) =
                if is_flawed { flaw } else { (Api::Etcd, Some(Cause::Unstated)) };
        });
    }
}

#[test]
fn watch_finds_a_write_that_the_audit_misses() {
    is_found(false, "watch", "the audit misses", |script, is_flawed| {
        let put =
            Put { key: "a".to_owned(), value: "lost".to_owned(), lifetime: Lifetime::Forever };
        let response =
            if is_flawed { Response::Version(2) } else { Response::Unknown(String::new()) };
        script.call(10, Request::Put(put), response);
    });
}

#[test]
fn time_finds_a_row_that_expires_earlier_than_the_skew_allows() {
    is_found(false, "time", "expired early", |script, is_flawed| {
        script.skew_ms = Some(if is_flawed { 400 } else { 500 });
        script.put(10, "a", Lifetime::TtlMs(1_000));
        script.remove(510, "a", Cause::Ttl);
    });
}

#[test]
fn time_finds_a_row_that_is_read_late_or_reappears() {
    for (words, removed_at) in [("was due", 2_000), ("reappeared", 1_010)] {
        is_found(false, "time", words, |script, is_flawed| {
            script.put(10, "a", Lifetime::TtlMs(1_000));
            let row = Response::Row(script.rows.first().cloned());
            script.call(
                if is_flawed { 1_100 } else { 900 },
                Request::Get { key: "a".to_owned() },
                row,
            );
            script.remove(removed_at, "a", Cause::Ttl);
        });
    }
}

#[test]
fn time_finds_a_row_or_lease_that_never_expires() {
    is_found(false, "time", "never expired", |script, is_flawed| {
        script.put(10, "a", if is_flawed { Lifetime::TtlMs(1) } else { Lifetime::Forever });
    });
    is_found(true, "time", "never expired", |script, is_flawed| {
        let left = is_flawed.then(|| "1".to_owned());
        script.call(10, Request::Leases, Response::Leases(left.into_iter().collect()));
    });
}

#[test]
fn time_finds_a_lease_that_ends_despite_a_renewal_whatever_the_clocks_do() {
    is_found(true, "time", "ended early", |script, is_flawed| {
        script.skew_ms = None;
        script.join(10, "1");
        let response = if is_flawed { Response::Done } else { Response::Unknown(String::new()) };
        script.call(1_000, Request::Renew { lease: "1".to_owned() }, response);
        script.remove(2_500, "lock/1", Cause::Lease);
    });
}

#[test]
fn locks_finds_two_holders() {
    for words in ["holders overlap", "never first"] {
        is_found(true, "locks", words, |script, is_flawed| {
            let (first, second) = (script.join(10, "1"), script.join(20, "2"));
            script.lock(30, "1", Some(first));
            script.lock(40, "2", is_flawed.then_some(second));
            script.revoke(50, "2");
            script.revoke(60, "1");
        });
    }
}

#[test]
fn locks_finds_a_token_that_decreases() {
    is_found(true, "locks", "tokens decrease", |script, is_flawed| {
        let (first, second) = (script.join(10, "1"), script.join(20, "2"));
        script.lock(if is_flawed { 55 } else { 30 }, "1", Some(first));
        script.revoke(40, "1");
        script.lock(50, "2", Some(second));
        script.revoke(60, "2");
    });
}

#[test]
fn locks_finds_a_guarded_write_of_a_former_holder() {
    is_found(true, "locks", "a former holder wrote", |script, is_flawed| {
        let (first, second) = (script.join(10, "1"), script.join(1_000, "2"));
        script.lock(30, "1", Some(first));
        script.remove(2_100, "lock/1", Cause::Lease);
        script.lock(2_200, "2", Some(second));
        let txn = Txn { compare: vec![guard("lock", "1", first)], ..Txn::default() };
        let (revision, results) = (script.revision(), Some(Vec::new()));
        script.call(
            2_300,
            Request::Txn(txn),
            Response::Txn { succeeded: is_flawed, revision, results },
        );
        script.revoke(2_400, "2");
    });
}

#[test]
fn exchanges_are_read_as_they_were_written() {
    let mut script = Script::new(true);
    script.skew_ms = None;
    script.put(10, "a", Lifetime::TtlMs(5));
    script.read(20, None, 2, script.rows.clone());
    script.call(30, Request::Leases, Response::NoSuchLease).api = Api::Etcd;
    let (history, mut file) = (script.history(), Vec::new());
    history.write(&mut file).unwrap();
    let read = History::read(file.as_slice()).unwrap();
    assert_eq!((read.exchanges, read.clocks), (history.exchanges, history.clocks));
}
