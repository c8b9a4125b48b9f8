//! Collects the tables and problems that `rdb inspect` finds, and prints them as text or JSON.

use cli::terminal::{Text, escape};
use disk::Fault;
use serde_json::{Map, Value};

use crate::inspect::{OutputFormat, access};

/// Rows under named columns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    /// The table's title, which is also its key in the JSON output.
    pub name: &'static str,
    columns: &'static [&'static str],
    rows: Vec<Vec<Value>>,
}

/// The tables and problems that an inspection has found.
#[derive(Debug, Default)]
pub struct Findings {
    tables: Vec<Table>,
    problems: Vec<Vec<Value>>,
    has_damage: bool,
}

impl Table {
    /// Creates an empty table. The column names are also the keys in the JSON output.
    pub fn new(name: &'static str, columns: &'static [&'static str]) -> Self {
        Self { name, columns, rows: Vec::new() }
    }

    /// Adds a row with one value per column.
    pub fn add<const N: usize>(&mut self, row: [Value; N]) {
        debug_assert_eq!(N, self.columns.len(), "wrong number of columns in table {}", self.name);
        self.rows.push(row.into());
    }

    /// Whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    fn aligned(&self) -> String {
        let header = self.columns.iter().map(|column| column.to_uppercase());
        cli::table::align(header, self.rows.iter().map(|row| row.iter().map(cell)), 1)
    }

    fn json(&self) -> Value {
        let object = |row: &Vec<Value>| {
            let named = self.columns.iter().map(|column| (*column).to_owned());
            Value::Object(named.zip(row.iter().cloned()).collect())
        };
        Value::Array(self.rows.iter().map(object).collect())
    }
}

impl Findings {
    /// Adds a finished table.
    pub fn add(&mut self, table: Table) {
        self.tables.push(table);
    }

    /// Records damage in `part` (such as the log) of `group`. Duplicates are ignored.
    pub fn problem(&mut self, part: &str, group: Option<u32>, what: impl ToString) {
        self.has_damage = true;
        self.list(part, group, what);
    }

    /// Records a fault. It counts as damage unless this process only lacks access to the data.
    pub fn fault(&mut self, part: &str, group: Option<u32>, fault: &Fault) {
        match access::remedy(fault) {
            Some(remedy) => self.list(part, group, format!("{fault}; {remedy}")),
            None => self.problem(part, group, fault),
        }
    }

    /// Whether any of the problems is damage.
    pub fn has_damage(&self) -> bool {
        self.has_damage
    }

    /// Records a problem that does not imply damage.
    pub(super) fn list(&mut self, part: &str, group: Option<u32>, what: impl ToString) {
        let row = vec![part.into(), group.into(), what.to_string().into()];
        if !self.problems.contains(&row) {
            self.problems.push(row);
        }
    }

    /// Whether there are no problems.
    pub fn is_sound(&self) -> bool {
        self.problems.is_empty()
    }

    /// Formats all tables, followed by the problems.
    pub fn render(&self, format: OutputFormat) -> String {
        let problems = Table {
            name: "problems",
            columns: &["part", "group", "problem"],
            rows: self.problems.clone(),
        };
        match format {
            OutputFormat::Table => {
                let shown = self.tables.iter().chain((!self.is_sound()).then_some(&problems));
                let tables = shown.map(|table| format!("{}\n{}", table.name, table.aligned()));
                tables.collect::<Vec<_>>().join("\n")
            }
            OutputFormat::Json => {
                let tables = self.tables.iter().chain([&problems]);
                let named = tables.map(|table| (table.name.to_owned(), table.json()));
                format!("{:#}\n", Value::Object(named.collect::<Map<_, _>>()))
            }
        }
    }
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        // Keys in descriptions of entries are escaped already: do not double their backslashes.
        Value::String(text) if !text.contains(char::is_control) => escape(text, Text::Lines),
        Value::String(text) => escape(text, Text::Field),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings() -> Findings {
        let mut table = Table::new("votes", &["group", "term"]);
        table.add([1.into(), Value::Null]);
        let mut findings = Findings::default();
        findings.add(table);
        findings
    }

    #[test]
    fn tables_show_problems_only_if_there_are_any() {
        let mut findings = findings();
        let lines = |text: String| text.lines().map(|l| l.trim().to_owned()).collect::<Vec<_>>();
        assert_eq!(
            lines(findings.render(OutputFormat::Table)),
            ["votes", "GROUP  TERM", "1      -"]
        );
        findings.problem("log", Some(1), "bad");
        assert!(findings.render(OutputFormat::Table).contains("problems\n"));
        assert!(!findings.is_sound());
    }

    #[test]
    fn json_has_a_list_of_objects_per_table_and_always_the_problems() {
        let json: Value = serde_json::from_str(&findings().render(OutputFormat::Json)).unwrap();
        let expected = serde_json::json!({
            "votes": [{"group": 1, "term": null}],
            "problems": [],
        });
        assert_eq!(json, expected);
    }
}
