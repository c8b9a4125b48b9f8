//! Checks that a program written against the client library of release 0.5.0 still compiles.
//!
//! The modules below list the public items that this release added to those of 0.4.0. If one of
//! them fails to compile, fix the library, and do not edit this list.

#![allow(dead_code, reason = "the checks only have to compile")]

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::time::Duration;

use client::{Client, Error, Keys, LeaseId};
use serde::Serialize;
use serde::de::DeserializeOwned;

mod bulk {
    use client::bulk::NodeBackups;

    has_fields!(NodeBackups { lacks_space: bool, conflicts: Vec<String> });
}

mod diagnostics {
    use client::diagnostics::{EndpointResult, LogOverride, Topic};

    use super::*;

    has_variants!(Topic { Health, Statuses, Stats, Cluster, Moves, Limits, Top, Slow, Log });
    implements!(Topic: Copy, Debug, Eq);

    has_fields!(LogOverride {
        level: Option<String>, slow_request: Option<Duration>, duration: Option<Duration>,
    });
    implements!(LogOverride: Clone, Debug, Default, Eq);

    has_fields!(EndpointResult<String> { endpoint: String, result: Result<String, Error> });
    implements!(EndpointResult<String>: Clone, Debug, Eq);

    sync_fn!(Topic::name(this: Topic) -> &'static str);

    async_fn!(Client::report(this: &Client, topic: Topic) -> Result<serde_json::Value, Error>);
    async_fn!(Client::report(this: &Client, topic: Topic) -> Result<Vec<String>, Error>);
    async_fn!(Client::metrics(this: &Client) -> Vec<EndpointResult<String>>);
    async_fn!(Client::override_log(
        this: &Client, change: &LogOverride,
    ) -> Vec<EndpointResult<String>>);
}

mod status {
    use api::GroupId;
    use api::stall::{Stage, Stall};
    use api::status::Repair;
    use client::status::{Diagnostics, ExpiringCertificate};

    use super::*;

    has_fields!(Diagnostics {
        single_copies: BTreeSet<u32>, waiting_for_space: BTreeSet<u32>,
        waiting_leases: BTreeSet<String>, encrypts_backups: bool, stalls: Vec<Stall>,
        repairs: Vec<Repair>, expiring_certificates: Vec<ExpiringCertificate>,
    });

    has_fields!(ExpiringCertificate { role: String, ca: bool, expires_ms: u64, expired: bool });
    implements!(ExpiringCertificate: Clone, Debug, Default, Eq, Serialize, DeserializeOwned);

    has_fields!(Repair { part: String, cause: String, found_ms: u64, finished: bool });
    implements!(Repair: Clone, Debug, Default, Eq, Serialize, DeserializeOwned);

    has_fields!(Stall { node: String, gid: u32, stage: Stage, waited_ms: u64, at_fault: bool });
    implements!(Stall: Clone, Debug, Eq, Serialize, DeserializeOwned);

    has_variants!(Stage {
        Sync,
        Checkpoint,
        Apply,
        Network,
        Contact,
        Forwarding,
        Replication,
        Commit,
        Other,
    });
    implements!(Stage: Copy, Debug, Ord, Serialize, DeserializeOwned);
    const _: &[Stage] = Stage::ALL;

    sync_fn!(Stall::new(node: &str, group: GroupId, stage: Stage, waited: Duration) -> Stall);

    sync_fn!(Stage::name(this: Stage) -> &'static str);
    sync_fn!(Stage::symptom(this: Stage) -> &'static str);
    sync_fn!(Stage::is_storage(this: Stage) -> bool);
    sync_fn!(Stage::depends_on_leader(this: Stage) -> bool);
}

mod txn {
    use client::txn::{Compare, Op, Relation};

    use super::*;

    sync_fn!(Compare::number(keys: Keys, relation: Relation, number: i64) -> Compare);

    sync_fn!(Op::update(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Op);
    sync_fn!(Op::update_ttl(key: impl AsRef<[u8]>, ttl: Duration) -> Op);
    sync_fn!(Op::update_lease(key: impl AsRef<[u8]>, lease: LeaseId) -> Op);
    sync_fn!(Op::push(key: impl AsRef<[u8]>, values: impl IntoIterator<Item: AsRef<[u8]>>) -> Op);
}

mod watch {
    use client::watch::{Event, Options};

    sync_fn!(Event::time_ms(this: &Event) -> Option<u64>);
    sync_fn!(Options::times(this: Options) -> Options);
}
