//! The result type of each meta operation, and its conversion to and from the stored [`Outcome`].

use super::MetaOperation;
use crate::id::{CollectionId, ConfigVersion, GroupId};
use crate::outcome::{Outcome, Value, Verdict};
use crate::reshard::Reshard;
use crate::{auth, collection, topology};

/// A meta operation whose result has a type of its own.
pub trait MetaRequest: Into<MetaOperation> {
    /// The type that the operation's outcome is decoded to.
    type Result: From<Outcome>;
}

/// Creates the named collection unless it exists.
#[derive(Clone, Debug)]
pub struct CreateCollection(pub String);

/// Starts dropping the named collection.
#[derive(Clone, Debug)]
pub struct BeginDrop(pub String);

/// The result of an operation on a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CollectionResult {
    /// How the operation ended.
    pub verdict: Verdict,
    /// The collection's id, or 0 if there is none.
    pub collection: CollectionId,
}

/// The result of a [`topology::TopologyChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopologyResult {
    /// How the operation ended.
    pub verdict: Verdict,
    /// The topology's version after the operation.
    pub topology_version: u64,
}

/// The result of a [`Reshard`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReshardResult {
    /// How the operation ended.
    pub verdict: Verdict,
    /// The config version after the operation.
    pub config: ConfigVersion,
    /// The group that was added, or the dedicated group that the collection already has.
    pub added: Option<GroupId>,
}

/// The result of an [`auth::Change`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuthResult {
    /// How the operation ended.
    pub verdict: Verdict,
    /// The auth store's version after the operation.
    pub auth_version: u64,
}

/// The remaining operations report only their verdict.
impl MetaRequest for MetaOperation {
    type Result = Verdict;
}

impl From<Outcome> for Verdict {
    fn from(outcome: Outcome) -> Self {
        outcome.verdict
    }
}

macro_rules! meta_request {
    ($($request:ty => $result:ty, |$value:ident| $operation:expr;)*) => {$(
        impl MetaRequest for $request {
            type Result = $result;
        }

        impl From<$request> for MetaOperation {
            fn from($value: $request) -> Self {
                $operation
            }
        }
    )*};
}

meta_request! {
    CreateCollection => CollectionResult, |request| Self::CreateCollection { name: request.0 };
    BeginDrop => CollectionResult, |request| Self::BeginDrop { name: request.0 };
    collection::CatalogChange => CollectionResult, |change| Self::Collection(change);
    topology::TopologyChange => TopologyResult, |change| Self::Change(change);
    Reshard => ReshardResult, |reshard| Self::Reshard(reshard);
    auth::Change => AuthResult, |change| Self::Auth(change);
}

impl From<CollectionResult> for Outcome {
    fn from(result: CollectionResult) -> Self {
        Self::bare(result.verdict, result.collection.0.into())
    }
}

impl From<Outcome> for CollectionResult {
    fn from(outcome: Outcome) -> Self {
        let id = u32::try_from(outcome.number).expect("the outcome holds a collection id");
        Self { verdict: outcome.verdict, collection: CollectionId(id) }
    }
}

impl From<TopologyResult> for Outcome {
    fn from(result: TopologyResult) -> Self {
        Self::bare(result.verdict, result.topology_version)
    }
}

impl From<Outcome> for TopologyResult {
    fn from(outcome: Outcome) -> Self {
        Self { verdict: outcome.verdict, topology_version: outcome.number }
    }
}

impl From<ReshardResult> for Outcome {
    fn from(ReshardResult { verdict, config, added }: ReshardResult) -> Self {
        let value = added.map(|group| Value::Bytes(group.0.to_be_bytes().to_vec().into()));
        Self { verdict, number: config.0, value: value.unwrap_or(Value::None) }
    }
}

impl From<Outcome> for ReshardResult {
    fn from(Outcome { verdict, number, value }: Outcome) -> Self {
        let added = match value {
            Value::Bytes(id) => id.first_chunk().map(|id| GroupId(u32::from_be_bytes(*id))),
            Value::None | Value::Omitted => None,
        };
        Self { verdict, config: ConfigVersion(number), added }
    }
}

impl From<AuthResult> for Outcome {
    fn from(result: AuthResult) -> Self {
        Self::bare(result.verdict, result.auth_version)
    }
}

impl From<Outcome> for AuthResult {
    fn from(outcome: Outcome) -> Self {
        Self { verdict: outcome.verdict, auth_version: outcome.number }
    }
}
