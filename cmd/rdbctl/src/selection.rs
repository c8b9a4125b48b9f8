//! The arguments that select keys.
//!
//! Every command takes a prefix as `PREFIX --prefix`, `--prefix PREFIX` and `--prefix=PREFIX`. A
//! command that never addresses a single row also takes it without the flag.

use std::ffi::{OsStr, OsString};

use clap::Args;
use client::Keys;

use crate::error::{CommandError, usage};
use crate::input::EscapeFlag;

/// The flag that turns a command's argument `key` into a prefix.
#[derive(Debug, Args)]
pub(crate) struct PrefixFlag {
    /// Select all keys that start with KEY.
    #[arg(long, alias = "recurse", value_name = "KEY", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "", requires_if("", "key"))]
    prefix: Option<OsString>,
}

/// The prefix of a command that reads many rows.
#[derive(Debug, Args)]
pub(crate) struct PrefixArgs {
    /// Select only keys with this prefix.
    prefix: Option<OsString>,
    /// The same as the argument PREFIX.
    #[arg(long = "prefix", value_name = "PREFIX", num_args = 0..=1, default_missing_value = "")]
    prefix_flag: Option<OsString>,
    #[command(flatten)]
    pub(crate) escape: EscapeFlag,
}

/// A prefix, and bounds within it.
#[derive(Debug, Args)]
pub(crate) struct RangeArgs {
    #[command(flatten)]
    prefix: PrefixArgs,
    /// Start at this key (inclusive).
    #[arg(long, value_name = "START")]
    start: Option<OsString>,
    /// End at this key (exclusive).
    #[arg(long, value_name = "END")]
    end: Option<OsString>,
}

/// The decoded [`RangeArgs`]. An empty prefix or start does not restrict the range.
#[derive(Debug)]
pub(crate) struct Bounds {
    pub(crate) prefix: Vec<u8>,
    pub(crate) start: Vec<u8>,
    pub(crate) end: Option<Vec<u8>>,
}

impl PrefixFlag {
    /// Returns the prefix, or `None` without the flag.
    pub(crate) fn decode(
        &self,
        key: Option<&OsStr>,
        escape: EscapeFlag,
    ) -> Result<Option<Vec<u8>>, CommandError> {
        self.prefix.as_deref().map(|flag| escape.decode(only_prefix(key, flag)?)).transpose()
    }
}

impl PrefixArgs {
    pub(crate) fn decode(&self) -> Result<Vec<u8>, CommandError> {
        let flag = self.prefix_flag.as_deref().unwrap_or_default();
        self.escape.decode(only_prefix(self.prefix.as_deref(), flag)?)
    }
}

impl RangeArgs {
    pub(crate) fn decode(&self) -> Result<Bounds, CommandError> {
        let escape = self.prefix.escape;
        Ok(Bounds {
            prefix: self.prefix.decode()?,
            start: escape.decode(self.start.as_deref().unwrap_or_default())?,
            end: self.end.as_deref().map(|end| escape.decode(end)).transpose()?,
        })
    }
}

impl Bounds {
    /// Returns the selected keys. As in the REST API, an empty end does not restrict them.
    pub(crate) fn keys(&self) -> Keys {
        let keys = Keys::prefix(&self.prefix).with_start(&self.start);
        match self.end.as_deref() {
            None | Some([]) => keys,
            Some(end) => keys.with_end(end),
        }
    }
}

/// Picks the argument or the value of `--prefix`, which is empty if the flag has none.
fn only_prefix<'a>(
    argument: Option<&'a OsStr>,
    flag: &'a OsStr,
) -> Result<&'a OsStr, CommandError> {
    if argument.is_some() && !flag.is_empty() {
        let hint = "give the collection first, and then one prefix";
        return Err(usage("both an argument and --prefix name a prefix".to_owned(), hint));
    }
    Ok(argument.unwrap_or(flag))
}
