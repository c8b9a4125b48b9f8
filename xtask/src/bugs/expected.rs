//! Maps each injected bug to the test or simulation that must catch it, and the expected message.

use std::fmt;

/// The target name that stands for a crate's unit tests.
pub(crate) const UNITS: &str = "units";

/// A bug and what is expected to notice it.
#[derive(Debug)]
pub(crate) struct Expected {
    /// The bug's name in `failpoints`.
    pub bug: &'static str,
    /// What must catch the bug.
    pub layer: Layer,
    /// A finding or an assertion of that layer contains one of these.
    pub says: &'static [&'static str],
}

/// The test or simulation to run.
#[derive(Debug)]
pub(crate) enum Layer {
    /// The simulation: its first seeds, until one notices.
    Sim {
        /// The maximum number of seeds.
        seeds: u64,
        /// Simulated milliseconds of fault injection per seed.
        ticks: u32,
    },
    /// The scenario of this name: its first [`SCENARIO_SEEDS`] seeds, until one notices.
    Scenario(&'static str),
    /// One test.
    Test {
        /// The crate's folder and the name of the test target.
        target: (&'static str, &'static str),
        /// The test's full path within the target.
        name: &'static str,
    },
}

/// Scenarios depend little on their seed, so few seeds are enough.
pub(crate) const SCENARIO_SEEDS: u64 = 2;

const fn sim(seeds: u64) -> Layer {
    Layer::Sim { seeds, ticks: 30_000 }
}

const fn test(crate_folder: &'static str, target: &'static str, name: &'static str) -> Layer {
    Layer::Test { target: (crate_folder, target), name }
}

const fn units(crate_folder: &'static str, name: &'static str) -> Layer {
    test(crate_folder, UNITS, name)
}

/// The test that runs the log's scripts, and prints those whose output differs.
const SCRIPTS: Layer = test("wal", "wal", "script::every_script_holds_in_memory_and_on_lmdb");

/// The same for the scripts of `fitness`, each of which is named after its file.
const RULES: Layer = test("fitness", "scripts", "every_script_holds");

/// Every bug. `tidy` compares this with the list in `failpoints`.
pub(crate) const EXPECTED: [Expected; 37] = [
    Expected { bug: "read-without-quorum", layer: sim(16), says: &["(version_order)", "(wgl)"] },
    Expected {
        bug: "join-round-in-flight",
        layer: units(
            "raft",
            "group::reader::tests::\
             a_reader_that_arrives_during_a_round_waits_for_the_next_one",
        ),
        says: &["reader/tests.rs"],
    },
    Expected { bug: "ack-before-sync", layer: sim(8), says: &["which this node had acknowledged"] },
    Expected { bug: "vote-before-sync", layer: SCRIPTS, says: &["wal/script.rs"] },
    Expected {
        bug: "applied-apart",
        layer: units("state", "store::tests::crash::a_crash_while_applying_leaves_whole_chunks"),
        says: &["a state of the log, not a mix"],
    },
    Expected {
        bug: "purge-before-checkpoint",
        layer: units(
            "state",
            "store::tests::checkpoint::a_power_loss_at_any_step_keeps_what_was_durable",
        ),
        says: &["the log could have been purged"],
    },
    Expected {
        bug: "owner-unchecked",
        layer: units("state", "data::tests::scripts::scripts_produce_their_expected_output"),
        says: &["only an owned shard"],
    },
    Expected {
        bug: "requests-left-behind",
        layer: units(
            "state",
            "data::tests::moves::a_retry_finds_its_first_attempt_in_the_new_group",
        ),
        says: &["data/tests/"],
    },
    Expected {
        bug: "both-groups-active",
        layer: units("state", "data::tests::moves::one_group_at_most_serves_a_shard"),
        says: &["data/tests/"],
    },
    Expected { bug: "snapshot-without-dedup", layer: sim(8), says: &["(convergence)"] },
    Expected { bug: "retry-without-id", layer: sim(8), says: &["(exactly_once)"] },
    Expected {
        bug: "retry-without-key",
        layer: test(
            "client",
            "calls",
            "retries::an_unknown_outcome_is_resolved_through_another_endpoint",
        ),
        says: &["replay"],
    },
    Expected { bug: "go-on-after-failed-sync", layer: sim(8), says: &["W6: "] },
    Expected {
        bug: "lost-log-starts",
        layer: units("raft", "identity::tests::a_started_directory_without_its_log_is_rejected"),
        says: &["LostLog"],
    },
    Expected {
        bug: "wiped-node-rejoins",
        layer: Layer::Scenario("wiped_voter"),
        says: &["(version_order)", "(wgl)"],
    },
    Expected {
        bug: "learner-counted",
        layer: Layer::Scenario("reads_beside_a_learner"),
        says: &["(version_order)", "(wgl)"],
    },
    Expected {
        bug: "snapshot-not-kept",
        layer: units("state", "store::tests::crash::a_crash_while_installing_leaves_old_or_new"),
        says: &["tests/crash.rs"],
    },
    Expected {
        bug: "install-by-halves",
        layer: units(
            "state",
            "store::tests::install::\
             an_installed_snapshot_replaces_the_state_and_the_store_goes_on",
        ),
        says: &["tests/install.rs"],
    },
    Expected { bug: "clock-in-apply", layer: sim(8), says: &["(convergence)"] },
    Expected { bug: "timeout-as-failure", layer: sim(8), says: &["(honesty)"] },
    Expected {
        bug: "checksum-unread",
        layer: units("state", "format::row::tests::no_damage_to_a_row_goes_unseen"),
        says: &["row.rs"],
    },
    Expected {
        bug: "expires-early",
        layer: Layer::Scenario("staggered_ttls"),
        says: &["(time): a row expired early"],
    },
    Expected {
        bug: "renewal-ignored",
        layer: Layer::Scenario("last_moment_renewals"),
        says: &["ended early"],
    },
    Expected {
        bug: "revision-without-gap",
        layer: Layer::Scenario("cursor_of_a_dropped_collection"),
        says: &["resumed across a gap"],
    },
    Expected {
        bug: "history-stops-silently",
        layer: Layer::Scenario("cursor_across_disabled_history"),
        says: &["resumed across a gap"],
    },
    Expected {
        bug: "lock-without-own-row",
        layer: Layer::Scenario("waiter_loses_its_lease"),
        says: &["(locks)"],
    },
    Expected {
        bug: "freeze-keeps-sequence",
        layer: Layer::Scenario("cursor_follows_a_move"),
        says: &["the versions after the cursor"],
    },
    Expected { bug: "repair-takes-majority", layer: RULES, says: &["HEAL-1:"] },
    Expected { bug: "repair-out-of-turn", layer: RULES, says: &["HEAL-2:"] },
    Expected { bug: "most-nodes-unready", layer: RULES, says: &["HEAL-3:"] },
    Expected { bug: "restart-for-one-replica", layer: RULES, says: &[r#""outvoted""#] },
    Expected { bug: "one-peer-is-proof", layer: RULES, says: &[r#""lag""#] },
    Expected { bug: "every-leader-yields", layer: RULES, says: &[r#""overload""#] },
    Expected {
        bug: "archives-uncommitted",
        layer: Layer::Scenario("archive_cut_off"),
        says: &["the replayed", "the replay failed"],
    },
    Expected {
        bug: "archive-gap-ignored",
        layer: Layer::Scenario("archive_purges"),
        says: &["the replayed keys", "the replay failed"],
    },
    Expected {
        bug: "replay-releases-early",
        layer: Layer::Scenario("archive_skewed_move"),
        says: &["it lacks shards"],
    },
    Expected {
        bug: "base-deleted-early",
        layer: Layer::Scenario("archive_purges"),
        says: &["the periods"],
    },
];

impl fmt::Display for Expected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:<24} ", self.bug)?;
        match &self.layer {
            Layer::Sim { seeds, ticks } => write!(f, "sim, {seeds} seeds of {ticks} ms"),
            Layer::Scenario(name) => write!(f, "sim, scenario {name}"),
            Layer::Test { target: (folder, target), name } => {
                write!(f, "{folder}, {target}: {name}")
            }
        }
    }
}
