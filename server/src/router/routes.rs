//! The route table: each path with its methods, required permissions and handler.
//!
//! `api/openapi.json` describes exactly these routes. The only others are gRPC's standard
//! services, and etcd's API in `etcd/method.rs`.

use api::cluster::AdminOp;
use api::service::Topic;
use api::wire::{dkv, kv};
use axum::http::Method;

use crate::admin::auth::AuthResource as Auth;
use crate::admin::cluster::ClusterResource as Cluster;
use crate::auth::Need::{self, Admin, Any, KnownAdmin, Monitor, Nothing};
use crate::compat::ravel::RavelVerb;
use crate::rest::Resource as Rest;

/// The OpenAPI document.
pub(crate) const OPENAPI: &str = include_str!("../../../api/openapi.json");

/// The handler of a route.
#[derive(Debug)]
pub(crate) enum Target {
    Command,
    Grpc,
    Rows,
    Rest(Rest),
    Ravel(RavelVerb),
    Dkv,
    Node(Resource),
}

/// A resource other than data.
#[derive(Debug)]
pub(crate) enum Resource {
    Live,
    Ready,
    Metrics,
    Status,
    /// The reports of all nodes on this topic.
    Reports(Topic),
    Console,
    Limits,
    OpenApi,
    Snapshots,
    Greeting,
    DkvStatus,
    /// The collection of backups, or the backup with this id.
    Backups(Option<String>),
    Cluster(Cluster),
    Auth(Auth),
}

/// One path.
#[derive(Debug)]
pub(crate) struct Route {
    /// `{key}`, `{lock}` and `{file}` match the rest of the path, and any other name in braces one
    /// segment.
    path: &'static str,
    /// The methods, formatted for the header `Allow`.
    pub(crate) methods: &'static str,
    /// The requirement for `GET` and `HEAD`, and the one for other methods.
    needs: (Need, Need),
    /// Picks the handler, given the segment that matched the first placeholder.
    target: fn(&str) -> Target,
}

const READ: &str = "GET, HEAD";
const ROW: &str = "GET, HEAD, PUT, POST, DELETE";

const PUBLIC: (Need, Need) = (Nothing, Nothing);
const DATA: (Need, Need) = (Any, Any);
const CLUSTER: (Need, Need) = (Monitor, Admin);
const AUTH: (Need, Need) = (KnownAdmin, KnownAdmin);

/// The gRPC services, by path prefix. Their methods are in `grpc/mod.rs`.
const GRPC: &[Route] = &[
    route(kv::PACKAGE_PATH, "", DATA, |_| Target::Grpc),
    route(DKV_STATUS, "", (Monitor, Monitor), |_| Target::Grpc),
    route(dkv::PATH, "", DATA, |_| Target::Grpc),
];

/// The gRPC methods whose responses never end.
pub(crate) const GRPC_WATCHES: [&str; 2] = ["/rdb.v1.Watch/Watch", "/rdb.v1.Lock/Observe"];

/// The path prefix of dkv's `ClusterService`.
const DKV_STATUS: &str = "/dkv.v0.ClusterService/";

const ROUTES: &[Route] = &[
    route("/command", "POST", DATA, |_| Target::Command),
    route("/v1/kv/{collection}/{key}", ROW, DATA, |_| Target::Rows),
    route("/v1/kv/{collection}", ROW, DATA, |_| Target::Rows),
    route("/v1/txn/{collection}", "POST", DATA, |_| Target::Rest(Rest::Txn)),
    route("/v1/watch/{collection}", READ, DATA, |_| Target::Rest(Rest::Watch)),
    route("/v1/leases/{collection}", "GET, HEAD, POST", DATA, |_| Target::Rest(Rest::Leases)),
    route("/v1/leases/{collection}/{id}", "GET, HEAD, DELETE", DATA, |_| Target::Rest(Rest::Lease)),
    route("/v1/leases/{collection}/{id}/renew", "POST", DATA, |_| Target::Rest(Rest::Renewal)),
    route("/v1/locks/{collection}", READ, DATA, |_| Target::Rest(Rest::Locks)),
    route("/v1/locks/{collection}/{lock}", "GET, HEAD, POST, DELETE", DATA, |_| {
        Target::Rest(Rest::Lock)
    }),
    route("/v1/collections", READ, DATA, |_| Target::Rest(Rest::Collections)),
    route("/v1/collections/{collection}", "GET, HEAD, PUT, PATCH, DELETE", DATA, |_| {
        Target::Rest(Rest::Collection)
    }),
    route("/v1/collections/{collection}/compact", "POST", DATA, |_| Target::Rest(Rest::Compaction)),
    route("/v1/collections/{collection}/load", "POST", DATA, |_| Target::Rest(Rest::Load)),
    route("/put", "POST, PUT", DATA, |_| Target::Ravel(RavelVerb::Put)),
    route("/get", "GET, HEAD, POST", DATA, |_| Target::Ravel(RavelVerb::Get)),
    route("/delete", "POST, DELETE", DATA, |_| Target::Ravel(RavelVerb::Delete)),
    route("/v0/kv", "POST", DATA, |_| Target::Dkv),
    route("/v0/kv/key", READ, DATA, |_| Target::Dkv),
    route("/v0/kv/key/{key}", READ, DATA, |_| Target::Dkv),
    route("/v0/cluster/status", READ, CLUSTER, |_| Target::Node(Resource::DkvStatus)),
    route("/", READ, PUBLIC, |_| Target::Node(Resource::Greeting)),
    route("/livez", READ, PUBLIC, |_| Target::Node(Resource::Live)),
    route("/readyz", READ, PUBLIC, |_| Target::Node(Resource::Ready)),
    route("/v1/openapi.json", READ, PUBLIC, |_| Target::Node(Resource::OpenApi)),
    route("/console", READ, PUBLIC, |_| Target::Node(Resource::Console)),
    route("/console/{file}", READ, PUBLIC, |_| Target::Node(Resource::Console)),
    route("/v1/limits", READ, DATA, |_| Target::Node(Resource::Limits)),
    route("/metrics", READ, CLUSTER, |_| Target::Node(Resource::Metrics)),
    route("/v1/status", READ, CLUSTER, |_| Target::Node(Resource::Status)),
    route("/v1/health", READ, CLUSTER, |_| Target::Node(Resource::Reports(Topic::Status))),
    route("/v1/stats", READ, CLUSTER, |_| Target::Node(Resource::Reports(Topic::Stats))),
    route("/v1/snapshots", "POST", CLUSTER, |_| Target::Node(Resource::Snapshots)),
    route("/v1/cluster", READ, CLUSTER, |_| cluster(Cluster::Cluster)),
    route("/v1/cluster/settings", "GET, HEAD, PATCH", CLUSTER, |_| cluster(Cluster::Settings)),
    route("/v1/nodes", READ, CLUSTER, |_| cluster(Cluster::Nodes)),
    route("/v1/nodes/{name}", "DELETE", CLUSTER, |it| admin_op(AdminOp::Remove(it.into()))),
    route("/v1/nodes/{name}/drain", "POST", CLUSTER, |it| admin_op(AdminOp::Drain(it.into()))),
    route("/v1/nodes/{name}/undrain", "POST", CLUSTER, |it| admin_op(AdminOp::Undrain(it.into()))),
    route("/v1/groups", "GET, HEAD, POST", CLUSTER, |_| cluster(Cluster::Groups)),
    route("/v1/groups/{gid}", "DELETE", CLUSTER, |gid| cluster(Cluster::Group(gid.parse().ok()))),
    route("/v1/groups/{gid}/keep", "POST", CLUSTER, |gid| cluster(Cluster::Keep(gid.parse().ok()))),
    route("/v1/shards/move", "POST", CLUSTER, |_| cluster(Cluster::Pin)),
    route("/v1/shards/unpin", "POST", CLUSTER, |_| cluster(Cluster::Unpin)),
    route("/v1/leaders/balance", "POST", CLUSTER, |_| admin_op(AdminOp::BalanceLeaders)),
    route("/v1/map", READ, CLUSTER, |_| cluster(Cluster::Map)),
    route("/v1/moves", READ, CLUSTER, |_| cluster(Cluster::Moves)),
    // A backup has every row, and the hashes of all tokens.
    route("/v1/backups", "POST", AUTH, |_| Target::Node(Resource::Backups(None))),
    route("/v1/backups/{id}", "GET, HEAD, DELETE", AUTH, |id| {
        Target::Node(Resource::Backups(Some(id.into())))
    }),
    // The handler authenticates the operator itself, even while auth is disabled.
    route("/v1/auth/enable", "POST", PUBLIC, |_| auth(Auth::Enable)),
    route("/v1/auth/roles", READ, AUTH, |_| auth(Auth::Roles)),
    route("/v1/auth/roles/{name}", "GET, HEAD, PUT, PATCH, DELETE", AUTH, |name| {
        auth(Auth::Role(name.into()))
    }),
    route("/v1/auth/tokens", "GET, HEAD, POST", AUTH, |_| auth(Auth::Tokens)),
    route("/v1/auth/tokens/{id}", "DELETE", AUTH, |id| auth(Auth::Token(id.into()))),
    route("/v1/auth/certs", READ, AUTH, |_| auth(Auth::Certificates)),
    route("/v1/auth/certs/{name}", "PUT, DELETE", AUTH, |name| {
        auth(Auth::Certificate(name.into()))
    }),
    route("/v1/auth/audit", READ, AUTH, |_| auth(Auth::Audit)),
];

const fn route(
    path: &'static str,
    methods: &'static str,
    needs: (Need, Need),
    target: fn(&str) -> Target,
) -> Route {
    Route { path, methods, needs, target }
}

fn auth(resource: Auth) -> Target {
    Target::Node(Resource::Auth(resource))
}

fn cluster(resource: Cluster) -> Target {
    Target::Node(Resource::Cluster(resource))
}

fn admin_op(admin_op: AdminOp) -> Target {
    cluster(Cluster::AdminOp(admin_op))
}

impl Route {
    /// Returns the route of a path, and its handler.
    pub(crate) fn at(path: &str) -> Option<(&'static Self, Target)> {
        if let Some(route) = GRPC.iter().find(|route| path.starts_with(route.path)) {
            return Some((route, (route.target)("")));
        }
        ROUTES.iter().find_map(|route| Some((route, (route.target)(route.matches(path)?))))
    }

    /// If the path matches this route, returns the segment for the first placeholder.
    fn matches<'p>(&self, path: &'p str) -> Option<&'p str> {
        let (mut given, mut first) = (path.split('/'), None);
        for wanted in self.path.split('/') {
            match (wanted, given.next()?) {
                ("{key}" | "{lock}" | "{file}", _) => return Some(first.unwrap_or_default()),
                (wanted, segment) if wanted.starts_with('{') => first = first.or(Some(segment)),
                (wanted, segment) if wanted == segment => {}
                _ => return None,
            }
        }
        given.next().is_none().then(|| first.unwrap_or_default())
    }

    /// Returns the requirement for a method, or `None` if the route does not support it.
    pub(crate) fn need(&self, method: &Method) -> Option<Need> {
        let has = self.methods.is_empty() || self.methods.split(", ").any(|it| method == it);
        has.then_some(if method.is_safe() { self.needs.0 } else { self.needs.1 })
    }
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
        let served = ROUTES.iter().flat_map(|route| {
            route.methods.split(", ").map(|method| format!("{method} {}", route.path))
        });
        assert_eq!(BTreeSet::from_iter(described), BTreeSet::from_iter(served));
        let actions = &document["components"]["schemas"]["Command"]["properties"]["action"]["enum"];
        let verbs = crate::command::VERBS.iter().map(|verb| verb.name);
        assert_eq!(*actions, Value::from_iter(verbs));
    }
}
