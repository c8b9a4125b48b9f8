//! The manifest of a backup, and the steps that restore it into a new cluster.
//!
//! Rows are transferred and stored as *frames*: `length:4 | part`, with the [`Part`] of a move. A
//! frame of length 0 ends a sequence. The crate `backup` defines the file that contains them.
//!
//! Format 1 holds what cluster version 3 can store. Format 2 adds an [`Extension`] to the manifest,
//! and its parts may have long keys, rows with attributes, and system rows other than history.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use crate::auth::{ADMIN, ANONYMOUS, Binding, Role, Switch, Token, User};
use crate::collection::Settings;
use crate::id::byte_id;
use crate::limits::KEY_BYTES_MAX_V3;
use crate::moves::{Cursor, End, MovedRow, Part};
use crate::reshard::Watermark;
use crate::row::Attributes;
use crate::timeline::RestoredAs;
use crate::{ClusterId, RowKind, Verdict};

/// The newest backup format that this release reads and writes.
pub const FORMAT: u8 = 2;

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
    /// The number in the cluster's `Rdb-Cluster` header, which a restore exceeds.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub timeline: u64,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl Manifest {
    /// Enables auth and leaves `anonymous` no permission, for rows whose access rules are lost.
    pub fn close(&mut self) {
        let switch = Switch { since_ms: self.taken_ms, version: 1, narrowed: true };
        self.switch.get_or_insert(switch);
        self.roles.insert(ADMIN.to_owned(), Role::admin());
        self.roles.insert(ANONYMOUS.to_owned(), Role::default());
    }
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

/// A started backup: the state of the whole cluster at one instant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Cut"))]
#[non_exhaustive]
pub struct Backup {
    /// The state of the meta group.
    pub manifest: Manifest,
    /// What format 2 adds to the manifest. A backup without it has format 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub extension: Option<Extension>,
    /// Where the frames of each data group can be read.
    pub spools: Vec<Spool>,
    /// The responding node's `backup.recipients`: the public age keys to encrypt the file to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recipients: Vec<String>,
}

impl Backup {
    /// Describes a backup whose frames are in `spools`.
    pub fn new(manifest: Manifest, extension: Option<Extension>, spools: Vec<Spool>) -> Self {
        Self { manifest, extension, spools, recipients: Vec::new() }
    }
}

/// What backup format 2 adds to the manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "BackupExtension"))]
#[non_exhaustive]
pub struct Extension {
    /// The layout and history setting of each collection that does not have the defaults, by name.
    #[cfg_attr(
        feature = "schema",
        schemars(with = "BTreeMap<String, serde_json::Map<String, serde_json::Value>>")
    )]
    pub settings: BTreeMap<String, Settings>,
    /// The quota of each collection that has one, in bytes, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub quotas: BTreeMap<String, u64>,
    /// The users, with the hashes of their passwords.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<User>,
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
    /// Gives collections their settings. Requires cluster version 4.
    Settings(Vec<(String, Settings)>),
    /// Gives collections their quotas. Requires cluster version 5.
    Quotas(Vec<(String, u64)>),
    /// Records the version that all shards jump to at least, unless an earlier run of this restore
    /// has recorded one. Requires cluster version 4.
    Jump(u64),
    /// Adds roles.
    Roles(Vec<(String, Role)>),
    /// Adds tokens.
    Tokens(Vec<Token>),
    /// Adds users. Requires cluster version 5.
    Users(Vec<User>),
    /// Adds the roles of certificates.
    Certificates(Vec<(String, Binding)>),
    /// Records whether the cluster replaces that of the backup. Requires cluster version 7.
    Mark(RestoredAs),
    /// Starts serving, with auth enabled if there is a [`Switch`].
    Finish(Option<Switch>),
}

/// Builds the part that ends one shard, whose group has the time `time_ms`.
///
/// A backup has no use for the part's cursor, so its counter holds the shard's own time, or 0.
pub fn final_part(time_ms: u64, mut end: End) -> Part {
    let parts = end.times_ms.pop().map_or(0, |(_, shard_ms)| shard_ms);
    Part { next: Cursor { parts, ..Cursor::default() }, time_ms, end: Some(end), ..Part::default() }
}

/// Returns the time of the shard that a [`final_part`] ends.
pub fn shard_time_ms(part: &Part) -> u64 {
    if part.next.parts == 0 { part.time_ms } else { part.next.parts }
}

/// Whether a backup of format 1 can hold this part.
pub fn fits_format_1(part: &Part) -> bool {
    use Verdict::{Already, Conflict, Done, Mismatch, NotFound, TooLarge};

    let is_plain = |row: &MovedRow| {
        let is_short_user_key = row.place().is_some_and(|(_, collection, key)| {
            collection.kind() == Some(RowKind::User) && key.len() <= KEY_BYTES_MAX_V3
        });
        is_short_user_key && row.attributes == Attributes::default()
    };
    // The other verdicts came with cluster version 4.
    let is_known =
        |verdict| matches!(verdict, Done | Already | NotFound | Mismatch | Conflict | TooLarge);
    part.rows.iter().all(is_plain)
        && part.requests.iter().all(|(_, outcome)| is_known(outcome.verdict))
}

/// Encodes a part as a frame.
///
/// # Panics
///
/// If the part has 4 GiB or more, which the limits rule out.
pub fn frame(part: &Part) -> Bytes {
    let mut encoded = BytesMut::with_capacity(part.bytes());
    part.encode(&mut encoded);
    let mut frame = BytesMut::with_capacity(4 + encoded.len());
    frame.put_u32(u32::try_from(encoded.len()).expect("parts are bounded"));
    frame.put(encoded);
    frame.freeze()
}
