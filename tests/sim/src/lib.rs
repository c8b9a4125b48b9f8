//! Sim: a whole cluster in one thread, every choice from one seed.
//!
//! Nodes as they run in production, from the router down to log and state, on
//! simulated links, clocks and disks ([`turmoil`]). What is replaced is at five
//! seams: connections ([`net`]), the wall clock and randomness ([`node`]), the log's
//! disk and its thread, and the state's thread ([`mod@disk`]). In the place of HTTP and
//! TLS there is a small door ([`door`]).
//!
//! * [`plan`] turns a seed into everything that is chosen; [`faults`] into what breaks.
//!   [`distance`] puts nodes far apart.
//! * [`run`] carries a plan out on a [`stand`]; [`breaking`] breaks it; [`client`] keeps
//!   it busy; [`watch`] looks at every tick, [`replicas`] at what is left in the end.
//! * [`changes`] of nodes, groups and pins happen meanwhile, by [`order`]s; in the end the
//!   cluster must come to [`rest`].
//! * [`one`] runs a seed and says what came of it; [`trace`] tells two runs apart;
//!   [`many`] runs new seeds and those of [`seeds`], with a tally of what they did.
//! * A [`scenario`] is a run that is written down: its [`scene`] breaks things where the
//!   scenario says, and [`clerk`]s ask what it says. [`wire`] counts what nodes send.

pub mod breaking;
pub mod changes;
pub mod clerk;
pub mod client;
pub mod disk;
pub mod distance;
pub mod door;
pub mod faults;
pub mod many;
pub mod net;
pub mod node;
pub mod one;
pub mod order;
pub mod plan;
pub mod replicas;
pub mod rest;
pub mod run;
pub mod scenario;
pub mod scenarios;
pub mod scene;
pub mod seeds;
pub mod stand;
pub mod trace;
pub mod watch;
pub mod wire;
