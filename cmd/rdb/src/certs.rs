//! `rdb certs`: issues the certificates of a node and an operator from an existing CA.

mod ca;
pub(crate) mod leaf;

use std::fs;
use std::path::PathBuf;

use certificates::subject::{ROLE_ADMIN, ROLE_NODE};
use clap::{ArgGroup, Args};
use disk::fault::OrFault;

use crate::exit::{Exit, Failure};
use crate::output;
use ca::Ca;

/// The arguments of `rdb certs`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("holder").required(true).multiple(true))]
pub(crate) struct CertsArgs {
    /// PEM file with the CA's certificate, which further trusted CAs may follow. It is copied to
    /// ca.crt.
    #[arg(long, value_name = "FILE")]
    ca_cert: PathBuf,
    /// PEM file with the CA's private key.
    #[arg(long, value_name = "FILE")]
    ca_key: PathBuf,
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
}

/// Issues and writes the certificates.
pub(crate) fn run(args: &CertsArgs) -> Result<Exit, Failure> {
    let ca = Ca::load(&args.ca_cert, &args.ca_key)?;
    let out = &args.out;
    fs::create_dir_all(out).or_fault("create directory", out)?;
    for (role, name) in [(ROLE_NODE, &args.node), (ROLE_ADMIN, &args.admin)] {
        let Some(name) = name else { continue };
        let key = leaf::generate_key()?;
        let certificate = ca.sign(leaf::params(name, role, &args.host)?, &key)?;
        leaf::store(out, role, &key.serialize_pem(), &certificate.pem())?;
        output::progress(format_args!("issued {role}.crt for {name}"));
    }
    disk::file::write_durably(&out.join("ca.crt"), ca.bundle())?;
    Ok(Exit::Success)
}
