//! Lists an ordered collection by common prefixes.

use api::limits::RANGE_BYTES_MAX;
use api::listing::{Delimiter, Projection};
use api::row::{self, KeyRange};
use api::txn::RangeRead;
use disk::Fault;

use super::history::past::Point;
use crate::format::row::Row;
use crate::rows::partition::PartitionReader;

impl<'t> PartitionReader<'t> {
    /// Reads a page at `point` with one row for each common prefix, and returns whether more
    /// follow.
    pub(crate) fn delimited_page_at(
        self,
        (read, delimiter): (&RangeRead, &Delimiter),
        point: Point,
        now_ms: &dyn Fn() -> u64,
    ) -> Result<(Vec<row::Row>, bool), Fault> {
        let projection =
            Projection { keys_only: read.keys_only, delimiter: Some(delimiter.clone()) };
        let mut rows = Vec::new();
        let mut bytes = 0;
        let mut more = false;
        self.visit_delimited(read.range.clone(), &projection, point, |key, row| {
            more = rows.len() >= read.limit as usize || bytes >= RANGE_BYTES_MAX;
            if !more {
                let row = if projection.has_value(key) { row } else { Row { value: &[], ..row } };
                bytes += key.len() + row.value.len();
                rows.push(row.to_api(key, now_ms));
            }
            !more
        })?;
        Ok((rows, more))
    }

    /// Like [`Self::visit_at`], but seeks past each common prefix after its first row.
    pub(super) fn visit_delimited(
        self,
        mut range: KeyRange,
        projection: &Projection,
        point: Point,
        mut visit: impl FnMut(&[u8], Row<'t>) -> bool,
    ) -> Result<(), Fault> {
        while !range.is_empty() {
            let mut rest = None;
            self.visit_at(&range, point, |key, row| {
                let goes_on = visit(key, row);
                if goes_on && projection.common_prefix(key).is_some() {
                    rest = Some(projection.after(range.clone(), key));
                }
                goes_on && rest.is_none()
            })?;
            let Some(rest) = rest else { break };
            range = rest;
        }
        Ok(())
    }
}
