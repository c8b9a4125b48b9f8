//! An rdb cluster behind the shipped proxy, called through the command API.

use std::path::Path;

use client::auth::{Permission, RoleChange, Rule};
use load::{Action, Connection, Operation, Target};
use serde::{Deserialize, Serialize};
use tests::proxy::Proxy;
use tests::{Cluster, Options};

use crate::grpc::not_compared;
use crate::https::{self, HttpsConnection};
use crate::server::Server;

/// The collection that holds all rows.
pub(crate) const COLLECTION: &str = "bench";

/// A running cluster and its proxy. Dropping this stops both.
pub(crate) struct RdbHttp {
    server: Server,
    _proxy: Proxy,
    cluster: Cluster,
}

/// One client's connection to the proxy.
pub(crate) struct ToRdbHttp(HttpsConnection);

#[derive(Serialize)]
struct Command {
    action: &'static str,
    payload: Payload,
}

#[derive(Serialize)]
struct Payload {
    collection: &'static str,
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
}

/// The part of a response that is checked.
#[derive(Deserialize)]
struct GetResponse<'a> {
    #[serde(borrow)]
    value: &'a str,
}

impl RdbHttp {
    pub(crate) async fn start(options: Options) -> Result<Self, String> {
        let cluster = Cluster::start_with(options).await;
        let proxy = Proxy::for_cluster(&cluster).await;
        let server = https::server(cluster.proxy_port(), &proxy.ca)?;
        Ok(Self { server, _proxy: proxy, cluster })
    }

    /// Enables auth, and returns the token that later requests use. The token can only read and
    /// write the benchmark's rows.
    pub(crate) async fn enable_auth(&mut self) -> Result<String, client::Error> {
        let (operator, allow) =
            (self.cluster.operator(), [Permission::Read, Permission::Write].into());
        operator.enable_auth(true, None).await?;
        let rules = vec![Rule { collection: COLLECTION.to_owned(), prefix: String::new(), allow }];
        operator.change_role(COLLECTION, &RoleChange { rules, ..RoleChange::default() }).await?;
        let token = operator.create_token(COLLECTION, None, None).await?.token;
        self.server = self.server.clone().with(Some(&token));
        Ok(token)
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Returns the nodes' URLs and the path of their CA certificate.
    pub(crate) fn nodes(&self) -> (Vec<String>, &Path) {
        let bases = self.cluster.nodes.iter().map(|node| node.client.base().to_owned());
        (bases.collect(), &self.cluster.ca)
    }
}

impl Target for RdbHttp {
    type Connection = ToRdbHttp;

    async fn connect(&self) -> Result<ToRdbHttp, String> {
        HttpsConnection::to(&self.server).await.map(ToRdbHttp)
    }
}

impl Connection for ToRdbHttp {
    type Failure = String;

    async fn call(&mut self, operation: &Operation) -> Result<(), String> {
        let value = match operation.action {
            Action::Put => Some(operation.value()),
            Action::Get => None,
            Action::Append | Action::Range => return Err(not_compared()),
        };
        let payload = Payload { collection: COLLECTION, key: operation.key(), value };
        let command = Command { action: operation.action.name(), payload };
        let body = serde_json::to_vec(&command).expect("the request is serializable");
        let response = self.0.post("/command", &body).await?;
        if operation.action != Action::Get {
            return Ok(());
        }
        match serde_json::from_slice(&response) {
            Ok(GetResponse { value }) if operation.is_value(value) && !value.is_empty() => Ok(()),
            _ => Err("wrong value".to_owned()),
        }
    }
}
