//! Draws the ratios between rdb and etcd as an SVG bar chart.
//!
//! The scale is logarithmic and bars start at 1, so a loss is as long as a win by the same factor.
//! There is no background, and the colours are mid-tones, so one file serves light and dark pages.

use crate::table;

const WIDTH: usize = 640;
const HEADER_HEIGHT: usize = 52;
const ROW_HEIGHT: usize = 20;
const BAR_HEIGHT: usize = 14;
/// Labels are to the left of the bars, and values to their right.
const BARS_LEFT: f64 = 180.0;
const BARS_WIDTH: f64 = 400.0;

const BLUE: &str = "#2f7de1";
const ORANGE: &str = "#d2691e";
const GREY: &str = "#757d87";

/// One row of the chart.
pub(crate) struct Bar {
    pub(crate) label: &'static str,
    /// Above 1 if rdb is better.
    pub(crate) ratio: f64,
}

/// Draws the bars, under a line that states the `conditions` of the run.
pub(crate) fn draw(bars: &[Bar], etcd_version: &str, conditions: &str) -> String {
    let height = HEADER_HEIGHT + bars.len() * ROW_HEIGHT;
    let exponents = || bars.iter().map(|bar| bar.ratio.log2());
    let least = exponents().fold(0.0, f64::min);
    let most = exponents().fold(1.0, f64::max);
    let position = |ratio: f64| BARS_LEFT + (ratio.log2() - least) / (most - least) * BARS_WIDTH;
    let axis = position(1.0);
    let title = format!("rdb relative to etcd {etcd_version} (above 1 is better; log scale)");
    let mut svg = format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}"
 viewBox="0 0 {WIDTH} {height}" role="img" font-family="sans-serif" font-size="13" fill="{GREY}">
<title>{title}</title>
<text x="4" y="18" font-size="15" font-weight="bold">{title}</text>
<text x="4" y="38" font-size="12">{conditions}</text>
<path d="M{axis:.1} {HEADER_HEIGHT}V{height}" stroke="{GREY}"/>
"#
    );
    for (row, &Bar { label, ratio }) in bars.iter().enumerate() {
        let top = HEADER_HEIGHT + row * ROW_HEIGHT;
        let baseline = top + BAR_HEIGHT - 2;
        let left = position(ratio).min(axis);
        let width = (position(ratio) - axis).abs();
        let colour = if ratio < 1.0 { ORANGE } else { BLUE };
        svg += &format!(
            r#"<text x="4" y="{baseline}">{label}</text>
<rect x="{left:.1}" width="{width:.1}" fill="{colour}" y="{top}" height="{BAR_HEIGHT}"/>
<text x="{:.1}" y="{baseline}" fill="{colour}">{}</text>
"#,
            left + width + 6.0,
            table::number(ratio),
        );
    }
    svg + "</svg>\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn losses_point_left_and_wins_right_on_one_logarithmic_scale() {
        let bars = [Bar { label: "lock", ratio: 0.5 }, Bar { label: "count", ratio: 8.0 }];
        let svg = draw(&bars, "3.5.30", "three members");
        assert!(svg.contains(&format!(r#"x="180.0" width="100.0" fill="{ORANGE}""#)), "{svg}");
        assert!(svg.contains(&format!(r#"x="280.0" width="300.0" fill="{BLUE}""#)), "{svg}");
        for text in ["three members", "lock", "0.500", "count", "8"] {
            assert!(svg.contains(&format!(">{text}<")), "{text}: {svg}");
        }
    }
}
