//! Compares the replicas of a group all the time, to find one that has become different.
//!
//! Each replica hashes its state after the first entry whose timestamp is in a new period, which
//! is the same entry on all of them. In an idle group, they hash the last entry's state instead.
//! A period later, each asks the voters for their digests at that index. No entry is written, and
//! no leader is needed.
//!
//! # Invariants
//!
//! * S4: a replica is given up only if a majority of the voters agrees against it, in two
//!   comparisons in a row. A recent [copy](source) counts only against its source.
//!
//! # Limits
//!
//! A replica that lags by more than a minute is not compared, and neither are nodes of different
//! releases.

mod verdict;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, timeout};
use tonic::{Code, Request, Response, Status};

use api::wire::peer;
use api::wire::peer::comparison_client::ComparisonClient;
use api::wire::peer::comparison_server::Comparison;
use api::{GroupId, NodeId, majority};
use disk::blocking;
use state::digest::Digest;
use state::source;
use state::store::PERIOD;

use self::verdict::{Difference, Parts, Witness};
use crate::group::Group;
use crate::group::digests::TimedDigest;
use crate::group::registry::GroupRegistry;
use crate::group::view::Cluster;

/// A group is idle if no period begins within this time.
const IDLE_TIMEOUT: Duration = PERIOD.saturating_add(Duration::from_secs(1));

/// How long a voter may take to respond, plus a round trip.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// Compares the replica until it differs from a majority. Returns that majority, and the cause.
pub async fn run(cluster: &Cluster, group: &Group) -> (BTreeSet<NodeId>, String) {
    let mut previous: Option<TimedDigest> = None;
    let mut confirmed = None;
    let mut was_different = false;
    let mut was_outvoted = false;
    loop {
        // The other replicas have had a period to reach the index of the previous digest.
        let next = next_digest(group, confirmed.clone()).await;
        let Some(own) = std::mem::replace(&mut previous, next) else { continue };
        let Some(others) = ask_voters(cluster, group.gid, own.digest.index).await else {
            group.digests.forget_results();
            continue;
        };
        if others.is_empty() {
            continue;
        }

        let parts = own.digest.parts.iter().map(|(name, hash)| ((*name).to_owned(), *hash));
        let voters = cluster.view().voters(group.gid).to_vec();
        let parts: Parts = parts.collect();
        let confirms = |source| verdict::confirms(cluster.me, source, &parts, &others, &voters);
        if own.source.is_some_and(confirms) {
            let folder = group.store.directory().to_owned();
            let _repeated_next_time = blocking::run(move || source::forget(&folder)).await;
        }

        let Some(difference) = verdict::difference(cluster.me, &parts, &others, &voters) else {
            group.digests.record_equal(own.taken_at);
            confirmed = Some(own.digest);
            was_outvoted = false;
            was_different = false;
            continue;
        };

        confirmed = None;
        let cause = describe(cluster, &difference, own.digest.index);
        tracing::warn!(group = %group.gid, "replicas differ: {cause}");
        if was_different {
            group.digests.record_difference(cause.clone());
        }
        match difference.majority {
            Some(majority) if was_outvoted => return (majority, cause),
            majority => was_outvoted = majority.is_some(),
        }
        was_different = true;
    }
}

/// Waits for the next period, hashes the state, and offers the digest to the other replicas.
///
/// An idle group offers its `confirmed` digest again, because hashing takes longer with each
/// collection. One that has differed is never reused, so that S4 has two independent comparisons.
async fn next_digest(group: &Group, confirmed: Option<Digest>) -> Option<TimedDigest> {
    let period_view = timeout(IDLE_TIMEOUT, group.store.next_period()).await;
    let period_view = period_view.ok().and_then(Result::ok);

    let store = group.store.clone();
    let hash = move || {
        let view = period_view.map_or_else(|| store.view(), Ok);
        let digest = view.and_then(|view| {
            let index = view.applied_index()?;
            let current = confirmed.filter(|digest| digest.index == index);
            current.map_or_else(|| view.digest(store.group()), Ok)
        });
        let digest = digest.inspect_err(|fault| store.report_damage(fault)).ok()?;
        Some((digest, source::read(store.directory())))
    };
    let (digest, source) = blocking::run(hash).await.ok().flatten()?;

    // A new replica that has applied nothing also reports the index 0.
    if digest.index == 0 {
        return None;
    }
    let timed = TimedDigest { digest, source, taken_at: Instant::now() };
    group.digests.add(timed.clone());
    Some(timed)
}

/// Returns the digests that the other voters have at `index`, or `None` if none of them runs this
/// release.
async fn ask_voters(
    cluster: &Cluster,
    gid: GroupId,
    index: u64,
) -> Option<BTreeMap<NodeId, Witness>> {
    let mut voters = majority::ids(cluster.view().voters(gid));
    voters.remove(&cluster.me);
    let responses = join_all(voters.iter().map(|voter| ask(cluster, gid, *voter, index))).await;
    if responses.iter().all(|response| *response == Err(Code::Unimplemented)) {
        return None;
    }

    let responses = voters.into_iter().zip(responses);
    Some(responses.filter_map(|(voter, response)| Some((voter, response.ok()?))).collect())
}

async fn ask(cluster: &Cluster, gid: GroupId, voter: NodeId, index: u64) -> Result<Witness, Code> {
    let peer = cluster.peer(voter).filter(|_| cluster.is_reachable(voter));
    let mut client = ComparisonClient::new(peer.ok_or(Code::Unavailable)?.control.clone());
    let route = Some(cluster.route(gid, voter));
    let request = peer::DigestRequest { route, release: RELEASE.to_owned(), index };

    let response = timeout(RESPONSE_TIMEOUT + cluster.round_trip(), client.digest(request)).await;
    let response = response.map_err(|_| Code::DeadlineExceeded)?;
    let response = response.map_err(|status| status.code())?.into_inner();
    let parts = response.parts.into_iter().map(|part| (part.name, part.hash)).collect();
    Ok(Witness { parts, source: response.source.map(NodeId) })
}

fn describe(cluster: &Cluster, difference: &Difference, index: u64) -> String {
    let own_name = cluster.name(cluster.me);
    let names = cluster.names(&difference.nodes);
    let parts = Vec::from_iter(difference.parts.iter().map(String::as_str)).join(", ");
    format!("{own_name} differs from {names} at index {index}, in: {parts}")
}

/// Tells other replicas this node's recent digests.
pub(crate) struct ComparisonService(pub(crate) Arc<GroupRegistry>);

#[tonic::async_trait]
impl Comparison for ComparisonService {
    async fn digest(
        &self,
        request: Request<peer::DigestRequest>,
    ) -> Result<Response<peer::DigestResponse>, Status> {
        let group = self.0.group(&request, |message| message.route.as_ref())?;
        let request = request.into_inner();
        // Releases that lack this service respond with the same code.
        if request.release != RELEASE {
            return Err(Status::unimplemented("another release hashes its state differently"));
        }

        let found = group.digests.at(request.index);
        let found = found.ok_or_else(|| Status::not_found("no recent digest has this index"))?;
        let part = |(name, hash): (&str, u64)| peer::DigestPart { name: name.to_owned(), hash };
        let parts = found.digest.parts.into_iter().map(part).collect();
        let source = found.source.map(|source| source.0);
        Ok(Response::new(peer::DigestResponse { parts, source }))
    }
}
