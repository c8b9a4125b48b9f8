//! Reads the input of an import in batches, on a dedicated thread.
//!
//! The thread may block on a stalled pipe while the command still reacts to signals.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Seek, SeekFrom, Write};
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use backup::etcd::{SIGNATURE_BYTES, has_signature};
use flate2::read::MultiGzDecoder;
use records::{GZIP, InputFormat, Options, Record, Sink};
use tempfile::SpooledTempFile;
use tokio::sync::mpsc;

use super::ImportArgs;
use super::seen_keys::SeenKeys;
use crate::error::{CommandError, usage};
use crate::exit::Exit;
use crate::input::STDIN;
use crate::row_writer::WINDOW_ROWS_MAX;
use crate::runtime::blocking;
use crate::table::escape_field;

/// A batch ends at this many rows or bytes. Both fit a principal's default share of the queues.
const BATCH_ROWS: usize = WINDOW_ROWS_MAX;
const BATCH_BYTES: usize = 2 << 20;

/// How much of a pipe is buffered in memory. The rest goes to an anonymous temporary file.
const HELD_IN_MEMORY_BYTES: usize = 16 << 20;

/// How much of a compressed input is read to find its first bytes.
const HEAD_BYTES_MAX: u64 = 1 << 20;

/// An open input, and how to read it.
#[derive(Clone)]
pub(super) struct Source {
    name: String,
    file: Arc<File>,
    /// Where a regular file starts. `None` for a pipe, which can be read only once.
    start: Option<u64>,
    head: Head,
    options: Options,
    skip: u64,
    allows_repeated_keys: bool,
    is_dry_run: bool,
}

/// The start of an input, which was read to recognize an etcd snapshot.
#[derive(Clone, Default)]
struct Head {
    bytes: Vec<u8>,
    is_etcd_snapshot: bool,
}

/// One pass over an input.
pub(super) struct Scan {
    batches: mpsc::Receiver<Vec<Record>>,
    thread: JoinHandle<Result<Summary, CommandError>>,
}

/// The result of a complete pass.
pub(super) struct Summary {
    pub(super) name: String,
    /// The number of rows after the skipped ones.
    pub(super) rows: u64,
    /// `None` for an empty input.
    pub(super) format: Option<InputFormat>,
    pub(super) notes: Vec<String>,
    pub(super) etcd_revision: Option<u64>,
}

/// Tracks whether `--collection` has an effect.
#[derive(Default)]
struct CollectionCheck {
    applies: bool,
    /// The first row that goes into another collection: its line, and that collection.
    other: Option<(u64, String)>,
}

/// Copies what is read.
struct Tee<'t, R> {
    from: R,
    copy: &'t mut dyn Write,
}

impl Source {
    pub(super) async fn open(path: &Path, args: &ImportArgs) -> Result<Self, CommandError> {
        let is_stdin = path == Path::new(STDIN);
        let path = path.to_owned();
        let name = if is_stdin { "stdin".to_owned() } else { path.display().to_string() };
        // Opening a named pipe waits for its writer.
        let opened = blocking(move || -> io::Result<_> {
            let mut file = if is_stdin {
                File::from(io::stdin().as_fd().try_clone_to_owned()?)
            } else {
                File::open(path)?
            };
            let start = file.metadata()?.is_file().then(|| file.stream_position()).transpose()?;
            let head = Head::read(&file);
            Ok((Arc::new(file), start, head))
        });
        let (file, start, head) = opened.await.map_err(|error| {
            usage(
                format!("cannot open {name}: {error}"),
                "give the path of a file, or `-` for stdin",
            )
        })?;

        Ok(Self {
            name,
            file,
            start,
            head,
            options: args.options.clone(),
            skip: args.skip,
            allows_repeated_keys: args.last_wins,
            is_dry_run: args.dry_run,
        })
    }

    /// The name of the input in messages.
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Whether the input is an etcd snapshot or a member's `db` file, which cannot be scanned.
    pub(super) fn is_etcd_snapshot(&self) -> bool {
        self.head.is_etcd_snapshot
    }

    /// Returns a regular file with exactly the uncompressed input. It may block to make a copy.
    pub(super) fn into_plain_file(self) -> io::Result<Arc<File>> {
        match self.start {
            _ if self.head.bytes.starts_with(GZIP) => {
                temporary_copy(MultiGzDecoder::new(self.bytes()?))
            }
            Some(0) => Ok(self.file),
            _ => temporary_copy(self.bytes()?),
        }
    }

    /// Prepares the input for several passes as an etcd dump. It blocks to copy a pipe.
    pub(super) fn into_etcd_dump(mut self) -> io::Result<Self> {
        if !self.is_file() {
            let copy = temporary_copy(self.bytes()?)?;
            self.file = copy;
            self.start = Some(0);
        }

        // The bulk load keeps the leases, and checks the order of the keys.
        self.options = Options {
            format: Some(InputFormat::Etcd),
            keep_leased: true,
            allow_empty_values: self.options.allow_empty_values,
            ..Options::default()
        };
        self.allows_repeated_keys = true;
        Ok(self)
    }

    /// Whether the input is a regular file, which can be scanned more than once.
    pub(super) fn is_file(&self) -> bool {
        self.start.is_some()
    }

    /// Starts a pass, which fails at a value of more than `limit` bytes.
    pub(super) fn scan(&self, limit: usize) -> Scan {
        let source = self.clone();
        let (sender, batches) = mpsc::channel(1);
        Scan { batches, thread: thread::spawn(move || source.send_batches(limit, &sender)) }
    }

    fn send_batches(
        &self,
        limit: usize,
        to: &mpsc::Sender<Vec<Record>>,
    ) -> Result<Summary, CommandError> {
        let from = self.reader()?;
        let mut batch = Vec::new();
        let mut bytes = 0;
        let mut rows = 0_u64;
        let mut check = CollectionCheck::default();
        let mut seen = SeenKeys::default();
        let mut is_over_limit = false;

        let take = &mut |record: Record| {
            check.see(&record, &self.options);
            if !self.allows_repeated_keys {
                seen.add(&record)?;
            }
            rows += 1;
            if rows <= self.skip {
                return Ok(());
            }
            if record.value.len() > limit {
                is_over_limit = true;
                let key = escape_field(&record.key);
                let size = record.value.len();
                return Err(format!(
                    "the value of `{key}` has {size} bytes, and the cluster allows {limit}"
                ));
            }

            bytes += record.key.len() + record.value.len();
            batch.push(record);
            if batch.len() >= BATCH_ROWS || bytes >= BATCH_BYTES {
                bytes = 0;
                to.blocking_send(std::mem::take(&mut batch)).map_err(|_| "the import has ended")?;
            }
            Ok(())
        };

        let mut sink = Sink::new(&self.options, take);
        let result = sink.read(from);
        let Sink { format, notes, etcd_revision, .. } = sink;
        // Send the last batch even after an error: a pipe is stored up to its invalid row.
        if !batch.is_empty() {
            let _ended = to.blocking_send(batch);
        }

        result.map_err(|cause| match self.invalid(format, &cause) {
            failure if is_over_limit => {
                let hint =
                    "shorten or remove that row, or raise limits.value_bytes_max on every node";
                CommandError { exit: Exit::Limit, hint: hint.to_owned(), ..failure }
            }
            failure => failure,
        })?;

        check.finish(self)?;
        let rows = rows.checked_sub(self.skip).ok_or_else(|| {
            usage(
                format!("{} has only {rows} rows, fewer than --skip", self.name),
                "check that this is the same input as in the earlier run",
            )
        })?;
        Ok(Summary { name: self.name.clone(), rows, format, notes, etcd_revision })
    }

    /// Returns the input's bytes from its start. For a pipe, that works only once.
    fn bytes(&self) -> io::Result<impl Read> {
        let mut file = &*self.file;
        if let Some(start) = self.start {
            file.seek(SeekFrom::Start(start + self.head.bytes.len() as u64))?;
        }
        Ok(self.head.bytes.chain(file))
    }

    /// Returns the reader for a pass.
    ///
    /// With `--collection`, a pipe is buffered until the flag applies to a row. Otherwise its rows
    /// would overwrite the collections that they name before the command could fail.
    fn reader(&self) -> Result<Box<dyn Read + '_>, CommandError> {
        let unreadable = |error: io::Error| self.invalid(None, &error.to_string());
        let mut file = self.bytes().map_err(unreadable)?;
        if self.is_file() || self.is_dry_run || self.options.collection.is_none() {
            return Ok(Box::new(file));
        }
        let mut held = SpooledTempFile::new(HELD_IN_MEMORY_BYTES);
        let mut check = CollectionCheck::default();
        let take = &mut |record: Record| {
            check.see(&record, &self.options);
            if check.applies { Err(String::new()) } else { Ok(()) }
        };
        let mut sink = Sink::new(&self.options, take);
        let result = sink.read(Tee { from: &mut file, copy: &mut held });
        let format = sink.format;
        if !check.applies {
            result.map_err(|cause| self.invalid(format, &cause))?;
            check.finish(self)?;
        }
        held.rewind().map_err(unreadable)?;
        Ok(Box::new(held.chain(file)))
    }

    fn invalid(&self, format: Option<InputFormat>, cause: &str) -> CommandError {
        let format =
            format.map(|format| format!(", read as {}", format.description())).unwrap_or_default();
        usage(
            format!("{}{format}: {cause}", self.name),
            "`rdbctl import --help` describes the formats",
        )
    }
}

impl Head {
    /// An error is left to the scan, which meets it again.
    fn read(file: &File) -> Self {
        // A terminal reports its end only once.
        if file.is_terminal() {
            return Self::default();
        }
        let first_bytes = |from: &mut dyn Read| {
            let mut first = Vec::new();
            let _unreadable = from.take(SIGNATURE_BYTES as u64).read_to_end(&mut first);
            first
        };
        let mut bytes = Vec::new();
        let mut from = Tee { from: file.take(HEAD_BYTES_MAX), copy: &mut bytes };
        let mut first = first_bytes(&mut from);
        if first.starts_with(GZIP) {
            first = first_bytes(&mut MultiGzDecoder::new(io::Cursor::new(first).chain(from)));
        }
        Self { bytes, is_etcd_snapshot: has_signature(&first) }
    }
}

impl Scan {
    pub(super) async fn next(&mut self) -> Option<Vec<Record>> {
        self.batches.recv().await
    }

    /// Returns the result once [`Self::next`] has returned `None`.
    pub(super) fn finish(self) -> Result<Summary, CommandError> {
        self.thread.join().expect("reading does not panic")
    }
}

impl CollectionCheck {
    fn see(&mut self, record: &Record, options: &Options) {
        self.applies |= !record.names_collection;
        if options.collection.as_ref().is_some_and(|flag| *flag != record.collection) {
            self.other.get_or_insert_with(|| (record.line, record.collection.clone()));
        }
    }

    /// Fails if `--collection` applied to no row. Rows that all name the flag's own collection go
    /// where the user intended, so they pass.
    fn finish(self, source: &Source) -> Result<(), CommandError> {
        let Some((line, other)) = self.other.filter(|_| !self.applies) else { return Ok(()) };
        let message = format!(
            "{}: --collection applies to no row, because each names its own (line {line}: `{}`)",
            source.name,
            escape_field(&other),
        );
        Err(usage(
            message,
            "use --into to put all rows into one collection, or neither flag to keep their own",
        ))
    }
}

impl<R: Read> Read for Tee<'_, R> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let read = self.from.read(to)?;
        self.copy.write_all(to.split_at(read).0).map_err(|error| {
            io::Error::other(format!("cannot buffer the pipe in a temporary file: {error}"))
        })?;
        Ok(read)
    }
}

/// Copies an input to a file without a name, which therefore does not outlive the process.
fn temporary_copy(mut from: impl Read) -> io::Result<Arc<File>> {
    let mut copy = tempfile::tempfile()?;
    io::copy(&mut from, &mut copy)?;
    Ok(Arc::new(copy))
}
