//! Registers a service under a lease, and watches it come and go. Start `rdb dev`, and then run:
//!
//! ```sh
//! cargo run -p client --example registry -- https://localhost:8443 rdb-dev/certs/ca.crt
//! ```

#![allow(clippy::print_stdout, reason = "the example prints its results")]

use std::time::Duration;

use client::collections::Layout;
use client::watch::{Cause, Options};
use client::{Client, Error, Keys};
use futures::TryStreamExt;

const USAGE: &str = "usage: registry ENDPOINT CA_FILE";

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let endpoint = arguments.next().ok_or(USAGE)?;
    let ca = std::fs::read(arguments.next().ok_or(USAGE)?)?;
    let client = Client::builder().endpoints([endpoint]).ca_pem(ca).build()?;
    Ok(run(&client).await?)
}

pub(crate) async fn run(client: &Client) -> Result<(), Error> {
    // Leases and past revisions need an ordered collection.
    client.create_collection_with("services", Layout::Ordered, None).await?;
    let services = client.kv("services");
    let mut watch = client.watch("services", Options::new(Keys::prefix("web/"))).await?;

    // The lease renews itself. If this process dies, the row disappears after the lease's TTL.
    let lease = client.lease("services", Duration::from_secs(60)).await?;
    let registered = services.put("web/1", "web1:8080").lease(lease.id()).if_absent().await?;
    lease.revoke().await?;

    // The row is gone, but the history still has it.
    assert_eq!(services.get("web/1").await?, None);
    let earlier = services.get("web/1").revision(registered.version).await?;
    assert!(earlier.is_some_and(|row| row.value == "web1:8080"));

    while let Some(batch) = watch.try_next().await? {
        for event in batch.events {
            println!("{} {}", event.kind.name(), event.row.key.escape_ascii());
            if event.cause == Some(Cause::Lease) {
                return Ok(());
            }
        }
    }
    Ok(())
}
