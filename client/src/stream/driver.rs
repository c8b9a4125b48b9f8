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
use api::timeline::NewestTimeline;
use api::wire::kv;
use api::wire::kv::kv_client::KvClient;
use api::wire::kv::stream_answer::Result as StreamResult;
use http::header::{AUTHORIZATION, HeaderValue};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Code, Request, Status, Streaming};

use crate::attempt::Failed;
use crate::retry::{Budget, Decision, Policy, Progress, Trouble};
use crate::settings::Settings;
use crate::stream::connector::Connector;
use crate::stream::pending::{LastFailure, PendingCall};
use crate::timeline;
use crate::trace::{Step, Trace};

/// The most open calls at a time. A node executes no more than this for one stream.
const OPEN_MAX: usize = 1024;

/// The most calls and bytes in one message. A larger call is still sent.
const BATCH_MAX: usize = 256;
const BATCH_BYTES_MAX: usize = 256 << 10;

/// The most batches that may be queued for the connection.
const BATCHES_WAITING: usize = 1;

/// The timeout for the node's greeting: its first message, which carries its clock.
const GREETING_TIMEOUT: Duration = Duration::from_secs(2);

/// The largest message: a value of the hard maximum, plus the responses batched with it.
const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// The state of the task that owns the connection.
pub(super) struct Driver {
    connector: Connector,
    calls: mpsc::Receiver<PendingCall>,
    policy: Policy,
    budget: Budget,
    trace: Trace,
    last_failure: Arc<LastFailure>,
    /// The random `rdb-client` name, which identifies this stream across connections.
    name: AsciiMetadataValue,
    bearer: Option<HeaderValue>,
    timeline: NewestTimeline,
    /// The last sequence number that was assigned.
    sequence: u64,
    open: BTreeMap<u64, OpenCall>,
    /// The open calls that have not been sent on the current connection.
    unsent: VecDeque<u64>,
    /// The open calls that are backing off, with the time of their retry.
    later: BTreeSet<(Instant, u64)>,
}

/// A call that has no final response yet.
struct OpenCall {
    call: PendingCall,
    /// When the call was first sent, by a node's clock. It is 0 until then.
    sent_at_ms: u64,
    rejections: u32,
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
        connector: Connector,
        calls: mpsc::Receiver<PendingCall>,
        Settings { policy, trace, bearer, .. }: Settings,
        last_failure: Arc<LastFailure>,
    ) -> Self {
        let name = format!("{:032x}", rand::random::<u128>());
        let name = name.parse().expect("digits are ASCII");
        Self {
            connector,
            calls,
            policy,
            budget: Budget::default(),
            trace,
            last_failure,
            name,
            bearer,
            timeline: NewestTimeline::default(),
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
                let Some(call) = self.calls.recv().await else { return };
                self.admit(call);
            }

            match self.connect().await {
                Ok(link) => {
                    failures = 0;
                    self.last_failure.clear();
                    if self.serve(link).await.is_break() {
                        return;
                    }
                }
                Err(status) => {
                    failures += 1;
                    self.record_failure("unreachable", &status);
                    self.fail_if_denied(&status);
                    self.fail_if_throttled(&status);
                }
            }

            self.connector.move_on();
            self.requeue();
            let progress = self.progress(failures, Duration::MAX);
            sleep(match self.policy.decide(Trouble::Unreachable, progress) {
                Decision::Again(pause) => pause,
                // Each call has its own deadline, but the driver never stops reconnecting.
                Decision::GiveUp => self.policy.pause_max,
            })
            .await;
        }
    }

    async fn connect(&mut self) -> Result<StreamLink, Status> {
        self.trace.step(Step::Asked { endpoint: &self.connector.endpoint(), what: "stream" });
        let channel = self.connector.connect().await;
        let channel = channel.map_err(|failed| Status::unavailable(failed.message))?;

        let (outbox, requests) = mpsc::channel(BATCHES_WAITING);
        let mut request = Request::new(ReceiverStream::new(requests));
        request.metadata_mut().insert("rdb-client", self.name.clone());
        let authorization = self.bearer.clone().map(|bearer| (AUTHORIZATION, bearer));
        request.metadata_mut().as_mut().extend(authorization);
        timeline::send(&self.timeline, request.metadata_mut().as_mut());

        let mut client = KvClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let greeting = async {
            let response = client.stream(request).await?;
            timeline::learn(&self.timeline, response.metadata().as_ref());
            let mut inbox = response.into_inner();
            let greeting = inbox.message().await?;
            Ok::<_, Status>((inbox, greeting))
        };
        let timed_out =
            |_| Status::deadline_exceeded("timed out waiting for the node's first message");
        let (inbox, greeting) = timeout(GREETING_TIMEOUT, greeting).await.map_err(timed_out)??;
        let greeting = greeting.ok_or_else(stream_closed)?;
        Ok(StreamLink { outbox, inbox, greeted: (greeting.now_ms, Instant::now()) })
    }

    /// Sends calls and delivers responses. Returns `Continue` to reconnect to the next endpoint,
    /// or `Break` if no caller is left.
    async fn serve(&mut self, mut link: StreamLink) -> ControlFlow<()> {
        let mut fresh = Vec::new();
        let mut has_callers = true;
        loop {
            if !has_callers && self.open.is_empty() {
                return ControlFlow::Break(());
            }

            let free = OPEN_MAX.saturating_sub(self.open.len());
            let due = self.later.first().map(|(due, _)| *due);
            tokio::select! {
                biased;
                message = link.inbox.message() => {
                    let responses = message
                        .and_then(|message| message.ok_or_else(stream_closed))
                        .inspect_err(|status| self.record_failure("no_answer", status));
                    if !responses.is_ok_and(|responses| self.handle_responses(responses)) {
                        return ControlFlow::Continue(());
                    }
                }
                // Receive before sending, so that calls that arrive together share a batch.
                count = self.calls.recv_many(&mut fresh, free), if has_callers && free > 0 => {
                    has_callers = count > 0;
                    fresh.drain(..).for_each(|call| self.admit(call));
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
    fn admit(&mut self, call: PendingCall) {
        self.budget.earn();
        self.sequence += 1;
        let open = OpenCall { call, sent_at_ms: 0, rejections: 0, unknown: false };
        self.open.insert(self.sequence, open);
        self.unsent.push_back(self.sequence);
    }

    /// Builds the next batch, and drops the calls whose callers have given up.
    fn batch(&mut self, now_ms: u64) -> kv::StreamRequests {
        let mut requests = Vec::new();
        let mut bytes = 0;
        while requests.len() < BATCH_MAX && bytes < BATCH_BYTES_MAX {
            let Some(sequence) = self.unsent.pop_front() else { break };
            let Some(open) = self.open.get_mut(&sequence) else { continue };
            if !open.call.begin() {
                self.open.remove(&sequence);
                continue;
            }

            if open.sent_at_ms == 0 {
                open.sent_at_ms = now_ms;
            }
            let action = open.call.action.clone();
            bytes += action.encoded_len();
            let sent_at_ms = open.sent_at_ms;
            requests.push(kv::StreamRequest { sequence, sent_at_ms, action: Some(action) });
        }
        kv::StreamRequests { requests }
    }

    /// Delivers responses to their callers. Returns whether to stay with this node.
    fn handle_responses(&mut self, responses: kv::StreamAnswers) -> bool {
        let mut keep_node = true;
        for kv::StreamAnswer { sequence, result } in responses.answers {
            // The caller has given up, or the call was completed on another connection.
            let Some(open) = self.open.remove(&sequence) else { continue };
            match result {
                Some(StreamResult::Refused(rejection)) => {
                    keep_node &= self.handle_error(sequence, open, rejection);
                }
                Some(result) => open.call.complete(Ok(result)),
                None => open.call.complete(Err(Failed::garbled("no result").into_error(true))),
            }
        }
        keep_node
    }

    /// Retries or fails a rejected call. Returns whether to stay with this node.
    fn handle_error(&mut self, sequence: u64, mut open: OpenCall, rejection: kv::Refused) -> bool {
        let kv::Refused { code, message, unknown, retryable, status, .. } = rejection;
        let applied = if unknown && open.call.writes() { Applied::Unknown } else { Applied::No };
        let trouble = Trouble::from_response(applied, status == 429, retryable);
        open.rejections += 1;
        open.unknown |= applied == Applied::Unknown;

        let remaining = open.call.deadline.saturating_duration_since(Instant::now());
        let status = u16::try_from(status).unwrap_or_default();
        let failed = Failed { trouble, status, code, message, retry_after: None };
        let again = match self.policy.decide(trouble, self.progress(open.rejections, remaining)) {
            _ if failed.is_throttled() && open.fails_when_throttled() => None,
            Decision::Again(pause) => self.budget.spend().then_some(pause),
            Decision::GiveUp => None,
        };
        self.trace.step(failed.step(&self.connector.endpoint(), again));

        let Some(pause) = again else {
            let error = failed.into_error(open.unknown);
            open.call.complete(Err(error));
            return true;
        };
        self.last_failure.record_rejection(&failed.code, &failed.message);
        self.open.insert(sequence, open);
        self.later.insert((Instant::now() + pause, sequence));
        matches!(trouble, Trouble::Busy)
    }

    /// Fails all open calls if a node denies access, because the other nodes would deny it too.
    fn fail_if_denied(&mut self, denial: &Status) {
        let status = match denial.code() {
            Code::Unauthenticated => 401,
            Code::PermissionDenied => 403,
            _ => return,
        };
        let failed = Failed::new(Trouble::Final(Applied::No), code_of(denial), denial.message());
        for OpenCall { call, unknown, .. } in std::mem::take(&mut self.open).into_values() {
            call.complete(Err(Failed { status, ..failed.clone() }.into_error(unknown)));
        }
    }

    /// Fails the calls with `fails_when_throttled` if a role's limit rejected the connection.
    fn fail_if_throttled(&mut self, status: &Status) {
        let failed = Failed::new(Trouble::Busy, code_of(status), status.message());
        if !failed.is_throttled() {
            return;
        }
        // Calls that are still queued would time out behind the others.
        while self.open.len() < OPEN_MAX
            && let Ok(call) = self.calls.try_recv()
        {
            self.admit(call);
        }
        for (_, open) in self.open.extract_if(.., |_, open| open.fails_when_throttled()) {
            open.call.complete(Err(failed.clone().into_error(false)));
        }
    }

    /// Records why the connection was lost or could not be established.
    fn record_failure(&self, code: &'static str, status: &Status) {
        let failed = Failed::new(Trouble::Lost, code, status.message());
        self.trace.step(failed.step(&self.connector.endpoint(), Some(Duration::ZERO)));
        self.last_failure.record(code, failed.message);
    }

    /// Queues all open calls for a new connection. Calls that are backing off keep their pause.
    fn requeue(&mut self) {
        let backing_off: BTreeSet<u64> = self.later.iter().map(|(_, sequence)| *sequence).collect();
        self.unsent.clear();
        for (sequence, open) in &mut self.open {
            if !backing_off.contains(sequence) {
                // A write that was sent and got no response may have taken effect (E2).
                open.unknown |= open.call.has_begun() && open.call.writes();
                self.unsent.push_back(*sequence);
            }
        }
    }

    fn progress(&self, attempts: u32, remaining: Duration) -> Progress {
        let endpoints = u32::try_from(self.connector.endpoints()).unwrap_or(u32::MAX);
        Progress { attempts, endpoints, remaining, jitter: rand::random() }
    }
}

impl OpenCall {
    /// A call with an unknown outcome is always retried here, because a retry is safe only with the
    /// same sequence number.
    fn fails_when_throttled(&self) -> bool {
        self.call.fails_when_throttled && !self.unknown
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

fn stream_closed() -> Status {
    Status::unavailable("the node closed the stream")
}
