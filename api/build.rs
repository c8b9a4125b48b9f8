//! Generates the protobuf messages and services with protox, so that a build needs no protoc. It
//! also writes the descriptors of the client APIs, for gRPC reflection.

use std::path::Path;
use std::{env, fs};

use protox::prost::Message;

/// The files that reflection describes to clients.
const PUBLIC: [&str; 2] = ["proto/dkv.proto", "proto/kv.proto"];

const FILES: [&str; 4] =
    ["proto/dkv.proto", "proto/gateway.proto", "proto/kv.proto", "proto/peer.proto"];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    for file in FILES {
        println!("cargo:rerun-if-changed={file}");
    }
    let files = protox::compile(FILES, ["proto"])?;
    tonic_prost_build::configure().bytes(".").compile_fds(files)?;
    let public = protox::compile(PUBLIC, ["proto"])?;
    fs::write(Path::new(&env::var("OUT_DIR")?).join("kv.bin"), public.encode_to_vec())?;
    Ok(())
}
