//! Writes the initial rows before a measurement.

use load::{Action, Connection, Operation, Target};
use tokio::task::JoinSet;

/// Writes `rows` with `fillers` concurrent clients.
pub(crate) async fn fill<T>(
    target: &T,
    rows: impl Iterator<Item = u32> + Clone + Send + 'static,
    value_bytes: usize,
    fillers: u32,
) -> Result<(), String>
where
    T: Target,
    T::Connection: Connection<Failure = String>,
{
    let mut tasks = JoinSet::new();
    for filler in 0..fillers {
        let mut connection = target.connect().await?;
        let rows = rows.clone().skip(filler as usize).step_by(fillers as usize);
        tasks.spawn(async move {
            for row in rows {
                let action = Action::Put;
                let operation = Operation { action, collection: 0, row, value_bytes, draft: 0 };
                connection.call(&operation).await?;
            }
            Ok::<_, String>(())
        });
    }
    while let Some(filled) = tasks.join_next().await {
        filled.map_err(|error| error.to_string())?.map_err(|why| format!("fill: {why}"))?;
    }
    Ok(())
}
