//! Deliberate bugs for checking that the tests and the simulator detect them.
//!
//! With the `mutants` feature, `plant` enables one bug for the calling thread. Without the feature,
//! every check compiles to `false`.

/// The name and effect of every mutant. The tests must detect each one.
pub const MUTANTS: &[(&str, &str)] = &[
    (
        "quorum-from-links",
        "a majority of the voters that are linked commits and elects",
    ),
    (
        "vote-not-stored",
        "votes leave before, and without, being stored",
    ),
    (
        "vote-forgotten-on-restart",
        "a restarted member does not know whom it voted for",
    ),
    (
        "vote-ignores-log",
        "votes are given to candidates whose log is behind",
    ),
    (
        "commit-older-term",
        "entries of older terms are committed by counting",
    ),
    (
        "skip-pre-vote",
        "a member that hears no leader raises its term at once",
    ),
    (
        "vote-while-leader-lives",
        "a live leader is no objection to a vote",
    ),
    (
        "founded-by-few",
        "a majority of those that a genesis names founds, however few it names",
    ),
    ("count-observers", "observers count as voters"),
    ("count-learners", "learners count as voters"),
    (
        "two-changes-at-once",
        "a membership change does not wait for the one before",
    ),
    (
        "change-before-own-term",
        "a new leader changes the membership before committing",
    ),
    (
        "ack-before-persist",
        "entries are acknowledged before they are stored",
    ),
    (
        "count-self-before-persist",
        "a leader counts its own entries before they are stored",
    ),
    (
        "stale-read",
        "strong reads are answered without asking a majority",
    ),
    (
        "one-asker-suffices",
        "a follower's question proves that its leader leads, however many voters there are",
    ),
    (
        "read-before-own-term",
        "a new leader answers strong reads before it knows what is committed",
    ),
    (
        "window-dropped",
        "snapshots do not carry the applied operations",
    ),
    (
        "snapshot-over-newer",
        "an old snapshot replaces a newer log",
    ),
    (
        "keep-conflict",
        "a conflicting tail is kept when a leader's entries arrive",
    ),
    (
        "truncate-on-reorder",
        "an older append that arrives late cuts the log back",
    ),
    (
        "append-without-prev",
        "appends are taken without checking what they follow",
    ),
    (
        "forward-applied-twice",
        "a forwarded command that is sent again is appended again",
    ),
    (
        "merge-loses-last",
        "a lineage that gives way forgets its last command",
    ),
    (
        "merge-without-seal",
        "a lineage gives way without ending its log first",
    ),
    (
        "merge-applied-twice",
        "commands of a merged lineage are appended as often as they come",
    ),
    (
        "transfer-without-catch-up",
        "leadership is handed to a member that lags",
    ),
    (
        "no-check-quorum",
        "a leader that hears no majority goes on leading",
    ),
    (
        "commit-beyond-match",
        "followers commit up to what the leader says, matching or not",
    ),
    (
        "cut-log-gives-way",
        "a lineage gives way though commands were cut off its log",
    ),
    (
        "incarnation-ignored",
        "messages to another incarnation are taken",
    ),
    (
        "copy-counts-as-original",
        "a member whose store was put back from a copy counts as what it was",
    ),
    (
        "slow-clock-shuts-out",
        "a member whose clock was not set is not told that it looks older than its former life",
    ),
    (
        "member-believes-those-behind",
        "a member gives up its place when one that lags knows it in a former life of a higher number",
    ),
    (
        "futile-term-shuts-out",
        "a member that stood in vain for long does not believe a leader that it is one no more",
    ),
    (
        "copy-ousts-original",
        "a copy that runs beside a member takes its place while it answers",
    ),
    (
        "copy-ousts-leader",
        "a leader gives its own place to a copy that runs beside it",
    ),
    (
        "founder-waits-for-the-gone",
        "a founder waits for a member that has become another one elsewhere",
    ),
    (
        "replaced-by-one-majority",
        "a replacement takes a majority of the new voters only",
    ),
    (
        "losses-unnoticed",
        "a leader goes on counting a member that has lost what it acknowledged",
    ),
    (
        "apply-uncommitted",
        "entries are handed out as soon as they are stored",
    ),
    (
        "found-beside-state",
        "a newcomer founds an empty group beside a lineage without a leader",
    ),
    (
        "two-tie-breakers",
        "a tie-breaker keeps its role when it votes for its partner",
    ),
    (
        "tie-breaker-of-three",
        "a tie-breaker keeps its role when a third voter is added",
    ),
    (
        "memory-outvotes-disk",
        "an in-memory voter continues without its durable partner",
    ),
    (
        "paused-counts-as-ended",
        "a silent voter counts as ended although its process runs",
    ),
    (
        "continue-without-disk",
        "a newcomer continues from a reader although a durable voter is missing",
    ),
    (
        "continue-from-own-log",
        "a survivor continues without fetching a better copy",
    ),
    ("stall-untold", "a group without a majority does not say so"),
    (
        "descendant-always-wins",
        "a writer drops commands that a continuation lacks",
    ),
    (
        "reader-resubmits",
        "a reader hands its lineage's commands over",
    ),
    (
        "generations-both-write",
        "two generations that hear each other both accept commands",
    ),
    (
        "generations-merge",
        "commands from before a restore are merged back in",
    ),
    (
        "restore-catches-up",
        "a restored member copies a reader's later commands",
    ),
    (
        "pair-keeps-its-votes",
        "one of two durable voters stops without resigning",
    ),
    (
        "last-voter-runs-off",
        "the last voter stops before its readers have its log",
    ),
    (
        "read-outlives-lineage",
        "a strong read is answered at an index of the lineage that was left",
    ),
];

#[cfg(feature = "mutants")]
std::thread_local! {
    static PLANTED: core::cell::Cell<Option<&'static str>> = const { core::cell::Cell::new(None) };
}

/// Enables only the mutant `name` on this thread. `None` disables all mutants.
///
/// Panics if there is no such mutant.
#[cfg(feature = "mutants")]
pub fn plant(name: Option<&str>) {
    let name = name.map(|name| {
        let known = MUTANTS.iter().find(|(known, _)| *known == name);
        known
            .unwrap_or_else(|| panic!("no mutant is called {name:?}"))
            .0
    });
    PLANTED.set(name);
}

/// Returns whether a mutant is enabled on this thread.
pub(super) fn any_planted() -> bool {
    #[cfg(feature = "mutants")]
    return PLANTED.get().is_some();
    #[cfg(not(feature = "mutants"))]
    return false;
}

#[cfg(feature = "mutants")]
pub(super) fn planted(name: &'static str) -> bool {
    debug_assert!(MUTANTS.iter().any(|(known, _)| *known == name), "{name}");
    PLANTED.get() == Some(name)
}

macro_rules! mutant {
    ($name:literal) => {{
        #[cfg(feature = "mutants")]
        let planted = $crate::consensus::mutants::planted($name);
        #[cfg(not(feature = "mutants"))]
        let planted = false;
        planted
    }};
}

pub(super) use mutant;
