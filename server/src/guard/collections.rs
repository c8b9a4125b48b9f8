//! The calls of a [`Guard`] that manage collections.

use api::Applied;
use api::auth::Permission;
use api::auth::audit::{Act, ActOutcome};
use api::collection::{History, Layout, Settings};
use api::load::{Load, version_floor};
use api::service::{
    Ack, Call, Configured, Consistency, Created, Description, Loaded, LocalStore, RequestError,
    Revised,
};

use super::Guard;
use super::kv::{read_error, write_error};
use crate::activity::Keys;
use crate::auth::principal::{Need, Principal};
use crate::http::error::HttpError;

impl Guard {
    /// Creates a collection, which requires `admin` on it.
    pub(crate) async fn create_collection(
        &self,
        call: Call,
        name: String,
        settings: Option<Settings>,
    ) -> Result<Created, HttpError> {
        let _timer = self.trace.call("collection", &name, Keys::Unknown);
        let call = self.maintain(call, &name)?;
        self.state.service.create_collection(call, name, settings).await.map_err(write_error)
    }

    /// Creates a missing store of etcd's API. The principal must be able to write some row of it,
    /// so it could create the collection with a write as well.
    pub(crate) async fn create_store(&self, call: Call, name: String) -> Result<(), HttpError> {
        let _timer = self.trace.call("collection", &name, Keys::Unknown);
        let missing = |_| read_error(RequestError::NoSuchCollection { name: name.clone() });
        let call =
            self.checked(call, |principal| principal.may_write_some(&name).map_err(missing))?;
        let created = self.state.service.create_collection(call, name, Some(Settings::ORDERED));
        created.await.map(drop).map_err(read_error)
    }

    /// Drops a collection, which requires `admin` on it. Its quota goes with it, so one that has a
    /// quota requires `admin` on everything.
    pub(crate) async fn drop_collection(&self, call: Call, name: String) -> Result<Ack, HttpError> {
        let _timer = self.trace.call("collection", &name, Keys::Unknown);
        let call = self.administer(call, &name)?;
        if let Err(mut denied) = self.authorize(call.clone(), Need::Admin) {
            let quota = self.state.service.quota(call.clone(), name.clone());
            if quota.await.map_err(read_error)?.is_some() {
                let advice = "delete its rows with `rdbctl del --prefix` instead";
                let reason = "dropping this collection would remove its quota";
                denied.text = format!("{}: {reason}; {advice}", denied.text).into();
                return Err(denied);
            }
        }
        self.state.service.drop_collection(call, name).await.map_err(write_error)
    }

    /// Lists the collections in which the principal may read or write some row.
    pub(crate) async fn list_collections(
        &self,
        call: Call,
    ) -> Result<Vec<(String, Layout)>, HttpError> {
        let _timer = self.trace.call("collection", "", Keys::Unknown);
        let principal = self.principal(Consistency::Linearizable)?;
        let size = |all: &Vec<(String, Layout)>| {
            all.iter().map(|entry| size_of_val(entry) + entry.0.len()).sum()
        };
        let mut all =
            self.metered(call, |call| self.state.service.list_collections(call), size).await?;
        all.retain(|(name, _)| {
            principal.as_ref().is_none_or(|principal| principal.role.sees(name))
        });
        self.allowance.spend(all.iter().map(|(name, _)| name.len()).sum());
        Ok(all)
    }

    /// Lists the settings of all collections, which requires `audit`.
    pub(crate) async fn list_settings(&self, call: Call) -> Result<Vec<Configured>, HttpError> {
        let _timer = self.trace.call("collection", "", Keys::Unknown);
        let call = self.authorize(call, Need::Audit)?;
        let size = |all: &Vec<Configured>| {
            all.iter().map(|entry| size_of_val(entry) + entry.name.len()).sum()
        };
        self.metered(call, |call| self.state.service.list_settings(call), size).await
    }

    /// Reads the settings of a collection in which the principal may read or write some row.
    pub(crate) async fn collection_settings(
        &self,
        call: Call,
        name: String,
    ) -> Result<Settings, HttpError> {
        let _timer = self.trace.call("collection", &name, Keys::Unknown);
        let call = self.checked(call, |principal| principal.may_see(&name))?;
        self.state.service.collection_settings(call, name).await.map_err(read_error)
    }

    /// Reads the settings of a collection in order to change them, which requires `admin`.
    pub(crate) async fn settings_to_administer(
        &self,
        call: Call,
        name: String,
    ) -> Result<Settings, HttpError> {
        let call = self.administer(call, &name)?;
        self.collection_settings(call, name).await
    }

    /// Reads a collection's settings and size, which requires `read` on all of it.
    pub(crate) async fn describe_collection(
        &self,
        call: Call,
        name: String,
    ) -> Result<Description, HttpError> {
        self.describe(call, name, |principal, name| principal.may(Permission::Read, name, None))
            .await
    }

    /// Like [`Self::describe_collection`], for a store of etcd's API. Any of its clients may ask.
    pub(crate) async fn describe_store(
        &self,
        call: Call,
        name: String,
    ) -> Result<Description, HttpError> {
        let described = self.describe(call, name.clone(), Principal::may_see).await?;
        match described.settings.layout {
            Layout::Ordered => Ok(described),
            Layout::Hashed => Err(read_error(RequestError::NeedsOrdered { collection: name })),
        }
    }

    /// Like [`Self::describe_store`], without a majority.
    pub(crate) async fn local_store(
        &self,
        call: Call,
        name: String,
    ) -> Result<LocalStore, HttpError> {
        let _timer = self.trace.call("cluster", &name, Keys::Unknown);
        self.checked(call, |principal| principal.may_see(&name))?;
        Ok(self.state.service.local_store(name).await)
    }

    async fn describe(
        &self,
        call: Call,
        name: String,
        check: fn(&Principal, &str) -> Result<(), HttpError>,
    ) -> Result<Description, HttpError> {
        let _timer = self.trace.call("collection", &name, Keys::Unknown);
        let call = self.checked(call, |principal| check(principal, &name))?;
        self.state.service.describe_collection(call, name).await.map_err(read_error)
    }

    /// Changes how much history a collection keeps, which requires `admin` on it.
    pub(crate) async fn set_history(
        &self,
        call: Call,
        name: String,
        history: History,
    ) -> Result<Ack, HttpError> {
        let _timer = self.trace.call("collection", &name, Keys::Unknown);
        let call = self.administer(call, &name)?;
        self.state.service.set_history(call, name, history).await.map_err(write_error)
    }

    /// Changes both a collection's history setting and its quota. A quota that the collection
    /// already has needs no permission of its own.
    pub(crate) async fn configure(
        &self,
        call: Call,
        name: String,
        history: History,
        quota_bytes: Option<u64>,
    ) -> Result<Ack, HttpError> {
        let current = self.state.service.quota(self.administer(call.clone(), &name)?, name.clone());
        let has_new_quota = current.await.map_err(read_error)? != quota_bytes;
        if has_new_quota {
            self.set_quota(quota_step(&call), name.clone(), quota_bytes).await?;
        }
        self.set_history(call, name, history).await.map_err(|error| error.unknown_if(has_new_quota))
    }

    /// Creates a collection like [`Self::create_collection`], and gives it a quota.
    pub(crate) async fn create_with_quota(
        &self,
        call: Call,
        name: String,
        settings: Option<Settings>,
        quota_bytes: u64,
    ) -> Result<Created, HttpError> {
        self.authorize(call.clone(), Need::Admin)?;
        let created = self.create_collection(call.clone(), name.clone(), settings).await?;
        let limited = self.set_quota(quota_step(&call), name, Some(quota_bytes)).await;
        limited.map(|_| created).map_err(|error| error.unknown_if(created.is_new))
    }

    /// Sets or removes a collection's quota. That requires `admin` on everything, so that a tenant
    /// cannot raise its own.
    pub(crate) async fn set_quota(
        &self,
        call: Call,
        name: String,
        bytes: Option<u64>,
    ) -> Result<Ack, HttpError> {
        let _timer = self.trace.call("collection", &name, Keys::Unknown);
        let call = self.authorize(call, Need::Admin)?;
        if bytes == Some(0) {
            return Err(HttpError::bad_request("quota_bytes must be positive"));
        }
        self.state.service.set_quota(call, name, bytes).await.map_err(write_error)
    }

    /// Compacts a collection's history, which requires `admin` on it.
    pub(crate) async fn compact(
        &self,
        call: Call,
        name: String,
        revision: u64,
    ) -> Result<Revised, HttpError> {
        self.compact_as(Act::Compact { name: name.clone(), revision }, call, name, revision).await
    }

    /// Like [`Self::compact`], for a store of etcd's API.
    pub(crate) async fn compact_store(
        &self,
        call: Call,
        name: String,
        revision: u64,
    ) -> Result<Revised, HttpError> {
        let act = Act::EtcdCompact { name: name.clone(), revision };
        self.compact_as(act, call, name, revision).await
    }

    async fn compact_as(
        &self,
        act: Act,
        call: Call,
        name: String,
        revision: u64,
    ) -> Result<Revised, HttpError> {
        let _timer = self.trace.call("compact", &name, Keys::Unknown);
        let call = self.maintain(call, &name)?;
        let compacted = self.state.service.compact(call.clone(), name, revision).await;
        self.reported(call, Some(act), compacted)
    }

    /// Does a step of a bulk load, which requires `admin` on the collection.
    pub(crate) async fn load(
        &self,
        call: Call,
        name: String,
        step: Load,
    ) -> Result<Loaded, HttpError> {
        let _timer = self.trace.call("load", &name, Keys::Unknown);
        let call = self.administer(call, &name)?;
        let checked = step.check(self.state.options.etcd_bytes_max());
        checked.map_err(|invalid| HttpError::bad_request(invalid.to_string()))?;
        if let Some(revision) = step.revision() {
            self.check_load_revision(revision)?;
        }

        let _permit = self.allowance.take(|quota| &quota.writes, step.bytes())?;
        self.spend_on_request(step.bytes());
        let rows = step.rows().len() as u64;
        let act = match step {
            Load::Begin { revision } => Some(Act::BeginLoad { name: name.clone(), revision }),
            Load::Finish { rows, .. } => Some(Act::FinishLoad { name: name.clone(), rows }),
            Load::Leases(_) | Load::Rows(_) | Load::Update { .. } | Load::SetLeases(_) => None,
        };

        let loaded = self.state.service.load(call.clone(), name, step).await;
        let loaded = self.reported(call, act, loaded)?;
        self.trace.add_rows(rows);
        Ok(loaded)
    }

    /// Reports the act of a write to the audit log, unless its `result` says that it has not run.
    fn reported<T>(
        &self,
        call: Call,
        act: Option<Act>,
        result: Result<T, RequestError>,
    ) -> Result<T, HttpError> {
        let result = result.map_err(write_error);
        let outcome = match &result {
            Ok(_) => Some(ActOutcome::Done),
            Err(error) => (error.applied == Applied::Unknown).then_some(ActOutcome::Unknown),
        };
        if let Some((act, outcome)) = act.zip(outcome) {
            self.state.service.report_act(call, act, outcome);
        }
        result
    }

    /// Collections share their counters, so a load that runs far ahead affects all of them.
    fn check_load_revision(&self, revision: u64) -> Result<(), HttpError> {
        let floor = version_floor(self.state.service.cluster_time_ms());
        match self.principal(Consistency::Linearizable)? {
            Some(principal) if revision > floor && principal.meets(Need::Admin).is_err() => {
                let on = format!("everything (*), which a load above revision {floor} requires");
                Err(principal.lacks(Permission::Admin, &on))
            }
            _ => Ok(()),
        }
    }

    fn administer(&self, call: Call, collection: &str) -> Result<Call, HttpError> {
        self.check_before_auth(Need::Admin)?;
        self.maintain(call, collection)
    }

    /// Like [`Self::administer`], for the calls that applications make in their ordinary work.
    /// While auth is disabled, a client's certificate is enough for those.
    fn maintain(&self, call: Call, collection: &str) -> Result<Call, HttpError> {
        self.checked(call, |principal| principal.may(Permission::Admin, collection, None))
    }
}

/// The call that sets a quota, in a request that has another write.
fn quota_step(call: &Call) -> Call {
    Call { request_id: call.request_id.map(|id| id.for_step("quota")), ..call.clone() }
}
