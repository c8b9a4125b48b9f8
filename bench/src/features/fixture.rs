//! A cluster with files of rows, and a client for each interface.

use std::fmt::Write;
use std::path::{self, Path};

use ::tests::{Cluster, Node, Options};
use api::wire::{etcd, kv};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::{DescriptorPool, DynamicMessage};
use serde_json::{Value, json};
use tokio::process::Command;

use super::catalog::{Interface, Steps};
use super::python::Python;
use crate::call::GrpcConnection;
use crate::server::Server;
use crate::{command, grpc};

const FOLDERS: u32 = 100;
const VALUE_BYTES: usize = 100;
const ROWS_PER_TENANT: u32 = 100;
const OPERATIONS: u32 = 100;

pub(super) struct Fixture {
    python: Python,
    grpc: GrpcConnection,
    descriptors: DescriptorPool,
    cluster: Cluster,
    tenants: u32,
    /// How many times steps have run.
    runs: u64,
}

impl Fixture {
    pub(super) async fn start(options: Options, rows: u32, python: &Path) -> Result<Self, String> {
        let cluster = Cluster::start_with(options).await;
        let tenants = rows / ROWS_PER_TENANT;
        write_rows(cluster.root(), rows, tenants)?;

        // The programs run in the cluster's folder, so a relative path would not be found.
        let python = if python.is_file() { path::absolute(python) } else { Ok(python.into()) };
        let python = python.map_err(|error| format!("--python: {error}"))?;
        let python = Python::start(program(&cluster, &python.to_string_lossy()))?;

        let mut descriptors = DescriptorPool::new();
        for set in [kv::DESCRIPTORS, etcd::DESCRIPTORS] {
            descriptors.decode_file_descriptor_set(set).map_err(|error| error.to_string())?;
        }
        let port = grpc::port(cluster.node(0).client.base())?;
        let grpc = GrpcConnection::to(Server::secure(port, &cluster.ca, "h2")?);
        Ok(Self { python, grpc, descriptors, cluster, tenants, runs: 0 })
    }

    /// The processes that run all the time.
    pub(super) fn pids(&self) -> Vec<u32> {
        self.cluster.nodes.iter().filter_map(Node::pid).chain(self.python.pid()).collect()
    }

    pub(super) async fn run_all(&mut self, steps: &'static Steps) -> Result<(), String> {
        for (interface, steps) in steps {
            self.run(*interface, steps).await?;
        }
        Ok(())
    }

    /// Runs each line of `steps`, and fails unless all succeed.
    pub(super) async fn run(
        &mut self,
        interface: Interface,
        steps: &'static str,
    ) -> Result<(), String> {
        self.runs += 1;
        for step in steps.lines() {
            let times = if step.contains("$TENANT") { self.tenants } else { 1 };
            for tenant in 0..times {
                let result = self.run_step(interface, step, tenant).await;
                result.map_err(|why| format!("{step}: {why}"))?;
            }
        }
        Ok(())
    }

    async fn run_step(
        &mut self,
        interface: Interface,
        step: &'static str,
        tenant: u32,
    ) -> Result<(), String> {
        let run = self.runs;
        let expand = |text: &str| expand(text, run, tenant);
        match interface {
            Interface::Rest | Interface::EtcdJson | Interface::Ravel | Interface::Dkv => {
                self.request(&expand(step)).await
            }
            Interface::Command => self.request(&format!("POST /command {}", expand(step))).await,
            Interface::Grpc | Interface::EtcdGrpc => {
                let (path, message) = step.split_once(' ').ok_or("the message is missing")?;
                self.call(path, &expand(message)).await
            }
            Interface::Shell => {
                let mut shell = program(&self.cluster, "bash");
                command::run(shell.args(["-c", &expand(step)])).await.map(drop)
            }
            Interface::Python => self.python.run(&expand(step)).await,
        }
    }

    async fn request(&self, line: &str) -> Result<(), String> {
        let (method, rest) = line.split_once(' ').ok_or("the path is missing")?;
        let (path, body) = rest.split_once(' ').unwrap_or((rest, ""));

        let reply = self.cluster.node(0).client.request(method, path, body.to_owned()).await;
        let response = reply.map_err(|none| none.why)?;
        if response.status >= 300 {
            return Err(format!("status {}: {}", response.status, response.text()));
        }
        Ok(())
    }

    async fn call(&self, path: &'static str, json: &str) -> Result<(), String> {
        let (service, name) = path.trim_start_matches('/').split_once('/').unwrap_or_default();
        let service = self.descriptors.get_service_by_name(service).ok_or("no such service")?;
        let method = service.methods().find(|method| method.name() == name);
        let input = method.ok_or("no such method")?.input();

        let json = &mut serde_json::Deserializer::from_str(json);
        let message =
            DynamicMessage::deserialize(input, json).map_err(|error| error.to_string())?;
        self.grpc.call::<()>(path, &message).await.map(drop)
    }
}

/// A program that is configured for the cluster's first node.
fn program(cluster: &Cluster, name: &str) -> Command {
    let mut program = command::tool(cluster.root(), name);
    for tool in ["RDBCTL", "ETCDCTL"] {
        program.env(format!("{tool}_ENDPOINTS"), cluster.node(0).client.base());
        program.env(format!("{tool}_CACERT"), &cluster.ca);
    }
    program
}

fn write_rows(folder: &Path, rows: u32, tenants: u32) -> Result<(), String> {
    let row = |n: u32| {
        let key = format!("k/{:02}/{n:07}", n % FOLDERS);
        json!({"key": key, "value": format!("{n:x>VALUE_BYTES$}")})
    };
    let tenant = |n: u32| json!({"collection": format!("tenant-{n}"), "key": "a", "value": "1"});

    write_lines(&folder.join("rows.jsonl"), (0..rows).map(row))?;
    write_lines(&folder.join("tenants.jsonl"), (0..tenants).map(tenant))
}

fn write_lines(path: &Path, lines: impl Iterator<Item = Value>) -> Result<(), String> {
    let mut text = String::new();
    for line in lines {
        writeln!(text, "{line}").expect("a string grows");
    }
    crate::write(path, &text)
}

/// Replaces the placeholders that `features.toml` describes.
fn expand(text: &str, run: u64, tenant: u32) -> String {
    let text = text.replace("$RUN", &run.to_string());
    let mut text = text.replace("$TENANT", &format!("tenant-{tenant}"));

    if let Some((before, rest)) = text.split_once("<<")
        && let Some((operation, after)) = rest.split_once(">>")
    {
        let copies = (0..OPERATIONS).map(|n| operation.replace("$EACH", &format!("{n:02}")));
        text = format!("{before}{}{after}", Vec::from_iter(copies).join(","));
    }

    let encode = |(index, part): (usize, &str)| match index % 2 {
        0 => part.to_owned(),
        _ => format!("\"{}\"", BASE64_STANDARD.encode(part)),
    };
    text.split('`').enumerate().map(encode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_replaced_before_bytes_are_encoded() {
        assert_eq!(expand("$TENANT {`a$RUN`}", 7, 3), r#"tenant-3 {"YTc="}"#);

        let list = expand("[<<$EACH>>]", 0, 0);
        assert!(list.starts_with("[00,01,") && list.ends_with(",99]"), "{list}");
    }
}
