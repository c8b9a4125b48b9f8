//! The settings of a collection: its layout, and how much history it keeps.

use serde::{Deserialize, Serialize};

use crate::limits::{HISTORY_AGE_DEFAULT_MS, HISTORY_BYTES_DEFAULT};
use crate::{ShardId, ShardSet, shard};

/// How a collection's rows are spread over shards. It is fixed when the collection is created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Layout {
    /// Rows are spread over all shards by a hash of their keys, so the collection scales with the
    /// cluster.
    #[default]
    Hashed,
    /// All rows are in one shard and share one revision counter. Transactions, leases, locks and
    /// reads of past revisions need this layout.
    Ordered,
}

impl Layout {
    /// The shard that holds `key` in the collection `name`.
    pub fn shard(self, name: &str, key: &[u8]) -> ShardId {
        match self {
            Self::Hashed => shard::for_key(name, key),
            Self::Ordered => shard::for_key(name, b""),
        }
    }

    /// The shards that may hold rows of the collection `name`.
    pub fn shards(self, name: &str) -> ShardSet {
        match self {
            Self::Hashed => ShardSet::ALL,
            Self::Ordered => std::iter::once(self.shard(name, b"")).collect(),
        }
    }

    /// The layout's name in the APIs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Hashed => "hashed",
            Self::Ordered => "ordered",
        }
    }

    /// How much history a collection with this layout keeps unless it is told otherwise.
    ///
    /// An ordered collection has no age limit, because etcd's clients resume a quiet watch at its
    /// last event, however old that is.
    pub fn default_retention(self) -> Retention {
        let max_age_ms = (self == Self::Hashed).then_some(HISTORY_AGE_DEFAULT_MS);
        Retention { max_bytes: HISTORY_BYTES_DEFAULT, max_age_ms }
    }
}

/// How much history is kept. The oldest changes are trimmed once either limit is exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Retention {
    /// The size of the change log and of the previous values, over all shards.
    pub max_bytes: u64,
    /// The age of the oldest change, or `None` for no limit.
    pub max_age_ms: Option<u64>,
}

/// Whether a collection records its changes, which watches need.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum History {
    /// Nobody has chosen. An ordered collection has the default retention. A hashed one has no
    /// history until an administrator first watches it.
    #[default]
    Unset,
    /// A hashed collection keeps no history, and cannot be watched.
    Disabled,
    /// History is kept within these limits.
    Kept(Retention),
}

/// The settings of a collection. The default is what a first put creates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// The layout.
    pub layout: Layout,
    /// The history setting.
    pub history: History,
}

impl Settings {
    /// The settings of a collection that a transaction, a lease or a lock creates.
    pub const ORDERED: Self = Self { layout: Layout::Ordered, history: History::Unset };

    /// The limits on its history, or `None` if it keeps none.
    pub fn retention(&self) -> Option<Retention> {
        match (self.history, self.layout) {
            (History::Kept(retention), _) => Some(retention),
            (_, Layout::Ordered) => Some(Layout::Ordered.default_retention()),
            (History::Unset | History::Disabled, Layout::Hashed) => None,
        }
    }
}

/// A change of the catalog that involves settings. It is stored in the meta group's log as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CatalogChange {
    /// Creates the collection unless one of that name exists, whatever its settings.
    Create {
        /// The collection's name.
        name: String,
        /// Its settings.
        settings: Settings,
    },
    /// Changes the history setting. Disabling it in an ordered collection is a `Mismatch`.
    SetHistory {
        /// The collection's name.
        name: String,
        /// The new setting.
        history: History,
        /// Leaves the setting alone unless it is [`History::Unset`].
        if_unset: bool,
    },
    /// Sets or removes the quota. Requires cluster version 5.
    SetQuota {
        /// The collection's name.
        name: String,
        /// The new quota, or `None` for no limit.
        bytes: Option<u64>,
    },
}
