//! Converts openraft's types to and from peer messages.
//!
//! Incoming messages may be malformed, so every conversion from a message is fallible. The caller
//! rejects a request that fails to convert.

use openraft::entry::RaftEntry;
use openraft::raft::{
    AppendEntriesRequest, AppendError, ConflictHint, TransferLeaderError, TransferLeaderRequest,
    VoteRequest, VoteResponse,
};

use api::wire::{BadMessage, peer};
use api::{NodeId, Payload};
use state::membership::{self, encode_log_id as log_id};

use crate::consensus::{AppendResult, Entry, EntryContent, LogId, Types, Vote};

fn read_log_id(id: peer::LogId) -> LogId {
    membership::decode_log_id(&id)
}

fn missing(field: &'static str) -> BadMessage {
    BadMessage { field }
}

/// Encodes a vote.
pub fn vote(vote: &Vote) -> peer::Vote {
    let leader = &vote.leader_id;
    peer::Vote { term: leader.term, node: leader.node_id.0, committed: vote.committed }
}

/// Decodes a vote.
pub fn read_vote(vote: Option<peer::Vote>) -> Result<Vote, BadMessage> {
    let message = vote.ok_or(missing("vote"))?;
    let mut vote = Vote::new(message.term, NodeId(message.node));
    vote.committed = message.committed;
    Ok(vote)
}

/// Encodes a log entry.
pub fn entry(entry: &Entry) -> peer::Entry {
    let content = match &entry.payload {
        EntryContent::Blank => peer::entry::Content::Blank(peer::Blank {}),
        EntryContent::Normal(payload) => peer::entry::Content::Payload(payload.0.clone()),
        EntryContent::Membership(members) => {
            peer::entry::Content::Membership(membership::encode(members))
        }
    };
    peer::Entry { id: Some(log_id(&entry.log_id)), content: Some(content) }
}

/// Decodes a log entry.
pub fn read_entry(message: peer::Entry) -> Result<Entry, BadMessage> {
    let id = message.id.map(read_log_id).ok_or(missing("entry id"))?;
    let content = match message.content.ok_or(missing("entry content"))? {
        peer::entry::Content::Blank(peer::Blank {}) => EntryContent::Blank,
        peer::entry::Content::Payload(payload) => EntryContent::Normal(Payload(payload)),
        peer::entry::Content::Membership(members) => {
            EntryContent::Membership(membership::decode(members)?)
        }
    };
    Ok(Entry::new(id, content))
}

/// Encodes an append request.
pub fn append(route: peer::Route, request: &AppendEntriesRequest<Types>) -> peer::AppendRequest {
    peer::AppendRequest {
        route: Some(route),
        vote: Some(vote(&request.vote)),
        previous: request.prev_log_id.as_ref().map(log_id),
        committed: request.leader_commit.as_ref().map(log_id),
        entries: request.entries.iter().map(entry).collect(),
    }
}

/// Decodes an append request.
pub(crate) fn read_append(
    message: peer::AppendRequest,
) -> Result<AppendEntriesRequest<Types>, BadMessage> {
    Ok(AppendEntriesRequest {
        vote: read_vote(message.vote)?,
        prev_log_id: message.previous.map(read_log_id),
        leader_commit: message.committed.map(read_log_id),
        entries: message.entries.into_iter().map(read_entry).collect::<Result<_, _>>()?,
    })
}

/// Encodes an append result.
pub(crate) fn append_result(result: &AppendResult) -> peer::AppendResponse {
    use peer::append_response::Result as Kind;
    let mut message = peer::AppendResponse::default();
    match result {
        Ok(matched) => {
            message.set_result(Kind::Matched);
            message.log_id = matched.as_ref().map(log_id);
        }
        Err(AppendError::Conflict { log_id: at, hint }) => {
            message.set_result(Kind::Conflict);
            message.log_id = Some(log_id(at));
            message.hint = hint.as_ref().map(conflict_hint);
        }
        Err(AppendError::HigherVote(higher)) => {
            message.set_result(Kind::HigherVote);
            message.vote = Some(vote(higher));
        }
    }
    message
}

fn conflict_hint(hint: &ConflictHint<Types>) -> peer::ConflictHint {
    peer::ConflictHint { log_ids: hint.log_ids.iter().map(log_id).collect() }
}

fn read_conflict_hint(message: peer::ConflictHint) -> ConflictHint<Types> {
    ConflictHint::new(message.log_ids.into_iter().map(read_log_id).collect())
}

/// Decodes an append result.
pub(crate) fn read_append_result(
    message: peer::AppendResponse,
) -> Result<AppendResult, BadMessage> {
    use peer::append_response::Result as Kind;
    Ok(match message.result() {
        Kind::Matched => Ok(message.log_id.map(read_log_id)),
        Kind::Conflict => {
            let at = message.log_id.map(read_log_id).ok_or(missing("conflict"))?;
            Err(AppendError::Conflict { log_id: at, hint: message.hint.map(read_conflict_hint) })
        }
        Kind::HigherVote => Err(AppendError::HigherVote(read_vote(message.vote)?)),
        Kind::Unspecified => return Err(missing("append result")),
    })
}

/// Encodes a vote or pre-vote request.
pub(crate) fn vote_request(
    route: peer::Route,
    request: &VoteRequest<Types>,
    pre_vote: bool,
) -> peer::VoteRequest {
    peer::VoteRequest {
        route: Some(route),
        vote: Some(vote(&request.vote)),
        last: request.last_log_id.as_ref().map(log_id),
        transfer: request.leadership_transfer_from.is_some(),
        pre_vote,
    }
}

/// Decodes a vote or pre-vote request for a member whose last vote is `followed`.
///
/// A transfer ends the member's lease only if its own leader began the transfer. The message does
/// not name that leader, but the candidate of a transfer always campaigns in the next term.
pub(crate) fn read_vote_request(
    message: peer::VoteRequest,
    followed: Option<Vote>,
) -> Result<VoteRequest<Types>, BadMessage> {
    let last = message.last.map(read_log_id);
    let mut request = VoteRequest::<Types>::new(read_vote(message.vote)?, last);

    if message.transfer {
        let preceding_term = request.vote.leader_id.term.checked_sub(1);
        request.leadership_transfer_from =
            followed.filter(|vote| Some(vote.leader_id.term) == preceding_term);
    }
    Ok(request)
}

/// Encodes a vote response.
pub(crate) fn vote_response(response: &VoteResponse<Types>) -> peer::VoteResponse {
    peer::VoteResponse {
        vote: Some(vote(&response.vote)),
        last: response.last_log_id.as_ref().map(log_id),
        granted: response.vote_granted,
    }
}

/// Decodes a vote response.
pub(crate) fn read_vote_response(
    message: peer::VoteResponse,
) -> Result<VoteResponse<Types>, BadMessage> {
    let last = message.last.map(read_log_id);
    Ok(VoteResponse::new(read_vote(message.vote)?, last, message.granted))
}

/// Encodes a leadership transfer request.
pub fn transfer(
    route: peer::Route,
    request: &TransferLeaderRequest<Types>,
) -> peer::TransferRequest {
    peer::TransferRequest {
        route: Some(route),
        leader_vote: Some(vote(request.from_leader())),
        to: request.to_node_id().0,
        last: request.last_log_id().map(log_id),
    }
}

/// Decodes a leadership transfer request.
pub(crate) fn read_transfer(
    message: peer::TransferRequest,
) -> Result<TransferLeaderRequest<Types>, BadMessage> {
    let last = message.last.map(read_log_id);
    Ok(TransferLeaderRequest::new(read_vote(message.leader_vote)?, NodeId(message.to), last))
}

/// Encodes the response to a leadership transfer. It is empty if the member accepted.
pub(crate) fn transfer_response(
    error: Option<&TransferLeaderError<Types>>,
) -> peer::TransferResponse {
    use peer::transfer_response::{LogNotFlushed, Refusal, VoteChanged};
    let refusal = error.map(|error| match error {
        TransferLeaderError::VoteChanged { expected, actual } => {
            Refusal::VoteChanged(VoteChanged {
                expected: Some(vote(expected)),
                actual: Some(vote(actual)),
            })
        }
        TransferLeaderError::LogNotFlushed { expected, actual } => {
            Refusal::LogNotFlushed(LogNotFlushed {
                expected: expected.as_ref().map(log_id),
                actual: actual.as_ref().map(log_id),
            })
        }
    });
    peer::TransferResponse { refusal }
}

/// Decodes the response to a leadership transfer. Returns `None` if the member accepted.
pub(crate) fn read_transfer_response(
    message: peer::TransferResponse,
) -> Result<Option<TransferLeaderError<Types>>, BadMessage> {
    use peer::transfer_response::Refusal;
    Ok(match message.refusal {
        None => None,
        Some(Refusal::VoteChanged(refusal)) => Some(TransferLeaderError::VoteChanged {
            expected: read_vote(refusal.expected)?,
            actual: read_vote(refusal.actual)?,
        }),
        Some(Refusal::LogNotFlushed(refusal)) => Some(TransferLeaderError::LogNotFlushed {
            expected: refusal.expected.map(read_log_id),
            actual: refusal.actual.map(read_log_id),
        }),
    })
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use api::Member;

    use super::*;
    use crate::consensus::Membership;

    fn id(index: u64) -> LogId {
        membership::log_id(3, NodeId(2), index)
    }

    fn joint() -> Membership {
        let voters = |ids: &[u64]| ids.iter().map(|id| NodeId(*id)).collect::<BTreeSet<_>>();
        let members: BTreeMap<_, _> = (1..=3)
            .map(|id| (NodeId(id), Member { name: format!("n{id}"), ..Member::default() }))
            .collect();
        Membership::new(vec![voters(&[1, 2]), voters(&[2, 3])], members).unwrap()
    }

    #[test]
    fn entries_survive_the_wire() {
        let contents = [
            EntryContent::Blank,
            EntryContent::Normal(Payload(bytes::Bytes::from_static(b"x"))),
            EntryContent::Membership(joint()),
        ];
        for content in contents {
            let before = Entry::new(id(7), content);
            assert_eq!(read_entry(entry(&before)), Ok(before));
        }
    }

    #[test]
    fn append_results_survive_the_wire() {
        let hint = |ids: &[LogId]| Some(ConflictHint::new(ids.to_vec()));
        let results: [AppendResult; 6] = [
            Ok(None),
            Ok(Some(id(4))),
            Err(AppendError::Conflict { log_id: id(5), hint: None }),
            Err(AppendError::Conflict { log_id: id(5), hint: hint(&[]) }),
            Err(AppendError::Conflict { log_id: id(5), hint: hint(&[id(2), id(4)]) }),
            Err(AppendError::HigherVote(Vote::new_committed(9, NodeId(1)))),
        ];
        for before in results {
            let after = read_append_result(append_result(&before)).unwrap();
            assert_eq!(format!("{after:?}"), format!("{before:?}"));
        }
    }

    #[test]
    fn a_transfer_ends_only_the_lease_of_the_preceding_term() {
        let followed = Vote::new_committed(7, NodeId(1));
        let transfer_from = |term, transfer| {
            let vote = Some(vote(&Vote::new(term, NodeId(2))));
            let message = peer::VoteRequest { vote, transfer, ..Default::default() };
            read_vote_request(message, Some(followed)).unwrap().leadership_transfer_from
        };

        assert_eq!(transfer_from(8, true), Some(followed));
        assert_eq!(transfer_from(8, false), None);
        assert_eq!(transfer_from(7, true), None, "an earlier leader began this transfer");
    }

    #[test]
    fn messages_without_a_vote_are_rejected() {
        assert!(read_append(peer::AppendRequest::default()).is_err());
        assert!(read_vote_request(peer::VoteRequest::default(), None).is_err());
        assert!(read_append_result(peer::AppendResponse::default()).is_err());
        assert!(read_entry(peer::Entry::default()).is_err());
    }
}
