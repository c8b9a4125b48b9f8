//! The recorded operations, faults, digests and exits of a run.

mod format;
mod line;

use std::fs::File;
use std::io::{self, BufRead, BufWriter, Write};
use std::path::Path;

use crate::coordination::protocol::{Clocks, Exchange};

pub use self::format::{Broken, Reader, Writer};
pub use self::line::{
    Digest, Exit, FORMAT, Fault, Header, Line, Op, Operation, Outcome, Phase, Plan, Wrong,
};

/// A whole run in memory.
#[derive(Clone, Debug)]
pub struct History {
    /// The producer and the plan of the run.
    pub header: Header,
    /// Client requests and their responses.
    pub operations: Vec<Recorded>,
    /// The injected faults.
    pub faults: Vec<Fault>,
    /// What the replicas held at the end.
    pub digests: Vec<Digest>,
    /// Processes that ended.
    pub exits: Vec<Exit>,
    /// The requests and responses of the coordination workload.
    pub exchanges: Vec<Exchange>,
    /// How wrong the clocks may be. Without a line that says so, all are right.
    pub clocks: Clocks,
    lines: usize,
}

/// An operation and its position in the history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recorded {
    /// The line of the file, from 1; without a file, the line it would have.
    pub line: usize,
    /// The operation.
    pub operation: Operation,
}

impl History {
    /// Creates an empty history.
    pub fn new(header: Header) -> Self {
        let (operations, faults, digests, exits, exchanges) = Default::default();
        let clocks = Clocks { skew_ms: Some(0) };
        Self { header, operations, faults, digests, exits, exchanges, clocks, lines: 1 }
    }

    /// Adds a line.
    ///
    /// # Errors
    ///
    /// If the line is inconsistent, or is a second header.
    pub fn push(&mut self, line: Line) -> Result<(), Wrong> {
        line.validate()?;
        self.lines += 1;
        match line {
            Line::Header(_) => return Err(Wrong::SecondHeader),
            Line::Op(operation) => {
                self.operations.push(Recorded { line: self.lines, operation });
            }
            Line::Fault(fault) => self.faults.push(fault),
            Line::Digest(digest) => self.digests.push(digest),
            Line::Exit(exit) => self.exits.push(exit),
            Line::Exchange(exchange) => self.exchanges.push(*exchange),
            Line::Clocks(clocks) => self.clocks = clocks,
        }
        Ok(())
    }

    /// Reads a whole file.
    ///
    /// # Errors
    ///
    /// If reading fails or any line is invalid.
    pub fn read(input: impl BufRead) -> Result<Self, Broken> {
        let mut reader = Reader::new(input)?;
        let mut history = Self::new(reader.header().clone());
        while let Some(line) = reader.next() {
            let line = line?;
            history.push(line).map_err(|wrong| Broken::Wrong { line: reader.line(), wrong })?;
        }
        Ok(history)
    }

    /// Writes the history, with lines grouped by kind.
    ///
    /// # Errors
    ///
    /// If the output fails.
    pub fn write(&self, output: impl Write) -> io::Result<()> {
        let mut writer = Writer::new(output, self.header.clone())?;
        for recorded in &self.operations {
            writer.write(&Line::Op(recorded.operation.clone()))?;
        }
        for fault in &self.faults {
            writer.write(&Line::Fault(fault.clone()))?;
        }
        for digest in &self.digests {
            writer.write(&Line::Digest(digest.clone()))?;
        }
        for exit in &self.exits {
            writer.write(&Line::Exit(exit.clone()))?;
        }
        if !self.exchanges.is_empty() {
            writer.write(&Line::Clocks(self.clocks))?;
        }
        for exchange in &self.exchanges {
            writer.write(&Line::Exchange(Box::new(exchange.clone())))?;
        }
        writer.finish()?;
        Ok(())
    }

    /// Writes the history to a file, replacing any existing one.
    ///
    /// # Errors
    ///
    /// If the file cannot be written.
    pub fn save(&self, path: &Path) -> io::Result<()> {
        self.write(BufWriter::new(File::create(path)?))
    }
}
