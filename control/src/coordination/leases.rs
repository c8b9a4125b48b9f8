//! Grants, renews, revokes and reads leases. [`maintenance`](crate::maintenance) expires them.

use api::Verdict;
use api::action::{Action, LeaseOp, Scope};
use api::collection::Layout;
use api::encode::Encode;
use api::outcome::Value;
use api::query::{Lease, Read, ReadOutput};
use api::row::LeaseId;
use api::service::{Call, Consistency, Grant, Granted, Leases, RequestError, Revised};

use super::Steps;
use crate::Control;

impl Leases for Control {
    async fn grant_lease(
        &self,
        call: Call,
        collection: String,
        grant: Grant,
    ) -> Result<Granted, RequestError> {
        let Grant { id, ttl_ms, owner } = grant;
        let steps = Steps::new(call);
        let grant = LeaseOp::Grant { id, ttl_ms, owner };
        let granted = self.change_lease(steps.write(), &collection, grant).await?;
        if !granted.replay {
            return Ok(granted);
        }

        // The caller may count the TTL from this attempt. An ended lease fails at its next use.
        match self.change_lease(steps.read(), &collection, LeaseOp::Renew(granted.id)).await {
            Ok(_) | Err(RequestError::NoSuchLease { .. }) => Ok(granted),
            Err(_) => Err(steps.unknown()),
        }
    }

    async fn renew_lease(
        &self,
        call: Call,
        collection: String,
        id: LeaseId,
    ) -> Result<Granted, RequestError> {
        let steps = Steps::new(call);
        self.renewals.gather(&collection, steps.read().timeout).await;
        self.change_lease(steps.write(), &collection, LeaseOp::Renew(id)).await
    }

    async fn revoke_lease(
        &self,
        call: Call,
        collection: String,
        id: LeaseId,
    ) -> Result<Revised, RequestError> {
        let revoked = self.change_lease(call, &collection, LeaseOp::Revoke(id)).await?;
        Ok(Revised { revision: revoked.revision, replay: revoked.replay })
    }

    async fn revoke_lease_within(
        &self,
        call: Call,
        collection: String,
        id: LeaseId,
        scope: Scope,
    ) -> Result<Revised, RequestError> {
        let op = LeaseOp::RevokeWithin { id, scope };
        let revoked = self.change_lease(Steps::new(call).write(), &collection, op).await?;
        Ok(Revised { revision: revoked.revision, replay: revoked.replay })
    }

    async fn lease(
        &self,
        call: Call,
        collection: String,
        id: LeaseId,
        keys: bool,
    ) -> Result<Lease, RequestError> {
        match self.read_ordered(call, &collection, Read::Lease { id, keys }).await? {
            Some((ReadOutput::Lease(Some(lease)), _)) => Ok(lease),
            _ => Err(RequestError::NoSuchLease { id }),
        }
    }

    async fn list_leases(
        &self,
        call: Call,
        collection: String,
    ) -> Result<Vec<Lease>, RequestError> {
        let steps = Steps::new(call);
        let mut all = Vec::<Lease>::new();
        loop {
            let read = Read::Leases { after: all.last().map(|lease| lease.id) };
            let page = self.read_ordered(steps.read(), &collection, read).await?;
            let Some((ReadOutput::Leases { leases, more }, _)) = page else { return Ok(all) };
            runtime::account::charge(leases.iter().map(Lease::memory_bytes).sum())
                .map_err(|_| api::query::QueryError::TooLarge)?;
            all.extend(leases);
            if !more {
                return Ok(all);
            }
        }
    }
}

impl Control {
    pub(super) async fn change_lease(
        &self,
        call: Call,
        collection: &str,
        op: LeaseOp,
    ) -> Result<Granted, RequestError> {
        let is_grant = matches!(op, LeaseOp::Grant { .. });
        let (executed, _) = self.router.submit(call, collection, Action::Lease(op)).await?;

        let outcome = &executed.outcome;
        match (outcome.verdict, LeaseId::new(outcome.number), &outcome.value) {
            (Verdict::Done, Some(id), Value::Bytes(value)) => {
                let decoded = <(u64, u64)>::from_bytes(value.clone());
                // The command took effect, but its result is not known.
                let (ttl_ms, revision) = decoded.map_err(|_| RequestError::IdExpired)?;
                Ok(Granted { id, ttl_ms, revision, replay: executed.replay })
            }
            (Verdict::Conflict, Some(id), _) if is_grant => Err(RequestError::LeaseExists { id }),
            (Verdict::Conflict, ..) => Err(RequestError::LeaseOutOfScope),
            (Verdict::TooLarge, ..) => Err(RequestError::TooManyLeases),
            _ => Err(RequestError::from_outcome(outcome)),
        }
    }

    /// Reads an ordered collection linearizably. Returns the result with the current revision, or
    /// `None` if the collection does not exist.
    pub(super) async fn read_ordered(
        &self,
        call: Call,
        collection: &str,
        read: Read,
    ) -> Result<Option<(ReadOutput, u64)>, RequestError> {
        let read = |layout| (layout == Layout::Ordered).then(|| read.clone());
        let found = self.router.read_collection(call, collection, Consistency::Linearizable, read);
        let reply = found.await?.and_then(|(_, mut replies)| replies.pop());
        Ok(reply.map(|reply| (reply.found, reply.revision)))
    }
}
