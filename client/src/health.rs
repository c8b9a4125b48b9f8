//! Checks whether each endpoint is alive, and whether it is ready for requests.
//!
//! A response that is not in a node's format is an error. The error page of a proxy, for example,
//! is not reported as "not ready".

use http::{Method, StatusCode};

use crate::attempt::{Received, wrong_status};
use crate::error::Error;
use crate::handle::Client;

/// The kind of health check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probe {
    /// Checks that the process is running, with `GET /livez`.
    Live,
    /// Checks that the node is ready to serve requests, with `GET /readyz`.
    Ready,
}

/// One endpoint's result from [`Client::healths`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    /// The endpoint, as `https://host:port`.
    pub endpoint: String,
    /// The node's report, or the reason why there is none. A node that responds but is not ready
    /// gives `Ok`, with [`Checkup::well`] set to false.
    pub checkup: Result<Checkup, Error>,
}

/// A node's report on its health.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkup {
    /// Whether the node passed the probe.
    pub well: bool,
    /// The individual checks that the node ran. The list is empty for [`Probe::Live`].
    pub checks: Vec<Check>,
}

/// The result of one readiness check, such as that of the node's storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// The name of the check.
    pub name: String,
    /// The reason why the check failed, or `None` if it passed.
    pub failure: Option<String>,
}

impl Client {
    /// Runs a health check on every endpoint.
    ///
    /// All endpoints are queried concurrently and without retries. Returns one result per
    /// endpoint, in the order of [`Builder::endpoints`](crate::Builder::endpoints).
    pub async fn healths(&self, probe: Probe) -> Vec<Health> {
        let path = match probe {
            Probe::Live => "/livez",
            Probe::Ready => "/readyz?verbose",
        };
        let read = |response: Received| {
            Ok(checkup(response.status, &String::from_utf8_lossy(&response.body)))
        };
        let all = self.shared.broadcast_path(Method::GET, path, read);
        all.await.map(|(endpoint, checkup)| Health { endpoint, checkup }).collect()
    }
}

/// Parses a response from `/livez` or `/readyz`.
pub(crate) fn checkup(status: StatusCode, text: &str) -> Result<Checkup, Error> {
    let well = match status {
        StatusCode::OK => true,
        StatusCode::SERVICE_UNAVAILABLE => false,
        _ => return Err(wrong_status(status).into_error(false)),
    };
    let (checks, end) = read(text);
    let failing = checks.iter().any(|check| check.failure.is_some());
    match (well, end) {
        (true, "ok" | "ready") if !failing => Ok(Checkup { well, checks }),
        (false, "not ready") if failing => Ok(Checkup { well, checks }),
        (false, _) => Err(wrong_status(status).into_error(false)),
        (true, _) => Err(Error::Garbled { message: "not an rdb health report".to_owned() }),
    }
}

/// Parses the leading lines that are checks, and returns them with the remaining text.
fn read(text: &str) -> (Vec<Check>, &str) {
    let mut checks = Vec::new();
    let mut rest = text;
    while let Some((line, after)) = rest.split_once('\n') {
        let Some(check) = check(line) else { break };
        checks.push(check);
        rest = after;
    }
    (checks, rest)
}

fn check(line: &str) -> Option<Check> {
    let (name, failure) = match line.strip_prefix("[-]") {
        Some(failed) => {
            let (name, reason) = failed.split_once(" failed: ")?;
            (name, Some(reason.to_owned()))
        }
        None => (line.strip_prefix("[+]")?.strip_suffix(" ok")?, None),
    };
    Some(Check { name: name.to_owned(), failure })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(status: StatusCode, text: &str) -> Option<(bool, Vec<Option<String>>)> {
        let checkup = checkup(status, text).ok()?;
        let failures = checkup.checks.into_iter().map(|check| check.failure);
        Some((checkup.well, failures.collect()))
    }

    #[test]
    fn a_node_says_yes_in_one_word_or_with_all_checks() {
        assert_eq!(of(StatusCode::OK, "ok"), Some((true, vec![])));
        let all = "[+]storage ok\n[+]accepting ok\nready";
        assert_eq!(of(StatusCode::OK, all), Some((true, vec![None, None])));
    }

    #[test]
    fn a_node_says_no_with_its_reasons() {
        let text = "[+]identity ok\n[-]storage failed: read: only\nnot ready";
        let expected = Some((false, vec![None, Some("read: only".to_owned())]));
        assert_eq!(of(StatusCode::SERVICE_UNAVAILABLE, text), expected);
    }

    #[test]
    fn health_check_rejects_a_response_from_another_server() {
        for (status, text) in [
            (StatusCode::OK, "<html>welcome</html>"),
            (StatusCode::OK, ""),
            (StatusCode::OK, "[-]storage failed: x\nready"),
            (StatusCode::SERVICE_UNAVAILABLE, "No server is available"),
            (StatusCode::SERVICE_UNAVAILABLE, "[+]storage ok\nnot ready"),
            (StatusCode::NOT_FOUND, "ok"),
        ] {
            assert_eq!(of(status, text), None, "{status} {text}");
        }
    }
}
