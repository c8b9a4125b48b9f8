//! The workload: clients that send requests and record the results.
//!
//! Each client has its own connections and one request in flight. It picks the proxy half of the
//! time and a random node otherwise, and keeps that endpoint for a while. A request with an unknown
//! outcome is retried, on another endpoint, only if it has an idempotency key. If the outcome stays
//! unknown, the client continues under a new process number.

use std::sync::Arc;
use std::time::Duration;

use oracle::workload::{Action, Asked, Reply, Shown};
use oracle::{Line, Op, Operation, Outcome, Phase};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tests::{Answer, Command, Protocol};
use tokio::time::sleep;

use crate::context::{COLLECTION, Stage};
use crate::grpc::Calls;
use crate::key_pool::Turn;
use crate::plan::HOSTS;

/// How long a client waits beyond the request's timeout.
const GRACE: Duration = Duration::from_millis(500);
/// The maximum number of attempts for a request with an idempotency key.
const SENT_MAX: usize = 6;
/// The maximum backoff in milliseconds before trying another endpoint.
const BACK_OFF_MS: u64 = 100;
/// The maximum number of attempts for a final read.
const INSIST_MAX: usize = 100;

/// One client.
#[derive(Debug)]
pub struct Client {
    stage: Arc<Stage>,
    dice: SmallRng,
    proc: u64,
    writes: u64,
    door: usize,
    connections: Vec<Connection>,
}

/// A connection to one endpoint.
#[derive(Debug)]
enum Connection {
    Http(tests::Client),
    Grpc(Calls),
}

impl Client {
    /// Creates a client whose random choices derive from `seed`.
    #[must_use]
    pub fn new(stage: Arc<Stage>, seed: u64) -> Self {
        let mut dice = SmallRng::seed_from_u64(seed);
        let proc = stage.recorder.new_proc();
        let protocol = match dice.random_range(0..3) {
            0 => Some(Protocol::Http1),
            1 => Some(Protocol::Http2),
            _ => None,
        };
        let at = |(_, base): &(String, String)| match protocol {
            Some(protocol) => Connection::Http(tests::Client::new(base, &stage.ca, protocol)),
            None => Connection::Grpc(Calls::new(base, &stage.ca)),
        };
        let connections = stage.doors.iter().map(at).collect();
        let mut client = Self { stage, dice, proc, writes: 0, door: 0, connections };
        client.move_on();
        client
    }

    /// Sends requests until the run ends.
    pub async fn run(mut self) {
        while self.stage.recorder.runs() {
            let pause = self.stage.load.pause;
            sleep(self.dice.random_range(Duration::ZERO..=pause)).await;
            if self.dice.random_range(0..8) == 0 {
                self.move_on();
            }
            let Some(turn) = self.stage.rota.take(&mut self.dice) else { continue };
            let action = self.choose(&turn);
            let asked = self.ask(&turn.key, action, Phase::Run).await;
            let unknown = asked.outcome == Outcome::Unknown;
            let shown = asked.outcome == Outcome::Ok && asked.op != Op::Delete;
            let seen =
                shown.then_some(asked.out).filter(|out| out.is_some() || asked.ver == Some(0));
            self.stage.rota.give_back(&turn, unknown, seen);
            if unknown {
                self.proc = self.stage.recorder.new_proc();
                self.writes = 0;
            }
            if asked.outcome != Outcome::Ok {
                sleep(Duration::from_millis(self.dice.random_range(0..BACK_OFF_MS))).await;
                self.move_on();
            }
        }
    }

    /// Reads rows through one node, retrying each until it succeeds.
    pub async fn read_all(mut self, node: usize, keys: Arc<[String]>) {
        self.door = node;
        for key in keys.iter() {
            self.insist(key, &Action::Get, Phase::Final).await;
        }
    }

    /// Reads rows from a node's local replica, or from another node's if it has none.
    pub async fn read_replica(mut self, node: usize, keys: Arc<[String]>) {
        self.door = node;
        for key in keys.iter() {
            self.insist(key, &Action::GetStale, Phase::Replica).await;
        }
    }

    async fn insist(&mut self, key: &str, action: &Action, phase: Phase) {
        let node = self.door;
        for _ in 0..INSIST_MAX {
            if self.ask(key, action.clone(), phase).await.outcome == Outcome::Ok {
                return;
            }
            sleep(Duration::from_millis(100)).await;
            self.door = node;
        }
        let what = format!("{key} cannot be read at the end ({phase:?}, node {node})");
        self.stage.violated(what);
    }

    fn choose(&mut self, turn: &Turn) -> Action {
        let roll = self.dice.random_range(0..100);
        let value = format!("p{}.{};", self.proc, self.writes);
        let action = Action::rolled(roll, &turn.key, value, || turn.guess.clone());
        self.writes += u64::from(action.brings_a_value());
        action
    }

    fn move_on(&mut self) {
        let has_proxy = self.connections.len() > HOSTS;
        let through_it = has_proxy && self.dice.random();
        self.door = if through_it { HOSTS } else { self.dice.random_range(0..self.stage.nodes()) };
    }

    /// Sends a request, retries it if that is safe, and records the operation.
    async fn ask(&mut self, key: &str, action: Action, phase: Phase) -> Operation {
        let id = self.stage.recorder.new_id();
        let has_id = !action.reads() && self.dice.random_range(0..2) == 0;
        let longest = self.stage.load.timeout;
        let patience = self.dice.random_range(longest / 8..=longest);
        let mut command = command(key, &action).within(patience);
        if has_id {
            command = command.id(format!("op-{id}"));
        }
        let call_ns = self.stage.now_ns();
        let mut reply = self.send(key, &command, &action, patience).await;
        for _ in 1..SENT_MAX {
            if !has_id || !reply.is_unknown() {
                break;
            }
            sleep(Duration::from_millis(self.dice.random_range(5..BACK_OFF_MS))).await;
            self.move_on();
            reply = reply.then(self.send(key, &command, &action, patience).await);
        }
        let ret_ns = self.stage.now_ns();
        let node = self.stage.doors.get(self.door).map(|(name, _)| name.clone());
        let asked = Asked {
            id,
            proc: self.proc,
            req: command.idempotency_key,
            node: node.unwrap_or_default(),
            phase,
            key: key.to_owned(),
            action,
            call_ns,
        };
        let operation = asked.answered(reply, ret_ns);
        self.stage.recorder.note(Line::Op(operation.clone()));
        operation
    }

    /// Sends a request once. A read without a response counts as not applied.
    async fn send(
        &mut self,
        key: &str,
        command: &Command,
        action: &Action,
        patience: Duration,
    ) -> Reply {
        let http = match self.connections.get(self.door) {
            Some(Connection::Http(http)) => http,
            Some(Connection::Grpc(calls)) => {
                let id = command.idempotency_key.as_deref();
                return calls.send(key, action, id, patience + GRACE).await;
            }
            None => return Reply::NotApplied("no such endpoint".to_owned()),
        };
        let lost = |connected: bool, why: String| match action.reads() || !connected {
            true => Reply::NotApplied(why),
            false => Reply::Unknown(why),
        };
        match http.send_within(command, patience + GRACE).await {
            Ok(answer) => read(&answer, action).unwrap_or_else(|why| {
                let (name, _) = self.stage.doors.get(self.door).cloned().unwrap_or_default();
                self.stage.violated(format!("{name} responded to {command:?} with {why}"));
                lost(true, why)
            }),
            Err(none) => lost(none.connected, "no response".to_owned()),
        }
    }
}

fn command(key: &str, action: &Action) -> Command {
    match action {
        Action::Get => Command::get_key(COLLECTION, key),
        Action::GetStale => Command::get_key(COLLECTION, key).stale(),
        Action::Put(value) => Command::put_key(COLLECTION, key, value),
        Action::Delete => Command::delete_key(COLLECTION, key),
        Action::Cas(expected, value) => {
            Command::cas_value(COLLECTION, key, value, expected.as_deref())
        }
        Action::Append(value) => Command::append(COLLECTION, key, value),
    }
}

/// Interprets a response. Returns an error for one that a node must never send.
fn read(answer: &Answer, action: &Action) -> Result<Reply, String> {
    let strange = || format!("{} {:?}: {}", answer.status, answer.headers, answer.text());
    match (answer.status, answer.version()) {
        (200, Some(version)) => {
            let row = (version > 0).then(|| row(answer, version)).transpose()?;
            Ok(Reply::Done { row, mismatch: false })
        }
        (409, Some(version)) if matches!(action, Action::Cas(..)) => {
            let row = (version > 0).then(|| row(answer, version)).transpose()?;
            Ok(Reply::Done { row, mismatch: true })
        }
        // Request too old, overload, proxy error, no leader or moving shard, timeout, no space.
        (409 | 429 | 502 | 503 | 504 | 507, None) => match answer.header("rdb-applied") {
            "no" => Ok(Reply::NotApplied(answer.text())),
            "unknown" => Ok(Reply::Unknown(answer.text())),
            _ => Err(strange()),
        },
        _ => Err(strange()),
    }
}

fn row(answer: &Answer, version: u64) -> Result<Shown, String> {
    let json: serde_json::Value = serde_json::from_slice(&answer.body)
        .map_err(|error| format!("{}: {error}: {}", answer.status, answer.text()))?;
    let value = json.get("value").and_then(serde_json::Value::as_str);
    let value = value.ok_or_else(|| format!("no value in {json}"))?.to_owned();
    let shown = answer.header("rdb-replay-value") != "omitted";
    Ok(Shown { value: shown.then_some(value), version })
}
