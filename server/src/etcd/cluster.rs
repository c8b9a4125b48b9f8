//! Implements the methods that are not about data: members, status, alarms and version.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use api::cluster::{Node, Role};
use api::quota::QuotaUsage;
use api::service::{Call, Check, Description};
use api::wire::etcd::alarm_request::AlarmAction;
use api::wire::etcd::{self as wire, AlarmType};
use api::wire::headers::PROXY_HOST;
use api::{GroupId, Unavailable};
use axum::http::header::HOST;
use axum::http::uri::Authority;
use serde_json::json;
use tonic::Code;

use super::Exchange;
use super::error::{Error, NO_LEADER};
use super::session::{Session, Store};
use crate::call::Access;
use crate::http::context::Listener;
use crate::http::error::HttpError;
use crate::http::reply::Reply;
use crate::state::ServerState;

/// How long `Status` waits for a majority whose loss the node has not noticed yet.
const STATUS_WAIT_MAX: Duration = Duration::from_secs(1);

const STILL_FULL: &str = "the NOSPACE alarm ends by itself once there is space, which compaction \
    and defrag do not make; delete keys, raise the quota with `rdbctl collections set`, or free \
    disk space";

/// `GET /version`.
pub(super) fn version(state: &ServerState) -> Reply {
    let version = state.options.etcd_version;
    let series = version.series();
    Reply::json(
        &json!({"etcdserver": version.to_string(), "etcdcluster": series, "storage": series}),
    )
}

pub(super) fn members(
    exchange: &Exchange,
    store: &Store,
) -> Result<wire::MemberListResponse, Error> {
    let status = store.state.service.status();
    let Some(cluster) = status.cluster else {
        let not_ready = Unavailable::NotReady { reason: status.reason.unwrap_or_default() };
        return Err(HttpError::from_service(&not_ready.into(), false).into());
    };
    // vineyard reconnects to all the URLs. With several, gRPC's C++ library sends an `:authority`
    // that h2 rejects, and only its TLS options can override that.
    let agent = exchange.head.headers.get("user-agent");
    let is_cpp = agent.is_some_and(|agent| agent.as_bytes().starts_with(b"grpc-c++/"));
    let client_urls = |node: &Node| {
        let url = client_url(exchange, node);
        let is_withheld = is_cpp && url.starts_with("http://") && node.node_id != status.node_id;
        if is_withheld { Vec::new() } else { vec![url] }
    };
    let member = |node: Node| wire::Member {
        id: node.node_id,
        peer_ur_ls: vec![format!("https://{}", node.address)],
        client_ur_ls: client_urls(&node),
        is_learner: is_learner(store, &node),
        name: node.name,
    };
    let members = cluster.nodes.into_iter().map(member).collect();
    Ok(wire::MemberListResponse { header: store.header(0), members })
}

/// Whether the node has no vote in the store's group, or in the meta group before a store exists.
fn is_learner(store: &Store, node: &Node) -> bool {
    let group = store.state.service.group_of(&store.name, None).unwrap_or(GroupId::META);
    !node.replicas.iter().any(|replica| replica.gid == group.0 && replica.role == Role::Voter)
}

/// The URL at which this client reaches the same store at `node`. Some clients replace their
/// endpoints with these.
fn client_url(exchange: &Exchange, node: &Node) -> String {
    let Exchange { state, listener, context, head, .. } = exchange;
    let text = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
    if let Some(proxy) = text(PROXY_HOST).filter(|_| context.caller.is_proxy) {
        let scheme =
            if context.caller.forwards_plaintext(&head.headers) { "http" } else { "https" };
        return format!("{scheme}://{proxy}");
    }
    let requested = head.uri.authority().map(Authority::as_str).or_else(|| text(HOST));
    let advertised = state.options.advertised.get(&node.name).map(String::as_str);
    direct_url(listener, requested, advertised, &node.address)
}

/// A member's URL for a client that used no proxy, from the addresses that are known.
fn direct_url(
    listener: &Listener,
    requested: Option<&str>,
    advertised: Option<&str>,
    peer: &str,
) -> String {
    let scheme = if listener.is_tls { "https" } else { "http" };
    let address = advertised.unwrap_or(peer);
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    // An address on loopback leads nowhere from another machine.
    let is_local = !listener.is_exposed || is_loopback(host);
    match (&listener.etcd_store, requested, advertised) {
        (Some(_), Some(requested), _) if !listener.is_tls && is_local => {
            format!("{scheme}://{requested}")
        }
        (None, _, Some(advertised)) => format!("{scheme}://{advertised}"),
        _ => format!("{scheme}://{host}:{}", listener.port),
    }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost"
        || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Describes the store as of now if a majority confirms that, and otherwise as this node has it.
pub(super) async fn status(session: &Arc<Session>) -> Result<wire::StatusResponse, Error> {
    let local = session.run(Access::Read, |session, call, name| async move {
        session.guard.local_store(call, name).await
    });
    let mut store = local.await?;
    let mut quota = store.stats.map(|stats| QuotaUsage::new(store.bytes_max, stats));
    let is_leaderless = store.position.is_some() && store.leader.is_none();
    if !is_leaderless && let Some(current) = describe_briefly(session).await? {
        quota = current.quota();
        store.position = current.position;
        store.stats = Some(current.stats);
        store.revision = current.revision.unwrap_or_default();
    }
    let position = store.position.unwrap_or_default();
    let stats = store.stats.unwrap_or_default();
    // etcd's file is never empty, and clients take 0 for an error.
    let size = (stats.bytes + stats.history_bytes).max(1).cast_signed();
    let header = session.store.header(store.revision);
    let mut errors = Vec::new();
    if store.leader.is_none() {
        errors.push(NO_LEADER.to_owned());
    }
    if is_full(&session.store, quota) {
        errors.push(format!("memberID:{} alarm:NOSPACE ", header.unwrap_or_default().member_id));
    }

    let own = session.store.state.service.status();
    let own_node = own.cluster.as_ref().and_then(|cluster| cluster.node(&own.node));
    let version = session.store.state.options.etcd_version;
    Ok(wire::StatusResponse {
        header,
        version: version.to_string(),
        storage_version: version.series(),
        downgrade_info: Some(wire::DowngradeInfo::default()),
        db_size_quota: store.bytes_max.cast_signed(),
        db_size: size,
        db_size_in_use: size,
        leader: store.leader.map_or(0, |leader| leader.0),
        raft_index: position.index,
        raft_applied_index: position.index,
        raft_term: position.term,
        errors,
        is_learner: own_node.is_some_and(|node| is_learner(&session.store, node)),
    })
}

/// Reads the store's description linearizably. Returns `None` if the cluster is unavailable.
async fn describe_briefly(session: &Arc<Session>) -> Result<Option<Description>, Error> {
    let described = session.run_creating(Access::Read, |session, call, name| async move {
        let timeout = STATUS_WAIT_MAX.min(call.timeout / 2);
        session.guard.describe_store(Call { timeout, ..call }, name).await
    });
    match described.await {
        Err(error) if error.status().0 == Code::Unavailable => Ok(None),
        described => described.map(Some),
    }
}

/// Whether this node rejects writes for lack of space, or the store has used up its quota.
fn is_full(store: &Store, quota: Option<QuotaUsage>) -> bool {
    let checks = store.state.service.readiness();
    quota.is_some_and(|usage| usage.exceeded)
        || checks.iter().any(|check| check.name == Check::STORAGE && check.failure.is_some())
}

/// Does nothing, because files shrink by themselves.
pub(super) async fn defragment(session: &Arc<Session>) -> Result<wire::DefragmentResponse, Error> {
    let header = session.store.header(session.revision().await?);
    Ok(wire::DefragmentResponse { header })
}

/// Lists `NOSPACE` while the store [`is_full`]. Only space ends that, so a disarm then fails.
pub(super) async fn alarms(
    session: &Arc<Session>,
    request: wire::AlarmRequest,
) -> Result<wire::AlarmResponse, Error> {
    let described = session.run_creating(Access::Read, |session, call, name| async move {
        session.guard.describe_store(call, name).await
    });
    let described = described.await?;
    let header = session.store.header(described.revision.unwrap_or_default());
    let status = session.store.state.service.status();
    let is_full = is_full(&session.store, described.quota());
    let is_listed = match AlarmAction::try_from(request.action) {
        Ok(AlarmAction::Get) => is_full && request.alarm() != AlarmType::Corrupt,
        Ok(AlarmAction::Deactivate) if is_full && request.alarm() != AlarmType::Corrupt => {
            return Err(Error::new(Code::FailedPrecondition, STILL_FULL));
        }
        Ok(AlarmAction::Deactivate) => false,
        _ => return Err(Error::unimplemented("raising alarms".to_owned())),
    };
    let alarm = wire::AlarmMember { member_id: status.node_id, alarm: AlarmType::Nospace.into() };
    let alarms = if is_listed { vec![alarm] } else { Vec::new() };
    Ok(wire::AlarmResponse { header, alarms })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plaintext_listener_lists_urls_that_its_client_can_reach() {
        for (is_exposed, advertised, peer, url) in [
            (true, None, "b.example:7402", "http://b.example:2379"),
            (true, Some("[2001:db8::2]:8080"), "b.example:7402", "http://[2001:db8::2]:2379"),
            (true, None, "127.0.0.1:7402", "http://etcd:12379"),
            (false, None, "b.example:7402", "http://etcd:12379"),
        ] {
            let etcd_store = Some("etcd".to_owned());
            let listener = Listener { port: 2379, is_tls: false, is_exposed, etcd_store };
            assert_eq!(direct_url(&listener, Some("etcd:12379"), advertised, peer), url);
        }
    }
}
