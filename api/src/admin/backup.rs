//! Backup: what a backup says of its cluster, and how that goes into a new one.
//!
//! Rows travel and are stored as *frames*: `length:4 | part`, with the [`Part`] of a move. A frame
//! of length 0 ends a sequence of them. The crate `backup` has the file around them.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use crate::ClusterId;
use crate::auth::{Binding, Role, Switch, Token};
use crate::id::byte_id;
use crate::moves::Part;
use crate::reshard::Watermark;

/// What a restore adds to the last version of each shard: more than the old cluster can have
/// given out after the backup.
pub const VERSION_JUMP: u64 = 1 << 40;

/// A backup that is not read for so long gives its slot to one that waits: its client may have
/// been killed. Half of the default timeout, within which the waiting one retries.
pub const ABANDONED_AFTER: Duration = Duration::from_secs(5);

/// The frame that ends a sequence.
pub const LAST_FRAME: [u8; 4] = [0; 4];

byte_id!(
    /// Names one backup.
    BackupId,
    16
);

/// All that a backup holds beside its shards.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Of the backup.
    pub id: BackupId,
    /// The cluster that it was taken of.
    pub cluster: ClusterId,
    /// When, in milliseconds since 1970.
    pub taken_ms: u64,
    /// The live collections. Every other id below `next_collection` is fenced.
    pub collections: Vec<Collection>,
    /// The id that the next collection gets.
    pub next_collection: u32,
    /// How far groups got whose shards are not in the backup.
    pub watermark: Watermark,
    /// `None` if rights were off.
    pub switch: Option<Switch>,
    /// By name.
    pub roles: BTreeMap<String, Role>,
    /// Hashes, never secrets.
    pub tokens: Vec<Token>,
    /// By common name.
    pub certificates: BTreeMap<String, Binding>,
}

/// A live collection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Collection {
    /// Its name.
    pub name: String,
    /// Its id in the keys of rows.
    pub id: u32,
    /// Whether it is searched by value.
    pub indexed: bool,
}

/// The cluster at one instant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    /// What the meta group had.
    pub manifest: Manifest,
    /// Where the data groups' frames wait.
    pub spools: Vec<Spool>,
}

/// The frames of one group, on the disk of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spool {
    /// The group.
    pub group: u32,
    /// The node's id.
    pub node: u64,
}

/// A step of a restore in the meta group. Its form in the log is JSON. Each may be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Restore {
    /// Comes before the founding: the cluster serves nothing until `Finish`.
    Begin(BackupId),
    /// Adds collections.
    Collections {
        /// [`Manifest::next_collection`].
        next: u32,
        /// Some of [`Manifest::collections`].
        collections: Vec<Collection>,
    },
    /// Adds roles.
    Roles(Vec<(String, Role)>),
    /// Adds tokens.
    Tokens(Vec<Token>),
    /// Adds the roles of certificates.
    Certificates(Vec<(String, Binding)>),
    /// The cluster serves, with rights on if there is a switch.
    Finish(Option<Switch>),
}

/// The frame of a part.
///
/// # Panics
///
/// If the part has 4 GiB, which no limit of the system allows.
#[must_use]
pub fn frame(part: &Part) -> Bytes {
    let mut form = BytesMut::with_capacity(part.bytes());
    part.encode(&mut form);
    let mut frame = BytesMut::with_capacity(4 + form.len());
    frame.put_u32(u32::try_from(form.len()).expect("parts are bounded"));
    frame.put(form);
    frame.freeze()
}
