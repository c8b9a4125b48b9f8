//! Lets blocking code use a destination. The requests run on a thread with a runtime of its own,
//! because the caller may have none, or may be inside one.

use std::io::{self, Read};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;

use bytes::{Buf, Bytes};
use tokio::runtime::Builder;

use crate::destination::Download;
use crate::{Destination, Error};

/// Waits for a future.
pub(crate) fn run<T: Send>(
    work: impl Future<Output = Result<T, Error>> + Send,
) -> Result<T, Error> {
    thread::scope(|scope| {
        let thread = thread::Builder::new().spawn_scoped(scope, || block_on(work))?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

pub(crate) fn block_on<T>(work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    Builder::new_current_thread().enable_all().build()?.block_on(work)
}

/// Reads an object, while a thread downloads the next chunk. That thread ends with the reader.
pub(super) struct ObjectReader {
    chunks: Receiver<Result<Bytes, Error>>,
    /// An error stays here, so that a later read does not look like the end of the file.
    current: Result<Bytes, Error>,
}

impl ObjectReader {
    /// Starts to read the object at the destination's own location.
    pub(super) fn start(object: Arc<dyn Destination>) -> io::Result<Self> {
        let (sender, chunks) = sync_channel(0);
        thread::Builder::new().name("backup-download".to_owned()).spawn(move || {
            if let Err(error) = block_on(download(&*object, &sender)) {
                let _reader_dropped = sender.send(Err(error));
            }
        })?;
        Ok(Self { chunks, current: Ok(Bytes::new()) })
    }
}

async fn download(
    object: &dyn Destination,
    to: &SyncSender<Result<Bytes, Error>>,
) -> Result<(), Error> {
    let mut download = Download::new(object, "");
    while let Some(bytes) = download.next().await? {
        // This blocks the runtime, which has no request in flight.
        if to.send(Ok(bytes)).is_err() {
            break;
        }
    }
    Ok(())
}

impl Read for ObjectReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.current.as_ref().is_ok_and(Bytes::is_empty) {
            self.current = self.chunks.recv().unwrap_or(Ok(Bytes::new()));
        }
        match &mut self.current {
            Ok(bytes) => bytes.reader().read(buffer),
            Err(error) => Err(error.clone().into()),
        }
    }
}
