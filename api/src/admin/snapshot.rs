//! The response to a snapshot request, which is the JSON of `/v1/snapshots`.
//!
//! The response is sent before the snapshots are taken.
//! [`GroupStatus::snapshot`](crate::status::GroupStatus::snapshot) shows when they exist.

use serde::{Deserialize, Serialize};

/// Confirms that the node will take the snapshots.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SnapshotRequested {
    /// The name of the responding node.
    pub node: String,
    /// Every group with a replica on the node that has applied any entry.
    pub groups: Vec<Goal>,
}

/// What a group's next snapshot will hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "SnapshotGoal"))]
pub struct Goal {
    /// The group's id.
    pub gid: u32,
    /// The applied index at the time of the request. The snapshot will include at least this entry.
    pub index: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The JSON in docs/reference/admin-api.md, field for field.
    #[test]
    fn the_json_is_the_documented_one_and_is_read_back() {
        let goals = vec![Goal { gid: 0, index: 9 }, Goal { gid: 1, index: 1234 }];
        let requested = SnapshotRequested { node: "a".to_owned(), groups: goals };
        let text = r#"{"node":"a","groups":[{"gid":0,"index":9},{"gid":1,"index":1234}]}"#;
        assert_eq!(serde_json::to_string(&requested).unwrap(), text);
        assert_eq!(serde_json::from_str::<SnapshotRequested>(text).unwrap(), requested);
    }
}
