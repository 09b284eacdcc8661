//! The groups' metrics.

use mosaik_peers::util::meter;

meter! {
    /// The metrics of one group on one node.
    #[derive(Clone)]
    pub struct Metrics {
        active: Gauge("mosaik.groups.active", "Groups that this node is in")[..1],
        bonds: Gauge("mosaik.groups.bonds.active", "Bonds with members"),
        bytes_sent: Counter("mosaik.groups.bonds.bytes.sent", "Bytes of messages queued to members"),
        bytes_received: Counter("mosaik.groups.bonds.bytes.received", "Bytes of messages from members"),
        messages_sent: Counter("mosaik.groups.bonds.messages.sent", "Messages queued to members"),
        messages_received: Counter("mosaik.groups.bonds.messages.received", "Messages from members"),
        messages_dropped: Counter("mosaik.groups.bonds.messages.dropped", "Messages dropped because a member reads too slowly"),
        committed: Gauge("mosaik.groups.raft.committed", "Committed commands passed to the state machine"),
        elections: Counter("mosaik.groups.raft.elections", "Elections that this node has won"),
        leader_changes: Counter("mosaik.groups.raft.leader.changes", "Leader changes observed by this node"),
        voters: Gauge("mosaik.groups.raft.committee.voters", "Voters of the group"),
        non_voters: Gauge("mosaik.groups.raft.committee.non_voters", "Members that do not vote"),
        committee: Gauge("mosaik.groups.raft.committee.size", "Members of the group"),
        merges: Counter("mosaik.groups.merges", "Merges in which this node was on the losing side"),
        quarantines: Counter("mosaik.groups.quarantines", "Commands skipped because their application panicked"),
        violations: Counter("mosaik.groups.violations", "Peers disconnected for protocol violations"),
        divergences: Counter("mosaik.groups.divergences", "State digest mismatches between members"),
        refusals: Counter("mosaik.groups.bonds.refused", "Bond handshakes refused by either side"),
        not_allowed: Counter("mosaik.groups.writes.refused", "Attempts to write, vote or lead without a writer ticket"),
        snapshots_taken: Counter("mosaik.groups.snapshots.taken", "Snapshots taken for log compaction"),
        snapshots_installed: Counter("mosaik.groups.snapshots.installed", "Snapshots installed from other members"),
        snapshots_failed: Counter("mosaik.groups.snapshots.failed", "Snapshots that could not be saved or installed"),
        snapshot_bytes: Gauge("mosaik.groups.snapshots.bytes", "Size of the last stored snapshot"),
        errors: Gauge("mosaik.groups.errors", "Errors among the group's problems"),
        log_entries: Gauge("mosaik.groups.log.entries", "Retained log entries"),
        commit_latency: Histogram("mosaik.groups.commit.seconds", "Commit latency of this node's proposals", Seconds),
        batch_commands: Histogram("mosaik.groups.proposal.commands", "Commands per batch proposed by this node"),
        apply_lag: Histogram("mosaik.groups.apply.lag.commands", "Commands committed and not applied yet"),
        store_time: Histogram("mosaik.groups.store.seconds", "Time from submitting a write until it is durable", Seconds),
    }
}
