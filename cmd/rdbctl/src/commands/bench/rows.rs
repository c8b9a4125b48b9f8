//! Sends the calls of a benchmark to the cluster and checks the responses.
//!
//! A read that finds a row must return a value that the benchmark wrote under that key. Otherwise
//! it counts as failed.

use client::{Client, Entry, Error, Keys};
use load::{Action, Connection, Failure, Operation, Target};

/// The key and value of the row that marks a collection as created by `rdbctl bench`.
const MARK: (&str, &str) = ("rdbctl-bench", "made by rdbctl bench, which drops it when it ends");

/// The number of rows that a range read requests.
const RANGE_LIMIT: usize = 10;

/// Whether the collection exists and was not created by `rdbctl bench`.
pub(super) async fn is_foreign(client: &Client, collection: &str) -> Result<bool, Error> {
    let names = client.list_collections().await?;
    if !names.iter().any(|name| name == collection) {
        return Ok(false);
    }
    Ok(client.kv(collection).get(MARK.0).await?.is_none())
}

/// Marks the collection as belonging to `rdbctl bench`.
pub(super) async fn mark(client: &Client, collection: &str) -> Result<(), Error> {
    client.kv(collection).put(MARK.0, MARK.1).await.map(drop)
}

/// Writes the row that all clients read with `--spread one-read`.
pub(super) async fn write_first(
    client: &Client,
    collection: &str,
    bytes: usize,
) -> Result<(), Error> {
    let first =
        Operation { action: Action::Put, collection: 0, row: 0, value_bytes: bytes, draft: 0 };
    client.kv(collection).put(first.key(), first.value()).await.map(drop)
}

/// The target of the load: the cluster, and the benchmark's collections in it.
#[derive(Clone, Debug)]
pub(super) struct Rows {
    /// The library client. All simulated clients share its connections.
    pub(super) client: Client,
    /// The names of the collections.
    pub(super) collections: Vec<String>,
}

/// The error of a failed call.
#[derive(Clone, Debug)]
pub(super) struct Failed(pub(super) Error);

impl Target for Rows {
    type Connection = Self;

    async fn connect(&self) -> Result<Self, Failed> {
        Ok(self.clone())
    }
}

impl Connection for Rows {
    type Failure = Failed;

    async fn call(&mut self, operation: &Operation) -> Result<(), Failed> {
        let collections = &self.collections;
        let collection = collections.get(operation.collection as usize).or(collections.first());
        let collection = collection.map_or("", String::as_str);
        let rows = self.client.kv(collection);
        let key = operation.key();
        let done = match operation.action {
            Action::Put => rows.put(key, operation.value()).await.map(drop),
            Action::Append => rows.append(key, operation.value()).await.map(drop),
            Action::Get => rows.get(key).await.and_then(|found| check(operation, found)),
            Action::Range => {
                rows.scan(Keys::starting_at(key)).limit(RANGE_LIMIT).page().await.map(drop)
            }
        };
        done.map_err(Failed)
    }
}

impl Failure for Failed {
    fn kind(&self) -> String {
        match &self.0 {
            Error::Conflict { .. } => "conflict".to_owned(),
            Error::Rejected { code, .. } => format!("{code} (rejected)"),
            Error::NotApplied { code, .. } => format!("{code} (not applied)"),
            Error::Unknown { code, .. } => format!("{code} (outcome unknown)"),
            Error::Garbled { .. } => "wrong answer".to_owned(),
        }
    }
}

fn check(operation: &Operation, found: Option<Entry>) -> Result<(), Error> {
    match found {
        Some(row) if !str::from_utf8(&row.value).is_ok_and(|value| operation.is_value(value)) => {
            let message =
                format!("{} has a value that the benchmark did not write", operation.key());
            Err(Error::Garbled { message })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_finds_nothing_or_what_a_bench_wrote() {
        let (action, row) = (Action::Get, 0xab);
        let operation = Operation { action, collection: 0, row, value_bytes: 1, draft: 0 };
        let row = |value: &'static str| {
            let mut row = Entry::default();
            row.value = value.into();
            Some(row)
        };
        assert!(check(&operation, None).is_ok());
        assert!(check(&operation, row("000000ab0")).is_ok());
        assert!(check(&operation, row("000000ac0")).is_err());
    }

    #[test]
    fn failures_are_classified_by_what_is_known_of_the_outcome() {
        let (code, message) = ("busy".to_owned(), String::new());
        let busy = Failed(Error::NotApplied { code: code.clone(), message: message.clone() });
        assert_eq!(busy.kind(), "busy (not applied)");
        assert_eq!(Failed(Error::Unknown { code, message }).kind(), "busy (outcome unknown)");
    }
}
