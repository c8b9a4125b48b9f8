//! Tests of the data machine: golden scripts, a model, and what must not happen.

mod cluster;
mod crash;
mod groups;
mod harness;
mod hostile;
mod model;
mod moves;
mod order;
mod parts;
mod protocol;
mod puts;
mod replay;
mod scripts;
mod scrub;
