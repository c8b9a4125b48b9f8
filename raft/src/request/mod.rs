//! Routes clients' writes and reads to the group that owns their rows.
//!
//! * [`router`] finds a request's collection, shard and group, and retries it until its deadline.
//! * `proposer` takes a replica's batches and read rounds to the leader. [`forward`] is that one
//!   hop, and [`RequestService`] receives it.
//! * [`confirmations`] checks with a [`quorum`] that this node still leads.
//! * `remote` serves a group that has no replica here, by sending a `query` to a node that has one.
//! * [`lookup`] runs all other queries on a replica, here or on another node.

mod attempts;
pub mod confirmations;
pub mod cursor;
pub mod forward;
mod forward_streams;
mod local_node;
pub mod lookup;
pub(crate) mod proposer;
pub(crate) mod query;
pub mod quorum;
pub mod remote;
mod reply_limit;
pub mod router;
pub mod scan;
mod scheduler;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use tonic::{Request, Response, Status, Streaming};

use api::codec::Malformed;
use api::limits::{
    BATCH_BYTES_MAX, BATCH_COMMANDS_MAX, ENTRY_BYTES_MAX, REQUEST_TIMEOUT_DEFAULT,
    REQUEST_TIMEOUT_MAX,
};
use api::service::Call;
use api::wire::peer;
use api::wire::peer::request_server;
use api::{Command, CommandResults, GroupId, MetaCommand, NodeId};
use state::membership::encode_log_id;

use crate::group::Group;
use crate::group::registry::peer_name;
use crate::group::writer::Origin;
use crate::request::query::Query;

pub use forward_streams::ForwardStreams;
pub use local_node::{LocalNode, Reads};

/// A call that a node makes on its own behalf.
pub const INTERNAL_CALL: Call = Call::within(REQUEST_TIMEOUT_DEFAULT);

/// The size limit of a command, which leaves space for the entry's header.
const COMMAND_BYTES_MAX: usize = ENTRY_BYTES_MAX - (1 << 10);

/// Handles forwarded calls. They are served here or rejected, and never forwarded again.
pub struct RequestService<N>(pub Arc<N>);

#[tonic::async_trait]
impl<N: LocalNode> request_server::Request for RequestService<N> {
    async fn propose(
        &self,
        request: Request<peer::ProposeRequest>,
    ) -> Result<Response<peer::ProposeResponse>, Status> {
        let group = self.0.groups().group(&request, |message| message.route.as_ref())?;
        propose(&group, request.into_inner()).await.map(Response::new)
    }

    type ForwardStream = BoxStream<'static, Result<peer::ProposeResponse, Status>>;

    async fn forward(
        &self,
        request: Request<Streaming<peer::ProposeRequest>>,
    ) -> Result<Response<Self::ForwardStream>, Status> {
        let name = peer_name(&request)?;
        let node = Arc::clone(&self.0);
        let responses = request.into_inner().and_then(move |batch| {
            let group = node.groups().group_of(batch.route.as_ref(), &name);
            async move { propose(&*group?, batch).await }
        });
        Ok(Response::new(responses.boxed()))
    }

    async fn read_index(
        &self,
        request: Request<peer::ReadIndexRequest>,
    ) -> Result<Response<peer::ReadIndexResponse>, Status> {
        use peer::read_index_response::Result as Outcome;
        let group = self.0.groups().group(&request, |message| message.route.as_ref())?;
        let peer::ReadIndexRequest { route, timeout_ms } = request.into_inner();
        if let Some(route) = route {
            group.commit_demand.record(NodeId(route.from), group.round_trip());
        }

        let timeout = timeout(timeout_ms);
        let (result, entry) = match group.reader.read_index(true, timeout).await {
            Ok(read) => (Outcome::Index(read.index), Some(read.entry())),
            Err(error) => (Outcome::Refused((&error).into()), None),
        };
        let entry = entry.as_ref().map(encode_log_id);
        Ok(Response::new(peer::ReadIndexResponse { result: Some(result), entry }))
    }

    async fn read(
        &self,
        request: Request<peer::ReadRequest>,
    ) -> Result<Response<peer::ReadResponse>, Status> {
        let group = self.0.groups().group(&request, |message| message.route.as_ref())?;
        if !group.serves_peers() {
            return Err(Status::failed_precondition("this replica does not serve row reads"));
        }
        let timeout = timeout(request.get_ref().timeout_ms);
        let limit = reply_limit::ReplyLimit::from_request(&request);
        let query = Query::decode(request.into_inner());
        let query =
            query.ok_or(Status::invalid_argument("read is malformed or over its limits"))?;
        limit.respond(query::encode_reply(query.serve(&*self.0, group, timeout).await))
    }

    type WatchStream = BoxStream<'static, Result<peer::GroupNews, Status>>;

    async fn watch(
        &self,
        request: Request<peer::Route>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let group = self.0.groups().group(&request, |route| Some(route))?;
        Ok(Response::new(remote::updates(Arc::clone(&self.0), &group).map(Ok).boxed()))
    }
}

/// Proposes a forwarded batch, and waits for its results.
async fn propose(
    group: &Group,
    batch: peer::ProposeRequest,
) -> Result<peer::ProposeResponse, Status> {
    use peer::propose_response::Result as Outcome;
    // Like any malformed message, an invalid batch is rejected before it is proposed.
    admit(group.gid, &batch.commands).map_err(Status::failed_precondition)?;

    let timeout = timeout(batch.timeout_ms);
    let result = match group.writer.write(batch.commands, Origin::Peer, timeout).await {
        Ok(results) => Outcome::Answers(CommandResults(results).encode()),
        Err(error) => Outcome::Refused((&error).into()),
    };
    Ok(peer::ProposeResponse { result: Some(result) })
}

/// Validates forwarded commands before they enter the log. An entry that replicas cannot decode or
/// receive would stop the group permanently, on every node.
fn admit(group: GroupId, commands: &[Bytes]) -> Result<(), String> {
    let bytes: usize = commands.iter().map(Bytes::len).sum();
    let bytes_max = if commands.len() > 1 { BATCH_BYTES_MAX } else { COMMAND_BYTES_MAX };
    if commands.is_empty() || commands.len() > BATCH_COMMANDS_MAX || bytes > bytes_max {
        return Err("batch is empty or over its limits".to_owned());
    }
    let readable = |command: &Bytes| match group {
        GroupId::META => MetaCommand::decode(command.clone()).map(drop),
        _ => Command::decode(command.clone()).map(drop),
    };
    let unreadable = |why: Malformed| format!("a command is malformed: {why}");
    commands.iter().try_for_each(readable).map_err(unreadable)
}

fn timeout(ms: u32) -> Duration {
    Duration::from_millis(ms.into()).min(REQUEST_TIMEOUT_MAX)
}

#[cfg(test)]
mod tests {
    use api::{CollectionId, Fingerprint, Header, Operation, RequestClass, RequestId, ShardId};

    use super::*;

    fn data_command() -> Bytes {
        let header = Header {
            id: RequestId([1; 16]),
            class: RequestClass::Client,
            issued_at_ms: 1,
            fingerprint: Fingerprint(2),
            shard: ShardId(7),
            collection: CollectionId(4),
        };
        let operation = Operation::PutValue { key: "k".into(), value: "v".into() };
        Command { header, action: operation.into(), author: None }.encode()
    }

    #[test]
    fn forwarded_commands_are_admitted_only_if_they_decode() {
        let good = data_command();
        assert_eq!(admit(GroupId(1), &[good.clone(), good.clone()]), Ok(()));
        let torn = good.slice(..good.len() - 1);
        let longer = [&good[..], b"x"].concat().into();
        for bad in [Bytes::new(), "?".into(), torn, longer] {
            assert!(admit(GroupId(1), &[good.clone(), bad]).is_err());
        }
        assert!(admit(GroupId::META, &[good]).is_err(), "not a command of that group");
        assert!(admit(GroupId(1), &[]).is_err());
    }

    #[test]
    fn forwarded_commands_that_exceed_an_entry_are_rejected() {
        let good = data_command();
        assert!(admit(GroupId(1), &vec![good; BATCH_COMMANDS_MAX + 1]).is_err());
        let large = Operation::PutValue { key: "k".into(), value: vec![0; ENTRY_BYTES_MAX].into() };
        let header = Command::decode(data_command()).unwrap().header;
        assert!(
            admit(GroupId(1), &[Command { header, action: large.into(), author: None }.encode()])
                .is_err()
        );
    }
}
