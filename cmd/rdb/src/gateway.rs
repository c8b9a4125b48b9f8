//! Gateway: runs beside the proxy, until it is told to stop.

use std::path::PathBuf;

use certificates::{Files, Reloading};
use clap::Args;
use gateway::Node;
use tokio::net::UnixListener;

use crate::config::check::named_address;
use crate::config::{Log, LogFormat};
use crate::exit::{Exit, Failure};
use crate::node::descriptors;
use crate::runtime::{self, StopSignals};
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
    #[arg(long, value_name = "NAME=HOST:PORT,...", required = true)]
    #[arg(value_delimiter = ',', value_parser = node)]
    pub nodes: Vec<Node>,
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
    let GatewayArgs { listen, nodes, cert, key, ca, threads } = args;
    let files = Files { chain: cert, key, authorities: Some(ca) };
    let tls = Reloading::new(files, |read| read.client(&PROTOCOLS))?;
    let _limit = descriptors::raise();
    let threads = threads.map_or_else(half_of_the_processors, usize::from);
    runtime::start(threads)?.block_on(async {
        let mut signals = StopSignals::listen(&[])?;
        let listener = UnixListener::bind(path(&listen));
        let listener = listener.map_err(Failure::cannot(format!("listen on abns@{listen}")))?;
        tracing::info!(listen, "gateway is up");
        tokio::select! {
                    never = gateway::serve(&listener, nodes, tls) => match never {},
        () = signals.recv() => Ok(Exit::Success),
        }
    })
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
    fn a_socket_has_the_name_that_haproxy_gives_it() {
        let name = path("gateway").into_os_string().into_encoded_bytes();
        assert_eq!(name.len(), 108, "the whole of sun_path");
        assert!(name.starts_with(b"\0gateway\0") && name.ends_with(b"\0"));
    }
}
