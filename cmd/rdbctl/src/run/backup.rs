//! Backup: fetches the spools of a cut into one file, and verifies such a file.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use api::backup::Cut;
use api::rights::audit::time_text;
use backup::{Summary, Writer};
use serde_json::json;

use crate::cli::{Form, Target};
use crate::connect::usage;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::input::{self, STDIN};
use crate::output::Progress;
use crate::run::order::interrupt;
use crate::run::{Contact, Done, read_failure};
use crate::size;

/// A file under a name of its own, so that no half backup ever has the name of a whole one.
struct Draft {
    file: File,
    path: PathBuf,
    folder: PathBuf,
}

pub(super) async fn take(contact: &Contact, to: &Path) -> Result<Done, Failure> {
    tokio::select! {
        done = save(contact, to) => done,
        () = interrupt() => Err(failed("interrupted: there is no backup", "take another one")),
    }
}

async fn save(contact: &Contact, to: &Path) -> Result<Done, Failure> {
    let form = contact.form_or(Form::Table);
    let unwritten = |error: io::Error| written(backup::Error::Io(error), to);
    let is_stdout = to == Path::new(STDIN);
    if is_stdout && io::stdout().is_terminal() {
        return Err(usage("stdout is a terminal".to_owned(), "name a file, or add a pipe"));
    }
    let is_folder = to.is_dir() || to.as_os_str().as_encoded_bytes().ends_with(b"/");
    if is_stdout || !is_folder && to.exists() && !to.is_file() {
        let stream: Box<dyn Write> = match is_stdout {
            true => Box::new(io::stdout().lock()),
            false => Box::new(File::options().write(true).open(to).map_err(unwritten)?),
        };
        let note = shown(&fetch(contact, stream, to).await?, to, form).trim_end().to_owned();
        return Ok(Done { note: Some(note), ..Done::default() });
    }
    let folder = if is_folder { to } else { to.parent().unwrap_or(to) };
    let draft = is_folder.then(|| fs::create_dir_all(to)).transpose();
    let draft = draft.and_then(|_| Draft::in_folder(folder)).map_err(unwritten)?;
    let summary = fetch(contact, &draft.file, to).await?;
    let time = time_text(summary.taken_ms).replace([':', '-'], "");
    let file = if is_folder { to.join(format!("rdb-{time}.backup")) } else { to.to_owned() };
    draft.keep_as(&file).map_err(unwritten)?;
    Ok(Done::raw_if_plain(shown(&summary, &file, form), form))
}

async fn fetch(contact: &Contact, to: impl Write, name: &Path) -> Result<Summary, Failure> {
    let Cut { manifest, spools } = contact.client.cut().await.map_err(read_failure)?;
    let mut progress = Progress::new(contact.verbosity);
    let written = |error| written(error, name);
    let mut file = Writer::begin(BufWriter::new(to), &manifest).map_err(written)?;
    // In turn, because a spool that is not read ends.
    let mut open = std::collections::VecDeque::from_iter(spools.into_iter().map(|it| (it, 0)));
    while let Some((spool, offset)) = open.pop_front() {
        let frames =
            contact.client.frames(manifest.id, spool, offset).await.map_err(read_failure)?;
        let next = offset + frames.len() as u64;
        if !file.add(frames).map_err(written)? {
            open.push_back((spool, next));
        }
        progress.count(|| format!("saved {} rows", file.rows()));
    }
    file.finish().map_err(written)
}

pub(super) fn verify(target: &Target, file: &Path) -> Result<Done, Failure> {
    let mut progress = Progress::new(target.verbosity());
    let tell = |rows| progress.count(|| format!("checked {rows} rows"));
    let summary = backup::verify(BufReader::new(input::open(file)?), tell).map_err(|error| {
        failed(&format!("{} cannot be restored: {error}", file.display()), "take another backup")
    })?;
    let form = target.output.unwrap_or(Form::Table);
    Ok(Done::raw_if_plain(shown(&summary, file, form), form))
}

fn shown(summary: &Summary, file: &Path, form: Form) -> String {
    let Summary { cluster, taken_ms, collections, rows, bytes, rights, .. } = summary;
    match form {
        Form::Json | Form::Ndjson => {
            format!("{}\n", json!({"file": file.to_string_lossy(), "backup": summary}))
        }
        Form::Plain => format!("{}\n", file.display()),
        Form::Table => format!(
            "{}: {rows} rows ({}) in {collections} collections, rights {}\n\
             cluster {cluster} as of {}\n",
            file.display(),
            size::short(*bytes),
            if *rights { "on" } else { "off" },
            time_text(*taken_ms),
        ),
    }
}

fn written(error: backup::Error, to: &Path) -> Failure {
    match error {
        backup::Error::Io(error) => failed(
            &format!("no backup: cannot write {}: {error}", to.display()),
            "does its folder exist, and is there room?",
        ),
        other => {
            failed(&format!("no backup: {other}"), "the nodes' logs may say why; take another")
        }
    }
}

pub(super) fn failed(message: &str, hint: &str) -> Failure {
    Failure { exit: Exit::Failure, message: message.to_owned(), hint: hint.to_owned() }
}

impl Draft {
    fn in_folder(folder: &Path) -> io::Result<Self> {
        let folder = Path::new(".").join(folder);
        let path = folder.join(format!(".rdb-{:016x}.partial", rand::random::<u64>()));
        let file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
        Ok(Self { file, path, folder })
    }

    fn keep_as(self, name: &Path) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.path, name)?;
        File::open(&self.folder)?.sync_all()
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        let _kept = fs::remove_file(&self.path);
    }
}
