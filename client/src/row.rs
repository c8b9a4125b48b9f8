//! The text row that the methods for `POST /command` return.

/// A row of a collection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The row's key.
    pub key: String,
    /// The row's value.
    ///
    /// `None` means that the row has a value that the response omits: the value is not UTF-8, the
    /// caller lacks permission to read it, or the response is a replay and the value was too long
    /// for the cluster to remember.
    pub value: Option<String>,
    /// The row's version, which increases whenever the row is written. It is `None` in a
    /// [`Page`](crate::Page), because scans do not report versions.
    pub version: Option<u64>,
}
