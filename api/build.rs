//! Generates the protobuf messages and services with protox, so that a build needs no protoc. It
//! also writes the descriptors of the client APIs, for gRPC reflection.

use std::path::PathBuf;
use std::{env, fs};

use protox::prost::Message;

/// The files that reflection describes to clients.
const PUBLIC: [&str; 2] = ["proto/dkv.proto", "proto/kv.proto"];

const FILES: [&str; 4] =
    ["proto/dkv.proto", "proto/gateway.proto", "proto/kv.proto", "proto/peer.proto"];

/// The server frames etcd's messages itself, and converts them to JSON with their descriptors.
const ETCD: &str = "proto/etcd.proto";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    for file in FILES.into_iter().chain([ETCD]) {
        println!("cargo:rerun-if-changed={file}");
    }
    let files = protox::compile(FILES, ["proto"])?;
    tonic_prost_build::configure().bytes(".").compile_fds(files)?;
    let public = protox::compile(PUBLIC, ["proto"])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out.join("kv.bin"), public.encode_to_vec())?;
    let etcd = protox::compile([ETCD], ["proto"])?;
    fs::write(out.join("etcd.bin"), etcd.encode_to_vec())?;
    tonic_prost_build::configure().bytes(".").build_server(false).compile_fds(etcd)?;
    Ok(())
}
