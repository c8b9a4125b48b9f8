//! Bulk: the verbs that take everything out, or put many rows in.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::records::{Format, Options};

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

Rows that change meanwhile are there once, old or new; `rdbctl backup` takes one instant.
Without names, collections that the role may not read are left out with a warning.")]
    Export(Export),
    /// Put the rows of a file: JSON, CSV, or a dump of etcd or Consul; also in gzip.
    #[command(after_help = "Examples:
  rdbctl import all.jsonl.gz
  rdbctl import users.jsonl --into users-copy
  rdbctl import settings.json --collection settings
  rdbctl import prices.csv --collection prices
  rdbctl import items.csv --collection prices --key-column sku --value-column price
  rdbctl import items.csv --collection items --key-column sku
  rdbctl import titles.tsv --collection books --no-quotes
  etcdctl get --prefix '' -w json | rdbctl import -
  consul kv export | rdbctl import - --collection settings

A file is validated before the first write, also against the cluster's value limit.
A pipe is stored up to its first invalid line. Rows replace those with the same key.
CSV needs a header with the columns key and value; collection and encoding are optional.
If the content fits two formats, the import fails and --format chooses.")]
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
    /// How it is read, and where its rows go.
    #[command(flatten)]
    pub options: Options,
    /// Skip this many rows: those that an earlier run has reported as stored.
    #[arg(long, value_name = "ROWS", default_value_t = 0)]
    pub skip: u64,
    /// Only validate the input; needs no cluster.
    #[arg(long)]
    pub dry_run: bool,
}
