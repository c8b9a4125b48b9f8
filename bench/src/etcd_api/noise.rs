//! Lets the load generator put values that do not compress, through the etcd API.

use std::hash::{DefaultHasher, Hasher};

use api::wire::etcd;
use bytes::Bytes;
use load::{Connection, Operation, Target};

use crate::pool::Pool;

/// A client that spreads its puts over the pool's connections.
pub(super) struct NoiseWriter(pub(super) Pool);

impl Target for NoiseWriter {
    type Connection = Self;

    async fn connect(&self) -> Result<Self, String> {
        Ok(Self(self.0.clone()))
    }
}

impl Connection for NoiseWriter {
    type Failure = String;

    async fn call(&mut self, operation: &Operation) -> Result<(), String> {
        let key = operation.key().into();
        let put = etcd::PutRequest { key, value: noise(operation), ..Default::default() };
        let path = "/etcdserverpb.KV/Put";
        self.0.call::<etcd::PutResponse>(operation.row, path, &put).await.map(drop)
    }
}

/// A pseudorandom value of the operation's length.
fn noise(operation: &Operation) -> Bytes {
    let mut hasher = DefaultHasher::new();
    let words = std::iter::repeat_with(|| {
        hasher.write_u32(operation.draft);
        hasher.finish().to_be_bytes()
    });
    words.flatten().take(operation.value_bytes).collect()
}
