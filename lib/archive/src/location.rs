//! Parses the path or URL of a destination or a file.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;

use crate::destination::join_key;
use crate::directory::Directory;
use crate::s3::Bucket;
use crate::{Destination, Error, S3Options};

/// The place of a destination or of one file. It never contains credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// A directory or a file.
    Path(PathBuf),
    /// `s3://BUCKET/PREFIX`.
    S3 {
        /// The bucket's name.
        bucket: String,
        /// A prefix or an object's key, without a slash at either end. It may be empty.
        prefix: String,
    },
}

impl Location {
    /// Parses an argument that may be a URL, or a path in any encoding.
    pub fn from_path(path: &Path) -> Result<Self, Error> {
        path.to_str().map_or_else(|| Ok(Self::Path(path.to_owned())), str::parse)
    }

    /// Returns the location of a file or folder within this one.
    #[must_use]
    pub fn join(&self, key: &str) -> Self {
        match self {
            _ if key.is_empty() => self.clone(),
            Self::Path(path) => Self::Path(path.join(key)),
            Self::S3 { bucket, prefix } => {
                Self::S3 { bucket: bucket.clone(), prefix: join_key(prefix, key) }
            }
        }
    }

    /// Returns the destination at this location, without contacting it. For S3, each call reads
    /// the credentials and the CA again.
    pub fn connect(&self, s3: &S3Options) -> Result<Arc<dyn Destination>, Error> {
        match self {
            Self::Path(path) => Ok(Arc::new(Directory(path.clone()))),
            Self::S3 { bucket, prefix } => Ok(Arc::new(Bucket::new(bucket, prefix, s3)?)),
        }
    }
}

impl FromStr for Location {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        match text.split_once("://").filter(|(scheme, _)| !scheme.contains('/')) {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("s3") => parse_s3(rest),
            None if !text.is_empty() && !text.starts_with("s3:/") => Ok(Self::Path(text.into())),
            _ => Err(Error::invalid("the location must be a path or s3://BUCKET/PREFIX")),
        }
    }
}

fn parse_s3(text: &str) -> Result<Location, Error> {
    let (bucket, prefix) = text.split_once('/').unwrap_or((text, ""));
    if bucket.contains([':', '@']) || text.contains('?') {
        return Err(Error::invalid(
            "an S3 location is only s3://BUCKET/PREFIX; the endpoint and the credentials have \
             their own settings",
        ));
    }
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    if !bucket.starts_with(char::is_alphanumeric) || !bucket.chars().all(is_allowed) {
        return Err(Error::invalid("the S3 location has no valid bucket name"));
    }
    let prefix = object_store::path::Path::parse(prefix).map_err(|_| {
        Error::invalid("an S3 prefix cannot have control characters, `//`, `/./` or `/../`")
    })?;
    Ok(Location::S3 { bucket: bucket.to_owned(), prefix: prefix.into() })
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Path(path) => write!(f, "{}", path.display()),
            Self::S3 { bucket, prefix } => write!(f, "s3://{}", join_key(bucket, prefix)),
        }
    }
}
