//! Client: who keeps the cluster busy, and what they saw.
//!
//! Each client has one request in flight. It asks any node, goes on with that one
//! for a while, and repeats a request whose outcome it does not know only if the
//! request has an id, through another node. A client whose request ended unknown
//! goes on under a new number, as somebody else would.
//!
//! A client that asks [in turn](Client::in_turn) is more patient: it repeats a request
//! until it is answered.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use oracle::workload::{self, Action, Asked, Reply};
use oracle::{Line, Outcome, Phase, Recorder};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::time::{sleep, timeout};
use turmoil::net::TcpStream;

use crate::door::{self, Request};
use crate::net::Up;
use crate::node::CLIENT_PORT;
use crate::trace::Trace;
use crate::wire::Wire;

/// How long a client waits after the node should have answered.
const GRACE: Duration = Duration::from_millis(500);
/// How often a request with an id is sent at most.
const SENT_MAX: usize = 6;
/// Before a request that must be answered is sent again.
const AGAIN: Duration = Duration::from_millis(20);
/// How soon it shows at the latest that a request was lost.
const LOST_SHOWS: Duration = Duration::from_millis(26);

/// What a run asks of its clients.
#[derive(Clone, Debug)]
pub struct Load {
    /// Rows that are written at one time.
    pub keys: u64,
    /// A row is left for a new one after this many requests.
    pub key_requests: u64,
    /// The longest a client waits between requests.
    pub pause: Duration,
    /// The longest a client gives a node.
    pub timeout: Duration,
}

/// What all clients of a run share.
pub struct Stage {
    /// The nodes' names.
    pub nodes: Vec<String>,
    up: Up,
    /// What passes between the nodes.
    pub wire: Wire,
    /// What is asked of the clients.
    pub load: Load,
    /// What happened, to the letter.
    pub trace: Trace,
    /// What happened.
    pub recorder: Recorder,
    requests: AtomicU64,
}

impl Stage {
    /// Nothing has happened yet.
    #[must_use]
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

    /// Takes down what happened.
    pub fn note(&self, line: Line) {
        self.trace.add(serde_json::to_string(&line).expect("a line is plain data"));
        self.recorder.note(line);
    }

    /// The row that the next request is about.
    fn next_key(&self, dice: &mut SmallRng) -> String {
        let requests = self.requests.fetch_add(1, Ordering::Relaxed);
        let era = requests / (self.load.keys * self.load.key_requests);
        key(era, dice.random_range(0..self.load.keys))
    }

    /// Every row that was written to.
    #[must_use]
    pub fn all_keys(&self) -> Vec<String> {
        let requests = self.requests.load(Ordering::Relaxed);
        let eras = requests / (self.load.keys * self.load.key_requests) + 1;
        (0..eras).flat_map(|era| (0..self.load.keys).map(move |n| key(era, n))).collect()
    }
}

fn key(era: u64, n: u64) -> String {
    workload::key(n, &format!("{era}-{n}"))
}

/// The nodes that a client asks in turn; others may change them meanwhile.
pub type Reach = Arc<Mutex<Vec<usize>>>;

/// One client.
pub struct Client {
    stage: Arc<Stage>,
    dice: SmallRng,
    proc: u64,
    writes: u64,
    node: usize,
    /// Whom it asks, one after the other; `None`: anybody.
    reach: Option<Reach>,
    connection: Option<TcpStream>,
}

impl Client {
    /// A client whose choices follow from `seed`.
    #[must_use]
    pub fn new(stage: Arc<Stage>, seed: u64) -> Self {
        let mut dice = SmallRng::seed_from_u64(seed);
        let node = dice.random_range(0..stage.nodes.len());
        let proc = stage.recorder.new_proc();
        Self { stage, dice, proc, writes: 0, node, reach: None, connection: None }
    }

    /// A client that stays with the node that answered, and asks the next one if it
    /// did not: a random one may be the wrong one many times in a row.
    #[must_use]
    pub fn in_turn(stage: Arc<Stage>, seed: u64, reach: Reach) -> Self {
        Self { reach: Some(reach), ..Self::new(stage, seed) }
    }

    /// Asks until the run ends.
    pub async fn run(mut self) -> turmoil::Result {
        while self.stage.recorder.runs() {
            let pause = self.stage.load.pause;
            sleep(self.dice.random_range(Duration::ZERO..=pause)).await;
            if self.dice.random_range(0..8) == 0 {
                self.move_on();
            }
            let key = self.stage.next_key(&mut self.dice);
            let action = self.choose(&key);
            let outcome = self.ask(key, action, Phase::Run).await;
            if outcome == Outcome::Unknown {
                self.proc = self.stage.recorder.new_proc();
                self.writes = 0;
            }
        }
        Ok(())
    }

    /// Reads every one of these rows through `node`, until it is answered.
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
        while self.ask(key.to_owned(), action.clone(), phase).await != Outcome::Ok {
            sleep(Duration::from_millis(100)).await;
            self.connect_to(node);
        }
    }

    fn choose(&mut self, key: &str) -> Action {
        let roll = self.dice.random_range(0..100);
        let value = format!("p{}.{};", self.proc, self.writes);
        let action = Action::rolled(roll, key, value, || self.guess());
        self.writes += u64::from(action.brings_a_value());
        action
    }

    /// What a row may hold: what some client wrote not long ago, or nothing.
    fn guess(&mut self) -> Option<String> {
        match self.stage.recorder.lately(self.dice.random_range(1..=16))? {
            Line::Op(operation) => operation.out,
            _ => None,
        }
    }

    fn move_on(&mut self) {
        let node = match &self.reach {
            None => self.dice.random_range(0..self.stage.nodes.len()),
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

    /// A value that nobody else writes.
    pub fn token(&mut self) -> String {
        self.writes += 1;
        format!("p{}.{};", self.proc, self.writes)
    }

    /// Asks until it is answered, through one node after the other. It is one request
    /// with all its sendings.
    pub async fn settle(&mut self, key: String, action: Action, phase: Phase) -> Reply {
        let patience = self.stage.load.timeout;
        let (mut request, mut asked) = self.begin(key, action, phase, patience);
        if !request.action.reads() {
            request.idempotency_key = Some(format!("op-{}", asked.id));
            asked.req.clone_from(&request.idempotency_key);
        }
        let mut reply: Option<Reply> = None;
        loop {
            if self.is_out_of_reach() {
                self.move_on();
            }
            let next = self.send_through_loss(&request, patience).await;
            let so_far = match reply.take() {
                Some(before) => before.then(next),
                None => next,
            };
            if matches!(so_far, Reply::Done { .. }) {
                self.note(asked, so_far.clone());
                return so_far;
            }
            reply = Some(so_far);
            self.move_on();
            sleep(AGAIN).await;
        }
    }

    /// Asks a node, once, and so without an id.
    pub async fn submit(
        &mut self,
        node: usize,
        (key, action): (String, Action),
        patience: Duration,
    ) -> Reply {
        self.connect_to(node);
        let (request, asked) = self.begin(key, action, Phase::Run, patience);
        let reply = self.send(&request, patience).await;
        self.note(asked, reply.clone());
        reply
    }

    fn begin(
        &mut self,
        key: String,
        action: Action,
        phase: Phase,
        patience: Duration,
    ) -> (Request, Asked) {
        let id = self.stage.recorder.new_id();
        let asked = Asked {
            id,
            proc: self.proc,
            req: None,
            node: String::new(),
            phase,
            key: key.clone(),
            action: action.clone(),
            call_ns: now_ns(),
        };
        let timeout_ms = crate::node::millis(patience);
        (Request { idempotency_key: None, timeout_ms, key, action }, asked)
    }

    fn note(&self, asked: Asked, reply: Reply) {
        let node = self.stage.nodes.get(self.node).cloned().unwrap_or_default();
        let asked = Asked { node, ..asked };
        self.stage.note(Line::Op(asked.answered(reply, now_ns())));
    }

    /// Sends once, where requests and answers may be lost.
    async fn send_through_loss(&mut self, request: &Request, patience: Duration) -> Reply {
        let lost = || match request.action.reads() {
            true => Reply::NotApplied("lost".to_owned()),
            false => Reply::Unknown("lost".to_owned()),
        };
        if self.stage.wire.loses_a_call() {
            sleep(self.dice.random_range(Duration::ZERO..=LOST_SHOWS)).await;
            return lost();
        }
        let reply = self.send(request, patience).await;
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

    /// Asks, again if it may, and takes down what came of it.
    async fn ask(&mut self, key: String, action: Action, phase: Phase) -> Outcome {
        let id = self.stage.recorder.new_id();
        let has_id = !action.reads() && self.dice.random_range(0..2) == 0;
        let longest = self.stage.load.timeout;
        let patience = self.dice.random_range(longest / 8..=longest);
        let request = Request {
            idempotency_key: has_id.then(|| format!("op-{id}")),
            timeout_ms: crate::node::millis(patience),
            key,
            action,
        };
        let call_ns = now_ns();
        let mut reply = self.send(&request, patience).await;
        for _ in 1..SENT_MAX {
            if !has_id || !reply.is_unknown() {
                break;
            }
            sleep(Duration::from_millis(self.dice.random_range(5..50))).await;
            self.move_on();
            reply = reply.then(self.send(&request, patience).await);
        }
        let asked = Asked {
            id,
            proc: self.proc,
            req: request.idempotency_key,
            node: self.stage.nodes.get(self.node).cloned().unwrap_or_default(),
            phase,
            key: request.key,
            action: request.action,
            call_ns,
        };
        let operation = asked.answered(reply, now_ns());
        let outcome = operation.outcome;
        self.stage.note(Line::Op(operation));
        outcome
    }

    /// Sends once. A read that has no answer was not done.
    async fn send(&mut self, request: &Request, patience: Duration) -> Reply {
        let sent = timeout(patience + GRACE, self.exchange(request)).await;
        let why = match sent {
            Ok(Ok(reply)) => return reply,
            Ok(Err(error)) => error.to_string(),
            Err(_) => "no answer".to_owned(),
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
        door::write(&mut stream, request).await?;
        let reply = door::read(&mut stream).await?;
        self.connection = Some(stream);
        Ok(reply)
    }
}

fn now_ns() -> u64 {
    let elapsed = turmoil::sim_elapsed().unwrap_or_default();
    u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX)
}
