//! Generates the protobuf messages and services with protox, so that a build needs no protoc. It
//! also writes the descriptors of the client APIs, for gRPC reflection.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{env, fs};

use protox::prost::Message;

/// The files that reflection describes to clients.
const PUBLIC: [&str; 2] = ["proto/dkv.proto", "proto/kv.proto"];

/// The protocols between rdb's own processes.
const INTERNAL: [&str; 2] = ["proto/gateway.proto", "proto/peer.proto"];

/// The server converts etcd's messages to JSON with their descriptors.
const ETCD: [&str; 3] = ["proto/etcd.proto", "proto/etcd_election.proto", "proto/etcd_lock.proto"];

/// The methods of etcd that the server frames itself (ADR 0043), and that its traits leave out.
const ETCD_FRAMED: [&str; 6] = ["Range", "RangeStream", "Put", "Txn", "Watch", "Snapshot"];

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
    generate_etcd(&out)
}

/// Generates etcd's messages and clients, and then its servers, which have fewer methods.
fn generate_etcd(out: &Path) -> Result<(), Box<dyn Error>> {
    let mut etcd = protox::compile(ETCD, ["proto"])?;
    fs::write(out.join("etcd.bin"), etcd.encode_to_vec())?;
    tonic_prost_build::configure().bytes(".").build_server(false).compile_fds(etcd.clone())?;
    for file in &mut etcd.file {
        // Comments are attached by position, and the positions change.
        file.source_code_info = None;
        file.service.retain_mut(|service| {
            service.method.retain(|method| !ETCD_FRAMED.contains(&method.name()));
            !service.method.is_empty()
        });
    }
    let servers = out.join("servers");
    fs::create_dir_all(&servers)?;
    tonic_prost_build::configure()
        .build_client(false)
        .codec_path(CODEC)
        .extern_path(".etcdserverpb", "crate::wire::etcd")
        .extern_path(".v3electionpb", "crate::wire::etcd_election")
        .extern_path(".v3lockpb", "crate::wire::etcd_lock")
        .out_dir(servers)
        .compile_fds(etcd)?;
    Ok(())
}
