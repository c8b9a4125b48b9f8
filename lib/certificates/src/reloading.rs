//! A TLS configuration that is reloaded when its files change.
//!
//! Renewing a certificate replaces several files one after another, so they are briefly
//! inconsistent. A reload then fails and keeps the current configuration, and the next poll
//! tries again.
//!
//! # Invariants
//!
//! * L1: [`Reloading::get`] only returns a configuration built from complete, matching files.

use std::fmt;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use arc_swap::ArcSwap;

use crate::credentials::Credentials;
use crate::expiry::Expiry;
use crate::files::{CertificateError, Files};

/// A TLS configuration, with the files and the function that it is built from.
pub struct Reloading<T> {
    files: Files,
    make: Box<Make<T>>,
    current: ArcSwap<Loaded<T>>,
    /// The files' metadata at the last successful load.
    seen: Mutex<Vec<Stamp>>,
}

type Make<T> = dyn Fn(&Credentials) -> Result<T, CertificateError> + Send + Sync;

/// A configuration and the expiry of the certificate in it.
struct Loaded<T> {
    config: Arc<T>,
    expiry: Expiry,
}

/// The metadata that reveals a changed file: device, inode, size, and modification time in seconds
/// and nanoseconds. `None` if the metadata cannot be read.
type Stamp = Option<(u64, u64, u64, i64, i64)>;

impl<T> Reloading<T> {
    /// Loads the files, and builds the first configuration with `make`.
    pub fn new(
        files: Files,
        make: impl Fn(&Credentials) -> Result<T, CertificateError> + Send + Sync + 'static,
    ) -> Result<Arc<Self>, CertificateError> {
        // Read the metadata before the content, so that the next poll sees a change in between.
        let seen = Mutex::new(stamps(&files.paths()));
        let current = ArcSwap::from_pointee(load(&files, &make)?);
        Ok(Arc::new(Self { files, make: Box::new(make), current, seen }))
    }

    /// Returns the current configuration, for a new connection.
    pub fn get(&self) -> Arc<T> {
        Arc::clone(&self.current.load().config)
    }

    /// Returns when the certificate in use expires.
    pub fn expiry(&self) -> Expiry {
        self.current.load().expiry
    }

    /// Reloads the files if they have changed since the last successful load. Returns whether a
    /// new configuration is in use. On error, the old one stays in use.
    pub fn reload_if_changed(&self) -> Result<bool, CertificateError> {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let now = stamps(&self.files.paths());
        if *seen == now {
            return Ok(false);
        }
        self.current.store(Arc::new(load(&self.files, &self.make)?));
        *seen = now;
        Ok(true)
    }

    /// Returns the watched files.
    pub fn files(&self) -> &Files {
        &self.files
    }
}

impl<T> fmt::Debug for Reloading<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reloading").field("files", &self.files).finish_non_exhaustive()
    }
}

fn load<T>(
    files: &Files,
    make: impl Fn(&Credentials) -> Result<T, CertificateError>,
) -> Result<Loaded<T>, CertificateError> {
    let read = files.read()?;
    Ok(Loaded { config: make(&read)?.into(), expiry: read.expiry() })
}

fn stamps(files: &[PathBuf]) -> Vec<Stamp> {
    let stamp = |path: &PathBuf| {
        let meta = fs::metadata(path).ok()?;
        Some((meta.dev(), meta.ino(), meta.size(), meta.mtime(), meta.mtime_nsec()))
    };
    files.iter().map(stamp).collect()
}

#[cfg(test)]
mod tests {
    use pki::{Leaf, Valid};
    use rustls::ServerConfig;
    use tempfile::TempDir;

    use super::*;
    use crate::credentials::Clients;

    struct Folder(TempDir);

    impl Folder {
        fn files(&self) -> Files {
            let path = |name| self.0.path().join(name);
            Files {
                chain: path("node.crt"),
                key: path("node.key"),
                ca_bundle: None,
                client_only_ca: None,
            }
        }

        /// Replaces the certificate by one that is valid until that year, and returns its key.
        fn certify(&self, year: i32) -> String {
            let issued = Leaf { valid: Valid::Until(year), ..Leaf::localhost() }.self_signed();
            fs::write(self.files().chain, issued.cert.pem()).unwrap();
            issued.key_pem
        }

        fn store_key(&self, key: &str) {
            fs::write(self.files().key, key).unwrap();
        }

        fn followed(&self) -> Arc<Reloading<ServerConfig>> {
            Reloading::new(self.files(), |read| read.server(Clients::Anyone, &[])).unwrap()
        }
    }

    /// A folder with a certificate that is valid until 2030.
    fn folder() -> Folder {
        let folder = Folder(tempfile::tempdir().unwrap());
        folder.store_key(&folder.certify(2030));
        folder
    }

    #[test]
    fn a_change_is_taken_once() {
        let folder = folder();
        let reloading = folder.followed();
        assert!(!reloading.reload_if_changed().unwrap());
        let before = reloading.get();
        folder.store_key(&folder.certify(2031));
        assert!(reloading.reload_if_changed().unwrap());
        assert!(!reloading.reload_if_changed().unwrap());
        assert!(!Arc::ptr_eq(&before, &reloading.get()));
        assert_eq!(reloading.expiry().unix_seconds(), 1_924_992_000);
    }

    #[test]
    fn reload_keeps_the_old_certificate_until_the_new_key_matches() {
        let folder = folder();
        let reloading = folder.followed();
        let before = reloading.get();
        let key = folder.certify(2031);
        assert!(reloading.reload_if_changed().is_err());
        assert!(reloading.reload_if_changed().is_err());
        assert!(Arc::ptr_eq(&before, &reloading.get()));
        assert_eq!(reloading.expiry().unix_seconds(), 1_893_456_000, "the one in use");
        fs::remove_file(folder.files().key).unwrap();
        assert!(reloading.reload_if_changed().is_err());
        folder.store_key(&key);
        assert!(reloading.reload_if_changed().unwrap());
        assert!(!Arc::ptr_eq(&before, &reloading.get()));
    }
}
