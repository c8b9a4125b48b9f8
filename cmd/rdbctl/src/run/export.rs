//! Export: writes collections in the order of their names, and rows in that of their keys.
//!
//! So the last row of a file says where to go on.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufReader, ErrorKind, Write};
use std::path::Path;

use client::bulk::Pairs;
use serde_json::json;

use crate::cli::Form;
use crate::cli::bulk::Export;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::Progress;
use crate::records::{Format, Record};
use crate::run::backup::failed;
use crate::run::{Contact, Done, read_failure};

pub(super) async fn run(contact: &Contact, args: &Export) -> Result<Done, Failure> {
    let names = names(contact, &args.collections).await?;
    let ending = args.file.as_deref().and_then(Path::extension);
    let is_csv = ending.is_some_and(|ending| ending.eq_ignore_ascii_case("csv"));
    let format = args.format.unwrap_or(if is_csv { Format::Csv } else { Format::Jsonl });
    let name = args.file.as_deref().map_or("stdout".into(), Path::to_string_lossy);
    let unwritten = |error| failed(&format!("cannot write {name}: {error}"), "name another --file");
    let file = args.file.as_deref().map(|path| open(path, format, args.resume));
    let (file, last) = file.transpose().map_err(unwritten)?.unzip();
    let is_begun = file.as_ref().is_some_and(|it| it.metadata().is_ok_and(|it| it.len() > 0));
    let mut to: Box<dyn Write> = match &file {
        Some(file) => Box::new(file),
        None => Box::new(io::stdout().lock()),
    };
    let mut text = Vec::from(if is_begun { "" } else { format.header() });
    let (mut progress, mut count, last) = (Progress::new(contact.verbosity), 0_u64, last.flatten());
    for collection in
        names.iter().filter(|name| last.as_ref().is_none_or(|it| it.collection <= **name))
    {
        let after = last.as_ref().filter(|it| it.collection == *collection).map(|it| &it.key[..]);
        let start = after.and_then(|key| key.utf8_chunks().next()).map_or("", |it| it.valid());
        let mut next = Some(None::<String>);
        while let Some(cursor) = next {
            let page = contact.client.pairs(collection, start, cursor.as_deref()).await;
            let Pairs { rows, cursor } =
                page.map_err(|error| resumable(read_failure(error), args))?;
            for (key, value) in rows.iter().filter(|(key, _)| Some(&key[..]) > after) {
                format.write(&mut text, collection, key, value);
                count += 1;
            }
            match to.write_all(&std::mem::take(&mut text)) {
                Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(Done::default()),
                written => written.map_err(unwritten)?,
            }
            progress.count(|| format!("exported {count} rows"));
            next = cursor.map(Some);
        }
    }
    to.write_all(&text).and_then(|()| to.flush()).map_err(unwritten)?;
    Ok(match (&args.file, contact.form) {
        (Some(_), Some(Form::Json | Form::Ndjson)) => {
            format!("{}\n", json!({"rows": count})).into()
        }
        _ => Done { note: Some(format!("exported {count} rows")), ..Done::default() },
    })
}

/// The collections that were asked for, or all.
async fn names(contact: &Contact, asked: &[String]) -> Result<BTreeSet<String>, Failure> {
    let all = BTreeSet::from_iter(contact.client.list_collections().await.map_err(read_failure)?);
    if let Some(name) = asked.iter().find(|name| !all.contains(*name)) {
        return Err(Failure {
            exit: Exit::NotFound,
            message: format!("there is no collection {name:?}"),
            hint: "`rdbctl collections list` shows them; --file names the file".to_owned(),
        });
    }
    Ok(if asked.is_empty() { all } else { asked.iter().cloned().collect() })
}

/// The file to append to, and its last row.
fn open(path: &Path, format: Format, resume: bool) -> io::Result<(File, Option<Record>)> {
    if !resume {
        return Ok((File::create(path)?, None));
    }
    let file = File::options().read(true).append(true).create(true).open(path)?;
    let (length, last) = format.last(BufReader::new(&file))?;
    file.set_len(length)?;
    Ok((file, last))
}

fn resumable(failure: Failure, args: &Export) -> Failure {
    let more = if args.file.is_some() { "; the same with --resume goes on" } else { "" };
    Failure { hint: format!("{}{more}", failure.hint), ..failure }
}
