//! Defines [`Client`]. Other modules add its methods, one for each subject.

use std::sync::Arc;
use std::time::Duration;

use api::row::Lifetime;

use crate::endpoint::Lane;
use crate::shared::Shared;

/// A client for one rdb cluster. Create it with [`Client::builder`].
///
/// Cloning is cheap. Clones share their connections and their retry budget, so create one client
/// and clone it for each task.
///
/// Read and write rows through [`Client::kv`], which takes any bytes. The client's own methods for
/// rows, such as [`Client::find`], take only text, and no empty values. Unlike the handle,
/// [`Client::delete`] returns the deleted value, and [`Client::cas`] the conflicting one.
///
/// Unless its documentation says otherwise, a method retries temporary failures by itself, and a
/// write takes effect at most once per call. Methods list only the errors that are specific to
/// them. See [errors and retries](crate#errors-and-retries) for the others, and for when it is safe
/// to repeat a call.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) shared: Arc<Shared>,
    pub(crate) stale: bool,
    pub(crate) waits_when_throttled: bool,
    pub(crate) key: Option<Arc<str>>,
    /// The lifetime of the rows that this client writes.
    pub(crate) lifetime: Lifetime,
    /// A further limit on the silence of one attempt.
    pub(crate) attempt_max: Duration,
    pub(crate) lane: Lane,
}

impl Client {
    pub(crate) fn new(shared: Shared) -> Self {
        Self {
            shared: Arc::new(shared),
            stale: false,
            waits_when_throttled: false,
            key: None,
            lifetime: Lifetime::Forever,
            attempt_max: Duration::MAX,
            lane: Lane::Application,
        }
    }
}
