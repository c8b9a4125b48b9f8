//! Tests that need an S3 server or the `age` program. `cargo xtask ci s3` runs them.

mod destination;
mod restore;
mod site;
