//! Sorts requests into pools that are admitted separately, so that bulk work cannot block the rest.

use std::ops::Index;

use super::Need;
use super::credentials::Credentials;

/// The requests that share the node's permits for calls and for streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pool {
    /// Rows, collections, watches and locks.
    Data,
    /// Lease renewals.
    Renewals,
    /// Monitoring and administration.
    Admin,
    /// Whatever else an operator's certificate requests, even while auth is disabled.
    Operator,
    /// Routes that need no credentials, such as logins.
    Public,
}

impl Pool {
    pub(crate) fn for_request(need: Need, credentials: &Credentials) -> Self {
        match need {
            Need::Renewal => Self::Renewals,
            _ if credentials.operator().is_some() => Self::Operator,
            Need::Any => Self::Data,
            Need::Monitor | Need::Admin | Need::KnownAdmin | Need::Backup | Need::Audit => {
                Self::Admin
            }
            Need::Nothing | Need::Identity => Self::Public,
        }
    }
}

/// One value for each pool.
#[derive(Debug)]
pub(crate) struct PerPool<T>([T; 5]);

impl<T> PerPool<T> {
    pub(crate) fn new(create: impl Fn(Pool) -> T) -> Self {
        Self([Pool::Data, Pool::Renewals, Pool::Admin, Pool::Operator, Pool::Public].map(create))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter()
    }
}

impl<T> Index<Pool> for PerPool<T> {
    type Output = T;

    fn index(&self, pool: Pool) -> &T {
        self.0.get(pool as usize).expect("there is a value for each pool")
    }
}
