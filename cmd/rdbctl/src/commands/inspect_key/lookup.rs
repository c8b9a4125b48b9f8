//! Reads a row of any bytes together with its place in the cluster.

use client::collections::Layout;
use client::{Client, Error, Located};

/// The result of one read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Lookup {
    /// The row's version, or `None` if there is no row.
    pub(super) version: Option<u64>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) shard: Option<u16>,
    pub(super) group: Option<u32>,
    /// The node that responded, if it is known.
    pub(super) served_by: Option<String>,
}

impl Lookup {
    /// Reads the row. The result has its place only if the key and the value are UTF-8.
    pub(super) async fn read(client: &Client, collection: &str, key: &[u8]) -> Result<Self, Error> {
        if let Ok(key) = str::from_utf8(key) {
            match client.locate(collection, key).await {
                Err(error) if error.code() == Some("not_text") => {}
                result => return result.map(Self::from),
            }
        }
        let row = client.kv(collection).get(key).await?;
        let version = row.as_ref().map(|row| row.version);
        Ok(Self { version, value: row.map(|row| row.value.into()), ..Self::default() })
    }

    /// Reads the row, and derives a missing place from the collection's layout and the shard map.
    pub(super) async fn locate(
        client: &Client,
        collection: &str,
        key: &[u8],
    ) -> Result<Self, Error> {
        let lookup = Self::read(client, collection, key).await?;
        if lookup.served_by.is_some() {
            return Ok(lookup);
        }
        let collections = client.collections().await?;
        let shard = match collections.iter().find(|listed| listed.name == collection) {
            None => return Ok(lookup),
            Some(listed) if listed.layout == Layout::Ordered => {
                api::shard::for_key(collection, b"")
            }
            Some(_) => api::shard::for_key(collection, key),
        };
        // The caller may lack the permission to read the map.
        let map = client.map(None).await.unwrap_or_default();
        let owner = map.groups.iter().find(|group| group.shards.contains(shard));
        Ok(Self { shard: Some(shard.0), group: owner.map(|group| group.gid), ..lookup })
    }

    /// Returns the size of the row's value.
    pub(super) fn bytes(&self) -> Option<usize> {
        self.value.as_ref().map(Vec::len)
    }
}

impl From<Located> for Lookup {
    fn from(located: Located) -> Self {
        let Located { row, shard, group, served_by } = located;
        let version = row.as_ref().and_then(|row| row.version);
        let value = row.and_then(|row| row.value).map(String::into_bytes);
        Self { version, value, shard, group, served_by }
    }
}
