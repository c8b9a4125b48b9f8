//! Checks that the cluster serves while a fault lasts, and measures how long it did not.

use std::time::{Duration, Instant};

use futures::future::join_all;
use tests::{Client, Command};
use tokio::time::sleep;

use crate::testbed::Testbed;

/// Several times the promised outage, because the machine is busy. The simulation checks the time.
pub(super) const OUTAGE_MAX: Duration = Duration::from_secs(60);

/// The keys of a round, which are enough to include one of every group in almost any shard map.
const KEYS: usize = 24;

/// Keeps the check's load small beside the workload's.
const ROUND_PAUSE: Duration = Duration::from_millis(250);

/// More than fits into one packet.
const VALUE_BYTES: usize = 3_000;

impl Testbed {
    /// The clients of these nodes.
    pub(super) fn clients_of(&self, nodes: &[usize]) -> Vec<Client> {
        nodes.iter().map(|&n| self.member(n).node.client.clone()).collect()
    }
}

/// Writes and reads through the clients, until all requests have succeeded for `steady`. Returns
/// when one last failed.
pub(super) async fn measure(clients: &[Client], steady: Duration) -> Result<Duration, String> {
    let start = Instant::now();
    let mut outage = Duration::ZERO;
    for round in 0.. {
        // Each key goes through another client than in the round before.
        let turns = clients.iter().cycle().skip(round).take(KEYS).enumerate();
        let results = join_all(turns.map(|(key, client)| write_and_read(client, key))).await;

        match results.into_iter().find_map(Result::err) {
            Some(why) if start.elapsed() > OUTAGE_MAX => return Err(why),
            Some(_) => outage = start.elapsed(),
            None if start.elapsed() > outage + steady => break,
            None => {}
        }
        sleep(ROUND_PAUSE).await;
    }
    Ok(outage)
}

async fn write_and_read(client: &Client, key: usize) -> Result<(), String> {
    let key = key.to_string();
    let put = Command::put_key("lasting", &key, &"v".repeat(VALUE_BYTES));
    for command in [put, Command::get_key("lasting", &key)] {
        let reply = client.send(&command).await;
        if !reply.as_ref().is_ok_and(|response| response.status == 200) {
            return Err(format!("{} responds with {reply:?}", client.base()));
        }
    }
    Ok(())
}
