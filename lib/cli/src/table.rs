//! Lays out rows in aligned columns without borders.

use comfy_table::{Table, presets};

/// Returns one line for the header and one for each row, each indented by `indent` spaces.
///
/// Columns are as wide as their widest cell on a terminal, and two spaces apart. The caller must
/// escape control characters first: a newline in a cell would start another line.
pub fn align(
    header: impl IntoIterator<Item = impl ToString>,
    rows: impl IntoIterator<Item = impl IntoIterator<Item = String>>,
    indent: usize,
) -> String {
    let header: Vec<_> = header.into_iter().collect();
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(header);
    table.add_rows(rows.into_iter().map(|row| row.into_iter().collect::<Vec<_>>()));
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.lines().map(|line| format!("{:indent$}{}\n", "", line.trim_end())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn aligned(rows: &[[&str; 2]], indent: usize) -> String {
        align(["KEY", "VALUE"], rows.iter().map(|row| row.map(str::to_owned)), indent)
    }

    #[test]
    fn columns_fit_their_widest_cell_and_lines_have_no_trailing_spaces() {
        let rows = [["alice", "1"], ["b", ""]];
        assert_eq!(aligned(&rows, 0), "KEY    VALUE\nalice  1\nb\n");
        assert_eq!(aligned(&rows, 1), " KEY    VALUE\n alice  1\n b\n");
        assert_eq!(aligned(&[], 0), "KEY  VALUE\n");
    }

    #[test]
    fn a_wide_character_takes_two_positions() {
        assert_eq!(aligned(&[["\u{6771}\u{4eac}", "1"]], 0), "KEY   VALUE\n\u{6771}\u{4eac}  1\n");
    }
}
