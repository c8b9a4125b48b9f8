//! Tests of the store. Most use the meta machine, because its state is small and can be compared as
//! a whole.

mod apply;
mod backlog;
mod checkpoint;
mod crash;
mod data;
mod digests;
mod encoding;
mod fixture;
mod flips;
mod flush;
mod install;
mod memory;
mod openraft_calls;
mod recover;
mod repair;
mod space;
