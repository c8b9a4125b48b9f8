//! Advice for operators that several messages share.

/// How to replace a data directory that must not be used. It may still be the best copy there is.
pub const START_EMPTY: &str = "Do not delete this data directory. If `rdbctl status` shows that \
    the other nodes have a majority in every group, set it aside and start on an empty one; \
    otherwise see `rdb recover --help`";
