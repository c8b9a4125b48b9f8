//! `rdbctl collections list`: prints a table of the collections, or only their names for scripts.

use client::collections::{Collection, Summary};
use client::{Client, Error};
use futures::{StreamExt, stream};
use serde_json::json;
use tokio::time::sleep;

use crate::context::LOOKUP_TIMEOUT;
use crate::flags::OutputFormat;
use crate::table::{Table, or_dash};

/// How many collections are described at once. Each description may involve every group.
const CONCURRENT_REQUESTS: usize = 8;

pub(super) async fn run(client: &Client, format: OutputFormat) -> Result<String, Error> {
    let text = match format {
        OutputFormat::Table => table(client, &client.collections().await?).await,
        OutputFormat::Plain => {
            let mut table = Table::new(["COLLECTION"]);
            for name in client.list_collections().await? {
                table.add_bytes([&name]);
            }
            table.plain()
        }
        OutputFormat::Json => format!("{}\n", json!(client.list_collections().await?)),
        OutputFormat::Ndjson => {
            let names = client.list_collections().await?;
            names.iter().map(|name| format!("{}\n", json!({"collection": name}))).collect()
        }
    };
    Ok(text)
}

/// A collection has dashes for its sizes if its description is denied or late.
async fn table(client: &Client, collections: &[Summary]) -> String {
    let descriptions: Vec<_> = stream::iter(collections)
        .map(|summary| client.collection(&summary.name))
        .buffer_unordered(CONCURRENT_REQUESTS)
        .take_until(sleep(LOOKUP_TIMEOUT))
        .collect()
        .await;
    let mut table = Table::new(["COLLECTION", "LAYOUT", "ROWS", "SIZE", "HISTORY"]);
    for Summary { name, layout, .. } in collections {
        let described = descriptions.iter().flatten().find(|collection| collection.name == *name);
        table.add([
            name.clone(),
            layout.name().to_owned(),
            or_dash(described.map(|collection| collection.rows)),
            or_dash(described.map(|collection| cli::size::approximate(collection.bytes))),
            or_dash(described.map(history)),
        ]);
    }
    table.aligned()
}

fn history(collection: &Collection) -> String {
    match collection.history {
        Some(_) => cli::size::approximate(collection.history_bytes),
        None => "off".to_owned(),
    }
}
