//! Creates, describes, configures, compacts and loads collections.

use api::action::Action;
use api::collection::{CatalogChange, History, Layout, Settings};
use api::load::Load;
use api::meta::CreateCollection;
use api::query::{Read, Stats};
use api::service::{
    Ack, Call, Collections, Configured, Consistency, Created, Description, EtcdSnapshot, Loaded,
    LogPosition, RequestError, Response, Revised,
};
use api::{Verdict, version};

use super::Steps;
use crate::Control;

impl Collections for Control {
    async fn create_collection(
        &self,
        call: Call,
        name: String,
        settings: Option<Settings>,
    ) -> Result<Created, RequestError> {
        let router = &self.router;
        let cluster = &self.node.cluster()?;
        let steps = Steps::new(call);
        let wanted = settings.unwrap_or_else(|| Settings {
            layout: self.node.default_layout(cluster, &name),
            ..Settings::default()
        });
        let layout = wanted.layout;

        let (created, replay) = if wanted == Settings::default() {
            router.meta_write(cluster, steps.write(), CreateCollection(name.clone())).await?
        } else {
            let create = CatalogChange::Create { name: name.clone(), settings: wanted };
            router.meta_write(cluster, steps.write(), create).await?
        };

        match (created.verdict, settings) {
            (Verdict::TooLarge, _) => Err(RequestError::TOO_MANY_COLLECTIONS),
            (Verdict::Already, Some(_)) => {
                router.catch_up_with_meta(cluster, steps.read()).await?;
                let found = cluster
                    .meta()?
                    .collection(&name)
                    .filter(|found| found.id == created.collection);
                match found.map(|found| found.settings.layout).filter(|found| *found != layout) {
                    Some(layout) => Err(RequestError::LayoutMismatch { collection: name, layout }),
                    None => Ok(Created { is_new: false, layout, replay }),
                }
            }
            (verdict, _) => Ok(Created { is_new: verdict == Verdict::Done, layout, replay }),
        }
    }

    fn drop_collection(&self, call: Call, name: String) -> impl Response<Ack> {
        self.router.drop_collection(call, name)
    }

    async fn list_collections(&self, call: Call) -> Result<Vec<(String, Layout)>, RequestError> {
        let cluster = self.node.cluster()?;
        self.router.catch_up_with_meta(&cluster, call).await?;
        let meta = cluster.meta()?;
        Ok(meta
            .collections
            .iter()
            .map(|(name, collection)| (name.to_string(), collection.settings.layout))
            .collect())
    }

    async fn list_settings(&self, call: Call) -> Result<Vec<Configured>, RequestError> {
        let cluster = self.node.cluster()?;
        self.router.catch_up_with_meta(&cluster, call).await?;

        let meta = cluster.meta()?;
        let live = meta.collections.iter().filter(|(_, collection)| !collection.dropping);
        let configured = live.map(|(name, collection)| Configured {
            name: name.to_string(),
            settings: collection.settings,
            quota_bytes: collection.quota_bytes,
        });
        Ok(configured.collect())
    }

    async fn collection_settings(
        &self,
        call: Call,
        name: String,
    ) -> Result<Settings, RequestError> {
        let cluster = self.node.cluster()?;
        self.router.catch_up_with_meta(&cluster, call).await?;
        let found = cluster.meta()?.collection(&name).filter(|collection| !collection.dropping);
        found.map(|collection| collection.settings).ok_or(RequestError::NoSuchCollection { name })
    }

    async fn describe_collection(
        &self,
        call: Call,
        name: String,
    ) -> Result<Description, RequestError> {
        let steps = Steps::new(call);
        // The settings must be current even if this node's view has the collection.
        self.router.catch_up_with_meta(&*self.node.cluster()?, steps.read()).await?;

        let stats = |_| Some(Read::Stats);
        let read =
            self.router.read_collection(steps.read(), &name, Consistency::Linearizable, stats);
        let Some((target, replies)) = read.await? else {
            return Err(RequestError::NoSuchCollection { name });
        };

        let stats = Stats::sum(&replies);
        let mut revision = None;
        let mut position = None;
        for reply in replies {
            if target.layout() == Layout::Ordered {
                let owner = self.node.cluster()?.meta()?.owner(target.shard(b""));
                position = owner.map(|group| LogPosition {
                    group,
                    term: reply.term,
                    index: reply.applied,
                });
                revision = Some(reply.revision);
            }
        }

        let quota_bytes = target.quota_bytes;
        Ok(Description { settings: target.settings, stats, revision, position, quota_bytes })
    }

    async fn set_history(
        &self,
        call: Call,
        name: String,
        history: History,
    ) -> Result<Ack, RequestError> {
        let cluster = &self.node.cluster()?;
        let steps = Steps::new(call);
        let change = CatalogChange::SetHistory { name: name.clone(), history, if_unset: false };
        let (result, replay) = self.router.meta_write(cluster, steps.write(), change).await?;
        match result.verdict {
            Verdict::NotFound => Err(RequestError::NoSuchCollection { name }),
            Verdict::Mismatch => Err(RequestError::HistoryRequired { collection: name }),
            _ => Ok(Ack { replay }),
        }
    }

    async fn quota(&self, call: Call, name: String) -> Result<Option<u64>, RequestError> {
        let cluster = self.node.cluster()?;
        self.router.catch_up_with_meta(&cluster, call).await?;
        Ok(cluster.meta()?.collection(&name).and_then(|collection| collection.quota_bytes))
    }

    async fn set_quota(
        &self,
        call: Call,
        name: String,
        bytes: Option<u64>,
    ) -> Result<Ack, RequestError> {
        let cluster = &self.node.cluster()?;
        let steps = Steps::new(call);
        // In tests of upgrades, quotas stand in for a feature of the next release.
        if failpoints::next_release::is_active() {
            self.router.require_version(cluster, version::latest(), steps.read().timeout).await?;
        }

        let change = CatalogChange::SetQuota { name: name.clone(), bytes };
        let (result, replay) = self.router.meta_write(cluster, steps.write(), change).await?;
        if result.verdict == Verdict::NotFound {
            return Err(RequestError::NoSuchCollection { name });
        }
        // The caller's next write through this node should meet the new quota.
        let _set_anyway = self.router.catch_up_with_meta(cluster, steps.read()).await;
        Ok(Ack { replay })
    }

    async fn compact(
        &self,
        call: Call,
        name: String,
        revision: u64,
    ) -> Result<Revised, RequestError> {
        let (executed, _) = self.router.submit(call, &name, Action::Compact(revision)).await?;
        match executed.outcome.verdict {
            Verdict::Done => {
                Ok(Revised { revision: executed.outcome.number, replay: executed.replay })
            }
            _ => Err(RequestError::from_outcome(&executed.outcome)),
        }
    }

    fn etcd_snapshot(&self, call: Call, name: String) -> impl Response<EtcdSnapshot> {
        self.export_to_etcd(call, name)
    }

    async fn load(&self, call: Call, name: String, step: Load) -> Result<Loaded, RequestError> {
        let cluster = &self.node.cluster()?;
        self.router.require_version(cluster, step.cluster_version(), call.timeout).await?;

        let (executed, target) = self.router.submit(call, &name, Action::Load(step)).await?;
        Err(match executed.outcome.verdict {
            Verdict::Done => return Ok(Loaded { collection: target.id, replay: executed.replay }),
            Verdict::Conflict => RequestError::NotEmpty,
            Verdict::TooLarge => RequestError::TooManyLeases,
            Verdict::Mismatch => RequestError::ChangeRefused(
                "this step does not fit the load: it has ended or was dropped, a key or lease is \
                 repeated, a row is newer than the source's revision, or the totals differ"
                    .to_owned(),
            ),
            _ => RequestError::from_outcome(&executed.outcome),
        })
    }
}
