//! The interface of the system under test.

use std::fmt;
use std::future::Future;

use crate::workload::Operation;

/// The system under test. Each client has a connection of its own.
pub trait Target: Send + Sync {
    /// The connection through which a client makes its calls.
    type Connection: Connection;

    /// Connects one more client.
    ///
    /// # Errors
    ///
    /// If the target is unreachable.
    fn connect(&self) -> impl Future<Output = Result<Self::Connection, FailureOf<Self>>> + Send;
}

/// The error type of a target's connections.
pub type FailureOf<T> = <<T as Target>::Connection as Connection>::Failure;

/// One client's connection to the target.
pub trait Connection: Send + 'static {
    /// Why a call failed.
    type Failure: Failure;

    /// Makes one call, and validates the response.
    ///
    /// # Errors
    ///
    /// If the response is missing or wrong. The connection must remain usable for the next call.
    fn call(
        &mut self,
        operation: &Operation,
    ) -> impl Future<Output = Result<(), Self::Failure>> + Send;
}

/// Why a call failed.
pub trait Failure: fmt::Debug + Send + 'static {
    /// Returns the kind of this failure. Failures of one kind are counted together.
    fn kind(&self) -> String;
}

impl Failure for String {
    fn kind(&self) -> String {
        self.clone()
    }
}
