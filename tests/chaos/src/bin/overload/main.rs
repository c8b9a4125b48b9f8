//! Checks that one role cannot take the cluster down, or disturb another role.
//!
//! Three nodes and the proxy run in containers with a memory limit ([`deployment`]). One role runs
//! all the [`loads`] at once, while a second one, the [`tenant`], holds leases and locks and
//! watches its own writes. Both use the proxy and every node.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "this program prints a report")]

mod connection;
mod deployment;
mod loads;
mod tenant;

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use tokio::runtime::{Builder, Runtime};
use tokio_util::sync::CancellationToken;

use deployment::Deployment;
use loads::Loads;

/// Overload three nodes in containers from one role, and check that a second role is unharmed.
#[derive(Debug, Parser)]
struct Args {
    /// How long the loads run. The deletes go on until each kind has completed a round.
    #[arg(long, default_value_t = 300)]
    seconds: u64,
    /// The memory limit of each node, in Docker's notation.
    #[arg(long, default_value = "1g")]
    memory: String,
    /// Use a tenth of the keys for the counts and for the delete of long keys.
    #[arg(long)]
    short: bool,
}

fn main() -> ExitCode {
    let args = Args::parse();
    // The tenant has its own thread, so that its latency does not include the loads' client work.
    let tenant_runtime = runtime();
    let is_clean = runtime().block_on(run(&args, &tenant_runtime));
    if is_clean { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn runtime() -> Runtime {
    Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("start a runtime")
}

async fn run(args: &Args, tenant_runtime: &Runtime) -> bool {
    eprintln!("starting the containers");
    let deployment = Deployment::start(&args.memory).await;
    eprintln!("filling the stores");
    let loads = Loads::prepare(&deployment, args.short).await;

    eprintln!("running the loads for {} s", args.seconds);
    let stop = CancellationToken::new();
    let tenant = tenant_runtime.spawn(tenant::run(deployment.tenant.clone(), stop.clone()));
    let overload = async {
        // The tenant takes its leases and locks first.
        tokio::time::sleep(Duration::from_secs(2)).await;
        let violations = loads.run(Duration::from_secs(args.seconds)).await;
        stop.cancel();
        violations
    };
    let (mut violations, heap_mib) = tokio::join!(overload, deployment.peak_heap_mib(&stop));
    let report = tenant.await.expect("the tenant does not panic");
    violations.extend(report.violations.iter().cloned());
    violations.extend(deployment.restarts());

    for violation in &violations {
        println!("VIOLATION: {violation}");
    }
    if !violations.is_empty() {
        deployment.print_warnings();
    }
    println!("overload: violations={} heap_mib={heap_mib} {report}", violations.len());
    violations.is_empty()
}
