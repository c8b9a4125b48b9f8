//! Tests that searches by value find rows written before, during and after the index build, and
//! that each page starts where the previous one ended.

use std::ops::Range;
use std::time::Duration;

use futures::{StreamExt, stream};
use serde_json::Value;
use tests::deadline::until;
use tests::{Client, Cluster, Command, Options};

/// Several steps of indexing for each group.
const ROWS: u32 = 5_000;
const WRITES_AT_ONCE: usize = 32;
const RESPONSE_MAX: Duration = Duration::from_secs(30);
const READY_MAX: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn an_index_that_is_made_while_rows_change_and_a_leader_dies_has_every_row() {
    let cluster = Cluster::start().await;
    let any = cluster.clients();
    put(&any, 0..ROWS, "old").await;
    let leader = cluster.leader(1).await;
    let rest = cluster.clients_but(leader.index);
    let search = retry_until_ok(&rest[0], Command::find("rows", "old-04999"));
    let change = put(&rest, 0..ROWS / 2, "new");
    let death = async { leader.kill() };
    let (found, (), ()) = tokio::join!(search, change, death);
    assert_eq!(found["entries"][0]["key"], key(4_999));

    put(&rest, ROWS..ROWS + 10, "late").await;
    leader.start_ready(READY_MAX).await;
    let of = |rows: Range<u32>, what: &'static str| {
        rows.map(move |number| (value(number, what), key(number)))
    };
    // In the order of their values.
    let expected: Vec<_> = of(ROWS..ROWS + 10, "late")
        .chain(of(0..ROWS / 2, "new"))
        .chain(of(ROWS / 2..ROWS, "old"))
        .collect();
    for client in &any {
        let found = all_by_value(client).await;
        let differs = found.iter().zip(&expected).find(|(found, expected)| found != expected);
        assert_eq!(differs, None, "from {}", client.base());
        assert_eq!(found.len(), expected.len(), "from {}", client.base());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn search_reports_that_its_index_is_not_built_yet() {
    let cluster = Cluster::start_with(Options::default().groups(1)).await;
    put(&cluster.clients(), 0..2 * ROWS, "old").await;
    let find = Command::find("rows", "old-00001").within(Duration::from_millis(25));
    let mut errors = Vec::new();
    let client = &cluster.holder(&[1]).await.client;
    for _ in 0..1_000 {
        let response = client.response_to(&find).await;
        if response.status == 200 {
            break;
        }
        // If the node stalls for this long, its server gives up before the search reports why.
        if response.took < server::options::RESPONSE_GRACE {
            errors.push(response.header("rdb-error").to_owned());
        }
    }
    // Before the index build starts and after it ends, so short a deadline may cause other errors.
    let first = errors.iter().position(|code| code == "indexing").unwrap_or(0);
    let last = errors.iter().rposition(|code| code == "indexing").unwrap_or(0);
    assert!(errors[first..last].iter().all(|code| code == "indexing"), "{errors:?}");
    let found = retry_until_ok(client, Command::find("rows", "old-00001")).await;
    assert_eq!(found["entries"][0]["key"], key(1));
}

/// The cursor of a long row does not hold the whole value.
#[tokio::test(flavor = "multi_thread")]
async fn cursor_at_a_changed_long_row_never_returns_a_wrong_page() {
    let cluster = Cluster::start_with(Options::default().groups(2)).await;
    let client = &cluster.node(0).client;
    let long = "x".repeat(5_000);
    let put = async |number: u32, value: &str| {
        client.ok(&Command::put_key("long", &format!("k{number}"), value)).await;
    };
    let page = |first: &str| Command::range("long", first).with("limit", 2);
    let keys = |page: &Value| -> Vec<String> {
        let rows = page["entries"].as_array().unwrap().iter();
        rows.map(|row| row["key"].as_str().unwrap().to_owned()).collect()
    };

    for number in 0..6 {
        put(number, &format!("{number}{long}")).await;
    }
    let first = client.ok(&page("0")).await.json();
    assert_eq!(keys(&first), ["k0", "k1"]);
    let next = page("0").with("cursor", first["cursor"].as_str().unwrap());
    // The cursor's row is unchanged, then moved forward, moved before the first page, and deleted.
    assert_eq!(keys(&client.ok(&next).await.json()), ["k2", "k3"]);
    for moved in ["5", "0"] {
        put(1, &format!("{moved}{long}")).await;
        assert_eq!(keys(&client.ok(&next).await.json()), ["k2", "k3"], "moved to {moved}");
    }
    client.ok(&Command::delete_key("long", "k1")).await;
    assert_eq!(keys(&client.ok(&next).await.json()), ["k2", "k3"]);

    // Values that differ only behind what a cursor holds.
    for number in 0..6 {
        put(number, &format!("{long}{number}")).await;
    }
    let first = client.ok(&page("x")).await.json();
    let next = page("x").with("cursor", first["cursor"].as_str().unwrap());
    assert_eq!(keys(&client.ok(&next).await.json()), ["k2", "k3"]);
    put(1, &format!("{long}5")).await;
    let rejected = client.response_to(&next).await;
    assert_eq!((rejected.status, rejected.header("rdb-error")), (400, "bad_cursor"));
    assert!(rejected.text().ends_with("start without one"), "{}", rejected.text());
}

fn key(number: u32) -> String {
    format!("k{:05}", number.wrapping_mul(7_919) % 100_003)
}

fn value(number: u32, what: &str) -> String {
    format!("{what}-{number:05}")
}

async fn put(clients: &[Client], rows: Range<u32>, what: &str) {
    let puts = rows.zip(clients.iter().cycle()).map(|(number, client)| {
        retry_until_ok(client, Command::put_key("rows", &key(number), &value(number, what)))
    });
    stream::iter(puts).buffer_unordered(WRITES_AT_ONCE).for_each(async |_| ()).await;
}

/// Every row of the collection, value and key, page by page.
async fn all_by_value(client: &Client) -> Vec<(String, String)> {
    let mut rows = Vec::new();
    let mut page = retry_until_ok(client, Command::range("rows", "a")).await;
    loop {
        let text = |row: &Value, field: &str| row[field].as_str().unwrap().to_owned();
        let entries = page["entries"].as_array().unwrap();
        rows.extend(entries.iter().map(|row| (text(row, "value"), text(row, "key"))));
        let Some(cursor) = page["cursor"].as_str() else { return rows };
        page = retry_until_ok(client, Command::range("rows", "a").with("cursor", cursor)).await;
    }
}

/// Retries the command until it succeeds, and returns the response body.
async fn retry_until_ok(client: &Client, command: Command) -> Value {
    until("a response", RESPONSE_MAX, async || match client.send(&command).await {
        Ok(response) if response.status == 200 => Ok(response.json()),
        other => Err(format!("{other:?}")),
    })
    .await
}
