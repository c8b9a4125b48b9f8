//! Chaos: does a cluster of real processes keep its promises while it is broken?
//!
//! Five `rdb node` processes, each in a network namespace and on a file system of
//! its own, are killed, paused, cut off, starved, flooded, drained, removed and wiped by a plan
//! that a seed decides. Clients write down what they ask and are answered; at the end all is
//! healed, every row is read through every node and from every replica, and
//! [`oracle`] judges the history.
//!
//! * [`plan`] is what a seed decides, of [`faults`] that this machine can bear.
//! * [`ground`] is what the nodes stand on: addresses, [`rules`] for packets, disks;
//!   [`holding`] keeps packets back, [`tracer`] syncs.
//! * [`member`] is one node: its process, and why it may end; [`clock`] is its wall clock.
//! * [`front`] is the shipped proxy before them.
//! * [`client`] keeps the cluster busy with rows from the [`rota`], and notes on the
//!   [`stage`] what came of it; a third of them make [`calls`] over gRPC.
//! * [`stand`] is all of them; [`strike`] does one fault; [`run`] does a whole plan.
//! * [`change`] adds, drains and removes nodes; [`topology`] checks where replicas are then.
//! * [`reshard`] moves shards and changes groups all the while; [`census`] counts their rows.
//! * [`moment`] is a point at which a process of another build dies, and the [`scene`]
//!   that brings it there; [`deaths`] is a run of them.
//!
//! The binaries beside the main one: `crashes` does such runs, `soak` does everything
//! for hours.
//!
//! # Limits
//!
//! Namespaces, packets, disks and cgroups are for root; without, processes listen on
//! loopback addresses and the plan has the faults that need none of that. A fault
//! that was not seen to take effect does not count, and a plan that was not fulfilled
//! fails the run. Nodes' file systems are in memory: what a power loss leaves behind
//! is the simulation's to show.
//!
//! # Not here
//!
//! Nothing of the code under test but its binary and the client's side of its
//! vocabulary.

pub mod calls;
pub mod census;
pub mod change;
pub mod client;
pub mod clock;
pub mod crowd;
pub mod deaths;
pub mod evidence;
pub mod faults;
pub mod front;
pub mod ground;
pub mod holding;
pub mod member;
pub mod moment;
pub mod plan;
pub mod reshard;
pub mod rota;
pub mod rules;
pub mod run;
pub mod scene;
pub mod search;
pub mod shell;
pub mod stage;
pub mod stand;
pub mod strike;
pub mod topology;
pub mod tracer;
