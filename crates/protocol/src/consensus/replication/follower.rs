//! The follower side of replication: appending entries and acknowledging them once stored.

use crate::consensus::{
    core::{Core, Role, violation},
    entry::{Entry, EntryBody},
    ids::{LogIndex, Member, Position, Term},
    input::Outputs,
    message::Body,
    mutants::mutant,
};

impl Core {
    /// Follows `from` if it is acceptable as the leader of `term`, and returns whether it is. A
    /// stale leader gets a reply with the current term, so that it steps down.
    pub(crate) fn follow(&mut self, from: Member, term: Term, out: &mut Outputs) -> bool {
        let current = self.storing.hard().term;
        if term < current {
            let (matched, stored) = (LogIndex::ZERO, LogIndex::ZERO);
            let answer = Body::HeartbeatAck {
                round: 0,
                matched,
                stored,
                end: self.storing.durable(),
                quiesced: false,
            };
            self.send(from, answer, out);
            return false;
        }
        if term == current {
            match &self.role {
                Role::Leader(_) => {
                    violation(from.peer, "leads a term that this member leads", out);
                    return false;
                }
                Role::Retired(_) | Role::Stopped | Role::Fresh(_) => return false,
                _ => {}
            }
            if self.following.leader.is_some_and(|leader| leader != from) {
                violation(from.peer, "leads a term that another leads", out);
                return false;
            }
        } else if matches!(self.role, Role::Retired(_) | Role::Stopped | Role::Fresh(_)) {
            return false;
        }
        let candidate = matches!(self.role, Role::Candidate(_));
        if term > current || candidate || self.following.leader.is_none() {
            self.become_follower(term, Some(from), out);
        }
        self.heard_leader();
        self.lineages.stop_gathering();
        if self.storing.hard().history.restored_at != 0 {
            // The group has a leader, so this member does not need to restart the group from the
            // backup that it was restored from.
            self.storing.change().history.restored_at = 0;
        }
        true
    }

    pub(crate) fn on_append(
        &mut self,
        from: Member,
        prev: Position,
        commit: LogIndex,
        entries: Vec<Entry>,
        out: &mut Outputs,
    ) {
        self.following.quiet = false;
        let term = self.storing.hard().term;
        let last = entries.last().map_or(prev, Entry::position);
        let ordered = entries.windows(2).all(|pair| pair[0].term <= pair[1].term)
            && entries.first().is_none_or(|first| first.term >= prev.term)
            && last.term <= term;
        if !ordered {
            violation(from.peer, "sent entries with invalid terms", out);
            return;
        }
        if let Some(index) = self.first_conflict(prev, &entries) {
            return self.on_conflict(from, index, out);
        }
        if !self.meets(prev) {
            let hint = self.meeting_hint(prev);
            self.send(
                from,
                Body::AppendReject {
                    prev: prev.index,
                    hint,
                },
                out,
            );
            return;
        }
        if let Err(what) = self.take_entries(entries, out) {
            violation(from.peer, what, out);
            return;
        }
        let matched = last.index.max(self.commit).min(self.log.last_index());
        if last.index > self.following.matched || self.storing.durable() < matched {
            self.following.ack_due = true;
        }
        self.following.ack_due |= last.index > prev.index;
        self.following.matched = self.following.matched.max(matched);
        self.adopt_commit(commit, out);
    }

    /// Follows the leader's commit index, as far as the log is known to match the leader's.
    fn adopt_commit(&mut self, commit: LogIndex, out: &mut Outputs) {
        let limit = if mutant!("commit-beyond-match") {
            self.log.last_index()
        } else {
            self.following.matched
        };
        self.commit_to(commit.min(limit), out);
    }

    /// Returns whether the log matches the leader's at `prev`, which contradicts no committed entry.
    fn meets(&self, prev: Position) -> bool {
        prev.index <= self.commit
            || self.log.term(prev.index) == Some(prev.term)
            || mutant!("append-without-prev") && prev.index <= self.log.last_index()
    }

    fn meeting_hint(&self, prev: Position) -> Position {
        let mut index = prev.index.prev().min(self.log.last_index());
        loop {
            match self.log.term(index) {
                Some(term) if term <= prev.term || index <= self.commit => {
                    return Position::new(term, index);
                }
                Some(_) => index = index.prev(),
                // The entry is no longer in memory. Only committed entries are evicted, and those
                // always match the leader's log.
                None => return Position::new(prev.term, self.commit),
            }
        }
    }

    /// Appends the missing entries, after truncating any conflicting suffix.
    pub(crate) fn take_entries(
        &mut self,
        entries: Vec<Entry>,
        out: &mut Outputs,
    ) -> Result<(), &'static str> {
        let mut cut = false;
        if mutant!("truncate-on-reorder")
            && let Some(last) = entries.last()
            && last.index < self.log.last_index()
            && last.index >= self.commit
        {
            self.truncate(last.index.next(), out);
        }
        for entry in entries {
            if entry.index <= self.commit {
                continue;
            }
            if entry.index <= self.log.last_index() {
                if self.log.term(entry.index) == Some(entry.term) || mutant!("keep-conflict") {
                    continue;
                }
                if cut {
                    return Err("sent entries that contradict each other");
                }
                self.truncate(entry.index, out);
                cut = true;
            }
            if entry.index != self.log.last_index().next() || entry.term < self.log.last().term {
                return Err("sent entries with gaps");
            }
            let body = entry
                .decode()
                .map_err(|_| "sent an entry that cannot be read")?;
            let membership = matches!(
                body,
                EntryBody::Membership(_) | EntryBody::Genesis(_) | EntryBody::Recovery(_)
            );
            self.log.append(entry.clone(), &body);
            self.storing.append(entry);
            if membership {
                self.announce_membership(out);
            }
        }
        Ok(())
    }

    pub(crate) fn truncate(&mut self, from: LogIndex, out: &mut Outputs) {
        assert!(from > self.commit, "committed entries are never removed");
        let membership = self.log.membership_index();
        self.log.truncate(from);
        self.storing.truncate(from);
        self.following.matched = self.following.matched.min(from.prev());
        if self.log.membership_index() != membership {
            self.announce_membership(out);
        }
    }

    pub(crate) fn on_heartbeat(
        &mut self,
        from: Member,
        (commit, round): (LogIndex, u64),
        quiesce: bool,
        out: &mut Outputs,
    ) {
        self.adopt_commit(commit, out);
        let matched = self.following.matched;
        let idle = self.commit == self.log.last_index()
            && matched == self.commit
            && self.proposals.is_empty()
            && self.reads.is_empty()
            && !self.is_leaving()
            && !self.storing.is_busy();
        // Agree to pause heartbeats only while connected to the leader. During the pause, losing
        // that connection is the only way to detect that the leader has failed.
        // After lost heartbeats, the follower also needs a further one to know the fault tolerance.
        self.following.quiet = quiesce
            && idle
            && self.config.quiesce
            && self.links.contains(&from.peer)
            && self.following.trusted_strength().is_some();
        let quiesced = self.following.quiet;
        if quiesced {
            self.log.evict(self.applying.emitted(), 0);
        }
        let stored = matched.min(self.storing.durable());
        self.send(
            from,
            Body::HeartbeatAck {
                round,
                matched,
                stored,
                end: self.storing.durable(),
                quiesced,
            },
            out,
        );
    }

    /// Acknowledges the persisted entries to the leader, if an acknowledgement is due.
    pub(crate) fn acknowledge(&mut self, out: &mut Outputs) {
        if !self.following.ack_due || !matches!(self.role, Role::Follower) {
            return;
        }
        let Some(leader) = self.following.leader else {
            return;
        };
        let matched = self.following.matched;
        let stored = if mutant!("ack-before-persist") {
            matched
        } else {
            matched.min(self.storing.durable())
        };
        let is_new = stored > self.following.acked;
        if is_new || stored == matched {
            self.following.ack_due = stored < matched;
            self.following.acked = stored;
            self.send(leader, Body::AppendAck { matched: stored }, out);
        }
    }
}
