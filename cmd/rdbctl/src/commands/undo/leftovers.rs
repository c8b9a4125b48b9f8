//! Explains which keys an undo does not revert, and what the user can do about them.

use cli::progress::Progress;

use super::keys::UndoOutcome;
use super::plan::UndoPlan;
use crate::exit::Exit;
use crate::table::escape_field;

const REASONS: [(UndoOutcome, Exit, &str); 4] = [
    (UndoOutcome::Skipped, Exit::Success, "rows with a lease and expired rows are skipped"),
    (UndoOutcome::ChangedSince, Exit::Conflict, "keys that were changed later stay as they are"),
    (
        UndoOutcome::HeldBack,
        Exit::Conflict,
        "these keys stay too, because another key of their transaction was changed later, is \
         outside --prefix or cannot be written; --partial reverts them anyway, which can delete \
         the only copy of a value",
    ),
    (
        UndoOutcome::TooLarge,
        Exit::Limit,
        "old values above limits.value_bytes_max cannot be written; save them with `rdbctl get \
         --revision`, or raise the limit and run the command again",
    ),
];

/// Names some of those keys, and returns the exit code.
pub(super) fn explain(plan: &mut UndoPlan, first_revision: u64, progress: &mut Progress) -> Exit {
    let mut result = Exit::Success;
    for (outcome, exit, reason) in REASONS {
        let mut unnamed = plan.count(outcome);
        if unnamed == 0 {
            continue;
        }

        result = exit;
        progress.note(&format!("warning: {reason}:"));
        for key in plan.examples(outcome) {
            progress.note(&format!("  {}", escape_field(&key)));
            unnamed -= 1;
        }
        if unnamed > 0 {
            progress.note(&format!("  and {unnamed} more"));
        }
    }

    if plan.has_stopped_halfway() {
        progress.note("warning: a transaction is half reverted, because a key changed meanwhile");
        return Exit::Conflict;
    }
    if plan.count(UndoOutcome::ChangedSince) > 0 {
        progress.note(&format!(
            "hint: if the later changes are an earlier undo or an expiry, widen the range to \
             --revision {first_revision}-{}; that also reverts all other writes in between, so \
             narrow it with --prefix, and try --dry-run first",
            plan.last_conflict,
        ));
    }
    result
}
