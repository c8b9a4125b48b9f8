//! Deterministic simulation of a whole cluster in one thread, driven by one seed.
//!
//! The simulator runs production nodes, from the router down to log and state, on simulated links,
//! clocks and disks ([`turmoil`]). It replaces connections ([`net`]), the wall clock and randomness
//! ([`node`]), and the log's storage and the log and state threads ([`mod@disk`],
//! [`revocable_log`]). A small [`frontend`] replaces HTTP and TLS.
//!
//! * [`plan`] derives the setup from a seed, and [`faults`] the faults. [`distance`] adds latency
//!   between nodes.
//! * [`run`] executes a plan on a [`testbed`]. [`injection`] injects the faults, and [`client`]
//!   generates load. [`watch`] checks invariants at every tick, and [`replicas`] checks the final
//!   state.
//! * [`changes`] adds and removes nodes, groups and pins through [`admin`] operations. In the end
//!   the cluster must reach [`quiescence`], with its groups spread over the [`zones`].
//! * In the [`liveness`] phase, a minority stays faulty and the rest must serve. A [`twin`] run
//!   shows whether the [`remedies`] have helped.
//! * Some seeds also run the [`coordination`] workload, and take [`backups`].
//! * [`one`] runs a seed and prints the result, and [`trace`] compares two runs. [`many`] runs new
//!   seeds and the regression [`seeds`], and prints a summary.
//! * A [`scenario`] is a scripted run: its [`scene`] injects faults and its [`clerk`]s send
//!   requests as the script says. [`wire`] counts the traffic between nodes.

pub mod admin;
pub mod backups;
pub mod changes;
pub mod clerk;
pub mod client;
pub mod coordination;
pub mod disk;
pub mod distance;
pub mod faults;
pub mod frontend;
pub mod injection;
pub mod liveness;
pub mod many;
pub mod net;
pub mod node;
pub mod one;
pub mod plan;
pub mod quiescence;
pub mod remedies;
pub mod replicas;
pub mod revocable_log;
pub mod run;
pub mod scenario;
pub mod scenarios;
pub mod scene;
pub mod seeds;
pub mod testbed;
pub mod trace;
pub mod twin;
pub mod watch;
pub mod wire;
pub mod zones;
