//! Formats a number of bytes for the chosen output format.

use crate::flags::OutputFormat;

/// Formats `bytes` with a unit in a table, and as an exact number in the other formats.
pub(crate) fn shown(bytes: u64, format: OutputFormat) -> String {
    match format {
        OutputFormat::Table => cli::size::approximate(bytes),
        OutputFormat::Plain | OutputFormat::Json | OutputFormat::Ndjson => bytes.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_get_bytes() {
        assert_eq!(shown(1024, OutputFormat::Plain), "1024");
        assert_eq!(shown(1024, OutputFormat::Table), "1.0 KiB");
    }
}
