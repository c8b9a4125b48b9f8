//! Generates the protobuf messages and services with protox, so that a build needs no protoc. It
//! also writes the descriptors of the client APIs, for gRPC reflection.

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

use protox::prost::Message;

/// The files that reflection describes to clients.
const PUBLIC: [&str; 2] = ["proto/dkv.proto", "proto/kv.proto"];

/// The protocols between rdb's own processes.
const INTERNAL: [&str; 2] = ["proto/gateway.proto", "proto/peer.proto"];

/// The server converts etcd's messages to JSON with their descriptors.
const ETCD: [&str; 3] = ["proto/etcd.proto", "proto/etcd_election.proto", "proto/etcd_lock.proto"];

const CODEC: &str = "crate::wire::codec::SmallBuffers";

pub(crate) fn generate() -> Result<(), Box<dyn Error>> {
    for file in PUBLIC.into_iter().chain(INTERNAL).chain(ETCD) {
        println!("cargo:rerun-if-changed={file}");
    }
    let out = PathBuf::from(env::var("OUT_DIR")?);

    let internal = protox::compile(INTERNAL, ["proto"])?;
    tonic_prost_build::configure().bytes(".").compile_fds(internal)?;

    let public = protox::compile(PUBLIC, ["proto"])?;
    fs::write(out.join("kv.bin"), public.encode_to_vec())?;
    tonic_prost_build::configure().bytes(".").codec_path(CODEC).compile_fds(public)?;

    // The server calls etcd's methods directly (ADR 0043).
    let etcd = protox::compile(ETCD, ["proto"])?;
    fs::write(out.join("etcd.bin"), etcd.encode_to_vec())?;
    tonic_prost_build::configure().bytes(".").build_server(false).compile_fds(etcd)?;
    Ok(())
}
