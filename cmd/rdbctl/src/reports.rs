//! Fetches and prints the reports of all nodes, for `top`, `slow` and `log-level`.

use api::activity::{KeyEncoding, Reports};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use client::Error;
use client::diagnostics::Topic;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::context::Connection;
use crate::flags::OutputFormat;
use crate::output::Output;
use crate::table::Table;

/// Prints the reports as the table from `tabulate`, or as JSON with all fields that the nodes sent.
pub(crate) async fn show<R: DeserializeOwned>(
    connection: &Connection,
    topic: Topic,
    if_empty: &str,
    tabulate: impl FnOnce(&Reports<R>) -> Table,
) -> Result<Output, Error> {
    let format = connection.format();
    if matches!(format, OutputFormat::Json | OutputFormat::Ndjson) {
        let body: Value = connection.client.report(topic).await?;
        return Ok(format!("{body}\n").into());
    }

    let reports = connection.client.report(topic).await?;
    let table = tabulate(&reports);
    let text = match format {
        OutputFormat::Table if table.is_empty() => format!("{if_empty}\n"),
        OutputFormat::Table => table.aligned(),
        _ => table.plain(),
    };
    Ok(Output { note: missing_nodes(&reports), ..text.into() })
}

fn missing_nodes<R>(reports: &Reports<R>) -> Option<String> {
    let silent = reports.nodes.iter().filter(|node| node.report.is_none());
    let names: Vec<&str> = silent.map(|node| node.name.as_str()).collect();
    (!names.is_empty())
        .then(|| format!("warning: no report from {} (unreachable)", names.join(", ")))
}

/// Returns the bytes of a key in a report.
pub(crate) fn decode_key(key: &str, encoding: KeyEncoding) -> Vec<u8> {
    match encoding {
        KeyEncoding::Text => key.into(),
        KeyEncoding::Base64 => STANDARD.decode(key).unwrap_or_else(|_| key.into()),
    }
}
