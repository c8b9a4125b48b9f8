//! The manifest of a backup, and the steps that restore it into a new cluster.
//!
//! Rows are transferred and stored as *frames*: `length:4 | part`, with the [`Part`] of a move. A
//! frame of length 0 ends a sequence. The crate `backup` defines the file that contains them.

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

/// The amount that a restore adds to each shard's last row version. It is more than the old cluster
/// can have assigned after the backup.
pub const VERSION_JUMP: u64 = 1 << 40;

/// A backup that is not read for this long loses its slot to a waiting one, because its client may
/// have been killed. This is half the default timeout, within which the waiting client retries.
pub const ABANDONED_AFTER: Duration = Duration::from_secs(5);

/// The frame that ends a sequence.
pub const LAST_FRAME: [u8; 4] = [0; 4];

byte_id!(
    /// Identifies one backup.
    BackupId,
    16
);

/// Everything in a backup except the shards' data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Manifest {
    /// The backup's id.
    pub id: BackupId,
    /// The cluster that was backed up.
    pub cluster: ClusterId,
    /// When the backup was taken, in milliseconds since 1970.
    pub taken_ms: u64,
    /// The live collections. Every other id below `next_collection` is fenced.
    pub collections: Vec<Collection>,
    /// The id that the next collection gets.
    pub next_collection: u32,
    /// The highest row version and request time of removed groups whose rows were deleted.
    pub watermark: Watermark,
    /// The state of auth, or `None` if it was disabled.
    pub switch: Option<Switch>,
    /// The roles, by name.
    pub roles: BTreeMap<String, Role>,
    /// The tokens, with their hashes but never their secrets.
    pub tokens: Vec<Token>,
    /// The roles of client certificates, by common name.
    pub certificates: BTreeMap<String, Binding>,
}

/// A live collection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Collection {
    /// The collection's name.
    pub name: String,
    /// The collection's id, as used in the stored keys of its rows.
    pub id: u32,
    /// Whether the collection has a value index.
    pub indexed: bool,
}

/// The state of the whole cluster at one instant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Cut {
    /// The state of the meta group.
    pub manifest: Manifest,
    /// Where the frames of each data group can be read.
    pub spools: Vec<Spool>,
}

/// The frames of one group, on the disk of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Spool {
    /// The group's id.
    pub group: u32,
    /// The node's id.
    pub node: u64,
}

/// A step of a restore in the meta group. It is encoded as JSON in the log, and is idempotent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Restore {
    /// Precedes the bootstrap. The cluster serves nothing until `Finish`.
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
    /// Starts serving, with auth enabled if there is a [`Switch`].
    Finish(Option<Switch>),
}

/// Encodes a part as a frame.
///
/// # Panics
///
/// If the part has 4 GiB or more, which the limits rule out.
#[must_use]
pub fn frame(part: &Part) -> Bytes {
    let mut encoded = BytesMut::with_capacity(part.bytes());
    part.encode(&mut encoded);
    let mut frame = BytesMut::with_capacity(4 + encoded.len());
    frame.put_u32(u32::try_from(encoded.len()).expect("parts are bounded"));
    frame.put(encoded);
    frame.freeze()
}
