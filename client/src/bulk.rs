//! Bulk: reads everything out, as rows of any bytes or as the frames of a backup.

pub use api::backup::{BackupId, Cut, Spool};
use api::limits::RANGE_ROWS_MAX;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use reqwest::Method;
use serde::Deserialize;

use crate::answer::{Page, Row};
use crate::calls::{Client, Range};
use crate::error::Error;
use crate::manage::{Request, is_dot_segment};

/// Rows in the order of their keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pairs {
    /// Keys and values.
    pub rows: Vec<(Bytes, Bytes)>,
    /// Pass it back to read on; `None` after the last row.
    pub cursor: Option<String>,
}

#[derive(Deserialize)]
struct Listed {
    rows: Vec<Shown>,
    cursor: Option<String>,
}

#[derive(Deserialize)]
struct Shown {
    key: String,
    value: String,
    encoding: String,
}

impl Client {
    /// A page of the rows from the key `start` on, whatever bytes they hold.
    ///
    /// The collections `.` and `..` cannot be named in a URL and are read through `/command`,
    /// which rejects a page with `not_text` if one of its rows is not UTF-8.
    pub async fn pairs(
        &self,
        collection: &str,
        start: &str,
        cursor: Option<&str>,
    ) -> Result<Pairs, Error> {
        if is_dot_segment(collection) {
            let range = Range { start, limit: Some(RANGE_ROWS_MAX), cursor, ..Range::default() };
            let Page { rows, cursor } = self.range_by_key(collection, range).await?;
            let pair = |row: Row| (row.key.into(), row.value.unwrap_or_default().into());
            return Ok(Pairs { rows: rows.into_iter().map(pair).collect(), cursor });
        }
        let limit = RANGE_ROWS_MAX.to_string();
        let query = &[("start", start), ("limit", &limit), ("cursor", cursor.unwrap_or_default())];
        let path = ["kv", collection];
        let Listed { rows, cursor } =
            self.manage(Request { query, ..Request::new("range", Method::GET, &path) }).await?;
        let pair = |Shown { key, value, encoding }| match encoding.as_str() {
            "base64" => Ok((STANDARD.decode(key)?.into(), STANDARD.decode(value)?.into())),
            _ => Ok((key.into(), value.into())),
        };
        let rows: Result<_, base64::DecodeError> = rows.into_iter().map(pair).collect();
        Ok(Pairs { rows: rows.map_err(|it| Error::Garbled { message: it.to_string() })?, cursor })
    }

    /// Begins a backup: the cluster at one instant of this call.
    pub async fn cut(&self) -> Result<Cut, Error> {
        self.manage(Request::new("backup", Method::POST, &["backups"])).await
    }

    /// Some frames of one of its spools, from this byte on; none if they are not written yet.
    pub async fn frames(&self, id: BackupId, spool: Spool, offset: u64) -> Result<Bytes, Error> {
        let [group, node, offset] =
            [spool.group.into(), spool.node, offset].map(|it| it.to_string());
        let query = &[("group", &*group), ("node", &node), ("offset", &offset)];
        let path = ["backups", &id.to_string()];
        let frames = self.send(Request { query, ..Request::new("frames", Method::GET, &path) });
        frames.await.map(Bytes::from)
    }

    /// Ends a backup, finished or not, so that the nodes free its slot and its spools at once.
    pub async fn release(&self, id: BackupId) -> Result<(), Error> {
        let path = ["backups", &id.to_string()];
        self.send(Request::new("release", Method::DELETE, &path)).await.map(drop)
    }
}
