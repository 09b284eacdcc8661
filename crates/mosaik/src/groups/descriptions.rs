//! Help texts for the group metrics.

use metrics::Unit;

pub(crate) const COUNTERS: &[(&str, &str)] = &[
    (
        "mosaik.groups.bonds.bytes.sent",
        "Bytes of messages queued to members",
    ),
    (
        "mosaik.groups.bonds.bytes.received",
        "Bytes of messages from members",
    ),
    (
        "mosaik.groups.bonds.messages.sent",
        "Messages queued to members",
    ),
    (
        "mosaik.groups.bonds.messages.received",
        "Messages from members",
    ),
    (
        "mosaik.groups.bonds.messages.dropped",
        "Messages dropped because a member reads too slowly",
    ),
    (
        "mosaik.groups.bonds.refused",
        "Bond handshakes refused by either side",
    ),
    (
        "mosaik.groups.writes.refused",
        "Attempts to write, vote or lead without a writer ticket",
    ),
    (
        "mosaik.groups.raft.elections",
        "Elections that this node has won",
    ),
    (
        "mosaik.groups.raft.leader.changes",
        "Leader changes observed by this node",
    ),
    (
        "mosaik.groups.merges",
        "Merges in which this node was on the losing side",
    ),
    (
        "mosaik.groups.quarantines",
        "Commands skipped because their application panicked",
    ),
    (
        "mosaik.groups.violations",
        "Peers disconnected for protocol violations",
    ),
    (
        "mosaik.groups.divergences",
        "State digest mismatches between members",
    ),
    (
        "mosaik.groups.snapshots.taken",
        "Snapshots taken for log compaction",
    ),
    (
        "mosaik.groups.snapshots.installed",
        "Snapshots installed from other members",
    ),
    (
        "mosaik.groups.snapshots.failed",
        "Snapshots that could not be saved or installed",
    ),
];

pub(crate) const GAUGES: &[(&str, &str)] = &[
    ("mosaik.groups.errors", "Errors among the group's problems"),
    ("mosaik.groups.active", "Groups that this node is in"),
    ("mosaik.groups.bonds.active", "Bonds with members"),
    (
        "mosaik.groups.raft.committed",
        "Committed commands passed to the state machine",
    ),
    ("mosaik.groups.raft.committee.voters", "Voters of the group"),
    (
        "mosaik.groups.raft.committee.non_voters",
        "Members that do not vote",
    ),
    ("mosaik.groups.raft.committee.size", "Members of the group"),
    (
        "mosaik.groups.snapshots.bytes",
        "Size of the last stored snapshot",
    ),
    ("mosaik.groups.log.entries", "Retained log entries"),
];

pub(crate) const HISTOGRAMS: &[(&str, Unit, &str)] = &[
    (
        "mosaik.groups.commit.seconds",
        Unit::Seconds,
        "Commit latency of this node's proposals",
    ),
    (
        "mosaik.groups.proposal.commands",
        Unit::Count,
        "Commands per batch proposed by this node",
    ),
    (
        "mosaik.groups.apply.lag.commands",
        Unit::Count,
        "Commands committed and not applied yet",
    ),
    (
        "mosaik.groups.store.seconds",
        Unit::Seconds,
        "Time from submitting a write until it is durable",
    ),
    (
        "mosaik.groups.store.sync.seconds",
        Unit::Seconds,
        "Duration of each disk sync",
    ),
];
