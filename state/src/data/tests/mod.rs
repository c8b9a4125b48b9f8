//! Tests of the data machine: golden scripts, model tests, and failure cases.

mod cluster;
mod coordination;
mod crash;
mod groups;
mod harness;
mod hidden_rows;
mod malformed;
mod model;
mod moves;
mod order;
mod parts;
mod protocol;
mod puts;
mod replay;
mod scripts;
mod scrub;
