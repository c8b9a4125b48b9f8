//! The size of each collection, and of each node's files. It reads no rows.

use std::cmp::Reverse;

use client::Error;
use client::diagnostics::Topic;
use client::status::Status;
use futures::{StreamExt, stream};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::context::Connection;
use crate::error::{CommandError, error_reason, read_error};
use crate::flags::OutputFormat;
use crate::output::{self, Output};
use crate::size;
use crate::table::{Table, or_dash};

/// How many collections are described at once. Each description may involve every group.
const CONCURRENT_REQUESTS: usize = 8;

/// A group without a majority would otherwise cost a timeout for each of its collections.
const FAILURES_MAX: usize = CONCURRENT_REQUESTS;

#[derive(Serialize)]
pub(crate) struct Overview {
    /// The biggest first. `None` if they cannot be listed.
    collections: Option<Vec<CollectionSize>>,
    /// `None` without the permission `monitor`.
    nodes: Option<Vec<NodeSize>>,
    /// Why something is missing that the role may see.
    #[serde(skip)]
    pub(crate) failures: Vec<Error>,
}

/// The sizes are `None` if the role may not read the whole collection, or a group is unavailable.
#[derive(Default, Serialize)]
struct CollectionSize {
    name: String,
    rows: Option<u64>,
    bytes: Option<u64>,
    history_bytes: Option<u64>,
}

/// The sizes are `None` if the node is unreachable.
#[derive(Default, Serialize)]
struct NodeSize {
    name: String,
    log_bytes: Option<u64>,
    state_bytes: Option<u64>,
    snapshot_bytes: Option<u64>,
    free_bytes: Option<u64>,
}

#[derive(Deserialize)]
struct Statuses {
    statuses: Vec<Status>,
}

/// Prints whatever is available, because a full disk may have stopped most nodes.
pub(super) async fn run(connection: &Connection, limit: usize) -> Result<Output, CommandError> {
    let mut overview = fetch(connection).await.map_err(read_error)?;
    let mut note = None;
    if let Some(collections) = &mut overview.collections
        && collections.len() > limit
        && connection.format() == OutputFormat::Table
    {
        note = Some(format!("note: raise --limit to see all {} collections", collections.len()));
        collections.truncate(limit);
    }

    let mut output = Output { note, ..overview.render(connection.format()).into() };
    if let Some(error) = overview.failures.into_iter().next() {
        output::note(format!("warning: some sizes are missing: {}", error_reason(&error)));
        output::note("hint: those of collections need a majority; see `rdbctl status`");
        output.exit = read_error(error).exit;
    }
    Ok(output)
}

/// Fails only if neither the collections nor the nodes can be listed.
pub(crate) async fn fetch(connection: &Connection) -> Result<Overview, Error> {
    let mut failures = Vec::new();
    let (collections, nodes) =
        tokio::join!(collection_sizes(connection, &mut failures), node_sizes(connection));
    if let (Err(error), Err(_)) = (&collections, &nodes) {
        return Err(error.clone());
    }

    let errors = [collections.as_ref().err(), nodes.as_ref().err()].into_iter().flatten();
    failures.extend(errors.filter(|error| !is_expected(error)).cloned());
    Ok(Overview { collections: collections.ok(), nodes: nodes.ok(), failures })
}

async fn collection_sizes(
    connection: &Connection,
    failures: &mut Vec<Error>,
) -> Result<Vec<CollectionSize>, Error> {
    let client = &connection.client.wait_when_throttled();
    let names = client.list_collections().await?;
    let total = names.len();
    let unknown = |name| CollectionSize { name, ..CollectionSize::default() };
    let mut sizes: Vec<_> = names.into_iter().map(unknown).collect();

    let requests = stream::iter(&mut sizes).map(|size| async move {
        let collection = client.collection(&size.name).await?;
        size.rows = Some(collection.rows);
        size.bytes = Some(collection.bytes);
        size.history_bytes = Some(collection.history_bytes);
        Ok(())
    });
    let mut results = requests.buffer_unordered(CONCURRENT_REQUESTS).enumerate();
    let mut progress = output::progress(connection.verbosity);
    while failures.len() < FAILURES_MAX
        && let Some((done, result)) = results.next().await
    {
        failures.extend(result.err().filter(|error| !is_expected(error)));
        progress.count(|| format!("measured {done} of {total} collections"));
    }
    drop(results);

    sizes
        .sort_by_key(|size| Reverse(size.bytes.into_iter().chain(size.history_bytes).sum::<u64>()));
    Ok(sizes)
}

async fn node_sizes(connection: &Connection) -> Result<Vec<NodeSize>, Error> {
    let Statuses { statuses } = connection.client.report(Topic::Statuses).await?;
    let mut sizes: Vec<_> = statuses.iter().map(NodeSize::from).collect();
    for member in statuses.iter().flat_map(|status| &status.nodes) {
        if sizes.iter().all(|size| size.name != member.name) {
            sizes.push(NodeSize { name: member.name.clone(), ..NodeSize::default() });
        }
    }

    sizes.sort_by(|left, right| left.name.cmp(&right.name));
    Ok(sizes)
}

/// Whether the role lacks a permission, no URL can name the collection, or it was just dropped.
fn is_expected(error: &Error) -> bool {
    matches!(error, Error::Rejected { status: 400..=404, .. })
}

impl From<&Status> for NodeSize {
    fn from(status: &Status) -> Self {
        let states = status.groups.iter().filter_map(|group| group.state_bytes);
        // A node that has not opened its groups knows neither size.
        let state_bytes = states.reduce(u64::saturating_add);
        let snapshots = status.groups.iter().filter_map(|group| group.snapshot.as_ref());
        Self {
            name: status.node.clone(),
            log_bytes: status.storage.as_ref().and_then(|storage| storage.log_bytes),
            state_bytes,
            snapshot_bytes: state_bytes.map(|_| snapshots.map(|snapshot| snapshot.bytes).sum()),
            free_bytes: status.storage.as_ref().map(|storage| storage.free_bytes),
        }
    }
}

impl Overview {
    fn render(&self, format: OutputFormat) -> String {
        let cell = |bytes: Option<u64>| or_dash(bytes.map(|bytes| size::shown(bytes, format)));

        let mut collections = Table::new(["COLLECTION", "ROWS", "SIZE", "HISTORY"]);
        for size in self.collections.iter().flatten() {
            let rows = or_dash(size.rows);
            collections.add([size.name.clone(), rows, cell(size.bytes), cell(size.history_bytes)]);
        }

        let mut nodes = Table::new(["NODE", "LOG", "STATE", "SNAPSHOTS", "FREE"]);
        for size in self.nodes.iter().flatten() {
            let bytes = [size.log_bytes, size.state_bytes, size.snapshot_bytes, size.free_bytes];
            nodes.add([size.name.clone()].into_iter().chain(bytes.map(cell)));
        }

        match format {
            OutputFormat::Json | OutputFormat::Ndjson => format!("{}\n", json!(self)),
            OutputFormat::Plain => collections.plain(),
            OutputFormat::Table if self.nodes.is_none() => collections.aligned(),
            OutputFormat::Table if self.collections.is_none() => nodes.aligned(),
            OutputFormat::Table => format!("{}\n{}", collections.aligned(), nodes.aligned()),
        }
    }
}
