//! The HTTP routes: each path with its methods, and each method with its permission and handler.
//!
//! `api/openapi.json` describes exactly these routes.

use std::sync::Arc;

use axum::Extension;

use super::StateRouter;
use super::builder::{ApiRouter, delete, get, post, put};
use super::endpoint::Api;
use crate::admin::{activity, auth, backups, cluster, health, metrics, reports, snapshots, status};
use crate::auth::Need::{
    Admin, Any, Audit, Backup, Identity, KnownAdmin, Monitor, Nothing, Renewal,
};
use crate::command;
use crate::compat::{dkv, ravel};
use crate::console;
use crate::http::error::HttpError;
use crate::http::reply::Reply;
use crate::metrics::store::StoreMeters;
use crate::request::Request;
use crate::rest::{batch, collections, kv, leases, load, locks, txn, watch};

/// The OpenAPI document.
pub(super) const OPENAPI: &str = include_str!("../../../api/openapi.json");

const SUBJECTS: &[fn() -> ApiRouter] = &[
    command,
    rows,
    collections,
    transactions,
    batches,
    watches,
    leases,
    locks,
    node,
    cluster,
    auth,
];

/// All routes but the [`probes`].
pub(super) fn others() -> StateRouter {
    SUBJECTS.iter().fold(StateRouter::new(), |router, subject| router.merge(subject()))
}

/// The probes, which an etcd listener serves too.
pub(super) fn probes() -> ApiRouter {
    ApiRouter::new(Api::Node)
        .route("/livez", get(Nothing, health::live))
        .route("/readyz", get(Nothing, health::ready))
}

/// The `/metrics` of an etcd listener.
pub(super) fn store_metrics(meters: Arc<StoreMeters>) -> StateRouter {
    let routes = ApiRouter::new(Api::Node).route("/metrics", get(Monitor, metrics::scrape_store));
    StateRouter::from(routes).route_layer(Extension(meters))
}

fn command() -> ApiRouter {
    ApiRouter::new(Api::Command).route("/command", post(Any, command::handle))
}

fn rows() -> ApiRouter {
    ApiRouter::new(Api::Rows)
        .route(
            "/v1/kv/{collection}",
            get(Any, kv::list)
                .put(Any, kv::change)
                .post(Any, kv::change)
                .delete(Any, kv::change)
                .conditional(),
        )
        .route(
            "/v1/kv/{collection}/{*key}",
            get(Any, kv::get)
                .put(Any, kv::change)
                .post(Any, kv::change)
                .delete(Any, kv::change)
                .conditional(),
        )
        .route("/put", post(Any, ravel::put).put(Any, ravel::put))
        .route("/get", get(Any, ravel::get).post(Any, ravel::get))
        .route("/delete", post(Any, ravel::delete).delete(Any, ravel::delete).without_values())
        .route("/v0/kv", post(Any, dkv::write))
        .route("/v0/kv/key", get(Any, dkv::read))
        .route("/v0/kv/key/{*key}", get(Any, dkv::read))
}

fn collections() -> ApiRouter {
    ApiRouter::new(Api::Rest("collection"))
        .route("/v1/collections", get(Any, collections::list))
        .route(
            "/v1/collections/{collection}",
            get(Any, collections::describe)
                .put(Any, collections::create)
                .patch(Any, collections::change)
                .delete(Any, collections::delete),
        )
        .route("/v1/collections/{collection}/compact", post(Any, collections::compact))
        .route("/v1/collections/{collection}/load", post(Any, load::run))
}

fn transactions() -> ApiRouter {
    ApiRouter::new(Api::Rest("txn")).route("/v1/txn/{collection}", post(Any, txn::run))
}

fn batches() -> ApiRouter {
    ApiRouter::new(Api::Rest("batch")).route("/v1/batch/{collection}", post(Any, batch::run))
}

fn watches() -> ApiRouter {
    ApiRouter::new(Api::Rest("watch")).route(
        "/v1/watch/{collection}",
        get(Any, watch::watch).event_source(watch::is_event_source),
    )
}

fn leases() -> ApiRouter {
    ApiRouter::new(Api::Rest("lease"))
        .route("/v1/leases/{collection}", get(Any, leases::list).post(Any, leases::grant))
        .route("/v1/leases/{collection}/{id}", get(Any, leases::get).delete(Any, leases::revoke))
        .route("/v1/leases/{collection}/{id}/renew", post(Renewal, leases::renew))
}

fn locks() -> ApiRouter {
    ApiRouter::new(Api::Rest("lock")).route("/v1/locks/{collection}", get(Any, locks::list)).route(
        "/v1/locks/{collection}/{*lock}",
        get(Any, locks::holder)
            .post(Any, locks::lock)
            .delete(Any, locks::unlock)
            .event_source(locks::is_event_source),
    )
}

fn node() -> ApiRouter {
    ApiRouter::new(Api::Node)
        .route("/", get(Nothing, ravel::greeting))
        .route("/console", get(Nothing, console::serve))
        .route("/console/{*file}", get(Nothing, console::serve))
        .route("/v1/openapi.json", get(Nothing, openapi))
        .route("/v1/limits", get(Any, status::limits))
        .route("/metrics", get(Monitor, metrics::scrape))
        .route("/v1/status", get(Monitor, status::status))
        .route("/v1/snapshots", post(Admin, snapshots::take))
}

fn cluster() -> ApiRouter {
    ApiRouter::new(Api::Node)
        .route("/v0/cluster/status", get(Monitor, dkv::show_status))
        .route("/v1/health", get(Monitor, reports::health))
        .route("/v1/statuses", get(Monitor, reports::statuses))
        .route("/v1/stats", get(Monitor, reports::stats))
        // These show keys, which `monitor` may not read.
        .route("/v1/top", get(KnownAdmin, activity::top))
        .route("/v1/slow", get(KnownAdmin, activity::slow))
        .route("/v1/log", get(KnownAdmin, activity::log).put(KnownAdmin, activity::override_log))
        .route("/v1/cluster", get(Monitor, cluster::show))
        .route(
            "/v1/cluster/settings",
            get(Monitor, cluster::settings).patch(Admin, cluster::configure),
        )
        .route("/v1/cluster/finish-upgrade", post(Admin, cluster::finish_upgrade))
        .route("/v1/nodes", get(Monitor, cluster::nodes))
        .route("/v1/nodes/{name}", delete(Admin, cluster::remove_node))
        .route("/v1/nodes/{name}/drain", post(Admin, cluster::drain))
        .route("/v1/nodes/{name}/undrain", post(Admin, cluster::undrain))
        .route("/v1/groups", get(Monitor, cluster::groups).post(Admin, cluster::add_group))
        .route("/v1/groups/{gid}", delete(Admin, cluster::remove_group))
        .route("/v1/groups/{gid}/keep", post(Admin, cluster::keep_group))
        .route("/v1/shards/move", post(Admin, cluster::pin))
        .route("/v1/shards/unpin", post(Admin, cluster::unpin))
        .route("/v1/leaders/balance", post(Admin, cluster::balance_leaders))
        .route("/v1/map", get(Monitor, cluster::map))
        .route("/v1/moves", get(Monitor, cluster::moves))
        // A backup has every row, and the hashes of all tokens.
        .route("/v1/backups", get(Monitor, reports::backups).post(Backup, backups::cut))
        .route("/v1/backups/{id}", get(Backup, backups::read).delete(Backup, backups::release))
}

fn auth() -> ApiRouter {
    ApiRouter::new(Api::Node)
        // The handler authenticates the operator itself, even while auth is disabled.
        .route("/v1/auth/enable", post(Nothing, auth::enable))
        .route("/v1/auth/whoami", get(Identity, auth::whoami))
        .route("/v1/auth/roles", get(Audit, auth::roles))
        .route(
            "/v1/auth/roles/{name}",
            get(Audit, auth::role)
                .put(KnownAdmin, auth::put_role)
                .patch(KnownAdmin, auth::put_role)
                .delete(KnownAdmin, auth::delete_role),
        )
        .route("/v1/auth/tokens", get(Audit, auth::tokens).post(KnownAdmin, auth::create_token))
        .route("/v1/auth/tokens/{id}", delete(KnownAdmin, auth::revoke_token))
        .route("/v1/auth/users", get(Audit, auth::users))
        .route(
            "/v1/auth/users/{name}",
            delete(KnownAdmin, auth::delete_user).patch(KnownAdmin, auth::put_user),
        )
        .route("/v1/auth/certs", get(Audit, auth::certificates))
        .route(
            "/v1/auth/certs/{name}",
            put(KnownAdmin, auth::bind).delete(KnownAdmin, auth::unbind),
        )
        .route("/v1/auth/audit", get(Audit, auth::audit))
}

async fn openapi(_: Request<'_>) -> Result<Reply, HttpError> {
    Ok(Reply::new("application/json", OPENAPI))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::Value;

    use super::*;

    #[test]
    fn the_openapi_document_has_exactly_the_routes_and_actions_that_are_served() {
        let document: Value = serde_json::from_str(OPENAPI).unwrap();
        let described = document["paths"].as_object().unwrap().iter().flat_map(|(path, it)| {
            let methods = it.as_object().unwrap().keys().filter(|key| *key != "parameters");
            methods.map(move |method| format!("{} {path}", method.to_uppercase()))
        });
        let routers = SUBJECTS.iter().map(|subject| subject()).chain([probes()]);
        let declared = Vec::from_iter(routers.flat_map(|router| router.declared));
        let served = declared.iter().flat_map(|(path, allow)| {
            let methods = allow.to_str().unwrap().split(", ");
            methods.map(|method| format!("{method} {}", path.replace('*', "")))
        });
        assert_eq!(BTreeSet::from_iter(described), BTreeSet::from_iter(served));
        let actions = &document["components"]["schemas"]["Command"]["properties"]["action"]["enum"];
        let verbs = crate::command::VERBS.iter().map(|verb| verb.name);
        assert_eq!(*actions, Value::from_iter(verbs));
    }
}
