//! The task that owns a stream's connection.
//!
//! It gives each call a sequence number, sends calls in batches, and delivers the responses. It
//! keeps each call until its response arrives. If the connection is lost, it resends all open calls
//! to the next endpoint, with their original sequence numbers and send times.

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
use crate::stream::pending::{Order, Troubles};
use crate::trace::{Step, Trace};

/// The most open calls at a time. A node executes no more than this for one stream.
const OPEN_MAX: usize = 1024;

/// The most calls and bytes in one message. A larger call is still sent.
const BATCH_MAX: usize = 256;
const BATCH_BYTES_MAX: usize = 256 << 10;

/// The most batches that may be queued for the connection.
const BATCHES_WAITING: usize = 1;

/// The timeout for the node's greeting: its first message, which carries its clock.
const GREETING_MAX: Duration = Duration::from_secs(2);

/// The largest message: a value of the hard maximum, plus the responses batched with it.
const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// The state of the task that owns the connection.
pub(super) struct Driver {
    endpoints: Vec<Endpoint>,
    /// The index of the endpoint in use, modulo the number of endpoints.
    current: usize,
    orders: mpsc::Receiver<Order>,
    policy: Policy,
    budget: Budget,
    trace: Trace,
    troubles: Arc<Troubles>,
    /// The random `rdb-client` name, which identifies this stream across connections.
    name: AsciiMetadataValue,
    bearer: Option<HeaderValue>,
    /// The last sequence number that was assigned.
    sequence: u64,
    open: BTreeMap<u64, Open>,
    /// The open calls that have not been sent on the current connection.
    unsent: VecDeque<u64>,
    /// The open calls that are backing off, with the time of their retry.
    later: BTreeSet<(Instant, u64)>,
}

/// A call that has no final response yet.
struct Open {
    order: Order,
    /// When the call was first sent, by a node's clock. It is 0 until then.
    sent_at_ms: u64,
    refusals: u32,
    /// Whether an earlier attempt may have taken effect.
    unknown: bool,
}

/// An established gRPC stream to one node.
struct StreamLink {
    outbox: mpsc::Sender<kv::StreamRequests>,
    inbox: Streaming<kv::StreamAnswers>,
    /// The node's clock in its greeting, and the local time at which the greeting arrived.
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
        // Start at a random endpoint, so that clients spread over the nodes.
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

    /// Serves calls and reconnects as needed, until all `Stream` handles are dropped.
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
                // Each call has its own deadline, but the driver never stops reconnecting.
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
        let late = |_| Status::deadline_exceeded("timed out waiting for the node's first message");
        let (inbox, greeting) = timeout(GREETING_MAX, greeting).await.map_err(late)??;
        let greeting = greeting.ok_or_else(hung_up)?;
        Ok(StreamLink { outbox, inbox, greeted: (greeting.now_ms, Instant::now()) })
    }

    /// Sends calls and delivers responses. Returns `Continue` to reconnect to the next endpoint,
    /// or `Break` if no caller is left.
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
                // Receive before sending, so that calls that arrive together share a batch.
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

    /// Assigns a sequence number to a new call, and queues it for sending.
    fn admit(&mut self, order: Order) {
        self.budget.earn();
        self.sequence += 1;
        let open = Open { order, sent_at_ms: 0, refusals: 0, unknown: false };
        self.open.insert(self.sequence, open);
        self.unsent.push_back(self.sequence);
    }

    /// Builds the next batch, and drops the calls whose callers have given up.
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

    /// Delivers responses to their callers. Returns whether to stay with this node.
    fn answered(&mut self, answers: kv::StreamAnswers) -> bool {
        let mut fit = true;
        for kv::StreamAnswer { sequence, result } in answers.answers {
            // The caller has given up, or the call was completed on another connection.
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

    /// Retries or fails a rejected call. Returns whether to stay with this node.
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

    /// Fails all open calls if a node denies access, because the other nodes would deny it too.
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

    /// Fails the calls with `fails_when_throttled` if a role's limit rejected the connection.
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

    /// Records why the connection was lost or could not be established.
    fn lost(&self, code: &'static str, status: &Status) {
        let failed = Failed::new(Trouble::Lost, code, status.message());
        self.trace.step(failed.step(&self.endpoint().uri().to_string(), Some(Duration::ZERO)));
        self.troubles.note(code, failed.message);
    }

    /// Queues all open calls for a new connection. Calls that are backing off keep their pause.
    fn begin_anew(&mut self) {
        let refused: BTreeSet<u64> = self.later.iter().map(|(_, sequence)| *sequence).collect();
        self.unsent.clear();
        for (sequence, open) in &mut self.open {
            if !refused.contains(sequence) {
                // A write that was sent and got no response may have taken effect (E2).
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
    /// A call with an unknown outcome is always retried here, because a retry is safe only with the
    /// same sequence number.
    fn fails_when_throttled(&self) -> bool {
        self.order.fails_when_throttled && !self.unknown
    }
}

impl StreamLink {
    /// Estimates the node's clock. The estimate lags by the greeting's travel time, so calls look
    /// older than they are, never younger.
    fn now_ms(&self) -> u64 {
        let (then_ms, at) = self.greeted;
        then_ms + u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

/// Returns the node's error code, or an empty string if there is none.
fn code_of(status: &Status) -> &str {
    status.metadata().get("rdb-code").and_then(|code| code.to_str().ok()).unwrap_or_default()
}

fn hung_up() -> Status {
    Status::unavailable("the node closed the stream")
}
