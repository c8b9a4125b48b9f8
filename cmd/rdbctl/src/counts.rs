//! Formats the result of a command that counts what it did with each row.

use serde_json::{Map, Value};

use crate::flags::OutputFormat;
use crate::output::Output;
use crate::table::Table;

/// Formats named counts as a table with one row, or as one JSON object.
pub(crate) fn render_counts(
    counts: &[(&str, u64)],
    is_dry_run: bool,
    format: Option<OutputFormat>,
) -> Output {
    let mut table = Table::new(counts.iter().map(|(name, _)| name.to_uppercase()));
    table.add(counts.iter().map(|(_, count)| count.to_string()));
    let text = match format.unwrap_or(OutputFormat::Table) {
        OutputFormat::Table => table.aligned(),
        OutputFormat::Plain => table.plain(),
        OutputFormat::Json | OutputFormat::Ndjson => {
            let fields = counts.iter().map(|&(name, count)| (name.to_owned(), Value::from(count)));
            let mut object: Map<String, Value> = fields.collect();
            object.insert("dry_run".to_owned(), is_dry_run.into());
            format!("{}\n", Value::from(object))
        }
    };
    let note = is_dry_run.then(|| "dry run: nothing was written".to_owned());
    Output { note, ..text.into() }
}
