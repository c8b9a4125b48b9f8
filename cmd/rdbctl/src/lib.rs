//! `rdbctl`, the command-line client of rdb. It is a thin layer over the `client` crate, which
//! handles retries and knows whether a failed write took effect.
//!
//! Each module in `commands` holds the arguments, execution and output of one command or family of
//! subcommands. The other modules are shared by the commands:
//!
//! | subject | modules |
//! |---|---|
//! | the process | [`run`], `runtime`, `signals`, [`exit`] |
//! | arguments | [`flags`] (global ones), `value` (parsers), `input`, `selection`, `confirm` |
//! | guidance | `help`, `hints` (for users of other tools), `missing` (collections) |
//! | reaching the cluster | `context`, `connect`, `dev` (the cluster of `rdb dev`) |
//! | kinds of commands | `idempotency` (writes), `admin` (cluster changes), `refresh` (`--watch`) |
//! | output | `output`, `table`, `escape`, `counts`, `size`, `error` |
//! | many rows | `row_writer`, `bulk_load`, `value_limit`, `changes` (reads history) |
//! | backups | `backup_source` |
//!
//! The crate `records` has the formats of `import` and `export`, and `job` runs `lock`'s command.

mod admin;
mod backup_source;
mod bulk_load;
mod changes;
mod commands;
mod confirm;
mod connect;
mod context;
mod counts;
mod dev;
mod entry;
mod error;
mod escape;
pub mod exit;
pub mod flags;
mod follow;
mod help;
mod hints;
mod idempotency;
mod input;
mod missing;
mod output;
mod protection;
mod refresh;
mod reports;
mod row_writer;
pub mod run;
mod runtime;
mod selection;
mod signals;
mod size;
mod table;
mod value;
mod value_limit;

pub use commands::Cli;
pub use exit::Exit;
