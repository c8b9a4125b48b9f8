//! `rdb gateway`: runs the gateway next to the proxy, and reloads its list of nodes.

use std::convert::Infallible;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::{fs, future, io};

use certificates::{Files, Reloading};
use clap::Args;
use gateway::Node;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;

use crate::config::check::named_address;
use crate::config::{Log, LogFormat, seeds};
use crate::exit::{Exit, Failure};
use crate::reload::{self, Debounce};
use crate::runtime;
use crate::signals::StopSignals;
use crate::{systemd, telemetry};

/// The protocols offered to nodes (ALPN).
const PROTOCOLS: [&[u8]; 1] = [b"h2"];

/// The maximum length of an abstract socket name. HAProxy pads shorter names with zero bytes, and
/// the kernel treats the padding as part of the name.
const ABSTRACT_BYTES: usize = 107;

/// The arguments of `rdb gateway`.
#[derive(Clone, Debug, Args)]
pub struct GatewayArgs {
    /// Abstract socket (abns@NAME in HAProxy) on which to accept plain HTTP/1.1 from the proxy.
    /// Any process in the same network namespace can connect to it and act as the proxy.
    #[arg(long, value_name = "NAME", required_unless_present = "socket")]
    pub listen: Option<String>,
    /// Socket file (unix@FILE in HAProxy) to use instead of --listen. The umask and the directory's
    /// permissions decide who can connect to it.
    #[arg(long, value_name = "FILE", conflicts_with = "listen")]
    pub socket: Option<PathBuf>,
    /// Names and client addresses of the nodes.
    #[arg(long, value_name = "NAME=HOST:PORT,...", required_unless_present = "nodes_file")]
    #[arg(value_delimiter = ',', value_parser = node)]
    pub nodes: Vec<Node>,
    /// File that lists the nodes, separated by commas or newlines; # starts a comment. Changes are
    /// applied without dropping requests. To change it, write a new file and rename it.
    #[arg(long, value_name = "FILE", conflicts_with = "nodes")]
    pub nodes_file: Option<PathBuf>,
    /// The proxy's certificate. Nodes recognize it by its role (OU=proxy).
    #[arg(long, value_name = "FILE")]
    pub cert: PathBuf,
    /// The private key of --cert. Both may be in the same file.
    #[arg(long, value_name = "FILE")]
    pub key: PathBuf,
    /// The CA that signs the nodes' certificates.
    #[arg(long, value_name = "FILE")]
    pub ca: PathBuf,
    /// Number of worker threads [default: half the number of CPUs].
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u16).range(1..=256))]
    pub threads: Option<u16>,
}

/// Runs until SIGTERM or SIGINT, then exits without draining. Stop the proxy first.
pub fn run(args: GatewayArgs) -> Result<Exit, Failure> {
    telemetry::start(&Log { format: LogFormat::Text, level: "info".to_owned() });
    let GatewayArgs { listen, socket, nodes, nodes_file, cert, key, ca, threads } = args;
    let nodes = nodes_file.as_deref().map_or(Ok(nodes), read);
    let (listed, nodes) = watch::channel(nodes.map_err(Failure::usage)?);
    let files = Files { chain: cert, key, ca_bundle: Some(ca), client_only_ca: None };
    let tls = Reloading::new(files, |read| read.client(&PROTOCOLS))?;

    let _limit = platform::current::raise_open_file_limit();
    let threads = threads.map_or_else(half_the_cpus, usize::from);
    runtime::start(threads)?.block_on(async {
        let mut signals = StopSignals::listen();
        let name = listen.unwrap_or_default();
        let (listen, listener) = match socket {
            Some(file) => (format!("unix@{}", file.display()), bind_file(&file).await),
            None => (format!("abns@{name}"), UnixListener::bind(path(&name))),
        };
        let listener = listener.map_err(Failure::cannot(format!("listen on {listen}")))?;
        tracing::info!(listen, "gateway is up");
        systemd::report_start();

        tokio::select! {
            never = gateway::serve(&listener, nodes, tls) => match never {},
            never = follow(nodes_file, listed) => match never {},
            () = signals.recv() => Ok(Exit::Success),
        }
    })
}

/// Listens on a socket file, and replaces one that an earlier process has left behind.
async fn bind_file(file: &Path) -> io::Result<UnixListener> {
    if fs::symlink_metadata(file).is_ok_and(|metadata| metadata.file_type().is_socket())
        && let Err(error) = UnixStream::connect(file).await
        && error.kind() == io::ErrorKind::ConnectionRefused
    {
        fs::remove_file(file)?;
    }
    UnixListener::bind(file)
}

/// Publishes the node list whenever the file changes. An invalid file is logged and ignored.
async fn follow(file: Option<PathBuf>, listed: watch::Sender<Vec<Node>>) -> Infallible {
    let Some(file) = file else { return future::pending().await };
    let initial = listed.borrow().clone();
    let on_change = |result: Result<Vec<Node>, String>| match result {
        Ok(nodes) => {
            let count = nodes.len();
            listed.send_replace(nodes);
            tracing::info!(nodes = count, "a new list of nodes is in use");
        }
        Err(reason) => tracing::warn!(reason, "keeping the old list of nodes; fix the nodes file"),
    };
    reload::poll(initial, Debounce::Off, move || read(&file), on_change).await
}

fn read(file: &Path) -> Result<Vec<Node>, String> {
    let text = text::read(file).map_err(|error| error.to_string());
    let nodes = text.and_then(|text| nodes(&text));
    nodes.map_err(|why| format!("--nodes-file {}: {why}", file.display()))
}

fn nodes(text: &str) -> Result<Vec<Node>, String> {
    let nodes: Vec<_> = seeds::entries(text)
        .map(|entry| node(entry).map_err(|why| format!("`{entry}`: {why}")))
        .collect::<Result<_, _>>()?;
    if nodes.is_empty() { Err("no nodes are listed".to_owned()) } else { Ok(nodes) }
}

/// The default number of threads. It leaves the other half to nodes and other local processes.
fn half_the_cpus() -> usize {
    std::thread::available_parallelism().map_or(1, |cpus| cpus.get().div_ceil(2))
}

fn path(name: &str) -> PathBuf {
    format!("\0{name:\0<ABSTRACT_BYTES$}").into()
}

fn node(text: &str) -> Result<Node, &'static str> {
    let (name, address) = named_address(text).ok_or("expected name=host:port")?;
    Ok(Node { name: name.to_owned(), address: address.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_has_commas_lines_and_comments_and_is_taken_whole_or_not_at_all() {
        let listed = nodes("# all\na=a:1, b=b:2\r\n\nc=c:3 # d=d:4\n").unwrap();
        assert_eq!(listed, ["a=a:1", "b=b:2", "c=c:3"].map(|entry| node(entry).unwrap()));
        assert_eq!(nodes("a=a:1\nb=b").unwrap_err(), "`b=b`: expected name=host:port");
        assert_eq!(nodes("# a=a:1\n").unwrap_err(), "no nodes are listed");
    }

    #[tokio::test]
    async fn only_an_abandoned_socket_file_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("socket");
        let first = bind_file(&socket).await.unwrap();
        assert_eq!(bind_file(&socket).await.unwrap_err().kind(), io::ErrorKind::AddrInUse);
        drop(first);
        let _second = bind_file(&socket).await.unwrap();
        UnixStream::connect(&socket).await.unwrap();

        let notes = directory.path().join("notes");
        fs::write(&notes, "text").unwrap();
        bind_file(&notes).await.unwrap_err();
        assert_eq!(fs::read_to_string(&notes).unwrap(), "text");
    }

    #[test]
    fn a_socket_has_the_name_that_haproxy_gives_it() {
        let name = path("gateway").into_os_string().into_encoded_bytes();
        assert_eq!(name.len(), 108, "the whole of sun_path");
        assert!(name.starts_with(b"\0gateway\0") && name.ends_with(b"\0"));
    }
}
