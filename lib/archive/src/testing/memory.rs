//! A destination in memory, with injected faults. It uses no threads and no wall clock.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::{Chunk, Destination, Error, ErrorKind, FileInfo, Folder, Location, Upload};

/// Small, so that tests read files in several chunks.
const CHUNK_BYTES: usize = 64 << 10;

/// A destination whose clones share its files and its fault. All files date from 1970.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    /// Locked, because nodes and the test share the files.
    files: Arc<Mutex<BTreeMap<String, Bytes>>>,
    fault: watch::Sender<Option<Fault>>,
}

/// A way in which a [`Memory`] misbehaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Writes fail for lack of space.
    Full,
    /// All operations are denied.
    Denied,
    /// Deletes are denied.
    DenyDeletes,
    /// All operations fail, as if the network were down.
    Unreachable,
    /// One byte of each new file is changed.
    FlipByte,
    /// Operations wait until the fault is changed.
    Hang,
    /// This many operations succeed, and the later ones hang.
    HangAfter(usize),
    /// Each operation takes this long.
    Slow(Duration),
}

struct MemoryUpload {
    to: Memory,
    key: String,
    bytes: Vec<u8>,
}

impl Memory {
    /// Injects a fault, or ends it.
    pub fn set_fault(&self, fault: Option<Fault>) {
        self.fault.send_replace(fault);
    }

    /// Returns a destination with the same files, but with a fault of its own.
    #[must_use]
    pub fn handle(&self) -> Self {
        Self { files: Arc::clone(&self.files), ..Self::default() }
    }

    /// Returns the keys of all files, in order.
    pub fn keys(&self) -> Vec<String> {
        self.files.lock().keys().cloned().collect()
    }

    /// Returns the content of a file.
    pub fn get(&self, key: &str) -> Option<Bytes> {
        self.files.lock().get(key).cloned()
    }

    /// Creates or replaces a file.
    pub fn insert(&self, key: &str, bytes: Bytes) {
        self.files.lock().insert(key.to_owned(), bytes);
    }

    /// Applies the faults that affect every operation, and returns the current fault.
    async fn admit(&self) -> Result<Option<Fault>, Error> {
        let responds =
            |fault: &Option<Fault>| !matches!(fault, Some(Fault::Hang | Fault::HangAfter(0)));
        let fault = *self.fault.subscribe().wait_for(responds).await.expect("self is a sender");
        match fault {
            Some(Fault::Denied) => return Err(denied()),
            Some(Fault::Unreachable) => {
                return Err(Error::new(ErrorKind::Io, "connection refused"));
            }
            Some(Fault::HangAfter(left)) => self.set_fault(Some(Fault::HangAfter(left - 1))),
            Some(Fault::Slow(delay)) => tokio::time::sleep(delay).await,
            _ => {}
        }
        Ok(fault)
    }
}

fn denied() -> Error {
    Error::new(ErrorKind::Denied, "permission denied")
}

#[async_trait]
impl Destination for Memory {
    fn location(&self) -> Location {
        Location::Path("memory".into())
    }

    async fn list(&self, folder: &str) -> Result<Folder, Error> {
        self.admit().await?;
        let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
        let mut children = Folder::default();
        for (key, content) in self.files.lock().iter() {
            let Some(name) = key.strip_prefix(&prefix) else { continue };
            if let Some((folder, _)) = name.split_once('/') {
                children.folders.push(folder.to_owned());
            } else {
                let bytes = content.len() as u64;
                children.files.push(FileInfo { name: name.to_owned(), bytes, modified_ms: 0 });
            }
        }
        children.folders.dedup();
        Ok(children)
    }

    async fn create(&self, key: &str) -> Result<Box<dyn Upload>, Error> {
        self.admit().await?;
        Ok(Box::new(MemoryUpload { to: self.clone(), key: key.to_owned(), bytes: Vec::new() }))
    }

    async fn read(&self, key: &str, offset: u64) -> Result<Chunk, Error> {
        self.admit().await?;
        let file = self.get(key).ok_or_else(|| Error::new(ErrorKind::NotFound, "no such file"))?;
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(file.len());
        let bytes = file.slice(start..file.len().min(start + CHUNK_BYTES));
        Ok(Chunk { bytes, file_bytes: file.len() as u64 })
    }

    async fn delete(&self, key: &str) -> Result<(), Error> {
        if self.admit().await? == Some(Fault::DenyDeletes) {
            return Err(denied());
        }
        self.files.lock().remove(key);
        Ok(())
    }

    fn allows_threads(&self) -> bool {
        false
    }
}

#[async_trait]
impl Upload for MemoryUpload {
    async fn write(&mut self, bytes: Bytes) -> Result<(), Error> {
        if self.to.admit().await? == Some(Fault::Full) {
            return Err(Error::new(ErrorKind::Full, "no space left on device"));
        }
        self.bytes.extend_from_slice(&bytes);
        Ok(())
    }

    async fn commit(&mut self) -> Result<(), Error> {
        let middle = self.bytes.len() / 2;
        if self.to.admit().await? == Some(Fault::FlipByte)
            && let Some(byte) = self.bytes.get_mut(middle)
        {
            *byte ^= 1;
        }
        self.to.insert(&self.key, mem::take(&mut self.bytes).into());
        Ok(())
    }

    async fn abort(&mut self) {
        self.bytes.clear();
    }
}
