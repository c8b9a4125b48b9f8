//! What a node tells its peers, in each hello and response, about the work that it waits for.

use std::collections::BTreeMap;
use std::time::Duration;

use api::GroupId;
use api::stall::Stage;
use api::wire::peer;

/// One node's waits, as it reports them to one peer.
#[derive(Clone, Debug, Default)]
pub struct ProgressReport {
    /// The waits that are longer than usual, ordered by group and stage.
    pub waits: Vec<Wait>,
    /// For how long the node's connections to that peer have been blocked.
    pub blocked: Duration,
    /// For each replica that serves: the group time after which its readers still need the history.
    pub horizons_ms: BTreeMap<GroupId, u64>,
    /// For how long the node has not been ready because it is at fault.
    pub failing_for: Duration,
    /// Whether the node has just yielded a group because its writes timed out.
    pub has_just_resigned: bool,
    /// Whether the node claims the turn to close a replica or to restart.
    pub claims_turn: bool,
}

/// The age of the oldest pending work at one stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wait {
    /// The group whose work it is.
    pub group: GroupId,
    /// What the work waits for.
    pub stage: Stage,
    /// Its age.
    pub waited: Duration,
    /// Whether the node has stepped aside because of this wait.
    pub at_fault: bool,
    /// A wait for storage is reported for a while after its end, to excuse slower replicas.
    /// So is a write that has timed out, to keep it in the status.
    pub has_ended: bool,
}

impl ProgressReport {
    /// Whether the node is at fault in some group.
    pub fn has_fault(&self) -> bool {
        self.waits.iter().any(|wait| wait.at_fault)
    }

    /// Whether the node's replica of the group serves.
    pub(crate) fn serves(&self, group: GroupId) -> bool {
        self.horizons_ms.contains_key(&group)
    }

    /// Returns the waits in one group.
    pub fn waits_in(&self, group: GroupId) -> impl Iterator<Item = &Wait> + Clone {
        self.waits.iter().filter(move |wait| wait.group == group)
    }
}

impl From<&peer::Progress> for ProgressReport {
    fn from(message: &peer::Progress) -> Self {
        let waits = message.waits.iter().map(|wait| {
            let stage = Stage::ALL.iter().copied().find(|stage| stage.name() == wait.stage);
            Wait {
                group: GroupId(wait.group),
                stage: stage.unwrap_or(Stage::Other),
                waited: Duration::from_millis(wait.waited_ms),
                at_fault: wait.at_fault,
                has_ended: wait.has_ended,
            }
        });
        let horizons = message.horizons.iter();
        Self {
            waits: waits.collect(),
            blocked: Duration::from_millis(message.blocked_ms),
            horizons_ms: horizons
                .map(|horizon| (GroupId(horizon.group), horizon.time_ms))
                .collect(),
            failing_for: Duration::from_millis(message.failing_ms),
            has_just_resigned: message.has_just_resigned,
            claims_turn: message.claims_turn,
        }
    }
}

impl From<ProgressReport> for peer::Progress {
    fn from(report: ProgressReport) -> Self {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let waits = report.waits.iter().map(|wait| peer::progress::Wait {
            group: wait.group.0,
            stage: wait.stage.name().to_owned(),
            waited_ms: millis(wait.waited),
            at_fault: wait.at_fault,
            has_ended: wait.has_ended,
        });
        let horizon = |(GroupId(group), time_ms)| peer::progress::Horizon { group, time_ms };
        Self {
            waits: waits.collect(),
            blocked_ms: millis(report.blocked),
            horizons: report.horizons_ms.into_iter().map(horizon).collect(),
            failing_ms: millis(report.failing_for),
            has_just_resigned: report.has_just_resigned,
            claims_turn: report.claims_turn,
        }
    }
}
