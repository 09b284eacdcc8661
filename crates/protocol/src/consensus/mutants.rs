//! Deliberate bugs for checking that the tests and the simulator detect them.
//!
//! With the `mutants` feature, `plant` enables one bug for the calling thread. Without the feature,
//! every check compiles to `false`.

/// The name and effect of every mutant. The tests must detect each one.
pub const MUTANTS: &[(&str, &str)] = &[
    (
        "quorum-from-links",
        "quorums are computed from the connected voters only",
    ),
    ("vote-not-stored", "votes are sent without being stored"),
    (
        "vote-forgotten-on-restart",
        "a restarted member forgets its vote",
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
        "a member skips the pre-vote and raises its term at once",
    ),
    (
        "vote-while-leader-lives",
        "votes are granted while the leader is alive",
    ),
    (
        "founded-by-few",
        "a majority of the genesis voters bootstraps, even below min_voters",
    ),
    (
        "former-voter-waits",
        "a voter stops campaigning before the loss of its vote is committed",
    ),
    (
        "rests-unanswered",
        "an idle leader pauses its heartbeats while a voter's answers are missing",
    ),
    ("count-observers", "observers count as voters"),
    ("count-learners", "learners count as voters"),
    (
        "two-changes-at-once",
        "a membership change starts before the previous one commits",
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
        "one follower's read request confirms leadership in a group of any size",
    ),
    (
        "read-before-own-term",
        "a new leader serves strong reads before committing in its term",
    ),
    ("window-dropped", "snapshots omit the deduplication window"),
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
        "a reordered append truncates the log",
    ),
    (
        "append-without-prev",
        "appends are accepted without checking the previous entry",
    ),
    (
        "forward-applied-twice",
        "a forwarded command that is sent again is appended again",
    ),
    (
        "merge-loses-last",
        "the loser of a merge drops its last command",
    ),
    (
        "merge-without-seal",
        "a lineage merges without sealing its log first",
    ),
    (
        "merge-applied-twice",
        "resubmitted commands are not deduplicated",
    ),
    (
        "transfer-without-catch-up",
        "leadership is handed to a member that lags",
    ),
    (
        "no-check-quorum",
        "a leader that loses its majority does not step down",
    ),
    (
        "commit-beyond-match",
        "followers adopt the leader's commit index beyond their matching entries",
    ),
    (
        "cut-log-gives-way",
        "a lineage yields in a merge although its commands were compacted",
    ),
    (
        "incarnation-ignored",
        "messages to another incarnation are accepted",
    ),
    (
        "copy-counts-as-original",
        "a member restored from a copy keeps its incarnation",
    ),
    (
        "slow-clock-shuts-out",
        "a member with a slow clock is not told that its new incarnation looks outdated",
    ),
    (
        "member-believes-those-behind",
        "a member drops its incarnation when a lagging peer reports an old, higher-numbered one",
    ),
    (
        "futile-term-shuts-out",
        "a member with a high term from failed elections ignores that it was replaced",
    ),
    (
        "copy-ousts-original",
        "a duplicate replaces a member that still responds",
    ),
    (
        "copy-ousts-leader",
        "a leader lets its own duplicate replace it",
    ),
    (
        "founder-waits-for-the-gone",
        "a founder waits for a member that has a new incarnation elsewhere",
    ),
    (
        "replaced-by-one-majority",
        "a replacement needs a majority of the new voters only",
    ),
    (
        "losses-unnoticed",
        "a leader still counts a member that lost acknowledged entries",
    ),
    (
        "apply-uncommitted",
        "entries are applied before they are committed",
    ),
    (
        "found-beside-paused",
        "a new node bootstraps an empty group although a silent process on its machine has state",
    ),
    (
        "found-beside-state",
        "a new node bootstraps an empty group although a leaderless lineage exists",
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
    ("stall-untold", "a lost majority is not reported"),
    (
        "descendant-always-wins",
        "a writer drops commands that a continuation lacks",
    ),
    (
        "reader-resubmits",
        "a reader resubmits its lineage's commands",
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
        "a strong read returns an index of the previous lineage",
    ),
    (
        "guarded-founds-unasked",
        "a guarded member bootstraps although its permit was refused",
    ),
    (
        "guarded-resumes-unasked",
        "a guarded member continues from disks although its permit was refused",
    ),
    (
        "guarded-resumes-without-quorum",
        "a guarded member asks to resume without the disks of a quorum",
    ),
    (
        "guarded-saves-its-permit",
        "a guarded member keeps its request for a permit after it has had a leader",
    ),
    (
        "guarded-disk-breaks-ties",
        "a guarded member inherits the tie-breaker's role with its disk",
    ),
    (
        "guarded-disk-is-resubmitted",
        "a guarded member resubmits commands from an inherited disk",
    ),
    (
        "guarded-keeps-its-vote",
        "a guarded member stops without resigning",
    ),
    (
        "kept-registry-by-majority",
        "a majority of blank keepers founds a registry",
    ),
    (
        "kept-founds-again",
        "blank keepers found a group that the registry has recorded",
    ),
    (
        "kept-founds-with-few",
        "a minority of the keepers founds a group",
    ),
    (
        "kept-founds-while-adopting",
        "adopting keepers found a group",
    ),
    (
        "kept-promotes-anyone",
        "a node that is no keeper gains a vote",
    ),
    (
        "kept-demotes-early",
        "earlier voters lose their votes before the keepers have theirs",
    ),
    (
        "kept-client-drops-its-vote",
        "a voter stops voting as soon as it becomes a client",
    ),
    (
        "kept-spares-expect-votes",
        "a spare waits for a vacancy that only a keeper can fill",
    ),
    (
        "kept-adds-beside-the-dead",
        "a new keeper is added beside the dead voter that it replaces",
    ),
    (
        "kept-promotes-erased",
        "a learner that becomes a keeper is promoted without a new answer",
    ),
    (
        "ignores-delays",
        "timers run out while a large message holds up the link",
    ),
    ("kept-omits-absent", "a genesis leaves an absent keeper out"),
    (
        "kept-seats-twice",
        "a keeper that has lost its disk takes its seat again",
    ),
    ("kept-shrinks", "dead keepers are removed from the voters"),
    (
        "kept-leaves",
        "a keeper is removed at the request of a member",
    ),
    (
        "kept-continues-alone",
        "a group continues in a new lineage while a keeper is out of reach",
    ),
    (
        "damage-ignored",
        "a member that dropped a damaged tail votes at once",
    ),
    (
        "damage-follows",
        "an abstaining member acknowledges a leader's entries",
    ),
    (
        "damage-hears-one",
        "an abstention ends before all voters have answered",
    ),
    (
        "damage-copies-nothing",
        "an abstention ends without the best log",
    ),
    (
        "damage-votes-again",
        "an abstention ends without the highest term",
    ),
    (
        "loss-trusts-commit",
        "committed entries are not compared with the leader's",
    ),
    (
        "loss-reuses-term",
        "an election after a restart skips no terms",
    ),
    (
        "loss-reuses-operations",
        "operation ids depend only on the stored count of starts",
    ),
    (
        "loss-reads-unchecked",
        "a follower serves strong reads before comparing its log",
    ),
    (
        "newcomers-skip-wait",
        "newcomers bootstrap at once although other machines are possible",
    ),
    ("newcomers-win", "a merge ignores the age of the lineages"),
    (
        "lone-node-wins",
        "a lone voter with more commands wins a merge",
    ),
    (
        "frozen-disk-counts",
        "a voter that stores nothing counts towards the fault tolerance",
    ),
    (
        "defaults-lock-needs-no-founder",
        "a member founds a lock although another machine could do so too",
    ),
    (
        "defaults-ignores-seeds",
        "a member founds a group while its seeds are silent",
    ),
    (
        "defaults-ignores-directories",
        "a member founds a group that a stopped node on its machine has stored",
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
    // A misspelt name needs no check here: its mutant would have no effect, and so survive the tests.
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
