//! Target: the interface of the system under test.

use std::fmt;
use std::future::Future;

use crate::workload::Operation;

/// The system under test. Each client has a connection of its own.
pub trait Target: Send + Sync {
    /// What a client asks through.
    type Connection: Connection;

    /// Connects one more client.
    ///
    /// # Errors
    ///
    /// If nobody answers.
    fn connect(&self) -> impl Future<Output = Result<Self::Connection, FailureOf<Self>>> + Send;
}

/// Why calls of a target's clients fail.
pub type FailureOf<T> = <<T as Target>::Connection as Connection>::Failure;

/// One client's way to the target.
pub trait Connection: Send + 'static {
    /// Why a call failed.
    type Failure: Failure;

    /// Does one call, and checks the answer.
    ///
    /// # Errors
    ///
    /// If it was not answered, or not as it should be. The next call must be possible.
    fn call(
        &mut self,
        operation: &Operation,
    ) -> impl Future<Output = Result<(), Self::Failure>> + Send;
}

/// Why a call failed.
pub trait Failure: fmt::Debug + Send + 'static {
    /// Failures of one kind are counted together.
    fn kind(&self) -> String;
}

impl Failure for String {
    fn kind(&self) -> String {
        self.clone()
    }
}
