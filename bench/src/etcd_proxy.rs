//! Runs HAProxy in front of etcd, with a minimal configuration that terminates TLS.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use tests::ca::TestCa;
use tests::ports;
use tests::process::Process;
use tests::proxy::{program, proxy_leaf};

/// A running proxy. Dropping it kills the process.
pub(crate) struct EtcdProxy {
    pub(crate) port: u16,
    /// The certificate of the CA that signed the proxy's certificate.
    pub(crate) ca: PathBuf,
    _process: Process,
}

impl EtcdProxy {
    /// Starts a proxy for the plain HTTP servers at `addresses`.
    pub(crate) fn start(folder: &Path, addresses: &[String]) -> Result<Self, String> {
        let describe = |error: std::io::Error| format!("{}: {error}", folder.display());
        let authority = TestCa::new(folder, "front");
        let pair = authority.issue("front-leaf", &proxy_leaf());
        let pem = folder.join("front.pem");
        let both = [&pair.cert, &pair.key].map(fs::read);
        let [cert, key] = both;
        fs::write(&pem, [cert.map_err(describe)?, key.map_err(describe)?].concat())
            .map_err(describe)?;
        let port = ports::free(1)?;
        let config = folder.join("front.cfg");
        fs::write(&config, written(port, &pem, addresses)).map_err(describe)?;
        let log = File::create(folder.join("front.log")).map_err(describe)?;
        let mut command = program();
        command.args(["-db", "-f"]).arg(&config).stdin(Stdio::null());
        command.stdout(log.try_clone().map_err(describe)?).stderr(log);
        let process = Process::start(&mut command)
            .map_err(|why| format!("{why}; it is in Debian's package haproxy"))?;
        Ok(Self { port, ca: authority.ca, _process: process })
    }
}

/// Returns the configuration. Threads, ciphers and connection limits match deploy/haproxy.cfg. It
/// has no request checks, health checks, second proxy for retries, or TLS to the members.
fn written(port: u16, pem: &Path, addresses: &[String]) -> String {
    let servers = addresses.iter().enumerate();
    let servers = servers.map(|(n, address)| format!("    server m{n} {address}\n"));
    format!(
        "global
    maxconn 8200
    ssl-default-bind-options ssl-min-ver TLSv1.2 no-tls-tickets
defaults
    mode http
    timeout connect 4s
    timeout client 30s
    timeout server 12s
frontend clients
    bind 127.0.0.1:{port} ssl crt {} alpn h2,http/1.1
    default_backend members
backend members
    balance roundrobin
    http-reuse always
{}",
        pem.display(),
        servers.collect::<String>(),
    )
}
