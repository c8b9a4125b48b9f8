//! The parts of HTTP that all front ends share.
//!
//! A front end reads a request with [`context`], [`header`], [`query`], [`body`] and [`json`],
//! checks it against [`bounds`], and returns a [`reply`] or an [`error`]. [`proxy`] and [`relayed`]
//! handle requests that come through the proxy, and [`origin`] those from web pages. [`outlet`]
//! sends streams, and [`json_segments`] renders their long values.

pub(crate) mod auth_codes;
pub(crate) mod body;
pub(crate) mod bounds;
pub(crate) mod context;
pub(crate) mod error;
pub(crate) mod header;
pub(crate) mod json;
pub(crate) mod json_segments;
pub(crate) mod origin;
pub(crate) mod outlet;
pub(crate) mod proxy;
pub(crate) mod query;
pub mod relayed;
pub(crate) mod reply;
pub(crate) mod timeline;
pub(crate) mod trust;
