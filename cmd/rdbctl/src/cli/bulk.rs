//! Bulk: the verbs that take everything out, or put many rows in.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use encoding_rs::Encoding;

use crate::records::Format;

/// What can be done with files.
#[derive(Debug, Subcommand)]
pub enum BulkVerb {
    /// Save the whole cluster as of one instant, while it serves.
    #[command(after_help = "Examples:
  rdbctl backup night.backup
  rdbctl backup /var/backups/rdb/
  rdbctl backup - | ssh vault 'cat > night.backup'
  rdbctl backup verify night.backup

It has every row, and the rights: keep it private. `rdb restore` founds a cluster from it.")]
    Backup(Backup),
    /// Write the rows of collections as JSON lines or CSV.
    #[command(after_help = "Examples:
  rdbctl export > all.jsonl
  rdbctl export users orders --file rows.csv
  rdbctl export users orders --file rows.csv --resume

Rows that change meanwhile are there once, old or new; `rdbctl backup` takes one instant.")]
    Export(Export),
    /// Put the rows of a file: JSON lines, CSV, or a dump of etcd or Consul.
    #[command(after_help = "Examples:
  rdbctl import all.jsonl
  rdbctl import prices.csv --collection prices
  etcdctl get --prefix '' -w json | rdbctl import -
  consul kv export | rdbctl import - --collection settings

A file is checked before its first row is put. Rows replace those with the same key.
CSV needs a header with the columns key and value; collection and encoding are optional.")]
    Import(Import),
}

/// The arguments of `backup`.
#[derive(Debug, Args)]
#[command(subcommand_negates_reqs = true, disable_help_subcommand = true)]
pub struct Backup {
    /// A file, a folder for a file that is named by the time, or `-` for stdout.
    #[arg(value_name = "FILE", required = true)]
    pub to: Option<PathBuf>,
    /// Something else than taking one.
    #[command(subcommand)]
    pub verb: Option<BackupVerb>,
}

/// What can be done with a backup.
#[derive(Debug, Subcommand)]
pub enum BackupVerb {
    /// Read a backup to its end, and say what it holds or what is wrong with it.
    #[command(after_help = "Examples:\n  rdbctl backup verify night.backup -o json")]
    Verify {
        /// The file, or `-` for stdin.
        file: PathBuf,
    },
}

/// The arguments of `export`.
#[derive(Debug, Args)]
pub struct Export {
    /// Which collections [default: all].
    #[arg(value_name = "COLLECTION")]
    pub collections: Vec<String>,
    /// Where to write [default: stdout].
    #[arg(short, long)]
    pub file: Option<PathBuf>,
    /// How to write [default: csv for a file that ends with .csv, else jsonl].
    #[arg(long, value_enum)]
    pub format: Option<Format>,
    /// Go on behind the last whole row of the file.
    #[arg(long, requires = "file")]
    pub resume: bool,
}

/// The arguments of `import`.
#[derive(Debug, Args)]
pub struct Import {
    /// The file, or `-` for stdin.
    #[arg(default_value = "-")]
    pub file: PathBuf,
    /// The collection of rows that name none [default for dumps: etcd, consul].
    #[arg(short, long)]
    pub collection: Option<String>,
    /// Leave out so many rows: those that an earlier run has reported as imported.
    #[arg(long, value_name = "ROWS", default_value_t = 0)]
    pub skip: u64,
    /// The file's character set, if it is not UTF-8 and has no byte order mark.
    #[arg(long, value_name = "NAME", value_parser = charset)]
    pub charset: Option<&'static Encoding>,
    /// Only check the file.
    #[arg(long)]
    pub dry_run: bool,
}

fn charset(name: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label(name.as_bytes()).ok_or("it is no name such as windows-1252 or utf-16le")
}
