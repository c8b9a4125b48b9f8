//! Counts and times requests, by operation and result.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::metrics::Distribution;
use api::service::ErrorCode;
use parking_lot::Mutex;
use runtime::meter::DurationHistogram;
use tokio::time::Instant;

/// The `op` labels of the REST and gRPC APIs.
pub(crate) const OPS: [&str; 13] = [
    "put",
    "delete",
    "append",
    "increment",
    "get",
    "range",
    "count",
    "txn",
    "batch",
    "collection",
    "watch",
    "lease",
    "lock",
];

/// The `op` labels of etcd's API.
pub(crate) const ETCD_OPS: [&str; 10] =
    ["put", "delete", "range", "txn", "compact", "watch", "lease", "lock", "cluster", "auth"];

/// The `op` label of a request that failed before its operation was known.
pub(crate) const NO_OP: &str = "none";

/// The result of a successful request.
pub(crate) const OK: &str = "ok";

/// The result of a write whose condition did not hold.
pub(crate) const MISMATCH: &str = ErrorCode::Mismatch.as_str();

/// The result of a request whose client disconnected before the response.
pub(crate) const CLIENT_GONE: &str = "client_gone";

/// Whether an operation reads or writes rows. A request that was rejected before its operation was
/// known counts too, because an overloaded node rejects requests that early.
pub(crate) fn is_row_op(op: &str) -> bool {
    let writes = ["put", "cas", "delete", "append", "increment", "txn", "batch"];
    writes.contains(&op) || ["get", "range", "find", "count", NO_OP].contains(&op)
}

/// The request metrics of one API, by operation.
#[derive(Debug)]
pub(crate) struct Requests {
    by_op: BTreeMap<&'static str, OfOp>,
}

/// The request metrics of one operation.
#[derive(Debug, Default)]
struct OfOp {
    took: DurationHistogram,
    /// The counts by result. Held for an increment only.
    by_code: Mutex<BTreeMap<&'static str, u64>>,
}

/// Times one request, and records it on drop.
#[derive(Debug)]
pub(crate) struct RequestTimer {
    requests: Arc<Requests>,
    since: Instant,
    op: &'static str,
    code: &'static str,
}

impl Requests {
    /// Starts each operation's `ok` series at 0, so that its rate includes the first request.
    pub(crate) fn new(ops: impl IntoIterator<Item = &'static str>) -> Self {
        let zero = || OfOp { by_code: Mutex::new([(OK, 0)].into()), ..OfOp::default() };
        let by_op = ops.into_iter().map(|op| (op, zero())).chain([(NO_OP, OfOp::default())]);
        Self { by_op: by_op.collect() }
    }

    /// Starts timing a request whose headers have arrived.
    pub(crate) fn begin(self: &Arc<Self>) -> RequestTimer {
        let since = Instant::now();
        RequestTimer { requests: Arc::clone(self), since, op: NO_OP, code: CLIENT_GONE }
    }

    /// Calls `show` with each operation, its counts by result, and its durations.
    pub(crate) fn read(
        &self,
        mut show: impl FnMut(&str, &BTreeMap<&'static str, u64>, Distribution),
    ) {
        for (name, op) in &self.by_op {
            let by_code = op.by_code.lock().clone();
            show(name, &by_code, op.took.read());
        }
    }
}

impl RequestTimer {
    /// Sets the request's operation.
    pub(crate) fn set_op(&mut self, op: &'static str) {
        self.op = op;
    }

    /// Returns the request's operation, or `none` if it is not known yet.
    pub(crate) fn op(&self) -> &'static str {
        self.op
    }

    /// Records the request with this result.
    pub(crate) fn finish(mut self, code: &'static str) {
        self.code = code;
    }
}

impl Drop for RequestTimer {
    fn drop(&mut self) {
        let op = self.requests.by_op.get(self.op).expect("every operation is registered");
        op.took.record(self.since.elapsed());
        *op.by_code.lock().entry(self.code).or_default() += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counted(requests: &Requests) -> Vec<(String, &'static str, u64)> {
        let mut counted = Vec::new();
        requests.read(|op, by_code, took| {
            assert_eq!(took.count, by_code.values().sum::<u64>(), "{op}");
            let codes = by_code.iter().filter(|(_, count)| **count > 0);
            counted.extend(codes.map(|(code, count)| (op.to_owned(), *code, *count)));
        });
        counted
    }

    #[test]
    fn a_request_is_counted_once_however_it_ends() {
        let requests = Arc::new(Requests::new(["get", "put"]));
        for _ in 0..2 {
            let mut get = requests.begin();
            get.set_op("get");
            get.finish(OK);
        }
        requests.begin().finish("bad_request");
        let mut put = requests.begin();
        put.set_op("put");
        drop(put);
        let expected = [("get", OK, 2), ("none", "bad_request", 1), ("put", CLIENT_GONE, 1)];
        assert_eq!(counted(&requests), expected.map(|(op, code, n)| (op.to_owned(), code, n)));
    }
}
