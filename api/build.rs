//! Generates the messages of clients, peers and the gateway with protox, so that no protoc
//! is needed, and describes those of clients to them.

use std::path::Path;
use std::{env, fs};

use protox::prost::Message;

/// What clients may be told of.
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
