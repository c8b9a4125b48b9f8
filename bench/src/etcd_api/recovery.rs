//! Compares how long three rdb nodes and three etcd members take to recover.
//!
//! In each round, each [`system`] runs alone on a new store, and goes through the phases in order.
//! The last member fails, the second serves backups, and the first takes the [`probe`]'s writes.

mod probe;
mod system;

use std::collections::BTreeMap;
use std::path::Path;
use std::thread::available_parallelism;
use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};
use tokio::time::timeout;

use self::probe::Timing;
use self::system::System;
use super::workloads::{Values, Workloads, parse_objects};
use crate::row::{geometric_mean, median, share};
use crate::table::{self, NO_VALUE};
use crate::{command, disk_usage, etcd};

/// A phase or a workload that takes longer than this counts as stuck.
const PHASE_MAX: Duration = Duration::from_secs(1_800);

const COLUMNS: [&str; 8] = [
    "phase",
    "rdb, s",
    "etcd, s",
    "ratio",
    "slowest write of rdb, ms",
    "slowest write of etcd, ms",
    "write errors of rdb",
    "write errors of etcd",
];

const EXAMPLES: &str = "\
Examples:
  bench etcd recovery --rounds 3
  bench etcd recovery --objects 2000
  bench etcd recovery --objects 1000000 --value-bytes 1000 --only kill,power-loss

A member has recovered once it is ready, and a linearizable count finds all objects.
Meanwhile, a client writes through another member. Ratios are above 1 where rdb is faster.
The command needs etcd, etcdctl and etcdutl in PATH, and `unshare` with user namespaces.";

/// The arguments of `bench etcd recovery`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Recovery {
    /// Objects in the store, a multiple of 200.
    #[arg(long, default_value_t = 300_000, value_parser = parse_objects)]
    objects: u32,
    #[command(flatten)]
    values: Values,
    /// Number of rounds, each on new clusters. The report shows median times, and all errors.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Run only these phases. `restore` includes `backup`.
    #[arg(long, value_enum, value_delimiter = ',', value_name = "PHASES")]
    only: Vec<Phase>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
enum Phase {
    /// Start a member after SIGTERM.
    Restart,
    /// Start a member after SIGKILL.
    Kill,
    /// Start a member after SIGTERM, with a new boot id and an empty page cache.
    Reboot,
    /// Start a member after SIGKILL, with a new boot id and an empty page cache.
    PowerLoss,
    /// Replace a member that has lost its data.
    NewDisk,
    /// Run `etcdctl snapshot save`.
    EtcdSnapshot,
    /// Take a backup with the system's own tool.
    Backup,
    /// Restore all members from that backup.
    Restore,
}

/// One system's timings, one for each round.
#[derive(Default)]
struct Timings {
    creation: Vec<Timing>,
    phases: BTreeMap<Phase, Vec<Timing>>,
}

impl Phase {
    fn label(self) -> &'static str {
        match self {
            Self::Restart => "restart",
            Self::Kill => "kill",
            Self::Reboot => "reboot",
            Self::PowerLoss => "power loss",
            Self::NewDisk => "new disk",
            Self::EtcdSnapshot => "etcd snapshot",
            Self::Backup => "backup",
            Self::Restore => "restore",
        }
    }
}

impl Recovery {
    pub(super) async fn run(&self, logs: &Path) -> Result<(), String> {
        let version = etcd::version()?;
        for tool in ["etcdctl", "etcdutl"] {
            command::run(command::tool(logs, tool).arg("version")).await?;
        }
        let workloads = Workloads::build(self.objects, &self.values).await?;
        println!(
            "{}; etcd {version}; three members on {} cores; {} GiB of free disk; rounds: {}",
            self.values.describe(self.objects),
            available_parallelism().map_or(1, usize::from),
            disk_usage::free_gib()?,
            self.rounds,
        );

        let mut rdb = Timings::default();
        let mut etcd = Timings::default();
        for round in 1..=self.rounds {
            eprintln!("bench: round {round} of rdb");
            let system = Box::pin(System::start_rdb(logs)).await?;
            Box::pin(self.run_round(system, &workloads, &mut rdb)).await?;

            eprintln!("bench: round {round} of etcd");
            Box::pin(self.run_round(System::start_etcd(logs)?, &workloads, &mut etcd)).await?;
        }
        print_table(&rdb, &etcd);
        Ok(())
    }

    async fn run_round(
        &self,
        mut system: System,
        workloads: &Workloads,
        timings: &mut Timings,
    ) -> Result<(), String> {
        let creation = system.fill(workloads).await?;
        eprintln!("bench: creation: {:.2} s", creation.seconds);
        timings.creation.push(creation);

        for &phase in Phase::value_variants().iter().filter(|phase| self.includes(**phase)) {
            let label = phase.label();
            let timing = timeout(PHASE_MAX, Box::pin(self.measure(&mut system, phase, workloads)))
                .await
                .map_err(|_late| format!("{label}: timed out after {PHASE_MAX:?}"))?
                .map_err(|why| format!("{label}: {why}"))?;
            eprintln!("bench: {label}: {:.2} s", timing.seconds);
            timings.phases.entry(phase).or_default().push(timing);
        }
        Ok(())
    }

    async fn measure(
        &self,
        system: &mut System,
        phase: Phase,
        workloads: &Workloads,
    ) -> Result<Timing, String> {
        system.prepare(phase, workloads).await?;
        let port = system.probe_port();
        let work = Box::pin(system.perform(phase, self.objects));
        match phase {
            // No member is left to take writes.
            Phase::Restore => probe::time(work).await,
            _ => probe::time_with_writes(port, work).await,
        }
    }

    fn includes(&self, phase: Phase) -> bool {
        self.only.is_empty()
            || self.only.contains(&phase)
            || (phase == Phase::Backup && self.only.contains(&Phase::Restore))
    }
}

fn print_table(rdb: &Timings, etcd: &Timings) {
    table::print_head(&COLUMNS);
    let mut ratios = Vec::new();
    for ((phase, rdb), etcd) in rdb.phases.iter().zip(etcd.phases.values()) {
        ratios.push(print_phase(phase.label(), rdb, etcd));
    }

    let mut row = vec![NO_VALUE, NO_VALUE, geometric_mean(&ratios)];
    row.resize(COLUMNS.len() - 1, NO_VALUE);
    table::print_row(&format!("geometric mean of {}", ratios.len()), &row);
    print_phase("creating the objects", &rdb.creation, &etcd.creation);
}

/// Prints one row for all rounds of a phase, and returns its ratio.
fn print_phase(label: &str, rdb: &[Timing], etcd: &[Timing]) -> f64 {
    let summary = |rounds: &[Timing]| Timing {
        seconds: median(rounds.iter().map(|round| round.seconds).collect()),
        slowest_write_ms: median(rounds.iter().map(|round| round.slowest_write_ms).collect()),
        write_errors: rounds.iter().map(|round| round.write_errors).sum(),
    };
    let rdb = summary(rdb);
    let etcd = summary(etcd);
    let ratio = share(etcd.seconds, rdb.seconds);

    let row = [
        rdb.seconds,
        etcd.seconds,
        ratio,
        rdb.slowest_write_ms,
        etcd.slowest_write_ms,
        rdb.write_errors,
        etcd.write_errors,
    ];
    table::print_row(label, &row);
    ratio
}
