//! Fault injection and crash tests on a cluster of real processes.
//!
//! Five `rdb node` processes run, each in its own network namespace and on its own file system. A
//! seeded plan kills, pauses, partitions, starves, floods, drains, removes and wipes them, while
//! clients record their requests and responses. At the end, the cluster is healed, every row is
//! read through every node and from every replica, and [`oracle`] checks the history.
//!
//! * [`plan`] derives a schedule from the seed and the [`faults`] that this machine supports.
//! * [`sandbox`] provides addresses, disks and packet [`rules`]. [`packet_delay`] delays packets,
//!   and [`tracer`] delays or fails syncs.
//! * [`name_servers`] serve the nodes' host names, and [`resolver`] makes a process ask them.
//! * [`member`] manages one node's process, and [`clock`] skews its wall clock.
//! * [`proxy`] runs the shipped proxy in front of the nodes, with the [`gateway_launcher`].
//! * [`client`] is the workload. It takes keys from the [`key_pool`] and records results in the
//!   [`context`]. A third of the clients use [`grpc`].
//! * [`testbed`] combines these into a cluster, [`nemesis`] injects one fault, and [`run`] executes
//!   a whole plan.
//! * [`change`] adds, drains and removes nodes, and [`topology`] checks the resulting placement.
//! * [`reshard`] moves shards and changes groups throughout the run, while [`scan_checker`] checks
//!   that no row is lost or duplicated.
//! * [`coordination`] adds TTLs, transactions, watches, leases and locks to the workload, with auth
//!   in some runs. [`backups`] are taken and verified meanwhile, and the nodes keep an [`archive`].
//! * [`crash_case`] pairs each crash point with a [`scenario`] that reaches it, and [`crashes`]
//!   runs all pairs against a build with failpoints.
//!
//! Besides `chaos`, the crate has three binaries: `crashes` runs the crash tests, `overload` lets
//! one role overload the container deployment, and `soak` repeats all of them for hours.
//!
//! # Limits
//!
//! Namespaces, packet rules, disks and cgroups need root. Without it, nodes listen on loopback
//! addresses and the plan omits those faults. A fault counts only if it was observed to take
//! effect, and a run that does not fulfil its plan fails. The nodes' file systems are in memory, so
//! the effects of a power loss are left to the simulation.
//!
//! # Not here
//!
//! This crate uses only the binary under test and the client-facing types of its API.

pub mod archive;
pub mod backups;
pub mod change;
pub mod client;
pub mod clock;
pub mod context;
pub mod coordination;
pub mod crash_case;
pub mod crashes;
pub mod evidence;
pub mod faults;
pub mod flood;
pub mod gateway_launcher;
pub mod grpc;
pub mod key_pool;
pub mod member;
pub mod name_servers;
pub mod nemesis;
pub mod packet_delay;
pub mod plan;
pub mod proxy;
pub mod reshard;
pub mod resolver;
pub mod rules;
pub mod run;
pub mod sandbox;
pub mod scan_checker;
pub mod scenario;
pub mod search;
pub mod shell;
pub mod testbed;
pub mod topology;
pub mod tracer;
pub mod upgrade;
