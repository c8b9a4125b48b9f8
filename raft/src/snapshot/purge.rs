//! Decides how far a group's log is purged.

/// The indexes that bound a purge. `None` is the position before the first entry.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PurgeLimits {
    /// The last index of the newest snapshot file.
    pub(super) snapshot: Option<u64>,
    /// The last index of the checkpoint, if the log need not continue that file.
    pub(super) checkpoint: Option<u64>,
    /// How many entries stay for followers that lag slightly.
    pub(super) keep_entries: u64,
    /// The last index that no follower is expected to ask for.
    pub(super) replicated: Option<u64>,
    /// The last index that a continuous backup does not need.
    pub(super) archived: Option<u64>,
    /// How far the log must be purged to fit its share of the disk.
    pub(super) for_disk: Option<u64>,
    /// How far it must be purged even if a follower then needs the whole state.
    pub(super) forced: Option<u64>,
}

impl PurgeLimits {
    /// Returns the last index to purge.
    pub(super) fn upto(self) -> Option<u64> {
        let behind = |index: Option<u64>| index?.checked_sub(self.keep_entries);
        let unneeded = behind(self.checkpoint).max(self.for_disk).min(self.replicated);
        let wanted = behind(self.snapshot).max(unneeded).max(self.forced);
        // A destination that is down must not fill the disk.
        let allowed = self.archived.max(self.for_disk).max(self.forced);
        wanted.min(allowed).min(self.snapshot.max(self.checkpoint))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: PurgeLimits = PurgeLimits {
        snapshot: Some(50),
        checkpoint: None,
        keep_entries: 10,
        replicated: Some(100),
        archived: Some(u64::MAX),
        for_disk: None,
        forced: None,
    };

    #[test]
    fn a_log_keeps_some_entries_behind_its_snapshot_unless_they_are_too_large() {
        assert_eq!(LIMITS.upto(), Some(40));
        assert_eq!(PurgeLimits { keep_entries: 51, ..LIMITS }.upto(), None);
        assert_eq!(PurgeLimits { for_disk: Some(45), ..LIMITS }.upto(), Some(45));
    }

    #[test]
    fn entries_wait_for_the_archive_until_the_disk_needs_their_space() {
        let behind = PurgeLimits { archived: Some(20), ..LIMITS };
        assert_eq!(behind.upto(), Some(20));
        assert_eq!(PurgeLimits { archived: None, ..behind }.upto(), None);
        assert_eq!(PurgeLimits { for_disk: Some(30), ..behind }.upto(), Some(30));
        assert_eq!(PurgeLimits { forced: Some(45), ..behind }.upto(), Some(45));
    }

    #[test]
    fn nothing_forces_a_purge_of_entries_that_are_not_durable_elsewhere() {
        let forced = PurgeLimits { forced: Some(99), ..LIMITS };
        assert_eq!(forced.upto(), Some(50));
        assert_eq!(PurgeLimits { checkpoint: Some(90), ..forced }.upto(), Some(90));
        assert_eq!(PurgeLimits { snapshot: None, ..forced }.upto(), None);
    }

    #[test]
    fn a_purge_to_the_checkpoint_waits_for_followers_until_it_is_forced() {
        let limits = PurgeLimits { checkpoint: Some(90), ..LIMITS };
        assert_eq!(limits.upto(), Some(80));
        let lagging = PurgeLimits { replicated: Some(60), ..limits };
        assert_eq!(lagging.upto(), Some(60));
        assert_eq!(PurgeLimits { forced: Some(70), ..lagging }.upto(), Some(70));
    }
}
