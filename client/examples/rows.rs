//! Writes, reads, scans and deletes rows. Start `rdb dev`, and then run:
//!
//! ```sh
//! cargo run -p client --example rows -- https://localhost:8443 rdb-dev/certs/ca.crt
//! ```

#![allow(clippy::print_stdout, reason = "the example prints its results")]

use std::time::Duration;

use client::{Client, Error, Keys};
use futures::TryStreamExt;

const USAGE: &str = "usage: rows ENDPOINT CA_FILE";

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let endpoint = arguments.next().ok_or(USAGE)?;
    let ca = std::fs::read(arguments.next().ok_or(USAGE)?)?;
    let client = Client::builder().endpoints([endpoint]).ca_pem(ca).build()?;
    Ok(run(&client).await?)
}

pub(crate) async fn run(client: &Client) -> Result<(), Error> {
    // The first write creates the collection. Keys and values may be any bytes.
    let users = client.kv("users");
    users.put("alice/city", "Lisbon").await?;
    users.put("alice/session", [0xFF, 0x00]).ttl(Duration::from_secs(3600)).await?;
    users.increment("alice/logins", 1).await?;

    // A conditional write fails if the row has changed since it was read.
    let city = users.get("alice/city").await?.expect("the row was just written");
    users.put("alice/city", "Porto").if_version(city.version).await?;
    let outdated = users.put("alice/city", "Faro").if_version(city.version).await;
    assert!(matches!(outdated, Err(Error::Conflict { .. })));

    // A scan fetches its pages as it needs them.
    let mut rows = users.scan(Keys::prefix("alice/"));
    while let Some(row) = rows.try_next().await? {
        println!("{} = {}", row.key.escape_ascii(), row.value.escape_ascii());
    }

    users.delete("alice/session").await?;
    assert_eq!(users.get("alice/session").await?, None);
    Ok(())
}
