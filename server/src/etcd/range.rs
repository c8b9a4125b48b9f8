//! Implements `KV.Range`, whose response has an exact count and no size limit.
//!
//! The range is read in pages, all at the revision of the first. A gRPC message starts with its
//! length, so a large response is read twice: once to measure it, and once while it is sent.

use std::sync::Arc;

use api::budget::Reservation;
use api::limits::RANGE_ROWS_MAX;
use api::row::KeyRange;
use api::service::Count;
use api::txn::{OpResult, Txn, TxnOp};
use api::wire::etcd::{KeyValue, RangeRequest, RangeResponse};
use futures::{StreamExt, stream};
use prost::Message;
use tonic::Code;

use super::error::{COMPACTED, Error};
use super::keys;
use super::output::Output;
use super::selection::Selection;
use super::session::Session;

/// A response up to this size is kept from the first pass.
const BUFFERED_BYTES_MAX: usize = 4 << 20;

/// Reads the keys that pass a selection's filters, in key order. It applies the limit unless the
/// keys are yet to be sorted.
struct Pages {
    session: Arc<Session>,
    /// Its range is the part that is still to be read.
    selection: Selection,
    /// The number of keys that may still be returned.
    wanted: usize,
    /// The store's revision at the first page.
    current: Option<u64>,
    /// The number of keys that were read, before filters.
    seen: u64,
    /// Whether the range has no keys beyond those.
    is_exhausted: bool,
    /// Whether the limit left out a key.
    more: bool,
}

pub(super) async fn range(session: &Arc<Session>, request: RangeRequest) -> Result<Output, Error> {
    if request.serializable {
        session.set_serializable();
    }
    let mut selection = Selection::new(request)?;
    let mut pages = Pages::new(session, selection.clone());
    let (kvs, pages_bytes) = match selection.is_sorted() {
        true => (Box::pin(pages.sorted()).await?, 0),
        false => pages.measure().await?,
    };
    selection.revision = pages.selection.revision;
    let count = match pages.is_exhausted {
        true => pages.seen,
        false => count(session, selection.range.clone(), selection.revision).await?,
    };
    let response = RangeResponse {
        header: session.store.header(pages.current.unwrap_or_default()),
        kvs,
        more: pages.more && !selection.count_only,
        count: count.cast_signed(),
    };
    if pages_bytes <= BUFFERED_BYTES_MAX {
        return Ok(response.into());
    }
    let pages = stream::try_unfold(Pages::new(session, selection), |mut pages| async move {
        Ok(pages.next().await?.map(|page| (only(page).encode_to_vec().into(), pages)))
    });
    Ok(Output::Range { head: response.encode_to_vec().into(), pages: pages.boxed(), pages_bytes })
}

async fn count(
    session: &Arc<Session>,
    range: KeyRange,
    revision: Option<u64>,
) -> Result<u64, Error> {
    let counted = session.run(false, |session, call, collection| async move {
        let consistency = session.consistency();
        session.guard.count(call, Count { collection, range, revision, consistency }).await
    });
    let counted = counted.await?;
    // Without a revision, the store was dropped after the first page.
    counted.revision.map(|_| counted.rows).ok_or_else(|| Error::new(Code::OutOfRange, COMPACTED))
}

fn only(kvs: Vec<KeyValue>) -> RangeResponse {
    RangeResponse { kvs, ..RangeResponse::default() }
}

impl Pages {
    fn new(session: &Arc<Session>, selection: Selection) -> Self {
        let wanted = if selection.is_sorted() { usize::MAX } else { selection.limit };
        let (current, seen, is_exhausted, more) = Default::default();
        Self { session: Arc::clone(session), selection, wanted, current, seen, is_exhausted, more }
    }

    async fn next(&mut self) -> Result<Option<Vec<KeyValue>>, Error> {
        if self.is_exhausted || self.more {
            return Ok(None);
        }
        // One key beyond the limit shows that there are more.
        let read = self.selection.read(self.wanted.saturating_add(1), RANGE_ROWS_MAX);
        let done =
            self.session.txn(Txn { then: vec![TxnOp::Read(read)], ..Txn::default() }).await?;
        let Some(OpResult::Read { rows, more }) = done.results.and_then(|mut it| it.pop()) else {
            return Err(Error::results_lost());
        };
        self.current.get_or_insert(done.revision);
        self.selection.revision.get_or_insert(done.revision);
        if let Some(last) = rows.last().filter(|_| more) {
            self.selection.range = self.selection.range.clone().after(&last.key);
        }
        (self.seen, self.is_exhausted) = (self.seen + rows.len() as u64, !more);
        let pairs = rows.into_iter().map(keys::key_value);
        let mut page = Vec::from_iter(pairs.filter(|pair| self.selection.passes(pair)));
        self.more = page.len() > self.wanted;
        page.truncate(self.wanted);
        self.wanted -= page.len();
        Ok(Some(page))
    }

    /// Reads all pages, and returns their encoded size. It also returns their keys if they are few.
    async fn measure(&mut self) -> Result<(Vec<KeyValue>, usize), Error> {
        let (mut kept, mut bytes) = (Vec::new(), 0);
        while let Some(page) = self.next().await? {
            let page = only(page);
            bytes += page.encoded_len();
            if bytes <= BUFFERED_BYTES_MAX {
                kept.extend(page.kvs);
            } else {
                kept = Vec::new();
            }
        }
        Ok((kept, bytes))
    }

    /// Reads all pages, and returns the first keys in the selection's order.
    async fn sorted(&mut self) -> Result<Vec<KeyValue>, Error> {
        let size = |pairs: &[KeyValue]| -> usize {
            pairs.iter().map(|it| size_of::<KeyValue>() + it.key.len() + it.value.len()).sum()
        };
        let (mut kept, mut reservation, mut is_cut) = (Vec::new(), Reservation::default(), false);
        while let Some(page) = self.next().await? {
            let mut added = size(&page);
            kept.extend(page);
            if kept.len() / 2 > self.selection.limit {
                is_cut |= self.selection.keep_first(&mut kept);
                (reservation, added) = (Reservation::default(), size(&kept));
            }
            if !self.session.guard.response_budget().grow(&mut reservation, added) {
                let text = "the node has too little memory to sort this range; set a limit, or \
                            read it in the order of its keys";
                return Err(Error::new(Code::ResourceExhausted, text));
            }
        }
        self.more = self.selection.keep_first(&mut kept) || is_cut;
        self.selection.strip(&mut kept);
        Ok(kept)
    }
}
