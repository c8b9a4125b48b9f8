//! Runs the `rdbctl` binary, and stub nodes with canned responses.

#![allow(unreachable_pub, reason = "pub reads as 'for the tests' here")]

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Output, Stdio};
use std::thread;

/// Returns an address without a listener.
pub fn unused_address() -> String {
    // The port of an open connection cannot go to another test's listener.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let connection = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let (_, connection) = Box::leak(Box::new((listener, connection)));
    format!("http://{}", connection.local_addr().unwrap())
}

/// Builds a command for the binary, without the `RDBCTL_*` variables of the environment.
pub fn command(args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_rdbctl"));
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("RDBCTL_")) {
        command.env_remove(name);
    }
    command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Starts the binary.
pub fn started(args: &[&str]) -> Child {
    command(args).spawn().expect("the binary is built with the test")
}

/// Runs the binary with `stdin` as its input.
pub fn rdbctl(args: &[&str], stdin: &[u8]) -> Output {
    let mut child = started(args);
    // A command that does not read stdin may have exited already.
    let _closed = child.stdin.take().unwrap().write_all(stdin);
    child.wait_with_output().unwrap()
}

/// Runs the binary, and returns its exit code, stdout and stderr.
pub fn ran(args: &[&str], stdin: &[u8]) -> (i32, String, String) {
    let output = rdbctl(args, stdin);
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

/// Starts a stub node that sends this response to every request. Returns its address.
pub fn node(status: &str, headers: &str, body: &str) -> String {
    let body = body.to_owned();
    responding(status, headers, move |_| body.clone())
}

/// Starts a stub node that computes the response body from each request. Returns its address.
pub fn responding(
    status: &str,
    headers: &str,
    body: impl Fn(&str) -> String + Send + 'static,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let head = format!("HTTP/1.1 {status}\r\n{headers}connection: close\r\n");
    thread::spawn(move || {
        for mut socket in listener.incoming().map_while(Result::ok) {
            let body = body(&read_request(&mut socket));
            let response = format!("{head}content-length: {}\r\n\r\n{body}", body.len());
            let _closed = socket.write_all(response.as_bytes());
        }
    });
    format!("http://{address}")
}

/// Reads a whole request. Closing a socket with unread bytes resets the connection, which may lose
/// the response.
fn read_request(socket: &mut TcpStream) -> String {
    let mut request = Vec::new();
    let mut some = [0; 16_384];
    while !is_whole(&request) {
        match socket.read(&mut some) {
            Ok(read @ 1..) => request.extend_from_slice(&some[..read]),
            _ => break,
        }
    }
    String::from_utf8_lossy(&request).into_owned()
}

fn is_whole(request: &[u8]) -> bool {
    let text = String::from_utf8_lossy(request).to_ascii_lowercase();
    let Some((head, body)) = text.split_once("\r\n\r\n") else { return false };
    let length = head.lines().find_map(|line| line.strip_prefix("content-length:"));
    length.is_none_or(|length| body.len() >= length.trim().parse().unwrap())
}

pub fn problem(status: &str, applied: &str, code: &str, retryable: bool) -> String {
    let headers = format!("content-type: application/problem+json\r\nrdb-applied: {applied}\r\n");
    let body = format!(r#"{{"code":"{code}","detail":"no {code}","retryable":{retryable}}}"#);
    node(status, &headers, &body)
}

pub fn row(status: &str, key: &str, value: &str) -> String {
    let headers = "content-type: application/json\r\nrdb-version: 7\r\n";
    let body = format!(r#"{{"collection":"c","key":"{key}","value":"{value}"}}"#);
    node(status, headers, &body)
}
