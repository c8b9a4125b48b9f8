//! Simulated clients that generate load and record what they observe.
//!
//! Each client has one request in flight. It picks a random node and keeps using it for a while.
//! After an unknown outcome it retries through another node, but only if the request has an id. If
//! the outcome stays unknown, the client continues under a new client number.
//!
//! A client that tries nodes [in turn](Client::in_turn) retries each request until it succeeds.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use oracle::workload::{self, Action, Invocation, Reply};
use oracle::{Line, Outcome, Phase, Recorder};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::time::{sleep, timeout};
use turmoil::net::TcpStream;

use crate::frontend::{self, Request};
use crate::net::Up;
use crate::node::CLIENT_PORT;
use crate::trace::Trace;
use crate::wire::Wire;

/// How long a client keeps waiting after the request timeout.
const GRACE: Duration = Duration::from_millis(500);
/// The maximum number of attempts for a request with an id.
const SENT_MAX: usize = 6;
/// The delay before retrying a request that must succeed.
const AGAIN: Duration = Duration::from_millis(20);
/// The longest time until a client notices a lost request.
const LOST_SHOWS: Duration = Duration::from_millis(26);

/// The workload parameters of a run.
#[derive(Clone, Debug)]
pub struct Load {
    /// The number of rows in use at one time.
    pub keys: u64,
    /// A row is replaced with a new one after this many requests.
    pub key_requests: u64,
    /// The longest a client waits between requests.
    pub pause: Duration,
    /// The longest request timeout.
    pub timeout: Duration,
}

/// What all clients of a run share.
pub struct Stage {
    /// The nodes' names.
    pub nodes: Vec<String>,
    pub(crate) up: Up,
    /// The traffic between the nodes.
    pub wire: Wire,
    /// The workload parameters.
    pub load: Load,
    /// The exact event trace, for comparing runs.
    pub trace: Trace,
    /// The events for the history.
    pub recorder: Recorder,
    requests: AtomicU64,
}

impl Stage {
    /// Creates the shared state with an empty trace and history.
    pub fn new(nodes: Vec<String>, (up, wire): (Up, Wire), load: Load) -> Self {
        Self {
            nodes,
            up,
            wire,
            load,
            trace: Trace::default(),
            recorder: Recorder::default(),
            requests: AtomicU64::new(0),
        }
    }

    /// Records an event in the trace and the history.
    pub fn record(&self, line: Line) {
        self.trace.add(serde_json::to_string(&line).expect("a line is plain data"));
        self.recorder.note(line);
    }

    /// The row that the next request is about.
    fn next_key(&self, rng: &mut SmallRng) -> String {
        let requests = self.requests.fetch_add(1, Ordering::Relaxed);
        let era = requests / (self.load.keys * self.load.key_requests);
        key(era, rng.random_range(0..self.load.keys))
    }

    /// Every row that was written to.
    pub fn all_keys(&self) -> Vec<String> {
        let requests = self.requests.load(Ordering::Relaxed);
        let eras = requests / (self.load.keys * self.load.key_requests) + 1;
        (0..eras).flat_map(|era| (0..self.load.keys).map(move |n| key(era, n))).collect()
    }
}

fn key(era: u64, n: u64) -> String {
    workload::key(n, &format!("{era}-{n}"))
}

/// The nodes that a client tries in turn. The scenario may change the list at any time.
pub type Reach = Arc<Mutex<Vec<usize>>>;

/// One client.
pub struct Client {
    stage: Arc<Stage>,
    rng: SmallRng,
    proc: u64,
    writes: u64,
    node: usize,
    /// The nodes to try in turn, or `None` to pick any node at random.
    reach: Option<Reach>,
    connection: Option<TcpStream>,
}

impl Client {
    /// A client whose choices follow from `seed`.
    pub fn new(stage: Arc<Stage>, seed: u64) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed);
        let node = rng.random_range(0..stage.nodes.len());
        let proc = stage.recorder.new_proc();
        Self { stage, rng, proc, writes: 0, node, reach: None, connection: None }
    }

    /// Creates a client that keeps using a node while it responds, and otherwise tries the next
    /// one. Random choice could pick an unavailable node many times in a row.
    pub fn in_turn(stage: Arc<Stage>, seed: u64, reach: Reach) -> Self {
        Self { reach: Some(reach), ..Self::new(stage, seed) }
    }

    /// Sends requests until the run ends.
    pub async fn run(mut self) -> turmoil::Result {
        while self.stage.recorder.is_running() {
            let pause = self.stage.load.pause;
            sleep(self.rng.random_range(Duration::ZERO..=pause)).await;
            if self.rng.random_range(0..8) == 0 {
                self.move_on();
            }
            let key = self.stage.next_key(&mut self.rng);
            let action = self.choose(&key);
            let outcome = self.execute(key, action, Phase::Run).await;
            if outcome == Outcome::Unknown {
                self.proc = self.stage.recorder.new_proc();
                self.writes = 0;
            }
        }
        Ok(())
    }

    /// Reads each of these rows through `node`, retrying until the read succeeds.
    pub async fn read_all(mut self, node: usize, keys: Vec<String>) -> turmoil::Result {
        self.connect_to(node);
        for key in keys {
            self.insist(&key, Action::Get, Phase::Final).await;
        }
        Ok(())
    }

    /// Reads these rows at each of `nodes`, from its own replica if it has one.
    pub async fn read_replicas(mut self, nodes: Vec<usize>, keys: Vec<String>) -> turmoil::Result {
        for node in nodes {
            self.connect_to(node);
            for key in &keys {
                self.insist(key, Action::GetStale, Phase::Replica).await;
            }
        }
        Ok(())
    }

    async fn insist(&mut self, key: &str, action: Action, phase: Phase) {
        let node = self.node;
        while self.execute(key.to_owned(), action.clone(), phase).await != Outcome::Ok {
            sleep(Duration::from_millis(100)).await;
            self.connect_to(node);
        }
    }

    fn choose(&mut self, key: &str) -> Action {
        let roll = self.rng.random_range(0..100);
        let value = format!("p{}.{};", self.proc, self.writes);
        let action = Action::rolled(roll, key, value, || self.guess());
        self.writes += u64::from(action.brings_a_value());
        action
    }

    /// Guesses a row's value for a `cas`: a recently observed value, or none.
    fn guess(&mut self) -> Option<String> {
        match self.stage.recorder.lately(self.rng.random_range(1..=16))? {
            Line::Op(operation) => operation.out,
            _ => None,
        }
    }

    fn move_on(&mut self) {
        let node = match &self.reach {
            None => self.rng.random_range(0..self.stage.nodes.len()),
            Some(reach) => {
                let reach = reach.lock();
                let next = reach.iter().find(|node| **node > self.node).or(reach.first());
                next.copied().unwrap_or(self.node)
            }
        };
        self.connect_to(node);
    }

    fn is_out_of_reach(&self) -> bool {
        self.reach.as_ref().is_some_and(|reach| !reach.lock().contains(&self.node))
    }

    /// Returns a unique value to write.
    pub fn token(&mut self) -> String {
        self.writes += 1;
        format!("p{}.{};", self.proc, self.writes)
    }

    /// Retries a request on one node after the other until it succeeds. The history records all
    /// attempts as one operation.
    pub async fn settle(&mut self, key: String, action: Action, phase: Phase) -> Reply {
        let time_limit = self.stage.load.timeout;
        let (mut request, mut invocation) = self.begin(key, action, phase, time_limit);
        if !request.action.reads() {
            request.idempotency_key = Some(format!("op-{}", invocation.id));
            invocation.req.clone_from(&request.idempotency_key);
        }
        let mut reply: Option<Reply> = None;
        loop {
            if self.is_out_of_reach() {
                self.move_on();
            }
            let next = self.send_through_loss(&request, time_limit).await;
            let so_far = match reply.take() {
                Some(before) => before.then(next),
                None => next,
            };
            if matches!(so_far, Reply::Done { .. }) {
                self.record(invocation, so_far.clone());
                return so_far;
            }
            reply = Some(so_far);
            self.move_on();
            sleep(AGAIN).await;
        }
    }

    /// Sends a request to `node` once, without a request id.
    pub async fn submit(
        &mut self,
        node: usize,
        (key, action): (String, Action),
        time_limit: Duration,
    ) -> Reply {
        self.connect_to(node);
        let (request, invocation) = self.begin(key, action, Phase::Run, time_limit);
        let reply = self.send(&request, time_limit).await;
        self.record(invocation, reply.clone());
        reply
    }

    fn begin(
        &mut self,
        key: String,
        action: Action,
        phase: Phase,
        time_limit: Duration,
    ) -> (Request, Invocation) {
        let id = self.stage.recorder.new_id();
        let invocation = Invocation {
            id,
            proc: self.proc,
            req: None,
            node: String::new(),
            phase,
            key: key.clone(),
            action: action.clone(),
            call_ns: now_ns(),
        };
        let timeout_ms = crate::node::millis(time_limit);
        (Request { idempotency_key: None, timeout_ms, key, action }, invocation)
    }

    fn record(&self, invocation: Invocation, reply: Reply) {
        let node = self.stage.nodes.get(self.node).cloned().unwrap_or_default();
        let invocation = Invocation { node, ..invocation };
        self.stage.record(Line::Op(invocation.complete(reply, now_ns())));
    }

    /// Makes one attempt, in which the request or the response may be lost.
    async fn send_through_loss(&mut self, request: &Request, time_limit: Duration) -> Reply {
        let lost = || match request.action.reads() {
            true => Reply::NotApplied("lost".to_owned()),
            false => Reply::Unknown("lost".to_owned()),
        };
        if self.stage.wire.loses_a_call() {
            sleep(self.rng.random_range(Duration::ZERO..=LOST_SHOWS)).await;
            return lost();
        }
        let reply = self.send(request, time_limit).await;
        if self.stage.wire.loses_a_call() {
            self.connection = None;
            return lost();
        }
        reply
    }

    fn connect_to(&mut self, node: usize) {
        if self.node != node {
            self.node = node;
            self.connection = None;
        }
    }

    /// Sends a request, retries it if that is safe, and records the outcome.
    async fn execute(&mut self, key: String, action: Action, phase: Phase) -> Outcome {
        let id = self.stage.recorder.new_id();
        let has_id = !action.reads() && self.rng.random_range(0..2) == 0;
        let longest = self.stage.load.timeout;
        let time_limit = self.rng.random_range(longest / 8..=longest);
        let request = Request {
            idempotency_key: has_id.then(|| format!("op-{id}")),
            timeout_ms: crate::node::millis(time_limit),
            key,
            action,
        };
        let call_ns = now_ns();
        let mut reply = self.send(&request, time_limit).await;
        for _ in 1..SENT_MAX {
            if !has_id || !reply.is_unknown() {
                break;
            }
            sleep(Duration::from_millis(self.rng.random_range(5..50))).await;
            self.move_on();
            reply = reply.then(self.send(&request, time_limit).await);
        }
        let invocation = Invocation {
            id,
            proc: self.proc,
            req: request.idempotency_key,
            node: self.stage.nodes.get(self.node).cloned().unwrap_or_default(),
            phase,
            key: request.key,
            action: request.action,
            call_ns,
        };
        let operation = invocation.complete(reply, now_ns());
        let outcome = operation.outcome;
        self.stage.record(Line::Op(operation));
        outcome
    }

    /// Makes one attempt. A read without a response counts as not applied.
    async fn send(&mut self, request: &Request, time_limit: Duration) -> Reply {
        let sent = timeout(time_limit + GRACE, self.exchange(request)).await;
        let why = match sent {
            Ok(Ok(reply)) => return reply,
            Ok(Err(error)) => error.to_string(),
            Err(_) => "no response".to_owned(),
        };
        self.connection = None;
        self.move_on();
        match request.action.reads() {
            true => Reply::NotApplied(why),
            false => Reply::Unknown(why),
        }
    }

    async fn exchange(&mut self, request: &Request) -> io::Result<Reply> {
        let mut stream = match self.connection.take() {
            Some(stream) => stream,
            None => {
                let node = self.stage.nodes.get(self.node).map_or("", String::as_str);
                match self.stage.up.connect(node, CLIENT_PORT).await {
                    Ok(stream) => stream,
                    Err(error) => return Ok(Reply::NotApplied(error.to_string())),
                }
            }
        };
        frontend::write(&mut stream, request).await?;
        let reply = frontend::read(&mut stream).await?;
        self.connection = Some(stream);
        Ok(reply)
    }
}

pub(crate) fn now_ns() -> u64 {
    let elapsed = turmoil::sim_elapsed().unwrap_or_default();
    u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX)
}
