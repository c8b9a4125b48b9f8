//! The results of the calls that report where a row is stored, and what each node has of it.

use crate::error::Error;
use crate::response::Response;
use crate::row::Row;

/// A row and its location, as returned by [`Client::locate`](crate::Client::locate).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Located {
    /// The row, or `None` if it does not exist.
    pub row: Option<Row>,
    /// The shard of the key, or `None` if the collection does not exist.
    pub shard: Option<u16>,
    /// The group that owns the shard, or `None` if the collection does not exist.
    pub group: Option<u32>,
    /// The name of the node that responded.
    pub served_by: Option<String>,
}

/// One endpoint's result from [`Client::locate_everywhere`](crate::Client::locate_everywhere).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    /// The endpoint, as `https://host:port`.
    pub endpoint: String,
    /// The row as this endpoint returned it, or the reason why the read failed.
    pub located: Result<Located, Error>,
}

impl Located {
    pub(crate) fn from_response(mut response: Response) -> Self {
        let shard = response.shard;
        let group = response.group;
        let served_by = response.served_by.take();
        Self { row: response.row(), shard, group, served_by }
    }
}
