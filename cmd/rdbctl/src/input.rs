//! Reads keys and values from arguments or stdin, and opens input files that may be stdin.
//!
//! A value of `-` stands for all of stdin, byte for byte, so `put` reads back exactly what `get -n`
//! wrote. A value is limited to [`VALUE_BYTES_HARD_MAX`], because no cluster accepts more.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use api::limits::VALUE_BYTES_HARD_MAX;
use clap::Args;

use crate::error::{CommandError, usage};
use crate::escape::unescape;
use crate::exit::Exit;
use crate::output;

/// The argument that stands for stdin.
pub(crate) const STDIN: &str = "-";

/// Opens the file, or stdin for `-`.
pub(crate) fn open(path: &Path) -> Result<Box<dyn Read + Send>, CommandError> {
    if path == Path::new(STDIN) {
        return Ok(Box::new(io::stdin()));
    }
    let file = File::open(path).map_err(|error| CommandError {
        exit: Exit::Usage,
        message: format!("cannot open {}: {error}", path.display()),
        hint: "give the path of a file, or `-` for stdin".to_owned(),
    })?;
    Ok(Box::new(file))
}

/// The flag that lets arguments express any bytes. A command line cannot contain NUL.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct EscapeFlag {
    /// Decode the escapes that rdbctl prints, such as `\xff`, in keys and values. Stdin stays raw.
    #[arg(long)]
    escaped: bool,
}

impl EscapeFlag {
    /// Returns the bytes of an argument.
    pub(crate) fn decode(self, argument: &OsStr) -> Result<Vec<u8>, CommandError> {
        if !self.escaped {
            return Ok(argument.as_bytes().to_vec());
        }
        argument.to_str().and_then(unescape).ok_or_else(|| {
            let hint = r"--escaped takes UTF-8 text with \\, \t, \n, \r, \xNN and \u{N}";
            usage(format!("cannot decode the escapes in `{}`", argument.display()), hint)
        })
    }

    /// Returns the bytes of an argument that names one row.
    pub(crate) fn key(self, argument: &OsStr) -> Result<Vec<u8>, CommandError> {
        if argument.is_empty() {
            let hint = "a key has at least one byte; check whether a shell variable is unset";
            return Err(usage("the key is empty".to_owned(), hint));
        }
        self.decode(argument)
    }

    /// Returns the bytes of an argument, or all of stdin for `-`. An empty stdin is an error, so
    /// that a failed command before the pipe does not erase a value.
    pub(crate) fn value(self, argument: &OsStr) -> Result<Vec<u8>, CommandError> {
        let value = self.value_or_empty(argument)?;
        if value.is_empty() && argument == STDIN {
            let hint = "check whether the command before the pipe failed; for an empty value, \
                        pass '' or use `put --allow-empty`";
            return Err(usage("stdin is empty".to_owned(), hint));
        }
        Ok(value)
    }

    /// Like [`Self::value`], but accepts an empty stdin.
    pub(crate) fn value_or_empty(self, argument: &OsStr) -> Result<Vec<u8>, CommandError> {
        if argument == STDIN { read(io::stdin()) } else { self.decode(argument) }
    }
}

/// Converts a value for an operation that addresses rows by value.
pub(crate) fn text(value: &[u8]) -> Result<&str, CommandError> {
    str::from_utf8(value).map_err(|error| {
        let hint = "--value, `find` and `scan --by value` take only text; address the row by key";
        usage(format!("the value is not valid UTF-8: {error}"), hint)
    })
}

/// Warns of a password that ends in whitespace, which its author probably cannot see.
pub(crate) fn warn_of_trailing_spaces(password: &str) {
    if password.ends_with(char::is_whitespace) {
        output::note("warning: the password ends in spaces, which count as a part of it");
    }
}

fn read(stdin: impl Read) -> Result<Vec<u8>, CommandError> {
    let most = VALUE_BYTES_HARD_MAX;
    let mut bytes = Vec::new();
    stdin.take(most as u64 + 1).read_to_end(&mut bytes).map_err(|error| CommandError {
        exit: Exit::Failure,
        message: format!("cannot read stdin: {error}"),
        hint: "pass the value on the command line".to_owned(),
    })?;
    if bytes.len() > most {
        return Err(CommandError {
            exit: Exit::Limit,
            message: format!("stdin exceeds the maximum value size of {most} bytes"),
            hint: "put the data in an object store, and store its address in rdb".to_owned(),
        });
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stdin_is_limited_to_the_largest_value() {
        let long = vec![0xff; VALUE_BYTES_HARD_MAX + 1];
        assert_eq!(read(&long[..]).unwrap_err().exit, Exit::Limit);
        assert!(read(&long[1..]).is_ok_and(|value| value == long[1..]));
    }
}
