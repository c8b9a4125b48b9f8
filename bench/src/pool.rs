//! A fixed set of gRPC connections to the servers of one cluster, and concurrent calls over it.

use std::sync::Arc;

use prost::Message;
use tokio::task::JoinSet;

use crate::call::GrpcConnection;
use crate::server::Server;

/// Connections to several servers. Consecutive ones go to different servers.
#[derive(Clone)]
pub(crate) struct Pool(Arc<[GrpcConnection]>);

impl Pool {
    /// Prepares `each` connections to each server. They connect on first use.
    pub(crate) fn to(servers: &[Server], each: u32) -> Self {
        Self((0..each).flat_map(|_| servers).cloned().map(GrpcConnection::to).collect())
    }

    /// Returns the connection whose turn it is.
    pub(crate) fn get(&self, turn: u32) -> &GrpcConnection {
        self.0.get(turn as usize % self.0.len().max(1)).expect("there are connections")
    }

    /// Makes a unary call on the connection whose turn it is.
    pub(crate) async fn call<A: Message + Default>(
        &self,
        turn: u32,
        path: &'static str,
        message: &impl Message,
    ) -> Result<A, String> {
        let response = self.get(turn).call(path, message).await;
        response.map(|it| it.message).map_err(|why| format!("{path}: {why}"))
    }

    /// Runs `call` for each number below `count`, with `clients` concurrent clients.
    pub(crate) async fn for_each<R>(
        &self,
        count: u32,
        clients: u32,
        call: impl Fn(Self, u32) -> R + Clone + Send + 'static,
    ) -> Result<(), String>
    where
        R: Future<Output = Result<(), String>> + Send,
    {
        let mut tasks = JoinSet::new();
        for client in 0..clients {
            let (pool, call) = (self.clone(), call.clone());
            tasks.spawn(async move {
                for number in (client..count).step_by(clients as usize) {
                    call(pool.clone(), number).await?;
                }
                Ok(())
            });
        }
        join(tasks).await.map(drop)
    }
}

/// Waits for all tasks. The first failure cancels the others.
pub(crate) async fn join<T: 'static>(
    mut tasks: JoinSet<Result<T, String>>,
) -> Result<Vec<T>, String> {
    let mut results = Vec::new();
    while let Some(ended) = tasks.join_next().await {
        results.push(ended.map_err(|error| error.to_string())??);
    }
    Ok(results)
}
