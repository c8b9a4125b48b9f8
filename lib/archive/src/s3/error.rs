//! Reduces the errors of `object_store` to their cause.
//!
//! They quote the whole response, in which S3 may repeat the request with its session token.

use std::error::Error as StdError;
use std::iter::successors;

use object_store::RetryError;
use object_store::client::{HttpError, HttpErrorKind};

use crate::{Error, ErrorKind};

/// The most characters that a message quotes from one field of a response.
const QUOTE_MAX: usize = 200;

pub(super) fn explain(error: object_store::Error) -> Error {
    match response(&error) {
        Some((status, body)) => from_response(status, body),
        None => {
            let cause = causes(&error).last().unwrap_or(&error).to_string();
            Error::new(ErrorKind::Io, if is_dial_error(&error) { cause } else { quote(&cause) })
        }
    }
}

/// Whether there was no connection. Such an error lists the addresses, and quotes no response.
fn is_dial_error(error: &object_store::Error) -> bool {
    let http = causes(error).find_map(|cause| cause.downcast_ref::<HttpError>());
    http.is_some_and(|http| http.kind() == HttpErrorKind::Connect)
}

/// Returns the status and the body of the response that caused the error, if one did.
pub(super) fn response(error: &object_store::Error) -> Option<(u16, &str)> {
    let request = causes(error).find_map(|cause| cause.downcast_ref::<RetryError>())?;
    Some((request.status()?.as_u16(), request.body().unwrap_or_default()))
}

fn causes<'e>(
    error: &'e (dyn StdError + 'static),
) -> impl Iterator<Item = &'e (dyn StdError + 'static)> {
    successors(Some(error), |&cause| cause.source())
}

pub(crate) fn from_response(status: u16, body: &str) -> Error {
    let code = field(body, "Code").unwrap_or_default();
    let kind = match status {
        507 => ErrorKind::Full,
        _ if code.contains("QuotaExceeded") => ErrorKind::Full,
        _ if code == "ExpiredToken" || code == "InvalidToken" => ErrorKind::Denied,
        401 | 403 => ErrorKind::Denied,
        404 => ErrorKind::NotFound,
        _ => ErrorKind::Io,
    };
    let mut message = format!("HTTP {status}");
    for detail in [code, field(body, "Message").unwrap_or_default()] {
        if !detail.is_empty() {
            message = format!("{message}: {detail}");
        }
    }
    Error::new(kind, message)
}

fn field(xml: &str, name: &str) -> Option<String> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    let (text, _) = rest.split_once('<')?;
    Some(quote(text.trim_end_matches('.')))
}

fn quote(text: &str) -> String {
    text.chars().take(QUOTE_MAX).map(|c| if c.is_ascii_graphic() { c } else { ' ' }).collect()
}
