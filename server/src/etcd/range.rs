//! Implements `KV.Range` and `KV.RangeStream`, which have an exact count and no size limit.
//!
//! The range is read in pages, all at the revision of the first. A gRPC message starts with its
//! length, so `Range` reads all pages before it sends one. They are buffered in spare memory, and
//! those that do not fit are only measured, and read again while the response is sent. Later pages
//! ignore compactions, and reuse the memory of the earlier ones.

use std::sync::Arc;
use std::time::Duration;

use api::limits::RANGE_ROWS_MAX;
use api::row::KeyRange;
use api::service::{Count, ErrorCode};
use api::txn::{OpResult, RangeRead, Txn, TxnOp};
use api::wire::etcd::{KeyValue, RangeRequest, RangeResponse};
use bytes::Bytes;
use futures::{StreamExt, stream};
use runtime::account::OutOfMemory;
use runtime::budget::{Priority, Reservation, Reserved};
use tokio::time::{Instant, sleep};
use tonic::Code;

use super::error::{COMPACTED, Error};
use super::output::{Output, PageStream, RangeBody};
use super::rows;
use super::selection::Selection;
use super::session::Session;
use crate::call::Access;
use crate::http::error::HttpError;

/// The most that one response buffers. Kubernetes lists up to 10,000 objects at a time.
const BUFFERED_BYTES_MAX: usize = 64 << 20;

/// The pause before a page of the second pass is read again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// What the first pass leaves.
enum Keys {
    /// All keys, which were in one page. The request's account has their memory.
    Page(Vec<KeyValue>),
    /// The keys of several pages.
    Body(RangeBody),
}

/// Reads the keys that pass a selection's filters, in key order. It applies the limit unless the
/// keys are yet to be sorted.
#[derive(Clone)]
struct Pages {
    session: Arc<Session>,
    /// Its range is the part that is still to be read.
    selection: Selection,
    /// The number of keys that may still be returned.
    wanted: usize,
    /// The store's revision at the first page.
    current: Option<u64>,
    /// The number of keys in the whole range, if it came with the first page.
    count: Option<u64>,
    /// The number of keys that were read, before filters.
    seen: u64,
    /// Whether the range has no keys beyond those.
    is_exhausted: bool,
    /// Whether the limit left out a key.
    more: bool,
}

fn select(session: &Session, request: RangeRequest) -> Result<Selection, Error> {
    if request.serializable {
        session.set_serializable();
    }
    if let Some(meters) = &session.store.meters {
        meters.ranges.add();
    }
    Selection::new(request)
}

/// Sends each page as a message, and reads the next one when the client has taken it.
pub(super) async fn range_stream(
    session: &Arc<Session>,
    request: RangeRequest,
) -> Result<Output, Error> {
    let selection = select(session, request)?;
    if selection.is_sorted() || selection.is_filtered() {
        let what = "RangeStream with a sort order or a filter; use Range";
        return Err(Error::unimplemented(what.to_owned()));
    }

    let range = selection.range.clone();
    let mut pages = Pages::new(session, selection);
    let first = pages.next().await?;

    let parts = stream::try_unfold((pages, range, first), |(mut pages, range, first)| async move {
        let page = if first.is_some() { first } else { pages.next_with_retries().await? };
        let Some(kvs) = page else { return Ok(None) };
        let head = if pages.has_ended() {
            pages.head(range.clone()).await?
        } else {
            RangeResponse::default()
        };
        Ok(Some((RangeResponse { kvs, ..head }, (pages, range, None))))
    });
    Ok(Output::RangeStream(parts.boxed()))
}

pub(super) async fn range(session: &Arc<Session>, request: RangeRequest) -> Result<Output, Error> {
    let selection = select(session, request)?;
    let deadline = Instant::now() + session.store.state.options.request_timeout;
    loop {
        match read(session, selection.clone()).await {
            // The history was trimmed between two pages. The client asked for the current
            // revision, so a newer one will do.
            Err(error)
                if selection.revision.is_none()
                    && error.cause().code == ErrorCode::Compacted
                    && Instant::now() < deadline => {}
            result => return result,
        }
    }
}

async fn read(session: &Arc<Session>, selection: Selection) -> Result<Output, Error> {
    let mut pages = Pages::new(session, selection.clone());
    let keys = if selection.is_sorted() {
        Box::pin(pages.sorted()).await?
    } else {
        pages.measure().await?
    };
    let head = pages.head(selection.range).await?;
    Ok(match keys {
        Keys::Page(kvs) => RangeResponse { kvs, ..head }.into(),
        Keys::Body(body) if body.bytes() == 0 => head.into(),
        Keys::Body(body) => Output::Range { head, body },
    })
}

async fn count(
    session: &Arc<Session>,
    range: KeyRange,
    revision: Option<u64>,
) -> Result<u64, Error> {
    let counted = session.run(Access::Read, |session, call, collection| async move {
        let consistency = session.consistency();
        session.guard.count(call, Count { collection, range, revision, consistency }).await
    });
    let counted = counted.await?;
    // Without a revision, the store was dropped after the first page.
    counted.revision.map(|_| counted.rows).ok_or_else(|| Error::new(Code::OutOfRange, COMPACTED))
}

fn memory_bytes(pairs: &[KeyValue]) -> usize {
    pairs.iter().map(|pair| size_of::<KeyValue>() + pair.key.len() + pair.value.len()).sum()
}

impl Pages {
    fn new(session: &Arc<Session>, selection: Selection) -> Self {
        let wanted = if selection.is_sorted() { usize::MAX } else { selection.limit };
        Self {
            session: Arc::clone(session),
            selection,
            wanted,
            current: None,
            count: None,
            seen: 0,
            is_exhausted: false,
            more: false,
        }
    }

    /// Returns the response without its keys, once all pages of the whole `range` are read.
    async fn head(&self, range: KeyRange) -> Result<RangeResponse, Error> {
        let count = match self.count {
            Some(count) => count,
            None if self.is_exhausted => self.seen,
            None => count(&self.session, range, self.selection.revision).await?,
        };
        Ok(RangeResponse {
            header: self.session.store.header(self.current.unwrap_or_default()),
            kvs: Vec::new(),
            more: self.more && !self.selection.count_only,
            count: count.cast_signed(),
        })
    }

    fn has_ended(&self) -> bool {
        self.is_exhausted || self.more
    }

    async fn next(&mut self) -> Result<Option<Vec<KeyValue>>, Error> {
        if self.has_ended() {
            return Ok(None);
        }

        // One key beyond the limit shows that there are more.
        let read = self.selection.read(self.wanted.saturating_add(1), RANGE_ROWS_MAX);
        // Counting in the same transaction saves a read round. A list's later pages have a
        // revision, and use `count`, which continues from the count of the page before.
        let may_stop_early = self.wanted != usize::MAX && read.range.as_key().is_none();
        let count = (may_stop_early && read.revision.is_none())
            .then(|| TxnOp::Select(RangeRead { limit: 0, ..read.clone() }));
        let then = [TxnOp::Read(read)].into_iter().chain(count).collect();
        let done = self.session.continue_txn(Txn { then, ..Txn::default() }, self.current).await?;

        let mut results = done.results.into_iter().flatten();
        let Some(OpResult::Read { rows, more }) = results.next() else {
            return Err(Error::results_lost());
        };
        if let Some(OpResult::Selected { count, .. }) = results.next() {
            self.count = Some(count);
        }

        // Later pages read at the revision of the first, so the range is one snapshot.
        self.current.get_or_insert(done.revision);
        self.selection.revision.get_or_insert(done.revision);
        if let Some(last) = rows.last().filter(|_| more) {
            self.selection.range = self.selection.range.clone().after(&last.key);
        }
        self.seen += rows.len() as u64;
        self.is_exhausted = !more;

        let pairs = rows.into_iter().map(KeyValue::from);
        let mut page: Vec<_> = pairs.filter(|pair| self.selection.passes(pair)).collect();
        self.more = page.len() > self.wanted;
        page.truncate(self.wanted);
        self.wanted -= page.len();
        Ok(Some(page))
    }

    /// Like [`Self::next`], for a response that has begun. It outlasts a full queue or an election.
    async fn next_with_retries(&mut self) -> Result<Option<Vec<KeyValue>>, Error> {
        let deadline = Instant::now() + self.session.store.state.options.request_timeout;
        loop {
            match self.next().await {
                Err(error) if error.cause().retryable && Instant::now() < deadline => {
                    sleep(RETRY_PAUSE).await;
                }
                page => return page,
            }
        }
    }

    /// The second pass, whose pages have exactly `bytes` unless they fail.
    fn into_stream(self, bytes: usize) -> PageStream {
        let pages = stream::try_unfold((self, bytes), |(mut pages, left)| async move {
            if left == 0 {
                return Ok(None);
            }
            // The size differs only if the store was dropped meanwhile.
            let dropped = || Error::new(Code::OutOfRange, COMPACTED);
            let page = pages.next_with_retries().await?.ok_or_else(dropped)?;
            let left = left.checked_sub(rows::encoded_len(&page)).ok_or_else(dropped)?;
            Ok(Some((page, (pages, left))))
        });
        pages.boxed()
    }

    /// Reads all pages, and buffers the first ones.
    async fn measure(&mut self) -> Result<Keys, Error> {
        let mut buffered = Vec::new();
        let mut buffered_bytes = 0;
        let mut rest = self.clone();
        let mut rest_bytes = 0;

        while let Some(page) = self.next().await? {
            if buffered_bytes + rest_bytes == 0 && self.has_ended() {
                return Ok(Keys::Page(page));
            }

            let length = rows::encoded_len(&page);
            let budget = self.session.guard.response_budget();
            let mut reservation = Reservation::default();
            if rest_bytes == 0
                && length > 0
                && buffered_bytes + length <= BUFFERED_BYTES_MAX
                && budget.grow_as(&mut reservation, length, Priority::Spare)
            {
                let bytes = rows::encode_page(page, length);
                buffered.push(Bytes::from_owner(Reserved { bytes, reservation }));
                buffered_bytes += length;
                rest = self.clone();
            } else {
                rest_bytes += length;
            }
        }

        // `rest` may be from before the first page, which chose the revision.
        rest.current = self.current;
        rest.selection.revision = self.selection.revision;
        Ok(Keys::Body(RangeBody { buffered, rest: rest.into_stream(rest_bytes), rest_bytes }))
    }

    /// Reads all pages, and returns the first keys in the selection's order.
    async fn sorted(&mut self) -> Result<Keys, Error> {
        let mut kept = Vec::new();
        let mut reservation = Reservation::default();
        let mut is_cut = false;
        let mut bytes = 0;
        let mut pages = 0;
        while let Some(page) = self.next().await? {
            pages += 1;
            bytes += memory_bytes(&page);
            kept.extend(page);
            if kept.len() / 2 > self.selection.limit {
                is_cut |= self.selection.keep_first(&mut kept);
                bytes = memory_bytes(&kept);
            }
            if pages > 1 || !self.has_ended() {
                self.reserve_sorted(&mut reservation, bytes)?;
            }
        }
        self.more = self.selection.keep_first(&mut kept) || is_cut;
        self.selection.strip(&mut kept);
        if pages <= 1 {
            return Ok(Keys::Page(kept));
        }
        let rest_bytes = rows::encoded_len(&kept);
        let rest = stream::iter([Ok(kept)]).inspect(move |_| {
            let _held = &reservation;
        });
        Ok(Keys::Body(RangeBody { buffered: Vec::new(), rest: rest.boxed(), rest_bytes }))
    }

    /// Resizes the memory of the keys that are being sorted. It cannot wait while it holds some.
    fn reserve_sorted(&self, reservation: &mut Reservation, bytes: usize) -> Result<(), Error> {
        reservation.shrink_to(bytes);
        let missing = bytes - reservation.bytes();
        let budget = self.session.guard.response_budget();
        if budget.grow(reservation, missing) {
            return Ok(());
        }
        if bytes <= budget.capacity() / 2 {
            // Other requests hold most of it, so a retry can succeed.
            return Err(HttpError::from(OutOfMemory).into());
        }
        let text = "the node has too little memory to sort this range; set a limit, or read it in \
                    the order of its keys";
        Err(Error::new(Code::ResourceExhausted, text))
    }
}
