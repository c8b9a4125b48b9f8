//! A read of one replica, and its encoding between nodes.
//!
//! The node that serves the query runs the read round, waits for the index, and reads the rows.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use disk::Fault;
use tokio::time::Instant;

use api::limits::{RANGE_ROWS_MAX, SHARDS};
use api::listing::{Delimiter, Projection};
use api::row::{LeaseId, Lineage};
use api::service::{Bounds, Range, Row, Tenant};
use api::wire::peer;
use api::wire::peer::read_request::{self, scan};
use api::wire::peer::read_response::{self, Result as Outcome};
use api::{CollectionId, Epoch, GroupId, ShardId, ShardSet, Unavailable};
use state::Interrupt;
use state::read::ReadError;
use state::scan::{Position, ScanPart, ScanRequest};

use crate::group::Group;
use crate::request::LocalNode;
use crate::request::scheduler::{ReadClass, ReadJob};

/// A read of one group.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Query {
    pub(super) collection: CollectionId,
    /// Whether the read may be stale, in which case it needs no read round.
    pub(super) stale: bool,
    pub(super) rows: Rows,
    pub(super) tenant: Tenant,
}

/// The rows that a query reads.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Rows {
    One {
        shard: ShardId,
        key: Bytes,
    },
    Page {
        range: Range,
        projection: Box<Projection>,
        after: Option<Position>,
        limit: usize,
        shards: Vec<ShardId>,
    },
}

/// The rows that a replica returned, or the reason why it does not serve them.
pub(crate) type Reply = Result<ScanPart, ReadError>;

impl Query {
    /// Reads the replica's current state. Returns `None` if the replica is closed. Reading a page
    /// blocks on the disk.
    pub(super) fn run(
        &self,
        group: &Group,
        interrupt: Option<&Interrupt>,
    ) -> Result<Option<Reply>, Fault> {
        let Some(state) = group.state()? else { return Ok(None) };
        let state = state.with_interrupt(interrupt);
        let collection = self.collection;
        Ok(Some(match &self.rows {
            Rows::One { shard, key } => state
                .get(*shard, collection, key)?
                .map(|row| ScanPart { rows: row.into_iter().collect(), ..ScanPart::default() }),
            Rows::Page { range, projection, after, limit, shards } => state.scan(&ScanRequest {
                collection,
                range,
                projection,
                after: after.as_ref(),
                limit: *limit,
                shards: Some(shards),
            })?,
        }))
    }

    pub(super) fn job(&self, group: GroupId, deadline: Instant) -> ReadJob {
        let Self { tenant, collection, .. } = *self;
        ReadJob { class: ReadClass::Rows, tenant, collection, group, deadline }
    }

    /// Serves another node's query from this node's replica.
    pub(super) async fn serve(
        self,
        node: &impl LocalNode,
        group: Arc<Group>,
        timeout: Duration,
    ) -> Result<Reply, Unavailable> {
        let deadline = Instant::now() + timeout;
        let gid = group.gid;
        if self.stale {
            group.fresh().await;
        } else {
            group.wait_applied(group.reader.read_index(false, timeout).await?, deadline).await?;
        }

        let read = if matches!(self.rows, Rows::One { .. }) {
            self.run(&group, None)
        } else {
            let job = self.job(gid, deadline);
            node.reads()
                .scheduler
                .run(job, move |interrupt| self.run(&group, Some(interrupt)))
                .await?
        };
        read.map_err(|fault| node.fault(&fault))?.ok_or(Unavailable::NoLeader { group: gid })
    }

    pub(crate) fn encode(&self, route: peer::Route, timeout_ms: u32) -> peer::ReadRequest {
        let bounds = |Bounds { start, end, prefix }| peer::Bounds { start, end, prefix };
        let rows = match self.rows.clone() {
            Rows::One { shard, key } => {
                read_request::Rows::One(read_request::Get { shard: shard.0.into(), key })
            }
            Rows::Page { range, projection, after, limit, shards } => {
                let (delimiter, delimiter_offset) = projection
                    .delimiter
                    .map(|delimiter| (delimiter.text, delimiter.offset))
                    .unwrap_or_default();
                let shards: ShardSet = shards.into_iter().collect();
                read_request::Rows::Page(read_request::Scan {
                    range: Some(match range {
                        Range::Values(values) => scan::Range::Values(bounds(values)),
                        Range::Keys(keys) => scan::Range::Keys(bounds(keys)),
                        Range::Value(value) => scan::Range::Value(value),
                    }),
                    after: after.map(|Position { value, key }| peer::Row {
                        key,
                        value,
                        ..peer::Row::default()
                    }),
                    limit: limit as u64,
                    shards: Some(shards.to_string()),
                    keys_only: projection.keys_only,
                    delimiter,
                    delimiter_offset,
                })
            }
        };

        peer::ReadRequest {
            route: Some(route),
            timeout_ms,
            collection: self.collection.0,
            stale: self.stale,
            rows: Some(rows),
            tenant: self.tenant.into(),
        }
    }

    /// Decodes a query. Returns `None` if it is malformed or exceeds the limits.
    pub(crate) fn decode(message: peer::ReadRequest) -> Option<Self> {
        let bounds = |peer::Bounds { start, end, prefix }| Bounds { start, end, prefix };
        let rows = match message.rows? {
            read_request::Rows::One(get) => Rows::One { shard: shard(get.shard)?, key: get.key },
            read_request::Rows::Page(page) => Rows::Page {
                projection: Box::new(projection(&page)?),
                range: match page.range? {
                    scan::Range::Values(values) => Range::Values(bounds(values)),
                    scan::Range::Keys(keys) => Range::Keys(bounds(keys)),
                    scan::Range::Value(value) => Range::Value(value),
                },
                after: page.after.map(|row| Position { value: row.value, key: row.key }),
                limit: page
                    .limit
                    .try_into()
                    .ok()
                    .filter(|limit| (1..=RANGE_ROWS_MAX).contains(limit))?,
                shards: page
                    .shards
                    .map_or(Ok(ShardSet::ALL), |text| text.parse())
                    .ok()?
                    .iter()
                    .collect(),
            },
        };

        Some(Self {
            collection: CollectionId(message.collection),
            stale: message.stale,
            rows,
            tenant: message.tenant.into(),
        })
    }
}

/// Returns `None` if a scan by value has a projection.
fn projection(page: &read_request::Scan) -> Option<Projection> {
    let delimiter = Delimiter { text: page.delimiter.clone(), offset: page.delimiter_offset };
    let delimiter = Some(delimiter).filter(|delimiter| !delimiter.text.is_empty());
    let projection = Projection { keys_only: page.keys_only, delimiter };
    let is_by_key = matches!(page.range, Some(scan::Range::Keys(_)));
    (is_by_key || projection == Projection::default()).then_some(projection)
}

fn shard(number: u32) -> Option<ShardId> {
    u16::try_from(number).ok().filter(|number| *number < SHARDS).map(ShardId)
}

pub(crate) fn encode_reply(reply: Result<Reply, Unavailable>) -> peer::ReadResponse {
    let row = |Row { key, value, version, ttl_ms, lineage }| {
        let lineage = lineage.map(|Lineage { created, writes, lease }| peer::row::Lineage {
            created,
            writes,
            lease: lease.map_or(0, LeaseId::get),
        });
        peer::Row { key, value, version, ttl_ms, lineage }
    };
    let served = |(shard, epoch): (ShardId, Epoch)| read_response::Served {
        shard: shard.0.into(),
        epoch: epoch.0,
    };

    let result = match reply {
        Ok(Ok(part)) => Outcome::Found(read_response::Part {
            rows: part.rows.into_iter().map(row).collect(),
            served: part.served.into_iter().map(served).collect(),
            more: part.more,
        }),
        Ok(Err(ReadError::NotOwner { epoch })) => Outcome::NotOwnerSince(epoch.0),
        Ok(Err(ReadError::Dropping)) => Outcome::Dropping(peer::Blank {}),
        Ok(Err(ReadError::Unindexed)) => Outcome::Unindexed(peer::Blank {}),
        Ok(Err(ReadError::Loading)) => Outcome::Loading(peer::Blank {}),
        Err(error) => Outcome::Refused((&error).into()),
    };
    peer::ReadResponse { result: Some(result) }
}

/// Decodes a reply. Returns `None` if it is malformed.
pub(crate) fn decode_reply(message: peer::ReadResponse) -> Option<Result<Reply, Unavailable>> {
    let row = |peer::Row { key, value, version, ttl_ms, lineage }| {
        let lineage = lineage.map(|peer::row::Lineage { created, writes, lease }| Lineage {
            created,
            writes,
            lease: LeaseId::new(lease),
        });
        Row { key, value, version, ttl_ms, lineage }
    };
    let served = |served: read_response::Served| Some((shard(served.shard)?, Epoch(served.epoch)));

    Some(match message.result? {
        Outcome::Found(part) => Ok(Ok(ScanPart {
            rows: part.rows.into_iter().map(row).collect(),
            served: part.served.into_iter().map(served).collect::<Option<_>>()?,
            more: part.more,
        })),
        Outcome::NotOwnerSince(epoch) => Ok(Err(ReadError::NotOwner { epoch: Epoch(epoch) })),
        Outcome::Dropping(_) => Ok(Err(ReadError::Dropping)),
        Outcome::Unindexed(_) => Ok(Err(ReadError::Unindexed)),
        Outcome::Loading(_) => Ok(Err(ReadError::Loading)),
        Outcome::Refused(refused) => Err(refused.into()),
    })
}
