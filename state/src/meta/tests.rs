//! Tests of the meta machine on an environment of its own.

mod catalog;
mod groups;
pub(crate) mod harness;
mod history;
mod replicas;
mod scripts;

/// The row of pins and moves, with every field in use.
pub(super) const SHARDING: &str = concat!(
    r#"{"pins":{"2":"1-2"},"moves":{"3":{"from":1,"to":2,"shards":"1","committed":4,"#,
    r#""finished":2}},"aborts":[{"from":1,"to":2,"id":6,"why":"full","times":1}],"#,
    r#""tally":{"since_ms":1000000,"until_ms":1000000,"size":{"rows":7,"bytes":8}},"#,
    r#""watermark":{"sequence":0,"time_ms":0},"changes_kept":2,"forgotten":0}"#,
);
