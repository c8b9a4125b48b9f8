//! Builds the client from the global flags.

use std::path::Path;
use std::{env, fs};

use client::stream::Stream;
use client::{BuildError, Builder, Client, Step};

use crate::error::{CommandError, usage};
use crate::flags::{GlobalFlags, Verbosity};
use crate::output;
use crate::table::escape_field;

/// Has the token. It is no flag, since anybody on the machine can read those.
pub(crate) const TOKEN_VARIABLE: &str = "RDBCTL_TOKEN";

/// A client for what the flags name.
pub(crate) fn connect(global: &GlobalFlags) -> Result<Client, CommandError> {
    builder(global)?.build().map_err(unbuilt)
}

/// A stream to the same. Needs a runtime.
pub(crate) fn stream(global: &GlobalFlags) -> Result<Stream, CommandError> {
    builder(global)?.stream().map_err(unbuilt)
}

fn unbuilt(error: BuildError) -> CommandError {
    usage(error.to_string(), "`rdbctl --help` shows how to name nodes and certificates")
}

fn builder(global: &GlobalFlags) -> Result<Builder, CommandError> {
    let mut builder = Client::builder().endpoints(&global.endpoints).timeout(global.timeout);
    if let Some(path) = &global.cacert {
        let hint = "--cacert or RDBCTL_CACERT names a file with the cluster's authority";
        builder = builder.ca_pem(read(path, hint)?);
    }
    if let (Some(cert), Some(key)) = (&global.cert, &global.key) {
        let hint = "--cert and --key, or RDBCTL_CERT and RDBCTL_KEY, name your own certificate";
        builder = builder.identity_pem(read(cert, hint)?, read(key, hint)?);
    }
    if let Some(path) = &global.token_file {
        builder =
            builder.token(&secret(path, "--token-file names a file with nothing but a token")?);
    } else if let Some(token) = token_of_environment() {
        builder = builder.token(&token);
    }
    if global.insecure_skip_verify {
        output::note("warning: nobody's certificate is verified; do not send secrets");
        builder = builder.insecure_skip_verify();
    }
    if global.verbosity() == Verbosity::Verbose {
        builder = builder.trace(|step| output::note(escape_field(&trace_line(step))));
    }
    Ok(builder)
}

/// An empty variable is like none.
pub(crate) fn token_of_environment() -> Option<String> {
    let token = env::var_os(TOKEN_VARIABLE)?.to_string_lossy().into_owned();
    Some(token).filter(|token| !token.trim().is_empty())
}

/// The one word in a file, without the byte order mark and the line end that editors add.
pub(crate) fn secret(path: &Path, hint: &str) -> Result<String, CommandError> {
    let text = String::from_utf8_lossy(&read(path, hint)?).into_owned();
    let word = text.trim_start_matches('\u{feff}').trim();
    if word.is_empty() || !word.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(usage(format!("{} does not hold one word in UTF-8", path.display()), hint));
    }
    Ok(word.to_owned())
}

fn trace_line(step: Step<'_>) -> String {
    match step {
        Step::Asked { endpoint, what } => format!("ask {endpoint}: {what}"),
        Step::Failed { endpoint, code, message, again } => {
            let next = match again {
                None => "no further attempt".to_owned(),
                Some(pause) if pause.is_zero() => "try again at once".to_owned(),
                Some(pause) => format!("try again in {} ms", pause.as_millis()),
            };
            format!("failed {endpoint}: {code}: {message}; {next}")
        }
    }
}

fn read(path: &Path, hint: &str) -> Result<Vec<u8>, CommandError> {
    fs::read(path).map_err(|error| usage(format!("read {}: {error}", path.display()), hint))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_step_is_a_line() {
        let endpoint = "https://a:1";
        assert_eq!(trace_line(Step::Asked { endpoint, what: "put" }), "ask https://a:1: put");
        let failed = |again| {
            trace_line(Step::Failed { endpoint, code: "no_leader", message: "elects", again })
        };
        assert_eq!(failed(None), "failed https://a:1: no_leader: elects; no further attempt");
        assert!(failed(Some(Duration::ZERO)).ends_with("; try again at once"));
        assert!(failed(Some(Duration::from_millis(25))).ends_with("; try again in 25 ms"));
    }
}
