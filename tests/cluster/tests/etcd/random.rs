//! Generates requests from a seed, on few keys so that they collide.

use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use super::b64;
use super::link::Protocol;
use super::pair::Pair;

const LEASES: [i64; 3] = [7, (1 << 53) + 1, i64::MAX];

pub(super) struct Generator<'a> {
    pair: &'a mut Pair,
    random: SmallRng,
    /// In byte order.
    keys: Vec<Vec<u8>>,
    compacted: i64,
}

impl<'a> Generator<'a> {
    pub(super) fn new(pair: &'a mut Pair, seed: u64) -> Self {
        let tails: [&[u8]; 5] = [b"", b"\0", b"/x", b"/y", b"\xff"];
        let heads: [&[u8]; 4] = [b"\x01", b"m", &[b'n'; 1_500], b"\xff"];
        let keys = heads.iter().flat_map(|head| tails.map(|tail| [*head, tail].concat())).collect();
        Self { pair, random: SmallRng::seed_from_u64(seed), keys, compacted: 1 }
    }

    /// Sends one request, or runs one watch.
    pub(super) async fn step(&mut self) {
        let (name, request) = match self.random.random_range(0..100) {
            0..4 => return self.watch().await,
            4..6 => return self.compact().await,
            6..18 => self.lease(),
            18..45 => ("Range", self.sorted_range()),
            _ => self.write(),
        };
        self.pair.call(name, request).await;
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices.choose(&mut self.random).unwrap().clone()
    }

    fn chance(&mut self, probability: f64) -> bool {
        self.random.random_bool(probability)
    }

    fn key(&mut self) -> Vec<u8> {
        self.keys.choose(&mut self.random).unwrap().clone()
    }

    fn value(&mut self) -> Value {
        b64(self.pick::<&[u8]>(&[b"", b"\0", b"one", b"one more", b"\xfe", &[b'v'; 3_000]]))
    }

    /// A revision that can be read.
    fn past(&mut self) -> i64 {
        self.random.random_range(self.compacted..=self.pair.revision)
    }

    /// One key, an open range, or a range that may be empty or backward.
    fn span(&mut self) -> Value {
        let (key, other) = (self.key(), self.key());
        match self.random.random_range(0..6) {
            0 | 1 => json!({"key": b64(key)}),
            2 => json!({"key": b64(key), "range_end": b64([0])}),
            3 => json!({"key": b64([0]), "range_end": b64([0])}),
            _ => json!({"key": b64(key), "range_end": b64(other)}),
        }
    }

    fn range(&mut self) -> Value {
        let mut range = self.span();
        range["limit"] = self.pick(&[0, 0, 0, 1, 2, 5, -3]).into();
        for flag in ["keys_only", "count_only", "serializable"] {
            range[flag] = self.chance(0.15).into();
        }
        for prefix in ["", "", "", "min_mod_", "max_mod_", "min_create_", "max_create_"] {
            if self.chance(0.12) {
                range[format!("{prefix}revision")] = self.past().into();
            }
        }
        range["sort_order"] = self.pick(&["NONE", "ASCEND", "DESCEND"]).into();
        range
    }

    fn sorted_range(&mut self) -> Value {
        let mut range = self.range();
        let target = self.pick(&["KEY", "KEY", "VERSION", "CREATE", "MOD", "VALUE"]);
        range["sort_target"] = target.into();
        // Without an order, etcd applies the limit before it sorts, and rdb afterwards.
        if target != "KEY" && range["sort_order"] == "NONE" {
            range["limit"] = 0.into();
        }
        // Without the values, ties cannot be recognized.
        if target == "VALUE" {
            range["keys_only"] = false.into();
        }
        range
    }

    fn put(&mut self, key: &[u8]) -> Value {
        json!({"key": b64(key), "value": self.value(), "prev_kv": self.chance(0.5)})
    }

    fn write(&mut self) -> (&'static str, Value) {
        let key = self.key();
        let mut put = self.put(&key);
        match self.random.random_range(0..20) {
            0..6 => {
                let mut unwritten = self.keys.clone();
                unwritten.shuffle(&mut self.random);
                return ("Txn", self.txn(&mut unwritten, 2));
            }
            6 => {
                let mut delete = self.span();
                delete["prev_kv"] = self.chance(0.5).into();
                return ("DeleteRange", delete);
            }
            7 | 8 => put["ignore_lease"] = true.into(),
            9 | 10 => put = json!({"key": b64(key), "ignore_value": true, "prev_kv": true}),
            11..15 => put["lease"] = self.pick(&LEASES).into(),
            _ => {}
        }
        ("Put", put)
    }

    fn compare(&mut self) -> Value {
        let mut compare = self.span();
        let (past, lease) = (self.past(), self.pick(&LEASES));
        let (target, field, operand) = match self.random.random_range(0..5) {
            0 => ("VERSION", "version", self.pick(&[-1, 0, 1, 2]).into()),
            1 => ("CREATE", "create_revision", self.pick(&[-1, 0, past]).into()),
            2 => ("MOD", "mod_revision", self.pick(&[-1, 0, past]).into()),
            3 => ("LEASE", "lease", self.pick(&[-1, 0, lease]).into()),
            _ => ("VALUE", "value", self.value()),
        };
        compare["result"] = self.pick(&["EQUAL", "NOT_EQUAL", "LESS", "GREATER"]).into();
        compare["target"] = target.into();
        compare[field] = operand;
        compare
    }

    /// A transaction that writes each key at most once.
    fn txn(&mut self, unwritten: &mut Vec<Vec<u8>>, depth: u32) -> Value {
        let compares: Value = (0..self.random.random_range(0..3)).map(|_| self.compare()).collect();
        let mut txn = json!({"compare": compares});
        for branch in ["success", "failure"] {
            let length = self.random.random_range(0..5);
            txn[branch] = (0..length).map(|_| self.operation(unwritten, depth)).collect();
        }
        txn
    }

    fn operation(&mut self, unwritten: &mut Vec<Vec<u8>>, depth: u32) -> Value {
        let kind = self.random.random_range(0..7);
        if kind == 0 && depth > 0 {
            return json!({"request_txn": self.txn(unwritten, depth - 1)});
        }
        match unwritten.pop_if(|_| kind > 3) {
            Some(key) if kind == 4 => {
                json!({"request_delete_range": {"key": b64(key), "prev_kv": self.chance(0.5)}})
            }
            Some(key) => json!({"request_put": self.put(&key)}),
            None => json!({"request_range": self.range()}),
        }
    }

    fn lease(&mut self) -> (&'static str, Value) {
        let id = self.pick(&LEASES);
        match self.random.random_range(0..8) {
            0..3 => ("LeaseGrant", json!({"ID": id, "TTL": self.pick(&[3_600, 86_400])})),
            3 => ("LeaseRevoke", json!({"ID": id})),
            4 => ("LeaseKeepAlive", json!({"ID": id})),
            5 => ("LeaseLeases", json!({})),
            _ => ("LeaseTimeToLive", json!({"ID": id, "keys": self.chance(0.7)})),
        }
    }

    async fn compact(&mut self) {
        let revision = self.past();
        self.pair.call("Compact", json!({"revision": revision, "physical": true})).await;
        self.compacted = revision;
        if revision > 1 {
            let key = b64(self.key());
            self.pair.call("Range", json!({"key": key, "revision": revision - 1})).await;
            let create = json!({"key": key, "start_revision": revision - 1});
            let mut streams = self.pair.watch(&create).await;
            self.pair.next(&mut streams, "below the compaction").await;
        }
    }

    /// Watches some writes. The last two are in the range, so that the last event is known.
    async fn watch(&mut self) {
        let key = self.key();
        let end = self.pick(&[Vec::new(), vec![0], [&key[..], b"\xff\xff"].concat()]);
        let (past, future) = (self.past() + 1, self.pair.revision + 2);
        let filters = self.pick::<&[&str]>(&[&[], &[], &["NOPUT"], &["NODELETE"]]);
        let id = if self.chance(0.5) { 0 } else { 41 };
        let create = json!({
            "key": b64(&key), "range_end": b64(end), "filters": filters, "watch_id": id,
            "start_revision": self.pick(&[0, past, past, future]), "prev_kv": self.chance(0.5),
        });
        let mut streams = self.pair.watch(&create).await;
        for _ in 0..4 {
            let (name, request) = self.write();
            self.pair.call(name, request).await;
        }
        for name in ["Put", "Put", "DeleteRange"] {
            self.pair.call(name, json!({"key": b64(&key)})).await;
        }
        let last = self.pair.revision - i64::from(filters == ["NODELETE"]);
        self.pair.events(&mut streams, last, &create).await;
        if self.pair.protocol == Protocol::Grpc {
            self.pair.exchange(&mut streams, json!({"cancel_request": {"watch_id": id}})).await;
        }
    }
}
