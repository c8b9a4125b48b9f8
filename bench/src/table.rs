//! Formats results as Markdown tables.

/// The value of an empty cell.
pub(crate) const NO_VALUE: f64 = f64::NAN;

/// Prints the head of a table, after an empty line.
pub(crate) fn print_head(columns: &[&str]) {
    println!("\n| {} |\n|{}", columns.join(" | "), "---|".repeat(columns.len()));
}

/// Prints a row of a label and numbers.
pub(crate) fn print_row(label: &str, values: &[f64]) {
    let cells = Vec::from_iter(values.iter().copied().map(number));
    println!("| {label} | {} |", cells.join(" | "));
}

/// Converts bytes to MiB.
pub(crate) fn mib(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

/// Formats a number with about three significant digits, or as an integer if it has more.
pub(crate) fn number(value: f64) -> String {
    if !value.is_finite() {
        return "-".to_owned();
    }
    let decimals = [100.0, 10.0, 1.0].iter().filter(|limit| value.abs() < **limit).count();
    let mut text = format!("{value:.*}", if value.fract() == 0.0 { 0 } else { decimals });
    if value >= 1_000.0 {
        for at in (1..=text.len() - 3).rev().step_by(3) {
            text.insert(at, ',');
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_three_digits_and_thousands_separators() {
        let texts = [0.0123, 1.234, 12.34, 7.0, 999.7, 123_456.7, 1e6, f64::NAN].map(number);
        assert_eq!(texts, ["0.012", "1.23", "12.3", "7", "1000", "123,457", "1,000,000", "-"]);
    }
}
