//! Fuzz tests of everything that this crate decodes: peer messages, log records, identity files and
//! cursors.
//!
//! Protobuf skips unknown fields and has several encodings for a number. So the tests compare
//! decoded values after a round trip, and not the bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::fs;

use bytes::{Bytes, BytesMut};
use fuzz::{Input, Taken, Target};
use openraft::entry::RaftEntry;
use openraft::raft::{
    AppendEntriesRequest, AppendError, ConflictHint, TransferLeaderError, TransferLeaderRequest,
    VoteRequest, VoteResponse,
};
use prost::Message;

use api::codec::Reader;
use api::moves::{self, Cursor, End, Part};
use api::service::{Bounds, Range, Row};
use api::wire::{BadMessage, peer};
use api::{
    ClusterId, CollectionId, Content, GroupId, Incarnation, Member, NodeId, Payload, Unavailable,
};
use state::membership::log_id;
use state::scan::{Position, ScanPart};
use wal::Codec as _;

use crate::consensus::codec::Codec;
use crate::consensus::message;
use crate::consensus::{AppendResult, Entry, EntryContent, LogId, Membership, Types, Vote};
use crate::identity::{Adopted, Identity, InitialMember, invitation};
use crate::request::cursor::{self, Place};
use crate::request::query::{self, Query};

/// The memory limit for decoding a message. Its smallest element is two bytes, and a vector grows
/// by doubling. This and [`MESSAGE_BYTES_MAX`](crate::transport::peers::MESSAGE_BYTES_MAX) bound
/// the memory that an authenticated peer can make a node allocate.
const MESSAGE_MEMORY: fn(usize) -> usize = |bytes| 400 * bytes + 8192;

/// The memory limit for the strings and lists of a JSON file.
const JSON_MEMORY: fn(usize) -> usize = |bytes| 64 * bytes + 65_536;

fn id(index: u64) -> LogId {
    log_id(3, NodeId(2), index)
}

fn joint() -> Membership {
    let voters = |ids: &[u64]| ids.iter().copied().map(NodeId).collect::<BTreeSet<_>>();
    let member = |id: u64| {
        let (name, peer) = (format!("n{id}"), format!("n{id}:7402"));
        (NodeId(id), Member { name, peer, ..Member::default() })
    };
    let members: BTreeMap<_, _> = (1..=3).map(member).collect();
    Membership::new(vec![voters(&[1, 2]), voters(&[2, 3])], members).unwrap()
}

fn entries() -> Vec<Entry> {
    let commands = Content::Commands(vec![Bytes::from_static(b"command")]);
    let contents = [
        EntryContent::Blank,
        EntryContent::Normal(Payload::encode(42, &commands)),
        EntryContent::Membership(joint()),
    ];
    (7..).zip(contents).map(|(index, content)| Entry::new(id(index), content)).collect()
}

fn route() -> peer::Route {
    peer::Route::between(ClusterId([5; 16]), GroupId(1), NodeId(1), NodeId(2))
}

/// Fuzzes one kind of message. `read` converts it to this crate's type, and `write` converts it
/// back.
fn converted<M, T, E>(
    input: &Input<'_>,
    read: impl Fn(M) -> Result<T, E>,
    write: impl Fn(&T) -> M,
) -> Taken
where
    M: Message + Default,
    T: Debug,
    E: ToString,
{
    let decoded = input.decode(|bytes| {
        let message = M::decode(Bytes::copy_from_slice(bytes)).map_err(|why| why.to_string())?;
        read(message).map_err(|why| why.to_string())
    });
    match decoded {
        Ok(meant) => {
            let again = write(&meant).encode_to_vec();
            let again = read(M::decode(&*again).expect("the message was just encoded"));
            let Ok(again) = again else { panic!("an encoded message was rejected: {meant:?}") };
            // openraft's results do not implement `PartialEq`, so compare their debug output.
            assert_eq!(format!("{again:?}"), format!("{meant:?}"));
            Taken::Read
        }
        Err(why) => Taken::refused(why),
    }
}

#[test]
fn fuzz_log_records() {
    let seeds = entries().into_iter().map(|entry| {
        let mut body = BytesMut::new();
        Codec.encode_entry(&entry, &mut body);
        body
    });
    Target::new("log records", seeds).memory(MESSAGE_MEMORY).run(|input| {
        let body = Bytes::copy_from_slice(input.bytes);
        match input.decode(|_| Codec.decode_entry(body)) {
            Ok(entry) => {
                let mut again = BytesMut::new();
                Codec.encode_entry(&entry, &mut again);
                assert_eq!(Codec.decode_entry(again.freeze()), Ok(entry));
                Taken::Read
            }
            Err(why) => Taken::refused(why),
        }
    });
}

#[test]
fn fuzz_votes_and_log_ids_of_the_log() {
    let mut vote = BytesMut::new();
    Codec.encode_vote(&Vote::new_committed(9, NodeId(1)), &mut vote);
    let mut log_id = BytesMut::new();
    <Codec as wal::Codec<Types>>::encode_log_id(&Codec, &id(5), &mut log_id);
    Target::new("votes and log ids", [vote, log_id]).memory(MESSAGE_MEMORY).run(|input| {
        let body = Bytes::copy_from_slice(input.bytes);
        let vote = input.decode(|_| Codec.decode_vote(body.clone()));
        let log_id = input.decode(|_| Codec.decode_log_id(body.clone()));
        match (vote, log_id) {
            (Ok(vote), Ok(log_id)) => {
                let (mut encoded, mut encoded_id) = (BytesMut::new(), BytesMut::new());
                Codec.encode_vote(&vote, &mut encoded);
                Codec.encode_log_id(&log_id, &mut encoded_id);
                assert_eq!(Codec.decode_vote(encoded.freeze()), Ok(vote));
                assert_eq!(Codec.decode_log_id(encoded_id.freeze()), Ok(log_id));
                Taken::Read
            }
            (Err(why), _) | (_, Err(why)) => Taken::refused(why),
        }
    });
}

#[test]
fn fuzz_append_requests() {
    let request = |entries| AppendEntriesRequest::<Types> {
        vote: Vote::new_committed(9, NodeId(1)),
        prev_log_id: Some(id(6)),
        leader_commit: Some(id(5)),
        entries,
    };
    let seeds = [request(entries()), request(vec![])]
        .map(|request| message::append(route(), &request).encode_to_vec());
    Target::new("append requests", seeds).memory(MESSAGE_MEMORY).run(|input| {
        converted(input, message::read_append, |request| message::append(route(), request))
    });
}

#[test]
fn fuzz_append_responses() {
    let results: [AppendResult; 4] = [
        Ok(None),
        Ok(Some(id(4))),
        Err(AppendError::Conflict { log_id: id(5), hint: Some(ConflictHint::new(vec![id(4)])) }),
        Err(AppendError::HigherVote(Vote::new_committed(9, NodeId(1)))),
    ];
    let seeds = results.map(|result| message::append_result(&result).encode_to_vec());
    Target::new("append responses", seeds)
        .memory(MESSAGE_MEMORY)
        .run(|input| converted(input, message::read_append_result, message::append_result));
}

#[test]
fn fuzz_vote_messages() {
    let vote = || Vote::new_committed(9, NodeId(1));
    let request = VoteRequest::<Types>::new(vote(), Some(id(4)));
    let response = VoteResponse::<Types>::new(vote(), Some(id(4)), true);
    let seeds = [
        message::vote_request(route(), &request, true).encode_to_vec(),
        message::vote_response(&response).encode_to_vec(),
    ];
    Target::new("vote messages", seeds).memory(MESSAGE_MEMORY).run(|input| {
        let followed = Some(Vote::new_committed(8, NodeId(1)));
        let read = |request| message::read_vote_request(request, followed);
        let request =
            converted(input, read, |request| message::vote_request(route(), request, false));
        let response = converted(input, message::read_vote_response, message::vote_response);
        if request == Taken::Read { request } else { response }
    });
}

#[test]
fn fuzz_transfer_messages() {
    let vote = || Vote::new_committed(9, NodeId(1));
    let request = TransferLeaderRequest::<Types>::new(vote(), NodeId(2), Some(id(4)));
    let errors: [TransferLeaderError<Types>; 2] = [
        TransferLeaderError::VoteChanged { expected: vote(), actual: Vote::new(8, NodeId(2)) },
        TransferLeaderError::LogNotFlushed { expected: Some(id(4)), actual: None },
    ];
    let errors = errors.map(|error| message::transfer_response(Some(&error)));
    let seeds = [
        vec![message::transfer(route(), &request).encode_to_vec()],
        errors.iter().map(Message::encode_to_vec).collect(),
    ];
    Target::new("transfer messages", seeds.concat()).memory(MESSAGE_MEMORY).run(|input| {
        let request =
            converted(input, message::read_transfer, |request| message::transfer(route(), request));
        let error = converted(input, message::read_transfer_response, |error| {
            message::transfer_response(error.as_ref())
        });
        if request == Taken::Read { request } else { error }
    });
}

fn whole<M>(message: M) -> Result<M, BadMessage> {
    Ok(message)
}

/// Covers the messages that contain no openraft type: snapshots, forwarded calls and hellos.
#[test]
fn fuzz_other_messages() {
    let header = peer::SnapshotHeader {
        route: Some(route()),
        vote: Some(message::vote(&Vote::new_committed(9, NodeId(1)))),
        file: format!("state_{}.gz", "ab".repeat(32)),
        bytes: 1 << 20,
    };
    let chunk =
        peer::SnapshotChunk { header: Some(header), offset: 7, data: Bytes::from_static(b"data") };
    let propose = peer::ProposeRequest {
        route: Some(route()),
        commands: vec![Bytes::from_static(b"one"), Bytes::from_static(b"two")],
        timeout_ms: 5_000,
    };
    let refused =
        peer::Refused::from(&Unavailable::NotLeader { group: GroupId(1), leader: Some(NodeId(3)) });
    let result = Some(peer::propose_response::Result::Refused(refused));
    let hello = peer::HelloResponse {
        name: "n1".to_owned(),
        incarnation: Bytes::from_static(&[3; 16]),
        cluster: Bytes::from_static(&[5; 16]),
        node: 2,
        ..peer::HelloResponse::default()
    };
    let seeds = [
        chunk.encode_to_vec(),
        propose.encode_to_vec(),
        peer::ProposeResponse { result }.encode_to_vec(),
        hello.encode_to_vec(),
        peer::HandOverRequest { route: Some(route()), to: 3 }.encode_to_vec(),
        peer::ShardSizes { rows: vec![0, 7], bytes: vec![0, 700] }.encode_to_vec(),
    ];
    Target::new("other messages", seeds).memory(MESSAGE_MEMORY).run(|input| {
        let taken = [
            converted(input, whole, peer::SnapshotChunk::clone),
            converted(input, whole, peer::ProposeRequest::clone),
            converted(input, whole, peer::HelloResponse::clone),
            converted(input, whole, peer::ReadIndexResponse::clone),
            converted(input, whole, peer::HandOverRequest::clone),
            converted(input, whole, peer::ShardSizes::clone),
            converted(
                input,
                |message: peer::ProposeResponse| match message.result {
                    Some(peer::propose_response::Result::Refused(refused)) => {
                        Ok(Unavailable::from(refused))
                    }
                    _ => Err("not an error response"),
                },
                |error| {
                    let refused = peer::propose_response::Result::Refused(error.into());
                    peer::ProposeResponse { result: Some(refused) }
                },
            ),
        ];
        taken.into_iter().find(|taken| *taken == Taken::Read).unwrap_or(Taken::Refused)
    });
}

#[test]
fn fuzz_reads_of_other_nodes() {
    use peer::read_request::{Get, Rows, Scan, scan};
    let bounds = peer::Bounds { start: "a".into(), end: Some(Bytes::new()), prefix: "b".into() };
    let after =
        Some(peer::Row { key: "k".into(), value: "v".into(), version: 0, ..peer::Row::default() });
    let page = Scan {
        range: Some(scan::Range::Values(bounds)),
        after,
        limit: 10,
        shards: Some("3,7-9".into()),
        ..Scan::default()
    };
    let range = Some(scan::Range::Keys(peer::Bounds::default()));
    let tree = Scan { range, delimiter: "/".into(), delimiter_offset: 2, ..page.clone() };
    let one = Rows::One(Get { shard: 7, key: "k".into() });
    let seeds = [one, Rows::Page(page), Rows::Page(tree)].map(|rows| {
        peer::ReadRequest { rows: Some(rows), collection: 3, ..Default::default() }.encode_to_vec()
    });
    Target::new("reads", seeds).memory(MESSAGE_MEMORY).run(|input| {
        converted(input, |read| Query::decode(read).ok_or("no read"), |it| it.encode(route(), 1))
    });
    let rows = vec![Row { key: "k".into(), value: "v".into(), version: 2, ..Row::default() }];
    let part = ScanPart { rows, served: vec![(7.into(), 1.into())], more: true };
    let seeds = [query::encode_reply(Ok(Ok(part))).encode_to_vec()];
    Target::new("replies", seeds).memory(MESSAGE_MEMORY).run(|input| {
        let read = |reply| query::decode_reply(reply).ok_or("no reply");
        converted(input, read, |reply| query::encode_reply(reply.clone()))
    });
}

#[test]
fn fuzz_pulls_and_parts_of_moves() {
    let next = Cursor { parts: 2, row: "shard and key".into(), ..Cursor::default() };
    let write = |cursor: &Cursor| {
        let mut encoded = BytesMut::new();
        cursor.encode(&mut encoded);
        peer::PullRequest { route: Some(route()), id: 9, cursor: encoded.freeze(), mode: 2 }
    };
    let read = |pull: peer::PullRequest| Cursor::decode(&mut Reader::new(pull.cursor));
    let pulls = Target::new("pulls", [write(&next).encode_to_vec()]);
    pulls.memory(MESSAGE_MEMORY).run(|input| converted(input, read, write));

    let rows = vec![moves::MovedRow {
        key: next.row.clone(),
        version: 3,
        value: "v".into(),
        ..moves::MovedRow::default()
    }];
    let end = Some(End { sequences: vec![(7.into(), 3)], ..End::default() });
    let write = |part: &Part| {
        let mut encoded = BytesMut::new();
        part.encode(&mut encoded);
        peer::PullResponse { part: encoded.freeze(), behind: Some(4) }
    };
    let read = |response: peer::PullResponse| Part::decode(&mut Reader::new(response.part));
    let seeds = [Part::default(), Part { next, rows, end, ..Part::default() }];
    let parts = Target::new("parts", seeds.map(|part| write(&part).encode_to_vec()));
    parts.memory(MESSAGE_MEMORY).run(|input| converted(input, read, write));
}

fn adopted() -> Adopted {
    let incarnation = Incarnation([3; 16]);
    let member = Member { name: "n0".into(), peer: "n0:7402".into(), incarnation };
    Adopted {
        cluster_id: ClusterId([1; 16]),
        node_id: NodeId(1),
        groups: 2,
        members: vec![InitialMember { node_id: NodeId(1), member }],
        started: false,
        founded: false,
        topology: None,
    }
}

#[test]
fn fuzz_invitations() {
    let write = |adopted: &Adopted| peer::AdoptRequest {
        restoring: Bytes::new(),
        cluster: Bytes::copy_from_slice(&adopted.cluster_id.0),
        node: adopted.node_id.0,
        members: adopted.members().map(peer::Member::from).collect(),
        groups: adopted.groups,
    };
    let seeds = [write(&adopted()).encode_to_vec()];
    Target::new("invitations", seeds).memory(MESSAGE_MEMORY).run(|input| {
        converted(
            input,
            |request| invitation::read(request).map_err(|why| why.message().to_owned()),
            write,
        )
    });
}

#[test]
fn fuzz_identity_files() {
    let data = tempfile::tempdir().unwrap();
    let path = data.path().join("identity");
    let identity = |adopted| Identity {
        format: 1,
        name: "n0".to_owned(),
        incarnation: Incarnation([3; 16]),
        adopted,
    };
    let placed = Adopted { topology: Some(adopted().topology()), ..adopted() };
    let seeds = [
        identity(None),
        identity(Some(adopted())),
        Identity { format: 2, ..identity(Some(placed)) },
    ]
    .map(|identity| serde_json::to_vec_pretty(&identity).unwrap());
    let words = ["\"format\":", "\"adopted\":", "null", "{", "}", "[", "]", "1e99", "\\ud800"];
    Target::new("identity files", seeds).words(words).memory(JSON_MEMORY).run(|input| {
        // Use a new file each time, because ext4 syncs a file that is overwritten.
        let _absent = fs::remove_file(&path);
        fs::write(&path, disk::sealed::seal(input.bytes)).unwrap();
        let load =
            || Identity::load_or_create(data.path(), "n0", || unreachable!("a file is there"));
        match input.decode(|_| load()) {
            Ok(identity) => {
                fs::remove_file(&path).unwrap();
                identity.store(data.path()).unwrap();
                assert_eq!(load().unwrap(), identity);
                Taken::Read
            }
            // The error may quote the input, for the operator.
            Err(_) => Taken::Refused,
        }
    });
}

/// Cursors come from clients, which can forge them.
#[test]
fn fuzz_cursors() {
    let collection = CollectionId(4);
    let range = Range::Values(Bounds { start: "a".into(), ..Bounds::default() });
    let write = |value: Bytes, key: Bytes, version| {
        cursor::write(collection, &range, &Row { key, value, version, ..Row::default() })
    };
    let seeds = [&b"value"[..], &[7; 5_000], b""];
    let seeds = seeds.map(|value| write(Bytes::from_static(value), "k".into(), 7));
    Target::new("cursors", seeds).words(["00", "ffffffff", "01"]).run(|input| {
        let text = String::from_utf8_lossy(input.bytes);
        let place = input.decode(|_| cursor::read(&text, collection, &range));
        let Some(Place { position: Position { mut value, key }, version }) = place.clone() else {
            return Taken::refused("no cursor of this scan");
        };
        // A real cursor without a version holds the whole value, and one with a version holds as
        // much of it as fits. Other cursors are forged, and need not round-trip.
        if (value.len() > 4096) || (version.is_some() && value.len() < 4096) {
            return Taken::Read;
        }
        if version.is_some() {
            value = [&value[..], b"..."].concat().into();
        }
        let again = write(value, key, version.unwrap_or_default());
        assert_eq!(cursor::read(&again, collection, &range), place);
        Taken::Read
    });
}
