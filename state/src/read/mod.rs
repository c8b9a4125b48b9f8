//! Reads committed state, without blocking the state thread.
//!
//! A [`view`] is one read transaction. `point` reads single rows and a group's own metadata from
//! it, and [`scan`] reads ranges. Higher layers add methods to the view for their own records.

pub(crate) mod part;
mod point;
pub mod scan;
pub mod view;

pub use point::ReadError;
