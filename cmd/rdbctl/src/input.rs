//! Reads a value from stdin, and opens input files that may be stdin.
//!
//! A value of `-` stands for all of stdin, byte for byte, so `put` reads back exactly what `get -n`
//! wrote. A value is limited to [`VALUE_BYTES_HARD_MAX`], because no cluster accepts more.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use api::limits::VALUE_BYTES_HARD_MAX;

use crate::error::CommandError;
use crate::exit::Exit;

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

/// Replaces the value that is `-` with the contents of `stdin`. At most one value may be `-`.
pub(crate) fn resolve(values: Vec<&mut String>, stdin: &mut impl Read) -> Result<(), CommandError> {
    let mut wanted = values.into_iter().filter(|value| *value == STDIN);
    let Some(value) = wanted.next() else { return Ok(()) };
    if wanted.next().is_some() {
        return Err(CommandError {
            exit: Exit::Usage,
            message: "only one value can be read from stdin".to_owned(),
            hint: "pass the other value on the command line".to_owned(),
        });
    }
    *value = read(stdin)?;
    Ok(())
}

fn read(stdin: &mut impl Read) -> Result<String, CommandError> {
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
    if bytes.is_empty() {
        return Err(CommandError {
            exit: Exit::Usage,
            message: "stdin is empty, but the value must not be".to_owned(),
            hint: "check whether the command before the pipe failed".to_owned(),
        });
    }
    String::from_utf8(bytes).map_err(|error| CommandError {
        exit: Exit::Usage,
        message: format!("stdin is not valid UTF-8: {}", error.utf8_error()),
        hint: "encode it first, for example with `base64`".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolved(values: &[&str], mut stdin: &[u8]) -> Result<Vec<String>, Exit> {
        let mut values: Vec<_> = values.iter().map(|value| (*value).to_owned()).collect();
        resolve(values.iter_mut().collect(), &mut stdin).map_err(|failure| failure.exit)?;
        Ok(values)
    }

    #[test]
    fn a_dash_is_all_of_stdin_byte_for_byte() {
        assert_eq!(resolved(&["a", "-"], b"x\ny\n").unwrap(), ["a", "x\ny\n"]);
        assert_eq!(resolved(&["a", "--"], b"x").unwrap(), ["a", "--"]);
        assert_eq!(resolved(&[], b"x").unwrap(), [""; 0]);
    }

    #[test]
    fn invalid_values_from_stdin_are_rejected() {
        assert_eq!(resolved(&["-", "-"], b"x"), Err(Exit::Usage));
        assert_eq!(resolved(&["-"], b""), Err(Exit::Usage));
        assert_eq!(resolved(&["-"], b"\xff"), Err(Exit::Usage));
        let long = vec![b'x'; VALUE_BYTES_HARD_MAX + 1];
        assert_eq!(resolved(&["-"], &long), Err(Exit::Limit));
        assert!(resolved(&["-"], &long[1..]).is_ok());
    }
}
