//! Routing, and the parts of HTTP that all front ends share.
//!
//! [`dispatch`] looks a request up in the [`route`] table, and passes it to a front end. The front
//! end reads it with [`header`], [`query`], [`body`] and [`json`], and returns a [`reply`] or an
//! [`error`]. [`proxy`] and [`relayed`] handle requests that come through the proxy, and [`origin`]
//! those from web pages.

pub(crate) mod body;
pub(crate) mod dispatch;
pub(crate) mod error;
pub(crate) mod header;
pub(crate) mod json;
#[cfg(test)]
mod openapi;
mod origin;
pub(crate) mod proxy;
pub(crate) mod query;
pub mod relayed;
pub(crate) mod reply;
pub(crate) mod route;
