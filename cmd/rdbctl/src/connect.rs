//! Builds the client from the global flags.

use std::ffi::OsString;
use std::path::Path;
use std::{env, io};

use client::retry::Policy;
use client::stream::Stream;
use client::{BuildError, Builder, Client, Step};

use crate::error::{CommandError, usage};
use crate::flags::{GlobalFlags, Verbosity};
use crate::output;
use crate::table::escape_field;

/// The environment variable with the token. There is no flag for it, because every user of the
/// machine can read command lines.
pub(crate) const TOKEN_VARIABLE: &str = "RDBCTL_TOKEN";

/// Builds a client for the endpoints and credentials in the flags.
pub(crate) fn connect(global: &GlobalFlags) -> Result<Client, CommandError> {
    builder(global)?.build().map_err(build_error)
}

/// Builds a client for the endpoints in the flags, without any credentials.
pub(crate) fn connect_anonymously(global: &GlobalFlags) -> Result<Client, CommandError> {
    anonymous_builder(global)?.build().map_err(build_error)
}

/// Builds a client without retries for each endpoint.
pub(crate) fn connect_each(global: &GlobalFlags) -> Result<Vec<Client>, CommandError> {
    let builder = builder(global)?.retries(Policy { attempts_max: 1, ..Policy::default() });
    let build = |endpoint| builder.clone().endpoints([endpoint]).build().map_err(build_error);
    global.endpoints.iter().map(build).collect()
}

/// Builds a stream for the endpoints and credentials in the flags. Must be called on a runtime.
pub(crate) fn stream(global: &GlobalFlags) -> Result<Stream, CommandError> {
    builder(global)?.stream().map_err(build_error)
}

fn build_error(error: BuildError) -> CommandError {
    usage(error.to_string(), "`rdbctl --help` shows how to set endpoints and certificates")
}

fn anonymous_builder(global: &GlobalFlags) -> Result<Builder, CommandError> {
    let mut builder = Client::builder().endpoints(&global.endpoints).timeout(global.timeout);
    if let Some(path) = &global.cacert {
        let hint = "set --cacert or RDBCTL_CACERT to the cluster's CA certificate";
        builder = builder.ca_pem(read_pem(path, hint)?);
    }
    if global.insecure_skip_verify {
        builder = builder.insecure_skip_verify();
    }
    if global.verbosity() == Verbosity::Verbose {
        builder = builder.trace(|step| output::note(escape_field(&trace_line(step))));
    }
    Ok(builder)
}

fn builder(global: &GlobalFlags) -> Result<Builder, CommandError> {
    let mut builder = anonymous_builder(global)?;
    if let (Some(cert), Some(key)) = (&global.cert, &global.key) {
        let hint = "set --cert and --key, or RDBCTL_CERT and RDBCTL_KEY, to your client \
                    certificate and its private key";
        builder = builder.identity_pem(read_pem(cert, hint)?, read_pem(key, hint)?);
    }
    if let Some(path) = &global.token_file {
        builder =
            builder.token(&secret(path, "set --token-file to a file that contains only a token")?);
    } else if let Some(token) = token_of_environment() {
        let token = token.to_str().ok_or_else(|| {
            usage(format!("{TOKEN_VARIABLE} is not valid UTF-8"), "set it to only a token")
        })?;
        builder = builder.token(token);
    }
    if global.insecure_skip_verify {
        output::note("warning: server certificates are not verified; do not send secrets");
    }
    Ok(builder)
}

/// Returns the token in [`TOKEN_VARIABLE`]. A blank variable counts as unset.
pub(crate) fn token_of_environment() -> Option<OsString> {
    env::var_os(TOKEN_VARIABLE).filter(|token| token.to_str().map(str::trim) != Some(""))
}

/// Reads a file that contains one word, without the newline that editors add.
pub(crate) fn secret(path: &Path, hint: &str) -> Result<String, CommandError> {
    let text = read_text(path, hint)?;
    let word = text.trim();
    if word.is_empty() || !word.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(usage(format!("{} must contain exactly one ASCII word", path.display()), hint));
    }
    Ok(word.to_owned())
}

fn trace_line(step: Step<'_>) -> String {
    match step {
        Step::Asked { endpoint, what } => format!("request {endpoint}: {what}"),
        Step::Failed { endpoint, code, message, again } => {
            let next = match again {
                None => "not retrying".to_owned(),
                Some(pause) if pause.is_zero() => "retrying immediately".to_owned(),
                Some(pause) => format!("retrying in {} ms", pause.as_millis()),
            };
            format!("failed {endpoint}: {code}: {message}; {next}")
        }
    }
}

/// Reads a text file that a flag names.
pub(crate) fn read_text(path: &Path, hint: &str) -> Result<String, CommandError> {
    text::read(path).map_err(|error| unreadable(path, &error, hint))
}

/// Reads a PEM file that a flag names.
pub(crate) fn read_pem(path: &Path, hint: &str) -> Result<String, CommandError> {
    text::read_pem(path).map_err(|error| unreadable(path, &error, hint))
}

fn unreadable(path: &Path, error: &io::Error, hint: &str) -> CommandError {
    usage(format!("cannot read {}: {error}", path.display()), hint)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_token_file_is_decoded_or_rejected_without_being_quoted() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, b"\xff\xfea\0b\0\r\0\n\0").unwrap();
        assert_eq!(secret(file.path(), "").unwrap(), "ab");

        std::fs::write(&file, b"hush\xff").unwrap();
        let cause = "line 1: the text is not valid UTF-8; save it as UTF-8";
        let expected = format!("cannot read {}: {cause}", file.path().display());
        assert_eq!(secret(file.path(), "").unwrap_err().message, expected);
    }

    #[test]
    fn a_step_is_a_line() {
        let endpoint = "https://a:1";
        assert_eq!(trace_line(Step::Asked { endpoint, what: "put" }), "request https://a:1: put");
        let failed = |again| {
            trace_line(Step::Failed { endpoint, code: "no_leader", message: "elects", again })
        };
        assert_eq!(failed(None), "failed https://a:1: no_leader: elects; not retrying");
        assert!(failed(Some(Duration::ZERO)).ends_with("; retrying immediately"));
        assert!(failed(Some(Duration::from_millis(25))).ends_with("; retrying in 25 ms"));
    }
}
