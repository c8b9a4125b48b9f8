//! `rdb certs`: issues the certificates of a node and an operator from an existing CA.

mod ca;
pub(crate) mod leaf;

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use certificates::subject::{ROLE_ADMIN, ROLE_NODE};
use clap::{ArgGroup, Args};
use disk::fault::OrFault;
use tokio::time::{Instant, timeout};

use crate::exit::{Exit, Failure};
use crate::signals::StopSignals;
use crate::{output, runtime};
use ca::Ca;
use leaf::Holder;

/// A node takes up to five seconds to load a renewed certificate.
const LIFETIME_MIN: Duration = Duration::from_secs(30);

/// Daily renewals leave almost the whole lifetime to fix one that fails.
const RENEWAL_INTERVAL_MAX: Duration = Duration::from_secs(24 * 60 * 60);

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// The arguments of `rdb certs`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("holder").required(true).multiple(true))]
pub(crate) struct CertsArgs {
    /// PEM file with the CA's certificate, which further trusted CAs may follow. They are copied
    /// to ca.crt.
    #[arg(long, value_name = "FILE")]
    ca_cert: PathBuf,
    /// PEM file with the CA's private key.
    #[arg(long, value_name = "FILE")]
    ca_key: PathBuf,
    /// PEM file with the CAs above an intermediate CA, if it exists. Nodes send them and watch
    /// their expiry, but do not trust them.
    #[arg(long, value_name = "FILE", env = "RDB_CERTS_CA_CHAIN")]
    ca_chain: Option<PathBuf>,
    /// The directory to write to. Existing certificates are replaced.
    #[arg(long, value_name = "DIRECTORY")]
    out: PathBuf,
    /// Write node.crt and node.key for the node with this name.
    #[arg(long, value_name = "NAME", group = "holder")]
    node: Option<String>,
    /// A DNS name or IP address of the node, besides its name and loopback. May be repeated.
    #[arg(long, value_name = "HOST", requires = "node")]
    host: Vec<String>,
    /// Write admin.crt and admin.key for the operator with this name.
    #[arg(long, value_name = "NAME", group = "holder")]
    admin: Option<String>,
    /// How long the certificates are valid, such as 90d [default: until the CA expires].
    #[arg(long, value_name = "TIME", value_parser = parse_lifetime)]
    lifetime: Option<Duration>,
    /// Keep running, and renew the certificates in --out after a day or a third of their lifetime,
    /// and whenever the CA changes.
    #[arg(long, requires = "lifetime")]
    renew: bool,
}

/// Issues the certificates once, or renews them until a stop signal.
pub(crate) fn run(args: &CertsArgs) -> Result<Exit, Failure> {
    let Some(lifetime) = args.lifetime.filter(|_| args.renew) else {
        return issue(args).map(|()| Exit::Success);
    };

    runtime::current_thread()?.block_on(renew(args, (lifetime / 3).min(RENEWAL_INTERVAL_MAX)));
    Ok(Exit::Success)
}

/// Never fails: a sidecar that exits makes its pod unready, although the node still works.
async fn renew(args: &CertsArgs, interval: Duration) {
    let mut stop = StopSignals::listen();
    let mut due = Instant::now();
    let mut used_ca = [None, None];
    loop {
        // The certificates end with the CA, so a renewed one cannot wait for the next round.
        let ca = [Some(&args.ca_cert), args.ca_chain.as_ref()].map(|file| fs::read(file?).ok());
        if ca != used_ca || Instant::now() >= due {
            used_ca = ca;
            due = Instant::now() + interval;
            if let Err(failure) = issue(args) {
                output::error(format_args!("cannot renew the certificates: {failure}"));
                due = due.min(Instant::now() + RETRY_DELAY);
            }
        }
        if timeout(POLL_INTERVAL, stop.recv()).await.is_ok() {
            return;
        }
    }
}

fn issue(args: &CertsArgs) -> Result<(), Failure> {
    let mut ca = Ca::load(&args.ca_cert, &args.ca_key)?;
    if let Some(file) = args.ca_chain.as_ref().filter(|file| file.exists()) {
        ca.add_issuers(file)?;
    }

    let out = &args.out;
    fs::create_dir_all(out).or_fault("create directory", out)?;
    let trusted_file = out.join("ca.crt");
    let trusted_before = text::read_pem(&trusted_file).ok().filter(|_| args.renew);

    for (role, name) in [(ROLE_NODE, &args.node), (ROLE_ADMIN, &args.admin)] {
        let Some(name) = name else { continue };
        let holder = Holder { name, role, node_hosts: &args.host };
        let (key, chain) = ca.issue(&holder, args.lifetime)?;
        // Nobody watches a renewal, and the other nodes do not trust a new CA yet either.
        if trusted_before.as_ref().is_some_and(|trusted| ca::verify(&chain, trusted).is_err()) {
            return Err(Failure::usage(
                "the CA has a new key, which running nodes do not trust\n\
                 hint: put the previous CA back, and change it in steps",
            ));
        }
        leaf::store(out, role, &key.serialize_pem(), &chain)?;
        output::progress(format_args!("issued {role}.crt for {name}"));
    }
    Ok(disk::file::write_durably(&trusted_file, ca.bundle().as_bytes())?)
}

fn parse_lifetime(text: &str) -> Result<Duration, String> {
    let lifetime = cli::duration::parse(text).filter(|lifetime| *lifetime >= LIFETIME_MIN);
    lifetime.ok_or_else(|| format!("expected a time of at least {LIFETIME_MIN:?}, such as 90d"))
}
