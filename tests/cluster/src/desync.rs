//! Sends requests with ambiguous framing, to test the proxy and the nodes for request smuggling.
//!
//! The corpus is in `tests/cluster/desync`. A case has a name, the expected outcome at the proxy
//! and at a node, and its bytes. Each case tries to write a row of its own. Many also embed a whole
//! request that writes a second row, which a server executes if it misreads where the first request
//! ends.
//!
//! A file has one thing per line:
//!
//! * `== NAME` begins a case;
//! * `proxy: WORD` and `node: WORD`, or `both: WORD`: see [`Outcome`];
//! * `| TEXT` is a line of the request, ended by CR and LF; `> TEXT` has no end;
//! * `: NAME = VALUE` is a header field of HTTP/2, where `>` is the body;
//! * `#` begins a remark.
//!
//! In what is sent, `\r`, `\n`, `\t`, `\0`, `\\` and `\xHH` are bytes, and `{...}` stands
//! for something: `{body}` a command, `{smuggled}` a whole request, `{rest}` whatever
//! follows the first empty line, `{a*9}` nine times `a`. `.len` and `.hex` behind the
//! first three are their lengths.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use crate::command::Command;
use crate::frames::{self, Field};
use crate::raw::{Raw, ReadError, request};

/// The collection of rows that the requests write themselves.
pub const OUTER: &str = "outer";
/// The collection of rows that only a request inside another one would write.
pub const INNER: &str = "inner";

/// How long to wait for a response that needs no further bytes from the client.
const PROMPT: Duration = Duration::from_secs(2);
/// How long to wait for a required response, on a busy machine.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long to wait for a further response after the previous one.
const QUIET: Duration = Duration::from_millis(300);

/// The expected outcome of a case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// `refused`: a 4xx response or none, and nothing is written.
    Refused,
    /// `one`: executed as one request. Any bytes after it are rejected.
    One,
    /// `either`: one of the two above.
    Either,
    /// `two`: two requests in a row, both executed.
    Two,
    /// `second`: two requests in a row, of which the first is rejected.
    Second,
}

/// One case.
#[derive(Clone, Debug)]
pub struct Case {
    /// The case's name, which is also part of its rows' keys.
    pub name: String,
    /// The expected outcome at the proxy.
    pub proxy: Outcome,
    /// The expected outcome at a node.
    pub node: Outcome,
    lines: Vec<String>,
}

/// What came back from one case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Received {
    /// The statuses of the responses, without informational (1xx) ones.
    pub statuses: Vec<u16>,
    /// Received bytes that are not part of a response.
    pub unread: String,
}

/// Every case of the corpus.
pub fn corpus() -> Vec<Case> {
    let files = [include_str!("../desync/http1.txt"), include_str!("../desync/http2.txt")];
    let cases: Vec<_> = files.iter().flat_map(|file| parse(file)).collect();
    let names: BTreeMap<_, _> = cases.iter().map(|case| (&case.name, ())).collect();
    assert_eq!(names.len(), cases.len(), "duplicate case name");
    cases
}

fn parse(file: &str) -> Vec<Case> {
    let mut cases: Vec<Case> = Vec::new();
    for line in file.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some(name) = line.strip_prefix("== ") {
            let (name, undecided) = (name.to_owned(), Outcome::Either);
            cases.push(Case { name, proxy: undecided, node: undecided, lines: Vec::new() });
            continue;
        }
        let case = cases.last_mut().unwrap_or_else(|| panic!("{line} belongs to no case"));
        match line.split_once(": ") {
            Some(("proxy", word)) => case.proxy = outcome(word),
            Some(("node", word)) => case.node = outcome(word),
            Some(("both", word)) => (case.proxy, case.node) = (outcome(word), outcome(word)),
            _ => case.lines.push(line.to_owned()),
        }
    }
    cases
}

fn outcome(word: &str) -> Outcome {
    match word {
        "refused" => Outcome::Refused,
        "one" => Outcome::One,
        "either" => Outcome::Either,
        "two" => Outcome::Two,
        "second" => Outcome::Second,
        _ => panic!("unknown outcome {word}"),
    }
}

impl Outcome {
    /// The number of responses to wait for.
    fn responses(self) -> usize {
        match self {
            Self::Refused => 0,
            Self::One | Self::Either => 1,
            Self::Two | Self::Second => 2,
        }
    }
}

impl Case {
    /// The key that the case, or the request embedded in it, writes through the named endpoint.
    pub fn row(&self, endpoint: &str) -> String {
        format!("{endpoint} {}", self.name)
    }

    /// Sends it on a connection of its own.
    pub async fn send(&self, endpoint: &str, expected: Outcome, base: &str, ca: &Path) -> Received {
        let received = match self.fields(endpoint) {
            Some((fields, body)) => {
                let request = frames::request(&fields, &body);
                let statuses =
                    frames::response_statuses(base, ca, &request, RESPONSE_TIMEOUT).await;
                statuses.map(|statuses| Received { statuses, unread: String::new() })
            }
            None => http1(&self.bytes(endpoint), base, ca, expected.responses()).await,
        };
        received.unwrap_or_else(|error| panic!("{endpoint} {}: {error:?}", self.name))
    }

    /// Describes how the result differs from the expected outcome, if it does. `outer` and `inner`
    /// say whether the two rows exist.
    pub fn verify(
        &self,
        expected: Outcome,
        received: &Received,
        outer: bool,
        inner: bool,
    ) -> Option<String> {
        let is_client_error = |status: &u16| (400..500).contains(status);
        let rejected = received.statuses.iter().all(is_client_error);
        let rejected = rejected && !outer && !inner;
        let one = match &*received.statuses {
            [200] => outer && !inner,
            [200, after] => is_client_error(after) && outer && !inner,
            _ => false,
        };
        let two = received.statuses == [200, 200] && outer && inner;
        let second = match &*received.statuses {
            [before, 200] => is_client_error(before) && !outer && inner,
            _ => false,
        };
        let fits = match expected {
            Outcome::Refused => rejected,
            Outcome::One => one,
            Outcome::Either => rejected || one,
            Outcome::Two => two,
            Outcome::Second => second,
        };
        let wrote = |wrote: bool| if wrote { "" } else { "not " };
        (!fits || received.unread.contains("HTTP/")).then(|| {
            format!(
                "{}: expected {expected:?}, got {received:?}; the outer row was {}written, the \
                 inner was {}written",
                self.name,
                wrote(outer),
                wrote(inner)
            )
        })
    }

    /// Its bytes in HTTP/1.1.
    fn bytes(&self, endpoint: &str) -> Vec<u8> {
        let mut text = String::new();
        for line in &self.lines {
            match line.split_at_checked(2) {
                Some(("| ", line)) => text.extend([line, "\\r\\n"]),
                Some(("> ", line)) => text.push_str(line),
                _ if line == "|" => text.push_str("\\r\\n"),
                _ => panic!("{}: {line}", self.name),
            }
        }
        let (head, rest) = text.split_once("\\r\\n\\r\\n").unwrap_or((&text, ""));
        let rest = self.expand(rest, endpoint, b"");
        let ends = if text.contains("\\r\\n\\r\\n") { &b"\r\n\r\n"[..] } else { b"" };
        [&self.expand(head, endpoint, &rest), ends, &rest].concat()
    }

    /// Its header fields and body, if it is of HTTP/2.
    fn fields(&self, endpoint: &str) -> Option<(Vec<Field>, Vec<u8>)> {
        let expand = |text: &str| self.expand(text, endpoint, b"");
        let fields = self.lines.iter().filter_map(|line| line.strip_prefix(": "));
        let fields: Vec<_> = fields
            .map(|field| field.split_once(" = ").unwrap_or_else(|| panic!("{field} has no value")))
            .map(|(name, value)| (expand(name), expand(value)))
            .collect();
        let body = self.lines.iter().filter_map(|line| line.strip_prefix("> "));
        (!fields.is_empty()).then(|| (fields, body.flat_map(expand).collect()))
    }

    /// The bytes that a text stands for.
    fn expand(&self, text: &str, endpoint: &str, rest: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut left = text;
        while let Some(next) = left.chars().next() {
            let used = match next {
                '{' => {
                    let end = left.find('}').unwrap_or_else(|| panic!("{text} has no end"));
                    bytes.extend(self.thing(left.get(1..end).unwrap_or_default(), endpoint, rest));
                    end + 1
                }
                '\\' => escape(left, &mut bytes),
                _ => {
                    bytes.extend(next.to_string().as_bytes());
                    next.len_utf8()
                }
            };
            left = left.get(used..).unwrap_or_default();
        }
        bytes
    }

    fn thing(&self, what: &str, endpoint: &str, rest: &[u8]) -> Vec<u8> {
        if let Some((text, times)) = what.split_once('*') {
            let times = times.parse().expect("a number of times");
            return self.expand(text, endpoint, rest).repeat(times);
        }
        let (name, suffix) = what.split_once('.').unwrap_or((what, ""));
        let row = self.row(endpoint);
        let thing = match name {
            "body" => Command::put_key(OUTER, &row, "v").body.to_string().into_bytes(),
            "smuggled" => request(Command::put_key(INNER, &row, "v").body.to_string().as_bytes()),
            "rest" => rest.to_vec(),
            _ => panic!("{}: unknown placeholder {{{what}}}", self.name),
        };
        match suffix {
            "" => thing,
            "len" => thing.len().to_string().into_bytes(),
            "hex" => format!("{:x}", thing.len()).into_bytes(),
            _ => panic!("{}: unknown placeholder {{{what}}}", self.name),
        }
    }
}

/// Decodes the escape sequence at the start of `text` into `bytes`, and returns its length.
fn escape(text: &str, bytes: &mut Vec<u8>) -> usize {
    let byte = match text.as_bytes().get(1) {
        Some(b'r') => b'\r',
        Some(b'n') => b'\n',
        Some(b't') => b'\t',
        Some(b'0') => 0,
        Some(b'\\') => b'\\',
        Some(b'x') => {
            let digits = text.get(2..4).expect("two digits");
            bytes.push(u8::from_str_radix(digits, 16).expect("hexadecimal digits"));
            return 4;
        }
        _ => panic!("invalid escape sequence in {text}"),
    };
    bytes.push(byte);
    2
}

/// Sends an HTTP/1.1 request, and waits for `must_come` responses or the end of the connection.
async fn http1(
    bytes: &[u8],
    base: &str,
    ca: &Path,
    must_come: usize,
) -> Result<Received, ReadError> {
    let mut raw = Raw::connect(base, ca).await.expect("a connection");
    // The server may close the connection before it has read everything.
    let _cut = raw.send(bytes).await;
    let mut statuses = Vec::new();
    let mut finished = false;
    loop {
        let limit = match statuses.len() {
            _ if finished => RESPONSE_TIMEOUT,
            count if count < must_come => RESPONSE_TIMEOUT,
            0 => PROMPT,
            _ => QUIET,
        };
        match raw.read_response(limit).await {
            Ok(response) if response.status < 200 => {}
            Ok(response) => statuses.push(response.status),
            Err(ReadError::Closed) => break,
            Err(ReadError::Waiting) if finished => return Err(ReadError::Waiting),
            // Half-close the connection, in case the server waits for more bytes.
            Err(ReadError::Waiting) => {
                raw.finish().await;
                finished = true;
            }
        }
    }
    Ok(Received { statuses, unread: String::from_utf8_lossy(raw.unread()).into_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_case_is_read_and_spelled_out() {
        let file = "# a remark\n== a case\nproxy: refused\nnode: one\n| A: {rest.len}\n|\n\
                    > \\x41\\0{a*3}\n";
        let cases = parse(file);
        let [case] = &*cases else { panic!("{cases:?}") };
        assert_eq!(
            (&*case.name, case.proxy, case.node),
            ("a case", Outcome::Refused, Outcome::One)
        );
        assert_eq!(case.bytes("node"), b"A: 5\r\n\r\nA\0aaa");
    }

    #[test]
    fn every_case_of_the_corpus_can_be_spelled_out() {
        for case in corpus() {
            assert!(case.fields("node").is_some() || !case.bytes("node").is_empty());
        }
    }

    #[test]
    fn an_executed_smuggled_request_is_always_a_failure() {
        let file = "== a\nboth: either\n| x\n";
        let case = parse(file).remove(0);
        let received =
            |statuses: &[u16]| Received { statuses: statuses.to_vec(), unread: String::new() };
        let wrong = |received: &Received, outer, inner| {
            case.verify(case.node, received, outer, inner).is_some()
        };
        assert!(!wrong(&received(&[200]), true, false));
        assert!(!wrong(&received(&[200, 400]), true, false));
        assert!(!wrong(&received(&[400]), false, false));
        assert!(!wrong(&received(&[]), false, false));
        assert!(wrong(&received(&[200]), true, true));
        assert!(wrong(&received(&[400]), false, true));
        assert!(wrong(&received(&[200]), false, false));
        assert!(wrong(&received(&[]), true, false));
        assert!(wrong(&received(&[200, 200]), true, false));
        assert!(wrong(&received(&[500]), false, false));
    }
}
