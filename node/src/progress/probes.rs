//! Finds out whether blocked connections work again, by sending full-sized packets both ways.
//!
//! Nothing is sent while all connections work, or to a node that is down.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;

use api::NodeId;
use api::wire::peer::Padding;
use api::wire::peer::founding_client::FoundingClient;
use raft::group::view::{Cluster, View};
use raft::transport::blockage::Blockage;
use raft::transport::peers::Peer;

use super::sample::blocked_for;

const INTERVAL: Duration = Duration::from_millis(500);

/// More than a jumbo frame.
static PADDING: [u8; 10 << 10] = [0; _];

/// Long enough for a dial to fail, or for a new connection to fall silent.
const TIMEOUT: Duration = Duration::from_secs(4);

/// Probes the connections to one peer, for as long as it is in the view.
pub(crate) async fn run(cluster: &Cluster, peer: &Peer) {
    let mut was_suspicious = false;
    loop {
        sleep(INTERVAL).await;
        if peer.contact.response().is_none() {
            continue;
        }

        // The other links show which end of a half-working one is at fault. A single round is no
        // reason to try them, because every restart of a peer causes one.
        let is_suspicious = has_half_working_link(&cluster.view());
        let tries_all = std::mem::replace(&mut was_suspicious, is_suspicious) && is_suspicious;

        // The control connection gets no padding, so that it keeps carrying the reports.
        let channels = [
            (&peer.request, &peer.blockages.request, tries_all),
            (&peer.bulk, &peer.blockages.bulk, false),
            (&peer.read, &peer.blockages.read, false),
        ];
        let probes = channels.map(|(channel, blockage, is_due)| async move {
            if is_due || blockage.duration().is_some() {
                probe(channel, blockage).await;
            }
        });
        join_all(probes).await;
    }
}

/// Whether hellos pass to some peer, but other traffic does not.
fn has_half_working_link(view: &View) -> bool {
    let half_works =
        |id: &NodeId| view.hello_response(*id).is_some() && !blocked_for(view, *id).is_zero();
    view.peers.keys().any(half_works)
}

async fn probe(channel: &Channel, blockage: &Blockage) {
    let started = Instant::now();
    let mut client = FoundingClient::new(channel.clone());
    let padding = Padding { bytes: Bytes::from_static(&PADDING) };
    match timeout(TIMEOUT, client.echo(padding)).await {
        Ok(Err(_)) => {}
        // On a slow link, the probe times out behind other messages. And connections that keep
        // breaking at a larger message may pass it.
        _ => blockage.clear_unless_failed_within(started.elapsed() + INTERVAL),
    }
}
