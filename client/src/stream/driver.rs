//! Driver: the task that owns a stream's connection.
//!
//! It numbers calls, sends them in batches, hands out answers, and keeps every call until
//! it has one: when a connection is lost, the next endpoint gets all that is open, under
//! the same numbers and the time at which each was sent first.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use api::Applied;
use api::wire::kv;
use api::wire::kv::kv_client::KvClient;
use api::wire::kv::stream_answer::Result as Answered;
use reqwest::header::{AUTHORIZATION, HeaderValue};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Endpoint;
use tonic::{Code, Request, Status, Streaming};

use crate::attempt::Failed;
use crate::builder::Settings;
use crate::retry::{Budget, Decision, Policy, Progress, Trouble};
use crate::stream::order::{Order, Troubles};
use crate::trace::{Step, Trace};

/// Calls on their way at once: as many as a node carries out of one stream.
const OPEN_MAX: usize = 1024;

/// Calls and bytes in one message, unless one call alone is larger.
const BATCH_MAX: usize = 256;
const BATCH_BYTES_MAX: usize = 256 << 10;

/// Messages that may wait for the connection.
const BATCHES_WAITING: usize = 1;

/// How long a node may take to greet.
const GREETING_MAX: Duration = Duration::from_secs(2);

/// The longest message: a value of the hard maximum, plus the answers batched with it.
const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// Owns the connection.
pub(super) struct Driver {
    endpoints: Vec<Endpoint>,
    /// The endpoint in use, modulo their number.
    current: usize,
    orders: mpsc::Receiver<Order>,
    policy: Policy,
    budget: Budget,
    trace: Trace,
    troubles: Arc<Troubles>,
    /// What nodes call this client, on whichever connection.
    name: AsciiMetadataValue,
    bearer: Option<HeaderValue>,
    /// The last number that was given to a call.
    sequence: u64,
    open: BTreeMap<u64, Open>,
    /// Those of them that the present connection has not got yet.
    unsent: VecDeque<u64>,
    /// Those that are to be sent again, and when.
    later: BTreeSet<(Instant, u64)>,
}

/// A call without an answer.
struct Open {
    order: Order,
    /// When it was sent first, by a node's clock. 0: never.
    sent_at_ms: u64,
    refusals: u32,
    /// Some sending of it may have taken effect.
    unknown: bool,
}

/// A connection.
struct StreamLink {
    outbox: mpsc::Sender<kv::StreamRequests>,
    inbox: Streaming<kv::StreamAnswers>,
    /// What the node's clock said, and when.
    greeted: (u64, Instant),
}

impl Driver {
    pub(super) fn new(
        endpoints: Vec<Endpoint>,
        orders: mpsc::Receiver<Order>,
        Settings { policy, trace, bearer, .. }: Settings,
        troubles: Arc<Troubles>,
    ) -> Self {
        let name = format!("{:032x}", rand::random::<u128>());
        let name = name.parse().expect("digits are ASCII");
        // Clients that start together should not all ask the first node.
        let current = rand::random_range(0..endpoints.len().max(1));
        Self {
            endpoints,
            current,
            orders,
            policy,
            budget: Budget::default(),
            trace,
            troubles,
            name,
            bearer,
            sequence: 0,
            open: BTreeMap::new(),
            unsent: VecDeque::new(),
            later: BTreeSet::new(),
        }
    }

    /// Serves calls until nobody can make one any more.
    pub(super) async fn run(mut self) {
        let mut failures = 0;
        loop {
            if self.open.is_empty() {
                let Some(order) = self.orders.recv().await else { return };
                self.admit(order);
            }
            match self.connect().await {
                Ok(link) => {
                    failures = 0;
                    self.troubles.forget();
                    if self.converse(link).await.is_break() {
                        return;
                    }
                }
                Err(status) => {
                    failures += 1;
                    self.lost("unreachable", &status);
                    self.end_if_denied(&status);
                    self.end_if_throttled(&status);
                }
            }
            self.current = self.current.wrapping_add(1);
            self.begin_anew();
            let progress = self.progress(failures, Duration::MAX);
            sleep(match self.policy.decide(Trouble::Unreachable, progress) {
                Decision::Again(pause) => pause,
                // Calls give up, each at its own time; their connection does not.
                Decision::GiveUp => self.policy.pause_max,
            })
            .await;
        }
    }

    async fn connect(&self) -> Result<StreamLink, Status> {
        let endpoint = self.endpoint();
        let address = endpoint.uri().to_string();
        self.trace.step(Step::Asked { endpoint: &address, what: "stream" });
        let channel = endpoint.connect().await.map_err(|error| Status::from_error(error.into()))?;
        let (outbox, requests) = mpsc::channel(BATCHES_WAITING);
        let mut request = Request::new(ReceiverStream::new(requests));
        request.metadata_mut().insert("rdb-client", self.name.clone());
        request.metadata_mut().as_mut().extend(self.bearer.clone().map(|it| (AUTHORIZATION, it)));
        let mut client = KvClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let greeting = async {
            let mut inbox = client.stream(request).await?.into_inner();
            let greeting = inbox.message().await?;
            Ok::<_, Status>((inbox, greeting))
        };
        let late = |_| Status::deadline_exceeded("the node does not greet");
        let (inbox, greeting) = timeout(GREETING_MAX, greeting).await.map_err(late)??;
        let greeting = greeting.ok_or_else(hung_up)?;
        Ok(StreamLink { outbox, inbox, greeted: (greeting.now_ms, Instant::now()) })
    }

    /// Sends and answers calls until the connection fails. `Break`: no caller is left.
    async fn converse(&mut self, mut link: StreamLink) -> ControlFlow<()> {
        let mut fresh = Vec::new();
        let mut called = true;
        loop {
            if !called && self.open.is_empty() {
                return ControlFlow::Break(());
            }
            let free = OPEN_MAX.saturating_sub(self.open.len());
            let due = self.later.first().map(|(due, _)| *due);
            tokio::select! {
                biased;
                answers = link.inbox.message() => {
                    let answers = answers.and_then(|answers| answers.ok_or_else(hung_up));
                    let answers = answers.inspect_err(|status| self.lost("no_answer", status));
                    if !answers.is_ok_and(|answers| self.answered(answers)) {
                        return ControlFlow::Continue(());
                    }
                }
                // Before sending, so that calls which come together travel together.
                count = self.orders.recv_many(&mut fresh, free), if called && free > 0 => {
                    called = count > 0;
                    fresh.drain(..).for_each(|order| self.admit(order));
                }
                Ok(permit) = link.outbox.reserve(), if !self.unsent.is_empty() => {
                    let batch = self.batch(link.now_ms());
                    if !batch.requests.is_empty() {
                        permit.send(batch);
                    }
                }
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                    self.unsent.extend(self.later.pop_first().map(|(_, sequence)| sequence));
                }
            }
        }
    }

    /// Takes a call in.
    fn admit(&mut self, order: Order) {
        self.budget.earn();
        self.sequence += 1;
        let open = Open { order, sent_at_ms: 0, refusals: 0, unknown: false };
        self.open.insert(self.sequence, open);
        self.unsent.push_back(self.sequence);
    }

    /// The next calls to send, without those that their callers gave up.
    fn batch(&mut self, now_ms: u64) -> kv::StreamRequests {
        let (mut requests, mut bytes) = (Vec::new(), 0);
        while requests.len() < BATCH_MAX && bytes < BATCH_BYTES_MAX {
            let Some(sequence) = self.unsent.pop_front() else { break };
            let Some(open) = self.open.get_mut(&sequence) else { continue };
            if !open.order.begin() {
                self.open.remove(&sequence);
                continue;
            }
            if open.sent_at_ms == 0 {
                open.sent_at_ms = now_ms;
            }
            let action = open.order.action.clone();
            bytes += action.encoded_len();
            let sent_at_ms = open.sent_at_ms;
            requests.push(kv::StreamRequest { sequence, sent_at_ms, action: Some(action) });
        }
        kv::StreamRequests { requests }
    }

    /// Hands out answers. Returns whether to stay with this node.
    fn answered(&mut self, answers: kv::StreamAnswers) -> bool {
        let mut fit = true;
        for kv::StreamAnswer { sequence, result } in answers.answers {
            // Given up meanwhile, or answered on another connection.
            let Some(open) = self.open.remove(&sequence) else { continue };
            match result {
                Some(Answered::Refused(refused)) => {
                    fit &= self.refused(sequence, open, refused);
                }
                Some(result) => open.order.answer(Ok(result)),
                None => open.order.answer(Err(Failed::garbled("no result").into_error(true))),
            }
        }
        fit
    }

    /// Retries or fails a refused call. Returns whether to stay with this node.
    fn refused(&mut self, sequence: u64, mut open: Open, refused: kv::Refused) -> bool {
        let kv::Refused { code, message, unknown, retryable, status, .. } = refused;
        let applied = if unknown && open.order.writes() { Applied::Unknown } else { Applied::No };
        let trouble = Trouble::refused(applied, status == 429, retryable);
        open.refusals += 1;
        open.unknown |= applied == Applied::Unknown;
        let remaining = open.order.deadline.saturating_duration_since(Instant::now());
        let status = u16::try_from(status).unwrap_or_default();
        let failed = Failed { trouble, status, code, message, retry_after: None };
        let again = match self.policy.decide(trouble, self.progress(open.refusals, remaining)) {
            _ if failed.is_throttled() && open.fails_when_throttled() => None,
            Decision::Again(pause) => self.budget.spend().then_some(pause),
            Decision::GiveUp => None,
        };
        self.trace.step(failed.step(&self.endpoint().uri().to_string(), again));
        let Some(pause) = again else {
            let error = failed.into_error(open.unknown);
            open.order.answer(Err(error));
            return true;
        };
        self.open.insert(sequence, open);
        self.later.insert((Instant::now() + pause, sequence));
        matches!(trouble, Trouble::Busy)
    }

    /// Fails all open calls if a node does not let this client in: the others would not either.
    fn end_if_denied(&mut self, denial: &Status) {
        let status = match denial.code() {
            Code::Unauthenticated => 401,
            Code::PermissionDenied => 403,
            _ => return,
        };
        let failed = Failed::new(Trouble::Final(Applied::No), code_of(denial), denial.message());
        for Open { order, unknown, .. } in std::mem::take(&mut self.open).into_values() {
            order.answer(Err(Failed { status, ..failed.clone() }.into_error(unknown)));
        }
    }

    /// Fails the calls that ask for it if a limit of the caller's role rejected the connection.
    fn end_if_throttled(&mut self, status: &Status) {
        let failed = Failed::new(Trouble::Busy, code_of(status), status.message());
        if !failed.is_throttled() {
            return;
        }
        // Calls that are still queued would time out behind the others.
        while self.open.len() < OPEN_MAX
            && let Ok(order) = self.orders.try_recv()
        {
            self.admit(order);
        }
        for (_, open) in self.open.extract_if(.., |_, open| open.fails_when_throttled()) {
            open.order.answer(Err(failed.clone().into_error(false)));
        }
    }

    /// Notes why the connection is gone, or did not come about.
    fn lost(&self, code: &'static str, status: &Status) {
        let failed = Failed::new(Trouble::Lost, code, status.message());
        self.trace.step(failed.step(&self.endpoint().uri().to_string(), Some(Duration::ZERO)));
        self.troubles.note(code, failed.message);
    }

    /// Makes all that is open ready for a new connection. What was refused keeps its pause.
    fn begin_anew(&mut self) {
        let refused: BTreeSet<u64> = self.later.iter().map(|(_, sequence)| *sequence).collect();
        self.unsent.clear();
        for (sequence, open) in &mut self.open {
            if !refused.contains(sequence) {
                // No answer came to what was sent, so it may have run (E2).
                open.unknown |= open.order.has_begun() && open.order.writes();
                self.unsent.push_back(*sequence);
            }
        }
    }

    fn endpoint(&self) -> &Endpoint {
        let endpoint = self.endpoints.get(self.current % self.endpoints.len().max(1));
        endpoint.expect("a stream has at least one endpoint")
    }

    fn progress(&self, attempts: u32, remaining: Duration) -> Progress {
        let endpoints = u32::try_from(self.endpoints.len()).unwrap_or(u32::MAX);
        Progress { attempts, endpoints, remaining, jitter: rand::random() }
    }
}

impl Open {
    /// A call with an unknown outcome is always retried: only its own number makes that safe.
    fn fails_when_throttled(&self) -> bool {
        self.order.fails_when_throttled && !self.unknown
    }
}

impl StreamLink {
    /// An estimate of the node's clock. It lags by the greeting's travel time, so calls look
    /// older than they are, never younger.
    fn now_ms(&self) -> u64 {
        let (then_ms, at) = self.greeted;
        then_ms + u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

/// The node's error code, or an empty string.
fn code_of(status: &Status) -> &str {
    status.metadata().get("rdb-code").and_then(|code| code.to_str().ok()).unwrap_or_default()
}

fn hung_up() -> Status {
    Status::unavailable("the node hung up")
}
