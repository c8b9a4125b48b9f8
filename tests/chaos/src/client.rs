//! The workload: clients that send requests and record the results.
//!
//! Each client has its own connections and one request in flight. It picks the proxy half of the
//! time and a random node otherwise, and keeps that endpoint for a while. A request with an unknown
//! outcome is retried, on another endpoint, only if it has an idempotency key. If the outcome stays
//! unknown, the client continues under a new process number.

use std::sync::Arc;
use std::time::Duration;

use oracle::workload::{Action, Invocation, Reply, Shown};
use oracle::{Line, Op, Operation, Outcome, Phase};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tests::{Command, Protocol, Response};
use tokio::time::sleep;

use crate::context::{COLLECTION, Context};
use crate::grpc::GrpcClient;
use crate::key_pool::Lease;
use crate::plan::HOSTS;

/// How long a client waits beyond the request's timeout.
const GRACE: Duration = Duration::from_millis(500);
/// The maximum number of attempts for a request with an idempotency key.
const SENT_MAX: usize = 6;
/// The maximum backoff in milliseconds before trying another endpoint.
const BACK_OFF_MS: u64 = 100;
/// The maximum number of attempts for a final read.
const READ_ATTEMPTS_MAX: usize = 100;

/// One client.
#[derive(Debug)]
pub struct Client {
    context: Arc<Context>,
    rng: SmallRng,
    proc: u64,
    writes: u64,
    endpoint: usize,
    connections: Vec<Connection>,
}

/// A connection to one endpoint.
#[derive(Debug)]
enum Connection {
    Http(tests::Client),
    Grpc(GrpcClient),
}

impl Client {
    /// Creates a client whose random choices derive from `seed`.
    pub fn new(context: Arc<Context>, seed: u64) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed);
        let proc = context.recorder.new_proc();
        let protocol = match rng.random_range(0..3) {
            0 => Some(Protocol::Http1),
            1 => Some(Protocol::Http2),
            _ => None,
        };
        let at = |(_, base): &(String, String)| match protocol {
            Some(protocol) => Connection::Http(tests::Client::new(base, &context.ca, protocol)),
            None => Connection::Grpc(GrpcClient::new(base, &context.ca)),
        };
        let connections = context.endpoints.iter().map(at).collect();
        let mut client = Self { context, rng, proc, writes: 0, endpoint: 0, connections };
        client.move_on();
        client
    }

    /// Sends requests until the run ends.
    pub async fn run(mut self) {
        while self.context.recorder.is_running() {
            let pause = self.context.load.pause;
            sleep(self.rng.random_range(Duration::ZERO..=pause)).await;
            if self.rng.random_range(0..8) == 0 {
                self.move_on();
            }
            let Some(lease) = self.context.key_pool.take(&mut self.rng) else { continue };
            let action = self.choose(&lease);
            let operation = self.perform(&lease.key, action, Phase::Run).await;
            let unknown = operation.outcome == Outcome::Unknown;
            let shown = operation.outcome == Outcome::Ok && operation.op != Op::Delete;
            let seen = shown
                .then_some(operation.out)
                .filter(|out| out.is_some() || operation.ver == Some(0));
            self.context.key_pool.release(&lease, unknown, seen);
            if unknown {
                self.proc = self.context.recorder.new_proc();
                self.writes = 0;
            }
            if operation.outcome != Outcome::Ok {
                sleep(Duration::from_millis(self.rng.random_range(0..BACK_OFF_MS))).await;
                self.move_on();
            }
        }
    }

    /// Reads rows through one node, retrying each until it succeeds.
    pub async fn read_all(mut self, node: usize, keys: Arc<[String]>) {
        self.endpoint = node;
        for key in keys.iter() {
            self.read_with_retry(key, &Action::Get, Phase::Final).await;
        }
    }

    /// Reads rows from a node's local replica, or from another node's if it has none.
    pub async fn read_replica(mut self, node: usize, keys: Arc<[String]>) {
        self.endpoint = node;
        for key in keys.iter() {
            self.read_with_retry(key, &Action::GetStale, Phase::Replica).await;
        }
    }

    async fn read_with_retry(&mut self, key: &str, action: &Action, phase: Phase) {
        let node = self.endpoint;
        for _ in 0..READ_ATTEMPTS_MAX {
            if self.perform(key, action.clone(), phase).await.outcome == Outcome::Ok {
                return;
            }
            sleep(Duration::from_millis(100)).await;
            self.endpoint = node;
        }
        let what = format!("{key} cannot be read at the end ({phase:?}, node {node})");
        self.context.violated(what);
    }

    fn choose(&mut self, lease: &Lease) -> Action {
        let roll = self.rng.random_range(0..100);
        let value = format!("p{}.{};", self.proc, self.writes);
        let action = Action::rolled(roll, &lease.key, value, || lease.guess.clone());
        self.writes += u64::from(action.brings_a_value());
        action
    }

    fn move_on(&mut self) {
        let has_proxy = self.connections.len() > HOSTS;
        let through_it = has_proxy && self.rng.random();
        self.endpoint =
            if through_it { HOSTS } else { self.rng.random_range(0..self.context.nodes()) };
    }

    /// Sends a request, retries it if that is safe, and records the operation.
    async fn perform(&mut self, key: &str, action: Action, phase: Phase) -> Operation {
        let id = self.context.recorder.new_id();
        let has_id = !action.reads() && self.rng.random_range(0..2) == 0;
        let longest = self.context.load.timeout;
        let time_limit = self.rng.random_range(longest / 8..=longest);
        let mut command = command(key, &action).within(time_limit);
        if has_id {
            command = command.id(format!("op-{id}"));
        }
        let call_ns = self.context.now_ns();
        let mut reply = self.send(key, &command, &action, time_limit).await;
        for _ in 1..SENT_MAX {
            if !has_id || !reply.is_unknown() {
                break;
            }
            sleep(Duration::from_millis(self.rng.random_range(5..BACK_OFF_MS))).await;
            self.move_on();
            reply = reply.then(self.send(key, &command, &action, time_limit).await);
        }
        let ret_ns = self.context.now_ns();
        let node = self.context.endpoints.get(self.endpoint).map(|(name, _)| name.clone());
        let request = Invocation {
            id,
            proc: self.proc,
            req: command.idempotency_key,
            node: node.unwrap_or_default(),
            phase,
            key: key.to_owned(),
            action,
            call_ns,
        };
        let operation = request.complete(reply, ret_ns);
        self.context.recorder.note(Line::Op(operation.clone()));
        operation
    }

    /// Sends a request once. A read without a response counts as not applied.
    async fn send(
        &mut self,
        key: &str,
        command: &Command,
        action: &Action,
        time_limit: Duration,
    ) -> Reply {
        let http = match self.connections.get(self.endpoint) {
            Some(Connection::Http(http)) => http,
            Some(Connection::Grpc(grpc)) => {
                let id = command.idempotency_key.as_deref();
                return grpc.send(key, action, id, time_limit + GRACE).await;
            }
            None => return Reply::NotApplied("no such endpoint".to_owned()),
        };
        let lost = |connected: bool, why: String| match action.reads() || !connected {
            true => Reply::NotApplied(why),
            false => Reply::Unknown(why),
        };
        match http.send_within(command, time_limit + GRACE).await {
            Ok(response) => read(&response, action).unwrap_or_else(|why| {
                let (name, _) =
                    self.context.endpoints.get(self.endpoint).cloned().unwrap_or_default();
                self.context.violated(format!("{name} responded to {command:?} with {why}"));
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
fn read(response: &Response, action: &Action) -> Result<Reply, String> {
    let strange = || format!("{} {:?}: {}", response.status, response.headers, response.text());
    match (response.status, response.version()) {
        (200, Some(version)) => {
            let row = (version > 0).then(|| row(response, version)).transpose()?;
            Ok(Reply::Done { row, mismatch: false })
        }
        (409, Some(version)) if matches!(action, Action::Cas(..)) => {
            let row = (version > 0).then(|| row(response, version)).transpose()?;
            Ok(Reply::Done { row, mismatch: true })
        }
        // Request too old, overload, proxy error, no leader or moving shard, timeout, no space.
        (409 | 429 | 502 | 503 | 504 | 507, None) => match response.header("rdb-applied") {
            "no" => Ok(Reply::NotApplied(response.text())),
            "unknown" => Ok(Reply::Unknown(response.text())),
            _ => Err(strange()),
        },
        _ => Err(strange()),
    }
}

fn row(response: &Response, version: u64) -> Result<Shown, String> {
    let json: serde_json::Value = serde_json::from_slice(&response.body)
        .map_err(|error| format!("{}: {error}: {}", response.status, response.text()))?;
    let value = json.get("value").and_then(serde_json::Value::as_str);
    let value = value.ok_or_else(|| format!("no value in {json}"))?.to_owned();
    let shown = response.header("rdb-replay-value") != "omitted";
    Ok(Shown { value: shown.then_some(value), version })
}
