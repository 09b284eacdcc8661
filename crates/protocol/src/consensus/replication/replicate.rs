//! Sends a follower its missing entries: from memory, from the store, or as a snapshot.

use crate::consensus::{
    config::limits,
    core::Core,
    entry::Entry,
    ids::{LogIndex, Member, Position},
    input::Outputs,
    message::Body,
    replication::{
        fetches::Purpose,
        leader::Cx,
        log::ENTRY_OVERHEAD,
        progress::{Mode, Progress},
    },
};

/// Sends as many entries to `member` as flow control allows.
pub(crate) fn replicate_to(
    member: Member,
    progress: &mut Progress,
    cx: &mut Cx<'_>,
    out: &mut Outputs,
) {
    loop {
        let probing = match progress.mode {
            Mode::Probe { waiting: false } => true,
            Mode::Replicate => false,
            _ => return,
        };
        let prev = progress.next.prev();
        let caught_up = progress.next > cx.log.last_index();
        if !probing
            && (progress.is_full(cx.config) || caught_up && progress.commit_sent >= cx.commit)
        {
            return;
        }
        let in_memory = caught_up || progress.next >= cx.log.first_cached();
        let (Some(prev_term), true) = (cx.log.term(prev), in_memory) else {
            reach_back(member, progress, probing, cx, out);
            return;
        };
        let entries = cx.log.slice(
            progress.next,
            cx.config.append_bytes,
            limits::APPEND_ENTRIES,
        );
        let prev = Position::new(prev_term, prev);
        send_append(member, progress, probing, (prev, entries), cx, out);
    }
}

/// Sends `entries`, which follow `prev`, and records them in `progress`.
fn send_append(
    member: Member,
    progress: &mut Progress,
    probing: bool,
    (prev, entries): (Position, Vec<Entry>),
    cx: &mut Cx<'_>,
    out: &mut Outputs,
) {
    let last = entries.last().map(|entry| entry.index);
    let size = |entry: &Entry| entry.body.len() + ENTRY_OVERHEAD;
    let bytes = entries.iter().map(size).sum();
    let append = Body::Append {
        prev,
        commit: cx.commit,
        entries,
    };
    cx.storing.send(member, append, out);
    progress.commit_sent = cx.commit;
    if probing {
        progress.sent_probe();
    } else if let Some(last) = last {
        progress.mode = Mode::Replicate;
        progress.sent(last, bytes);
    }
}

/// Handles a follower that needs entries which are no longer in memory. Reads the entries
/// from the store, or offers a snapshot if compaction has removed them.
fn reach_back(
    member: Member,
    progress: &mut Progress,
    probing: bool,
    cx: &mut Cx<'_>,
    out: &mut Outputs,
) {
    let base = cx.log.base().at.index;
    if progress.next > base {
        // Also read the preceding entry, to learn its term.
        let from = progress.next.prev().max(base.next());
        progress.mode = Mode::Fetch {
            from,
            prev: None,
            probing,
        };
        read_for(member, from, progress, cx, out);
    } else {
        offer_snapshot(member, progress, cx, out);
    }
}

/// Requests entries from the store for a follower. If too many reads are pending, the
/// request is retried when the follower next responds to a heartbeat.
fn read_for(
    member: Member,
    from: LogIndex,
    progress: &mut Progress,
    cx: &mut Cx<'_>,
    out: &mut Outputs,
) {
    let purpose = Purpose::Peer(member);
    if !cx.fetches.ask(from, purpose, cx.log, cx.config, out) {
        progress.mode = Mode::Probe { waiting: true };
    }
}

fn offer_snapshot(member: Member, progress: &mut Progress, cx: &mut Cx<'_>, out: &mut Outputs) {
    if let Some(meta) = cx.snapshot {
        progress.mode = Mode::Snapshot {
            last: meta.last.index,
            since: cx.now,
        };
        cx.storing
            .send(member, Body::Snapshot(Box::new(meta.clone())), out);
    }
}

impl Core {
    pub(crate) fn on_fetched_for_peer(
        &mut self,
        member: Member,
        from: LogIndex,
        entries: &[Entry],
        out: &mut Outputs,
    ) {
        let Some((leader, mut cx)) = self.leading() else {
            return;
        };
        let Some(progress) = leader.peers.get_mut(&member) else {
            return;
        };
        let (read, probing) = match progress.mode {
            Mode::Fetch {
                from: wanted,
                prev,
                probing,
            } if wanted == from => (prev, probing),
            _ => return,
        };
        // Earlier appends still count as in flight. Otherwise nothing would limit how much of the
        // store is sent ahead of the acknowledgements.
        progress.mode = Mode::Probe { waiting: false };
        let next = progress.next;
        let cached = next >= cx.log.first_cached();
        let known = [Some(cx.log.base().at), read].into_iter().flatten();
        let prev = known
            .chain(entries.iter().map(Entry::position))
            .find(|at| at.index == next.prev());
        let short = entries.last().is_some_and(|last| last.index < next);
        if prev.is_some() && short && !cached {
            // The read hit its byte limit before reaching `next`, so read again from there.
            progress.mode = Mode::Fetch {
                from: next,
                prev,
                probing,
            };
            read_for(member, next, progress, &mut cx, out);
            return;
        }
        let wanted = entries.iter().filter(|entry| entry.index >= next);
        // The store limits only bytes, so limit the number of entries here.
        let entries: Vec<_> = wanted.take(limits::APPEND_ENTRIES).cloned().collect();
        let Some(prev) = prev.filter(|_| !entries.is_empty()) else {
            // Offer a snapshot if the entries were compacted in the meantime.
            if entries.is_empty() && cx.snapshot.is_some_and(|meta| meta.last.index >= next) {
                offer_snapshot(member, progress, &mut cx, out);
            } else if !cached {
                // Nothing can be sent. Retry after the member's next heartbeat response.
                progress.mode = Mode::Probe { waiting: true };
            }
            return;
        };
        send_append(member, progress, probing, (prev, entries), &mut cx, out);
    }
}
