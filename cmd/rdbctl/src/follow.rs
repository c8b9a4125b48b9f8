//! Prints the items of an endless stream as they arrive.

use client::Error;
use futures::{Stream, TryStreamExt};

use crate::error::{CommandError, read_error};
use crate::output::{self, Output};

/// Prints each item until the stream fails or the reader closes the pipe.
pub(crate) async fn print<T>(
    mut items: impl Stream<Item = Result<T, Error>> + Unpin,
    mut format: impl FnMut(T) -> String,
) -> Result<Output, CommandError> {
    while let Some(item) = items.try_next().await.map_err(read_error)? {
        if output::text(&format(item))?.is_break() {
            break;
        }
    }
    Ok(Output::default())
}
