//! A violated guarantee, with a description that a developer can act on.

use std::fmt;

/// The category of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// The history shows behavior that a correct cluster cannot have, or the run missed its plan.
    Violation,
    /// An acknowledged write is gone.
    Lost,
    /// A write took effect more than once.
    Double,
    /// A checker could not decide. This counts as a failure.
    Undecided,
    /// A process exited for no known reason.
    Unexplained,
}

/// One violated guarantee.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The category.
    pub kind: Kind,
    /// The checker that reported the finding.
    pub checker: &'static str,
    /// A description that names the operations and their lines.
    pub what: String,
}

impl Finding {
    /// A finding of `checker`.
    pub fn new(kind: Kind, checker: &'static str, what: String) -> Self {
        Self { kind, checker, what }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, checker, what } = self;
        write!(f, "{kind:?} ({checker}): {what}")
    }
}
