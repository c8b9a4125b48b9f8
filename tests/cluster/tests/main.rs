//! Tests clusters of real `rdb` processes under faults.
//!
//! Each file covers one kind of fault or one feature. A test's name states the fault and the
//! expected behavior.

#[cfg(test)]
mod access;
#[cfg(test)]
mod apply;
#[cfg(test)]
mod auth;
#[cfg(test)]
mod authors;
#[cfg(test)]
mod backup;
#[cfg(test)]
mod backups;
#[cfg(test)]
mod batch;
#[cfg(test)]
mod certs;
#[cfg(test)]
mod clones;
#[cfg(test)]
mod coordination;
#[cfg(test)]
mod crash;
#[cfg(test)]
mod delete_prefix;
#[cfg(test)]
mod desync;
#[cfg(test)]
mod dev;
#[cfg(test)]
mod diagnostics;
#[cfg(test)]
mod dialect;
#[cfg(test)]
mod disconnect;
#[cfg(test)]
mod divergence;
#[cfg(test)]
mod dkv;
#[cfg(test)]
mod early;
#[cfg(test)]
mod etcd;
#[cfg(test)]
mod etcd_follow;
#[cfg(test)]
mod etcd_import;
#[cfg(test)]
mod etcd_outage;
#[cfg(test)]
mod etcd_ports;
#[cfg(test)]
mod etcd_proxy;
#[cfg(test)]
mod etcd_restore;
#[cfg(test)]
mod etcd_snapshots;
#[cfg(test)]
mod examples;
#[cfg(test)]
mod flips;
#[cfg(test)]
mod groups;
mod growth;
#[cfg(test)]
mod grpc_coordination;
#[cfg(test)]
mod health;
#[cfg(test)]
mod idempotency;
#[cfg(test)]
mod identity;
#[cfg(test)]
mod import;
#[cfg(test)]
mod inspect;
#[cfg(test)]
mod library;
#[cfg(test)]
mod logs;
#[cfg(test)]
mod losses;
#[cfg(test)]
mod malformed;
#[cfg(test)]
mod manual;
#[cfg(test)]
mod members;
#[cfg(test)]
mod memory;
#[cfg(test)]
mod memory_limit;
#[cfg(test)]
mod metrics;
#[cfg(test)]
mod once;
#[cfg(test)]
mod openapi;
#[cfg(test)]
mod package;
#[cfg(test)]
mod pause;
#[cfg(test)]
mod placement;
#[cfg(test)]
mod pods;
#[cfg(test)]
mod principals;
#[cfg(test)]
mod proxy;
#[cfg(test)]
mod quotas;
#[cfg(test)]
mod ravel;
#[cfg(test)]
mod ravel_commands;
#[cfg(test)]
mod readme;
#[cfg(test)]
mod reconciler;
#[cfg(test)]
mod recover;
#[cfg(test)]
mod releases;
#[cfg(test)]
mod repairs;
#[cfg(test)]
mod reports;
#[cfg(test)]
mod retries;
#[cfg(test)]
mod rgkv;
#[cfg(test)]
mod scripts;
#[cfg(test)]
mod search;
#[cfg(test)]
mod signals;
#[cfg(test)]
mod slips;
#[cfg(test)]
mod slow;
#[cfg(test)]
mod snapshot;
#[cfg(test)]
mod space;
#[cfg(test)]
mod spoofing;
#[cfg(test)]
mod stock;
#[cfg(test)]
mod streams;
#[cfg(test)]
mod terminal;
#[cfg(test)]
mod trust;
#[cfg(test)]
mod versions;
#[cfg(test)]
mod wipes;
