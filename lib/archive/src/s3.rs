//! A destination in S3 or a compatible object store.

pub(crate) mod connector;
pub(crate) mod credentials;
pub(crate) mod error;
pub(crate) mod options;
mod route;
mod tls;
pub(crate) mod transport;
mod upload;

use std::fmt;
use std::time::Duration;

use async_trait::async_trait;
use futures::TryStreamExt;
use object_store::aws::{AmazonS3, Checksum};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt};
use tokio::time::{Instant, timeout_at};

use crate::destination::{CHUNK_BYTES, join_key};
use crate::{Chunk, Destination, Error, FileInfo, Folder, Location, S3Options, Upload};
use error::explain;
use transport::Transport;
use upload::ObjectUpload;

/// A read returns what has arrived after this long, so that a slow link is not taken for a stall.
const CHUNK_TIME: Duration = Duration::from_secs(20);

/// The objects under one prefix. The empty key means the object that is named like the prefix.
pub(crate) struct Bucket {
    client: AmazonS3,
    /// A client that adds checksums to uploads, unless `client` does.
    with_checksums: Option<AmazonS3>,
    transport: Transport,
    name: String,
    prefix: String,
}

impl Bucket {
    pub(crate) fn new(name: &str, prefix: &str, options: &S3Options) -> Result<Self, Error> {
        let builder = options.builder(name)?;
        let transport = Transport::new(options.connector()?);
        let builder = builder.with_http_connector(transport.clone());
        let checked = builder.clone().with_checksum_algorithm(Checksum::SHA256);
        let checked = checked.build().map_err(explain)?;

        // Object Lock requires checksums, but some stores other than Amazon's reject them.
        let (client, with_checksums) = match options.endpoint {
            None => (checked, None),
            Some(_) => (builder.build().map_err(explain)?, Some(checked)),
        };
        Ok(Self {
            client,
            with_checksums,
            transport,
            name: name.to_owned(),
            prefix: prefix.to_owned(),
        })
    }

    fn path(&self, key: &str) -> Result<Path, Error> {
        Path::parse(join_key(&self.prefix, key)).map_err(|error| Error::invalid(error.to_string()))
    }
}

#[async_trait]
impl Destination for Bucket {
    fn location(&self) -> Location {
        Location::S3 { bucket: self.name.clone(), prefix: self.prefix.clone() }
    }

    async fn list(&self, folder: &str) -> Result<Folder, Error> {
        let path = self.path(folder)?;
        let listed = self.client.list_with_delimiter(Some(&path)).await.map_err(explain)?;
        let name = |path: &Path| path.filename().unwrap_or_default().to_owned();
        let files = listed.objects.iter().map(|object| FileInfo {
            name: name(&object.location),
            bytes: object.size,
            modified_ms: object.last_modified.timestamp_millis().try_into().unwrap_or(0),
        });
        let folders = listed.common_prefixes.iter().map(name).collect();
        Ok(Folder { files: files.collect(), folders })
    }

    async fn create(&self, key: &str) -> Result<Box<dyn Upload>, Error> {
        Ok(Box::new(ObjectUpload::new(self, self.path(key)?)))
    }

    async fn read(&self, key: &str, offset: u64) -> Result<Chunk, Error> {
        // The first request has no range, because an empty object satisfies none.
        let range = (offset > 0).then(|| (offset..offset + CHUNK_BYTES).into());
        let options = GetOptions { range, ..GetOptions::default() };
        let response = self.client.get_opts(&self.path(key)?, options).await.map_err(explain)?;
        let file_bytes = response.meta.size;
        let mut body = response.into_stream();
        let deadline = Instant::now() + CHUNK_TIME;
        let mut bytes = body.try_next().await.map_err(explain)?.unwrap_or_default().to_vec();
        // After an error, the next read resumes behind what has arrived.
        while (1..CHUNK_BYTES).contains(&(bytes.len() as u64))
            && let Ok(Ok(Some(piece))) = timeout_at(deadline, body.try_next()).await
        {
            bytes.extend_from_slice(&piece);
        }
        Ok(Chunk { bytes: bytes.into(), file_bytes })
    }

    async fn delete(&self, key: &str) -> Result<(), Error> {
        match self.client.delete(&self.path(key)?).await {
            Err(object_store::Error::NotFound { .. }) => Ok(()),
            result => result.map_err(explain),
        }
    }

    fn active_until(&self) -> Option<Instant> {
        self.transport.active_until()
    }

    fn dial_error(&self) -> Option<String> {
        self.transport.dial_error()
    }
}

/// Omits the client, which holds the credentials.
impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Bucket({})", self.location())
    }
}
