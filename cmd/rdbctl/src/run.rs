//! Run: does what the command line says.

mod change;
pub(crate) mod cluster;

use std::future::Future;
use std::io::{self, IsTerminal};
use std::ops::ControlFlow;

use clap::parser::ValueSource;
use clap::{ArgMatches, CommandFactory, FromArgMatches};
use client::{Client, Error};
use serde_json::json;

use crate::cli::bulk::{Backup, BackupVerb};
use crate::cli::{
    BulkVerb, Cli, Collections, DataVerb, GlobalFlags, OutputFormat, ToolVerb, Verb, Verbosity,
};
use crate::commands::{
    auth, backup, config as settings, export, import, kv as data, man as manual,
};
use crate::confirm::confirm;
use crate::connect::connect;
use crate::error::{CommandError, RequestKind};
use crate::exit::Exit;
use crate::{dev, input, output, signals};

/// A cluster, and how to answer.
pub(crate) struct Connection {
    pub(crate) client: Client,
    pub(crate) format: Option<OutputFormat>,
    pub(crate) verbosity: Verbosity,
    pub(crate) is_dev: bool,
}

/// What a verb that worked has to say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Output {
    pub(crate) text: String,
    /// Whether a pipe or file must get `text` byte for byte.
    pub(crate) is_raw: bool,
    pub(crate) note: Option<String>,
    pub(crate) exit: Exit,
}

impl From<String> for Output {
    fn from(text: String) -> Self {
        Self { text, ..Self::default() }
    }
}

impl Output {
    /// Text whose plain form is a bare value or file name.
    pub(crate) fn raw_if_plain(text: String, format: OutputFormat) -> Self {
        Self { is_raw: format == OutputFormat::Plain, ..text.into() }
    }
}

/// Reads the command line of this process and does what it says.
#[must_use]
pub fn run() -> Exit {
    signals::init();
    let parsed = Cli::command()
        .try_get_matches()
        .and_then(|matches| Ok((Cli::from_arg_matches(&matches)?, matches)));
    let (cli, matches) = match parsed {
        Ok(parsed) => parsed,
        Err(error) => {
            if !error.use_stderr() {
                let _closed = error.print();
                return Exit::Success;
            }
            output::prompt(error.render());
            output::note("hint: `rdbctl --help`, and --help of every verb, has examples");
            return Exit::Usage;
        }
    };
    let verbosity = cli.global.verbosity();
    match execute(cli, &matches).and_then(|done| tell(done, verbosity)) {
        Ok(exit) => exit,
        Err(failure) => {
            output::note(&failure);
            failure.exit
        }
    }
}

fn tell(done: Output, verbosity: Verbosity) -> Result<Exit, CommandError> {
    let print = if done.is_raw { output::raw } else { output::text };
    let _read_or_not = print(&done.text).map_err(undelivered)?;
    if let Some(note) = done.note.filter(|_| verbosity != Verbosity::Quiet) {
        output::note(note);
    }
    Ok(done.exit)
}

/// Prints data. `Break`: nobody reads any more.
pub(crate) fn deliver(text: &str) -> Result<ControlFlow<()>, CommandError> {
    output::text(text).map_err(undelivered)
}

fn undelivered(error: io::Error) -> CommandError {
    CommandError {
        exit: Exit::Failure,
        message: format!("it was done, but stdout does not take the answer: {error}"),
        hint: "is the disk behind it full?".to_owned(),
    }
}

fn execute(mut cli: Cli, matches: &ArgMatches) -> Result<Output, CommandError> {
    input::resolve(cli.verb.values_mut(), &mut io::stdin().lock())?;
    let Cli { mut global, verb } = cli;
    if let Verb::Bulk(BulkVerb::Backup(Backup {
        verb: Some(BackupVerb::Verify { file }), ..
    })) = &verb
    {
        return backup::verify(&global, file);
    }
    if !matches!(&verb, Verb::Tool(tool) if !matches!(tool, ToolVerb::Config)) {
        let given = matches.value_source("endpoints") != Some(ValueSource::DefaultValue);
        dev::discover(&mut global, given);
    }
    match verb {
        Verb::Data(verb) => {
            let connection = Connection::new(&global)?;
            if let DataVerb::Collections(Collections::Drop { name, yes, .. }) = &verb {
                consent(*yes, &format!("dropping collection `{name}` with all its rows"), name)?;
            }
            block_on(data::perform(&connection, &verb))
        }
        Verb::Cluster(verb) => block_on(cluster::perform(&Connection::new(&global)?, &verb)),
        Verb::Bulk(BulkVerb::Backup(args)) => {
            block_on(backup::take(&Connection::new(&global)?, &args.to.unwrap_or_default()))
        }
        Verb::Bulk(BulkVerb::Export(args)) => {
            block_on(export::run(&Connection::new(&global)?, &args))
        }
        Verb::Bulk(BulkVerb::Import(args)) => block_on(import::run(&global, &args)),
        Verb::Auth(verb) => block_on(auth::perform(&Connection::new(&global)?, &verb)),
        Verb::Tool(verb) => tool(&verb, &global, matches),
    }
}

impl Connection {
    fn new(global: &GlobalFlags) -> Result<Self, CommandError> {
        Ok(Self {
            client: connect(global)?,
            format: global.output,
            verbosity: global.verbosity(),
            is_dev: global.is_dev,
        })
    }

    pub(crate) fn format_or(&self, default: OutputFormat) -> OutputFormat {
        self.format.unwrap_or(default)
    }
}

fn block_on(
    work: impl Future<Output = Result<Output, CommandError>>,
) -> Result<Output, CommandError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| CommandError {
        exit: Exit::Failure,
        message: format!("start a runtime: {error}"),
        hint: "the system may be out of file descriptors".to_owned(),
    })?;
    let done = runtime.block_on(work);
    // A blocking task may wait for a pipe that nobody reads.
    runtime.shutdown_background();
    done
}

/// Goes on if the user agrees to lose `name`.
pub(crate) fn consent(yes: bool, what: &str, name: &str) -> Result<(), CommandError> {
    confirm(yes, what, name, io::stdin().is_terminal().then_some(ask))
}

/// Asks whoever sits at the terminal. What cannot be read is an empty answer.
fn ask(question: &str) -> String {
    output::prompt(question);
    let mut line = String::new();
    let _unread = io::stdin().read_line(&mut line);
    line
}

fn tool(
    verb: &ToolVerb,
    global: &GlobalFlags,
    matches: &ArgMatches,
) -> Result<Output, CommandError> {
    let format = global.output.unwrap_or(OutputFormat::Table);
    Ok(match verb {
        ToolVerb::Completion { shell } => manual::completion(*shell).into(),
        ToolVerb::Man { dir: None } => manual::page().into(),
        ToolVerb::Man { dir: Some(dir) } => {
            manual::write_pages(dir)?;
            Output::default()
        }
        ToolVerb::Version => version(format).into(),
        ToolVerb::Config => settings::render(global, matches, format).into(),
    })
}

fn version(format: OutputFormat) -> String {
    let version = env!("CARGO_PKG_VERSION");
    match format {
        OutputFormat::Table | OutputFormat::Plain => format!("rdbctl {version}\n"),
        OutputFormat::Json | OutputFormat::Ndjson => format!("{}\n", json!({"rdbctl": version})),
    }
}

pub(crate) fn read_error(error: Error) -> CommandError {
    CommandError::from_client(&error, RequestKind::Read)
}
