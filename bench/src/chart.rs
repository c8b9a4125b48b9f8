//! Draws the requests per second of rdb and etcd as an SVG bar chart.
//!
//! All bars share one linear scale from zero. There is no background, and the colours are
//! mid-tones, so one file serves light and dark pages.

use crate::row::{Row, share};

const WIDTH: usize = 640;
const HEADER_HEIGHT: usize = 58;
const ROW_HEIGHT: usize = 42;
const BAR_HEIGHT: usize = 14;
/// Labels are to the left of the bars, and values to their right.
const BAR_LEFT: f64 = 180.0;
const BAR_WIDTH_MAX: f64 = 390.0;

const BLUE: &str = "#2f7de1";
const GREY: &str = "#757d87";

/// Draws a pair of bars for each row, under a line that states the `conditions` of the run.
pub(crate) fn draw(rows: &[Row], etcd_version: &str, conditions: &str) -> String {
    let height = HEADER_HEIGHT + rows.len() * ROW_HEIGHT;
    let mut svg = format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}"
 viewBox="0 0 {WIDTH} {height}" role="img" font-family="sans-serif" font-size="13" fill="{GREY}">
<title>Requests per second of rdb and etcd {etcd_version}</title>
<text x="4" y="18" font-size="15" font-weight="bold">Requests per second</text>
<text x="4" y="38" font-size="12">{conditions}</text>
"#
    );
    svg += &bar(440.0, 6, 14.0, BLUE, "rdb");
    svg += &bar(504.0, 6, 14.0, GREY, &format!("etcd {etcd_version}"));
    let most = rows.iter().map(|row| row.ours_per_s.max(row.etcd_per_s)).fold(0.0, f64::max);
    for (n, row) in rows.iter().enumerate() {
        let top = HEADER_HEIGHT + n * ROW_HEIGHT;
        svg += &format!("<text x=\"4\" y=\"{}\">{}</text>\n", top + 20, label(row));
        let below = top + BAR_HEIGHT + 2;
        for (y, colour, rate) in [(top, BLUE, row.ours_per_s), (below, GREY, row.etcd_per_s)] {
            svg += &bar(BAR_LEFT, y, share(rate, most) * BAR_WIDTH_MAX, colour, &thousands(rate));
        }
    }
    svg + "</svg>\n"
}

/// A bar with a text to its right.
fn bar(x: f64, y: usize, width: f64, colour: &str, text: &str) -> String {
    let (text_x, text_y) = (x + width + 6.0, y + BAR_HEIGHT - 2);
    format!(
        r#"<rect x="{x}" y="{y}" width="{width:.1}" height="{BAR_HEIGHT}" rx="2" fill="{colour}"/>
<text x="{text_x:.1}" y="{text_y}" fill="{colour}">{text}</text>
"#
    )
}

fn label(row: &Row) -> String {
    let protocol = match row.path {
        "https" => "HTTPS",
        "grpc" => "gRPC",
        other => other,
    };
    let plural = if row.clients == 1 { "" } else { "s" };
    format!("{protocol} {}, {} client{plural}", row.op, row.clients)
}

/// `12345.6` as `12,346`.
fn thousands(number: f64) -> String {
    let mut digits = format!("{number:.0}");
    let mut at = digits.len();
    while at > 3 {
        at -= 3;
        digits.insert(at, ',');
    }
    digits
}

#[cfg(test)]
mod tests {
    use load::Action;

    use super::*;
    use crate::cell::{Cell, Way};
    use crate::row::Stats;

    fn row(ours: f64, etcd: f64) -> Row {
        let rounds = |per_second| [Stats { per_second, ..Stats::default() }];
        let cell = Cell { way: Way::Grpc, action: Action::Put, clients: 64 };
        Row::new(&cell, &rounds(ours), &rounds(etcd), &[])
    }

    #[test]
    fn all_bars_share_one_scale_and_show_their_values() {
        let svg = draw(&[row(1_000.0, 200.0), row(0.0, 2_000.0)], "3.5.16", "five nodes");
        for (width, colour) in [("195.0", BLUE), ("39.0", GREY), ("0.0", BLUE), ("390.0", GREY)] {
            let width = format!("width=\"{width}\"");
            assert!(svg.lines().any(|line| line.contains(&width) && line.contains(colour)));
        }
        for text in ["etcd 3.5.16", "five nodes", "gRPC put, 64 clients", "1,000", "200"] {
            assert!(svg.contains(&format!(">{text}<")), "{text}: {svg}");
        }
    }
}
