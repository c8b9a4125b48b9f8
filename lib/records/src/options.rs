//! The flags that control how `rdbctl import` reads its input.

use clap::{Args, ValueEnum};
use text::Encoding;

/// How an input is read, and where its rows go.
#[derive(Clone, Debug, Default, Args)]
pub struct Options {
    /// Collection for rows that name none. Fails if all rows name a different collection
    /// [default for dumps: etcd, consul].
    #[arg(short, long)]
    pub collection: Option<String>,
    /// Put all rows into this collection, even if they name another.
    #[arg(long, value_name = "COLLECTION", conflicts_with = "collection")]
    pub into: Option<String>,
    /// Input format [default: detected from the content].
    #[arg(long, value_enum)]
    pub format: Option<InputFormat>,
    /// Character set of the input, if it is not UTF-8 and has no byte order mark.
    #[arg(long, value_name = "NAME", value_parser = charset)]
    pub charset: Option<&'static Encoding>,
    /// Store the rows that have a lease as rows that never expire.
    #[arg(long)]
    pub keep_leased: bool,
    /// Leave out the rows that have a lease, such as locks.
    #[arg(long, conflicts_with = "keep_leased")]
    pub skip_leased: bool,
    /// Store the rows without their TTLs.
    #[arg(long)]
    pub drop_ttls: bool,
    /// Accept an etcd dump or a scan in which no row has a value, like one that lists only keys.
    #[arg(long)]
    pub allow_empty_values: bool,
    /// The flags that only apply to CSV.
    #[command(flatten)]
    pub csv: CsvOptions,
}

/// How CSV is read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct CsvOptions {
    /// CSV column with the keys. Without --value-column, the value is the whole row
    /// [default: key].
    #[arg(long, value_name = "NAME")]
    pub key_column: Option<String>,
    /// CSV column with the values [default: value].
    #[arg(long, value_name = "NAME")]
    pub value_column: Option<String>,
    /// Store each CSV row as a JSON object of all its columns.
    #[arg(long, conflicts_with = "value_column")]
    pub whole_row: bool,
    /// Read quotes in CSV as ordinary characters.
    #[arg(long)]
    pub no_quotes: bool,
}

/// The formats that `import` reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum InputFormat {
    /// JSON objects with the fields key and value, one per line or in a list.
    #[value(alias = "ndjson", alias = "json")]
    Jsonl,
    /// A JSON object whose members are the keys and values.
    Object,
    /// A table with a header, separated by comma, semicolon, tab or `|`.
    #[value(alias = "tsv")]
    Csv,
    /// The output of `etcdctl get -w json`.
    Etcd,
    /// The output of `consul kv export`.
    Consul,
    /// The output of `rdbctl scan -o json`, or pages of a list of the REST API.
    Scan,
}

impl InputFormat {
    /// The value of `--format` that selects this format.
    pub fn name(self) -> String {
        self.to_possible_value().expect("no format is hidden").get_name().to_owned()
    }

    /// The name of this format in messages.
    pub fn description(self) -> &'static str {
        match self {
            Self::Jsonl => "JSON lines",
            Self::Object => "a JSON object of keys and values",
            Self::Csv => "CSV",
            Self::Etcd => "an etcd dump",
            Self::Consul => "a Consul dump",
            Self::Scan => "a scan",
        }
    }

    pub(crate) fn default_collection(self) -> Option<&'static str> {
        match self {
            Self::Etcd => Some("etcd"),
            Self::Consul => Some("consul"),
            Self::Jsonl | Self::Object | Self::Csv | Self::Scan => None,
        }
    }
}

fn charset(name: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label(name.as_bytes()).ok_or("expected a name such as windows-1252 or utf-16le")
}
