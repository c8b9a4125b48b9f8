//! Import: puts the rows of a file over one stream, a batch at a time.
//!
//! A batch begins when the last one is acknowledged. So the last row of a key wins, and a count
//! of rows says where to go on. A put that is repeated then writes the same value again.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;

use client::stream::Stream;
use futures::future::join_all;
use serde_json::json;
use tokio::sync::mpsc;

use crate::cli::bulk::Import;
use crate::cli::{Form, Target};
use crate::connect::{self, usage};
use crate::exit::Exit;
use crate::failure::{Asked, Failure};
use crate::input::{self, STDIN};
use crate::output::Progress;
use crate::records::{Record, Sink};
use crate::run::Done;
use crate::run::order::interrupt;
use crate::sheet::visible;

/// A batch ends at so many rows, or bytes. Either is within a principal's share of the queues.
const BATCH_ROWS: usize = 2_048;
const BATCH_BYTES: usize = 2 << 20;

/// A file, and how to read it.
#[derive(Clone)]
struct Source {
    name: String,
    collection: Option<String>,
    charset: Option<&'static encoding_rs::Encoding>,
}

pub(super) async fn run(target: &Target, args: &Import) -> Result<Done, Failure> {
    let is_stdin = args.file == Path::new(STDIN);
    let name = if is_stdin { "stdin".to_owned() } else { args.file.display().to_string() };
    let source = Source { name, collection: args.collection.clone(), charset: args.charset };
    let mut progress = Progress::new(target.verbosity());
    let (mut all, mut notes, mut done) = (None, Vec::new(), args.skip);
    if args.dry_run || !is_stdin && args.file.is_file() {
        let rows = all.insert(0_u64);
        notes = source.read(input::open(&args.file)?, &mut |_| {
            *rows += 1;
            progress.count(|| format!("checked {rows} rows"));
            Ok(())
        })?;
    }
    if !args.dry_run {
        let stream = connect::stream(target)?;
        let (sender, mut batches) = mpsc::channel(1);
        let (from, skip) = (input::open(&args.file)?, args.skip);
        let reader = std::thread::spawn(move || source.batches(from, skip, &sender));
        let of = all.map(|all| format!(" of {all}")).unwrap_or_default();
        let put = async {
            while let Some(batch) = batches.recv().await {
                put(&stream, &batch).await?;
                done += batch.len() as u64;
                progress.count(|| format!("imported {done}{of} rows"));
            }
            reader.join().expect("reading does not panic")
        };
        let interrupted = Failure { exit: Exit::Unknown, ..usage("interrupted".into(), "") };
        let put = tokio::select! {
            put = put => put,
            () = interrupt() => Err(interrupted),
        };
        notes = put.map_err(|failure| resumable(failure, done))?;
    }
    notes.iter().for_each(|note| progress.note(&format!("note: {note}")));
    let rows = if args.dry_run { all.unwrap_or(0) } else { done - args.skip };
    Ok(Done::from(match target.output {
        Some(Form::Json | Form::Ndjson) => {
            format!("{}\n", json!({"rows": rows, "dry_run": args.dry_run}))
        }
        _ if args.dry_run => format!("dry run: would import {rows} rows\n"),
        _ => format!("imported {rows} rows\n"),
    }))
}

async fn put(stream: &Stream, batch: &[Record]) -> Result<(), Failure> {
    let rows = BTreeMap::from_iter(batch.iter().map(|it| ((&it.collection, &it.key), &it.value)));
    let put = async |((collection, key), value): ((&String, &bytes::Bytes), &bytes::Bytes)| {
        let put = stream.put(collection, key.clone(), value.clone()).await;
        put.map(drop).map_err(|error| {
            let failure = Failure::of(&error, Asked::Read);
            let row = visible(&format!("{collection}/{}", String::from_utf8_lossy(key)));
            Failure { message: format!("row {row}: {}", failure.message), ..failure }
        })
    };
    join_all(rows.into_iter().map(put)).await.into_iter().collect()
}

fn resumable(failure: Failure, done: u64) -> Failure {
    let hint = format!("{done} rows are in, and perhaps some more; go on with --skip {done}");
    let hint =
        if failure.hint.is_empty() { hint } else { format!("{}\nhint: {hint}", failure.hint) };
    Failure { hint, ..failure }
}

impl Source {
    /// Returns what there is to say about the file.
    fn read(
        &self,
        from: impl Read,
        take: &mut dyn FnMut(Record) -> Result<(), String>,
    ) -> Result<Vec<String>, Failure> {
        let mut sink = Sink { collection: self.collection.as_deref(), take, notes: Vec::new() };
        sink.read(from, self.charset).map_err(|why| {
            usage(format!("{}: {why}", self.name), "`rdbctl import --help` shows the forms")
        })?;
        Ok(sink.notes)
    }

    fn batches(
        &self,
        from: impl Read,
        mut skip: u64,
        to: &mpsc::Sender<Vec<Record>>,
    ) -> Result<Vec<String>, Failure> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        let notes = self.read(from, &mut |record| {
            if let Some(left) = skip.checked_sub(1) {
                skip = left;
                return Ok(());
            }
            bytes += record.key.len() + record.value.len();
            batch.push(record);
            if batch.len() >= BATCH_ROWS || bytes >= BATCH_BYTES {
                bytes = 0;
                to.blocking_send(std::mem::take(&mut batch)).map_err(|_| "it has ended")?;
            }
            Ok(())
        })?;
        let _ended = to.blocking_send(batch);
        match skip {
            0 => Ok(notes),
            _ => Err(usage(format!("{} has {skip} rows fewer than --skip", self.name), "")),
        }
    }
}
