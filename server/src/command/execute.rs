//! Executes a validated `/command` request.

use api::collection::Settings;
use api::service::{Ack, Call, Found, Get, RequestError, Scan};

use crate::command::reply;
use crate::command::request::{Action, CheckedCommand};
use crate::guard::Guard;
use crate::http::error::HttpError;
use crate::http::reply::Reply;

/// Calls the service, and renders its result in rdbv2's format.
pub(crate) async fn execute(
    guard: &Guard,
    call: Call,
    request: CheckedCommand,
) -> Result<Reply, HttpError> {
    let CheckedCommand { collection, action, consistency } = request;
    match action {
        Action::Write(write) => {
            let (written, shown) = guard.write(call, write.clone()).await?;
            reply::written(&write, &written, shown)
        }
        Action::Get { key } => {
            let get = Get { collection: collection.clone(), key, revision: None, consistency };
            let found = guard.get(call, get).await?;
            reply::found(&collection, &found)
        }
        Action::GetValue { key, value } => {
            let get = Get { collection: collection.clone(), key, revision: None, consistency };
            let found = guard.get_value(call, get).await?;
            match &found {
                Found { row: Some(row), .. } if row.value != value => {
                    Err(HttpError::from_service(&RequestError::ValueKeyConflict, false))
                }
                found => reply::found(&collection, found),
            }
        }
        Action::Scan { range, limit, cursor } => {
            let scan = Scan {
                collection: collection.clone(),
                range,
                projection: Default::default(),
                limit,
                cursor,
                revision: None,
                consistency,
            };
            let page = guard.scan(call, scan).await?;
            reply::page(&collection, &page)
        }
        Action::Create(layout) => {
            let settings = layout.map(|layout| Settings { layout, history: Default::default() });
            let created = guard.create_collection(call, collection.clone(), settings).await?;
            Ok(reply::catalogue(&collection, "created", Ack { replay: created.replay }))
        }
        Action::Drop => {
            let ran = guard.drop_collection(call, collection.clone()).await?;
            Ok(reply::catalogue(&collection, "dropped", ran))
        }
        Action::List => {
            let listed = guard.list_collections(call).await?;
            let names: Vec<_> = listed.into_iter().map(|(name, _)| name).collect();
            Ok(reply::collections(&names))
        }
    }
}
