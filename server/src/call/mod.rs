//! Runs calls to the service on behalf of the front ends.
//!
//! [`admission`] builds a call and limits how many run at once, [`execute`] runs it within its
//! timeout, and [`record`] counts and logs its result.

mod admission;
mod execute;
mod record;

pub(crate) use admission::WatchPermit;
pub(crate) use execute::Access;
