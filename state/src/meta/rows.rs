//! Stores the meta state in the `meta` table.
//!
//! A key is a kind byte followed by the item's name or id. Every value is sealed.
//!
//! * `1` -> `cluster:16 | shards:2 | groups:4`
//! * `2` -> `config:8 | next collection:4`
//! * `3 | node:8` -> `name | peer | incarnation:16`, for each initial member
//! * `4 | group:4` -> `state:1`, 1 for active
//! * `5 | shard:2` -> `owner:4 | epoch:8 | 0:1`; owner 0 means no owner
//! * `6 | collection name` -> `cid:4 | state:1`, 1 for active, 2 for dropping, 3 for active and
//!   indexed by value; optionally followed by the settings as JSON, and then by `quota:8`
//! * `7 | cid:4` -> `config:8 | fenced | swept`, each `count:4 | group:4...`
//! * `8` -> the topology as JSON, from cluster version 1 on; without this row, all initial members
//!   vote in every group
//! * `9` -> pins and moves as JSON, from cluster version 2 on
//! * `10 | config:8` -> a change of the map: see `history`
//! * `11 | number:8` -> a record of the audit log: see `audit`
//! * `12` -> present if auth is enabled; `13 | name` -> a role; `14 | id:8` -> a token;
//!   `15 | common name` -> a certificate's role; each as JSON, from cluster version 3 on
//! * `16 | name` -> a user as JSON, from cluster version 5 on
//!
//! Strings and JSON have a 32-bit length prefix. A kind, state or move tag that is not listed here
//! comes from a later release, and stops this one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

use api::auth::{AuthPart, AuthStore, TokenId};
use api::codec::{Malformed, Reader, put_bytes};
use api::collection::Settings;
use api::limits::SHARDS;
use api::replay::Feature;
use api::topology::{self, Topology};
use api::{
    ClusterId, CollectionId, ConfigVersion, Epoch, GroupId, Incarnation, Member, NodeId, ShardId,
};
use bytes::{BufMut, Bytes, BytesMut};
use disk::Fault;
use disk::fault::OrFault;

use super::apply::MetaChange;
use super::sharding::Sharding;
use super::state::{Bootstrap, Collection, Drop, MetaState, ShardOwner};
use crate::format::seal;
use crate::format::tables::Tables;
use crate::overlay::{RoTxn, RwTxn};

const KIND_BOOTSTRAP: u8 = 1;
const KIND_COUNTERS: u8 = 2;
const KIND_NODE: u8 = 3;
const KIND_GROUP: u8 = 4;
const KIND_SHARD: u8 = 5;
const KIND_COLLECTION: u8 = 6;
const KIND_DROP: u8 = 7;
const KIND_TOPOLOGY: u8 = 8;
const KIND_SHARDING: u8 = 9;
pub(super) const KIND_HISTORY: u8 = 10;
pub(super) const KIND_AUDIT: u8 = 11;
const KIND_SWITCH: u8 = 12;
const KIND_ROLE: u8 = 13;
const KIND_TOKEN: u8 = 14;
const KIND_CERTIFICATE: u8 = 15;
const KIND_USER: u8 = 16;

const GROUP_ACTIVE: u8 = 1;
const MOVE_NONE: u8 = 0;
const COLLECTION_ACTIVE: u8 = 1;
const COLLECTION_DROPPING: u8 = 2;
const COLLECTION_INDEXED: u8 = 3;

/// Reads the whole state and checks it.
pub(super) fn load(tables: &Tables, txn: &RoTxn<'_>) -> Result<MetaState, Fault> {
    let mut rows = Loading::default();
    let range = |bounds| tables.meta.range(txn, &bounds).or_fault("read meta rows", tables.path());
    // The history and the audit log are not loaded into memory.
    let before = range((Bound::Unbounded, Bound::Excluded(&[KIND_HISTORY][..])))?;
    let behind = range((Bound::Included(&[KIND_AUDIT + 1][..]), Bound::Unbounded))?;
    for row in before.chain(behind) {
        let (key, value) = row.or_fault("read meta rows", tables.path())?;
        let body = seal::open(key, value).ok_or_else(|| seal::broken(key, tables.path()))?;
        rows.take(key, body).map_err(|error| corrupt(&error.to_string(), tables.path()))?;
    }
    let state = rows.finish().map_err(|what| corrupt(&what, tables.path()))?;
    match state.defect() {
        None => Ok(state),
        Some(what) => Err(corrupt(&what, tables.path())),
    }
}

/// Writes the parts of `state` that changed.
pub(super) fn write(
    tables: &Tables,
    txn: &mut RwTxn<'_>,
    state: &MetaState,
    changes: &[MetaChange],
) -> Result<(), Fault> {
    let table = tables.meta;
    let path = tables.path();
    encode(state, changes, |key, body| match body {
        Some(body) => {
            table.put(txn, &key, &seal::seal(&key, body)).or_fault("write meta row", path)
        }
        None => table.delete(txn, &key).map(drop).or_fault("delete meta row", path),
    })
}

/// Leaves every shard without an owner, so that a state that has lost a part of the map loads.
pub(crate) fn clear_shard_map(tables: &Tables, txn: &mut RwTxn<'_>) -> Result<(), Fault> {
    for shard in 0..SHARDS {
        let key = key(KIND_SHARD, &shard.to_be_bytes());
        let body = owner_body(&ShardOwner { group: None, epoch: Epoch(0) });
        let written = tables.meta.put(txn, &key, &seal::seal(&key, body));
        written.or_fault("write meta row", tables.path())?;
    }
    Ok(())
}

/// Passes the key of each changed row to `set`, with its body unless the row was deleted.
pub(super) fn encode(
    state: &MetaState,
    changes: &[MetaChange],
    mut set: impl FnMut(Vec<u8>, Option<Vec<u8>>) -> Result<(), Fault>,
) -> Result<(), Fault> {
    for change in changes {
        match change {
            MetaChange::Bootstrap => {
                set(key(KIND_BOOTSTRAP, &[]), state.bootstrap.as_ref().map(bootstrap_body))?;
                for (id, member) in state.topology.members() {
                    set(key(KIND_NODE, &id.0.to_be_bytes()), Some(member_body(member)))?;
                }
            }
            MetaChange::Group(id) => {
                let body = state.groups.contains(id).then(|| vec![GROUP_ACTIVE]);
                set(key(KIND_GROUP, &id.0.to_be_bytes()), body)?;
            }
            MetaChange::Shard(id) => {
                set(
                    key(KIND_SHARD, &id.0.to_be_bytes()),
                    state.shard(*id).as_ref().map(owner_body),
                )?;
            }
            MetaChange::Topology if !state.topology.has(Feature::NodeChanges) => {}
            MetaChange::Topology => {
                set(key(KIND_TOPOLOGY, &[]), Some(json_body(&*state.topology)))?
            }
            MetaChange::Sharding => {
                set(key(KIND_SHARDING, &[]), Some(json_body(&*state.sharding)))?
            }
            MetaChange::Map(_) => {}
            MetaChange::Auth(part) => {
                let (key, body) = auth_row(&state.auth, part);
                set(key, body)?;
            }
            MetaChange::Counters => {
                let mut body = state.config.0.to_be_bytes().to_vec();
                body.extend_from_slice(&state.next_collection.0.to_be_bytes());
                set(key(KIND_COUNTERS, &[]), Some(body))?;
            }
            MetaChange::Collection(name) => {
                set(collection_key(name), state.collections.get(name).map(collection_body))?;
            }
            MetaChange::Drop(id) => {
                set(key(KIND_DROP, &id.0.to_be_bytes()), state.drops.get(id).map(drop_body))?;
            }
        }
    }
    Ok(())
}

/// Accumulates the state while its rows are read.
#[derive(Default)]
struct Loading {
    bootstrap: Option<Bootstrap>,
    counters: Option<(ConfigVersion, CollectionId)>,
    nodes: BTreeMap<NodeId, Member>,
    topology: Option<Topology>,
    sharding: Sharding,
    groups: BTreeSet<GroupId>,
    shards: BTreeMap<ShardId, ShardOwner>,
    collections: BTreeMap<Arc<str>, Collection>,
    drops: BTreeMap<CollectionId, Drop>,
    auth: AuthStore,
}

impl Loading {
    fn take(&mut self, key: &[u8], body: &[u8]) -> Result<(), Malformed> {
        let name = str::from_utf8(key.get(1..).unwrap_or_default());
        let name = name.map_err(|_| Malformed::NotText { field: "name" });
        let mut key = Reader::new(Bytes::copy_from_slice(key));
        let mut body = Reader::new(Bytes::copy_from_slice(body));

        match key.u8("row kind")? {
            KIND_BOOTSTRAP => self.bootstrap = Some(read_bootstrap(&mut body)?),
            KIND_COUNTERS => {
                let config = ConfigVersion(body.u64("config")?);
                self.counters = Some((config, CollectionId(body.u32("next collection")?)));
            }
            KIND_NODE => {
                self.nodes.insert(NodeId(key.u64("node id")?), read_member(&mut body)?);
            }
            KIND_GROUP => {
                expect(GROUP_ACTIVE, &mut body, "group state")?;
                self.groups.insert(GroupId(key.u32("group id")?));
            }
            KIND_SHARD => {
                self.shards.insert(ShardId(key.u16("shard")?), read_owner(&mut body)?);
            }
            KIND_COLLECTION => {
                self.collections.insert(name?.into(), read_collection(&mut body)?);
                return body.end();
            }
            KIND_DROP => {
                self.drops.insert(CollectionId(key.u32("collection")?), read_drop(&mut body)?);
            }
            KIND_SHARDING => self.sharding = topology::decode(&body.bytes("sharding")?)?,
            KIND_TOPOLOGY => self.topology = Some(topology::decode(&body.bytes("topology")?)?),
            KIND_SWITCH => self.auth.switch = Some(topology::decode(&body.bytes("switch")?)?),
            KIND_TOKEN => {
                let token = Arc::new(topology::decode(&body.bytes("token")?)?);
                self.auth.tokens.insert(TokenId(key.array("token id")?), token);
            }
            KIND_ROLE => {
                let role = Arc::new(topology::decode(&body.bytes("role")?)?);
                self.auth.roles.insert(name?.to_owned(), role);
                return body.end();
            }
            KIND_USER => {
                self.auth.users.insert(topology::decode(&body.bytes("user")?)?);
                return body.end();
            }
            KIND_CERTIFICATE => {
                let binding = topology::decode(&body.bytes("binding")?)?;
                self.auth.certificates.insert(name?.to_owned(), binding);
                return body.end();
            }
            tag => return Err(Malformed::UnknownTag { field: "row kind", tag: tag.into() }),
        }

        key.end()?;
        body.end()
    }

    fn finish(self) -> Result<MetaState, String> {
        let initial = self
            .bootstrap
            .map(|bootstrap| Topology::default().bootstrapped(self.nodes, bootstrap.groups));
        let topology = Arc::new(self.topology.or(initial).unwrap_or_default());

        let Some((config, next_collection)) = self.counters else {
            let empty = self.bootstrap.is_none() && self.collections.is_empty();
            let state = MetaState { topology, ..MetaState::default() };
            return if empty { Ok(state) } else { Err("the counters row is missing".to_owned()) };
        };
        let numbers = self.shards.keys().map(|shard| shard.0);
        if !numbers.eq(0..u16::try_from(self.shards.len()).unwrap_or(u16::MAX)) {
            return Err("some shards have no owner row".to_owned());
        }

        Ok(MetaState {
            config,
            bootstrap: self.bootstrap,
            topology,
            groups: Arc::new(self.groups),
            sharding: Arc::new(self.sharding),
            shards: Arc::new(self.shards.into_values().collect()),
            collections: Arc::new(self.collections),
            drops: Arc::new(self.drops),
            next_collection,
            auth: Arc::new(self.auth),
        })
    }
}

fn key(kind: u8, name: &[u8]) -> Vec<u8> {
    [&[kind], name].concat()
}

fn collection_key(name: &str) -> Vec<u8> {
    key(KIND_COLLECTION, name.as_bytes())
}

/// Returns the key of a part of the auth state, and its body unless the part was deleted.
fn auth_row(auth: &AuthStore, part: &AuthPart) -> (Vec<u8>, Option<Vec<u8>>) {
    let AuthStore { switch, roles, tokens, certificates, users } = auth;
    match part {
        AuthPart::Switch => (key(KIND_SWITCH, &[]), switch.as_ref().map(json_body)),
        AuthPart::Role(name) => {
            (key(KIND_ROLE, name.as_bytes()), roles.get(name).map(|role| json_body(&**role)))
        }
        AuthPart::Token(id) => {
            (key(KIND_TOKEN, &id.0), tokens.get(id).map(|token| json_body(&**token)))
        }
        AuthPart::User(name) => (key(KIND_USER, name.as_bytes()), users.get(name).map(json_body)),
        AuthPart::Certificate(name) => {
            (key(KIND_CERTIFICATE, name.as_bytes()), certificates.get(name).map(json_body))
        }
    }
}

fn json_body(value: &impl serde::Serialize) -> Vec<u8> {
    let mut body = BytesMut::new();
    put_bytes(&mut body, &topology::encode(value));
    body.into()
}

fn bootstrap_body(bootstrap: &Bootstrap) -> Vec<u8> {
    let Bootstrap { cluster, shards, groups } = bootstrap;
    [cluster.0.as_slice(), &shards.to_be_bytes(), &groups.to_be_bytes()].concat()
}

fn read_bootstrap(body: &mut Reader) -> Result<Bootstrap, Malformed> {
    Ok(Bootstrap {
        cluster: ClusterId(body.array("cluster id")?),
        shards: body.u16("shards")?,
        groups: body.u32("groups")?,
    })
}

fn member_body(member: &Member) -> Vec<u8> {
    let mut body = BytesMut::new();
    put_bytes(&mut body, member.name.as_bytes());
    put_bytes(&mut body, member.peer.as_bytes());
    body.put_slice(&member.incarnation.0);
    body.into()
}

fn read_member(body: &mut Reader) -> Result<Member, Malformed> {
    Ok(Member {
        name: body.text("node name")?,
        peer: body.text("peer address")?,
        incarnation: Incarnation(body.array("incarnation")?),
    })
}

fn owner_body(owner: &ShardOwner) -> Vec<u8> {
    let ShardOwner { group, epoch } = owner;
    [
        group.map_or(0, |group| group.0).to_be_bytes().as_slice(),
        &epoch.0.to_be_bytes(),
        &[MOVE_NONE],
    ]
    .concat()
}

fn read_owner(body: &mut Reader) -> Result<ShardOwner, Malformed> {
    let group = Some(GroupId(body.u32("owner")?)).filter(|group| *group != GroupId::META);
    let owner = ShardOwner { group, epoch: Epoch(body.u64("epoch")?) };
    expect(MOVE_NONE, body, "shard move")?;
    Ok(owner)
}

fn collection_body(collection: &Collection) -> Vec<u8> {
    let state = match collection {
        Collection { dropping: true, .. } => COLLECTION_DROPPING,
        Collection { indexed: true, .. } => COLLECTION_INDEXED,
        Collection { .. } => COLLECTION_ACTIVE,
    };
    // Without settings, the row is as releases before cluster version 4 wrote it.
    let quota: Vec<_> = collection.quota_bytes.into_iter().flat_map(u64::to_be_bytes).collect();
    let has_settings = collection.settings != Settings::default() || !quota.is_empty();
    let settings = if has_settings { json_body(&collection.settings) } else { Vec::new() };
    [collection.id.0.to_be_bytes().as_slice(), &[state], &settings, &quota].concat()
}

fn read_collection(body: &mut Reader) -> Result<Collection, Malformed> {
    let id = CollectionId(body.u32("collection")?);
    let (dropping, indexed) = match body.u8("collection state")? {
        COLLECTION_ACTIVE => (false, false),
        COLLECTION_DROPPING => (true, false),
        COLLECTION_INDEXED => (false, true),
        tag => {
            return Err(Malformed::UnknownTag { field: "collection state", tag: tag.into() });
        }
    };
    let settings = (!body.is_empty()).then(|| topology::decode(&body.bytes("settings")?));
    let settings = settings.transpose()?.unwrap_or_default();
    let quota_bytes = (!body.is_empty()).then(|| body.u64("quota")).transpose()?;
    Ok(Collection { id, dropping, indexed, settings, quota_bytes })
}

fn drop_body(drop: &Drop) -> Vec<u8> {
    let mut body = BytesMut::new();
    body.put_u64(drop.config.0);
    for groups in [&drop.fenced, &drop.swept] {
        body.put_u32(u32::try_from(groups.len()).expect("groups are few"));
        groups.iter().for_each(|group| body.put_u32(group.0));
    }
    body.into()
}

fn read_drop(body: &mut Reader) -> Result<Drop, Malformed> {
    let config = ConfigVersion(body.u64("config")?);
    let mut groups = |field| -> Result<BTreeSet<GroupId>, Malformed> {
        let count = body.u32(field)?;
        (0..count).map(|_| body.u32(field).map(GroupId)).collect()
    };
    Ok(Drop { config, fenced: groups("fenced groups")?, swept: groups("swept groups")? })
}

fn expect(tag: u8, body: &mut Reader, field: &'static str) -> Result<(), Malformed> {
    match body.u8(field)? {
        found if found == tag => Ok(()),
        found => Err(Malformed::UnknownTag { field, tag: found.into() }),
    }
}

fn corrupt(what: &str, path: &Path) -> Fault {
    Fault::corrupt("load meta state", path, what)
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use super::*;

    /// Encodes a row's key and body, each with a length prefix.
    fn seed(key: &[u8], body: &[u8]) -> Vec<u8> {
        let mut seed = BytesMut::new();
        put_bytes(&mut seed, key);
        put_bytes(&mut seed, body);
        seed.into()
    }

    fn seeds() -> Vec<Vec<u8>> {
        let (cluster, groups) = (ClusterId([1; 16]), BTreeSet::from([GroupId(1), GroupId(2)]));
        let member = Member { name: "n0".into(), peer: "n0:7402".into(), ..Member::default() };
        let owner = ShardOwner { group: Some(GroupId(2)), epoch: Epoch(7) };
        let collection = |dropping, indexed: bool| Collection {
            id: CollectionId(3),
            dropping,
            indexed,
            settings: Settings::default(),
            quota_bytes: indexed.then_some(1 << 30),
        };
        let drop = Drop { config: ConfigVersion(9), fenced: groups.clone(), swept: groups };
        let sharding: Sharding = topology::decode(crate::meta::tests::SHARDING.as_bytes()).unwrap();
        vec![
            seed(
                &[KIND_BOOTSTRAP],
                &bootstrap_body(&Bootstrap { cluster, shards: 1024, groups: 2 }),
            ),
            seed(&[KIND_COUNTERS], &[0; 12]),
            seed(&key(KIND_NODE, &1_u64.to_be_bytes()), &member_body(&member)),
            seed(&key(KIND_GROUP, &1_u32.to_be_bytes()), &[GROUP_ACTIVE]),
            seed(&key(KIND_SHARD, &9_u16.to_be_bytes()), &owner_body(&owner)),
            seed(&collection_key("books"), &collection_body(&collection(false, false))),
            seed(&collection_key("films"), &collection_body(&collection(false, true))),
            seed(&collection_key("b\u{fc}cher"), &collection_body(&collection(true, false))),
            seed(&key(KIND_DROP, &3_u32.to_be_bytes()), &drop_body(&drop)),
            seed(&key(KIND_SHARD, &[0, 9]), &owner_body(&ShardOwner { group: None, ..owner })),
            seed(&[KIND_SHARDING], &json_body(&sharding)),
        ]
    }

    #[test]
    fn fuzz_meta_rows() {
        let memory = |bytes| 32 * bytes + 8192;
        Target::new("meta rows", seeds()).memory(memory).run(|input| {
            let mut reader = Reader::new(Bytes::copy_from_slice(input.bytes));
            let (Ok(key), Ok(body)) = (reader.bytes("key"), reader.bytes("body")) else {
                return Taken::refused("no key and body");
            };
            let mut rows = Loading::default();
            match input.decode(|_| rows.take(&key, &body)) {
                Ok(()) => {
                    // A state made of this one row may be valid or not, but must not panic.
                    let _defect = rows.finish().map(|state| state.defect());
                    Taken::Read
                }
                Err(why) => Taken::refused(why),
            }
        });
    }
}
