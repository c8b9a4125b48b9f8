//! Lays out rows in aligned columns without borders.

use std::iter;

use unicode_width::UnicodeWidthStr;

const GAP: usize = 2;

/// Returns one line for the header and one for each row, each indented by `indent` spaces.
///
/// Columns are as wide as their widest cell on a terminal, and two spaces apart. The caller must
/// escape control characters first: a newline in a cell would start another line.
pub fn align(
    header: impl IntoIterator<Item = impl ToString>,
    rows: impl IntoIterator<Item = impl IntoIterator<Item = String>>,
    indent: usize,
) -> String {
    let header = header.into_iter().map(|name| name.to_string()).collect();
    let lines: Vec<Vec<String>> =
        iter::once(header).chain(rows.into_iter().map(Vec::from_iter)).collect();

    let mut widths = Vec::new();
    for cells in &lines {
        widths.resize(widths.len().max(cells.len()), 0);
        for (width, cell) in widths.iter_mut().zip(cells) {
            *width = cell.width().max(*width);
        }
    }

    let mut text = String::new();
    for cells in lines {
        let mut line = " ".repeat(indent);
        for (width, cell) in widths.iter().zip(cells) {
            line.push_str(&cell);
            line.extend(iter::repeat_n(' ', width - cell.width() + GAP));
        }
        text.extend([line.trim_end(), "\n"]);
    }
    text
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
