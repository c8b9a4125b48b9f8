//! Gateway: runs beside the proxy, until it is told to stop.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::{fs, future};

use certificates::{Files, Reloading};
use clap::Args;
use gateway::Node;
use tokio::net::UnixListener;
use tokio::sync::watch;

use crate::config::check::named_address;
use crate::config::{Log, LogFormat, seeds};
use crate::exit::{Exit, Failure};
use crate::node::descriptors;
use crate::reload::{self, Debounce};
use crate::runtime;
use crate::signals::StopSignals;
use crate::telemetry;

/// The protocols offered to nodes (ALPN).
const PROTOCOLS: [&[u8]; 1] = [b"h2"];

/// The longest name of an abstract socket. HAProxy fills up shorter ones with zeros, and the
/// system takes those for a part of the name.
const ABSTRACT_BYTES: usize = 107;

/// The arguments of `rdb gateway`.
#[derive(Clone, Debug, Args)]
pub struct GatewayArgs {
    /// The socket on which the proxy speaks plain HTTP/1.1: what HAProxy calls abns@NAME.
    /// Whoever can connect to it, from the same network namespace, speaks for the proxy.
    #[arg(long, value_name = "NAME")]
    pub listen: String,
    /// The nodes and where they serve clients.
    #[arg(long, value_name = "NAME=HOST:PORT,...", required_unless_present = "nodes_file")]
    #[arg(value_delimiter = ',', value_parser = node)]
    pub nodes: Vec<Node>,
    /// The same in a file, by commas or lines, with # for comments. Changes are taken up without
    /// dropping a request; write a new file and rename it.
    #[arg(long, value_name = "FILE", conflicts_with = "nodes")]
    pub nodes_file: Option<PathBuf>,
    /// The proxy's certificate, which nodes know by its role (OU=proxy).
    #[arg(long, value_name = "FILE")]
    pub cert: PathBuf,
    /// Its private key. May be the same file.
    #[arg(long, value_name = "FILE")]
    pub key: PathBuf,
    /// The authority of the nodes' certificates.
    #[arg(long, value_name = "FILE")]
    pub ca: PathBuf,
    /// Threads that serve [default: half as many as there are processors].
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u16).range(1..=256))]
    pub threads: Option<u16>,
}

/// Runs until SIGTERM or SIGINT. Then it ends at once: the proxy is to be stopped first.
pub fn run(args: GatewayArgs) -> Result<Exit, Failure> {
    telemetry::start(&Log { format: LogFormat::Text, level: "info".to_owned() });
    let GatewayArgs { listen, nodes, nodes_file, cert, key, ca, threads } = args;
    let nodes = nodes_file.as_deref().map_or(Ok(nodes), read);
    let (listed, nodes) = watch::channel(nodes.map_err(Failure::usage)?);
    let files = Files { chain: cert, key, authorities: Some(ca) };
    let tls = Reloading::new(files, |read| read.client(&PROTOCOLS))?;
    let _limit = descriptors::raise();
    let threads = threads.map_or_else(half_of_the_processors, usize::from);
    runtime::start(threads)?.block_on(async {
        let mut signals = StopSignals::listen();
        let listener = UnixListener::bind(path(&listen));
        let listener = listener.map_err(Failure::cannot(format!("listen on abns@{listen}")))?;
        tracing::info!(listen, "gateway is up");
        tokio::select! {
            never = gateway::serve(&listener, nodes, tls) => match never {},
            never = follow(nodes_file, listed) => match never {},
            () = signals.recv() => Ok(Exit::Success),
        }
    })
}

/// Publishes each change of the file. One that cannot be used changes nothing.
async fn follow(file: Option<PathBuf>, listed: watch::Sender<Vec<Node>>) -> Infallible {
    let Some(file) = file else { return future::pending().await };
    let initial = listed.borrow().clone();
    let on_change = |result: Result<Vec<Node>, String>| match result {
        Ok(nodes) => {
            let count = nodes.len();
            listed.send_replace(nodes);
            tracing::info!(nodes = count, "a new list of nodes is in use");
        }
        Err(reason) => tracing::warn!(reason, "the old list of nodes stays: mend the file"),
    };
    reload::poll(initial, Debounce::Off, move || read(&file), on_change).await
}

fn read(file: &Path) -> Result<Vec<Node>, String> {
    let text = fs::read_to_string(file).map_err(|error| error.to_string());
    let nodes = text.and_then(|text| nodes(&text));
    nodes.map_err(|why| format!("--nodes-file {}: {why}", file.display()))
}

fn nodes(text: &str) -> Result<Vec<Node>, String> {
    let nodes: Vec<_> = seeds::entries(text)
        .map(|entry| node(entry).map_err(|why| format!("`{entry}`: {why}")))
        .collect::<Result<_, _>>()?;
    if nodes.is_empty() { Err("it names no node".to_owned()) } else { Ok(nodes) }
}

/// The nodes, and whoever else is on this machine, need the other half.
fn half_of_the_processors() -> usize {
    std::thread::available_parallelism().map_or(1, |processors| processors.get().div_ceil(2))
}

fn path(name: &str) -> PathBuf {
    format!("\0{name:\0<ABSTRACT_BYTES$}").into()
}

fn node(text: &str) -> Result<Node, &'static str> {
    let (name, address) = named_address(text).ok_or("it is not name=host:port")?;
    Ok(Node { name: name.to_owned(), address: address.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_has_commas_lines_and_comments_and_is_taken_whole_or_not_at_all() {
        let listed = nodes("# all\na=a:1, b=b:2\r\n\nc=c:3 # d=d:4\n").unwrap();
        assert_eq!(listed, ["a=a:1", "b=b:2", "c=c:3"].map(|entry| node(entry).unwrap()));
        assert_eq!(nodes("a=a:1\nb=b").unwrap_err(), "`b=b`: it is not name=host:port");
        assert_eq!(nodes("# a=a:1\n").unwrap_err(), "it names no node");
    }

    #[test]
    fn a_socket_has_the_name_that_haproxy_gives_it() {
        let name = path("gateway").into_os_string().into_encoded_bytes();
        assert_eq!(name.len(), 108, "the whole of sun_path");
        assert!(name.starts_with(b"\0gateway\0") && name.ends_with(b"\0"));
    }
}
