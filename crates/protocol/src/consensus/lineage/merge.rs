//! Merges two lineages of one group that committed different commands while partitioned.
//!
//! The `rank` module decides which side wins. The losing leader appends a
//! seal, after which nothing is committed, so that its members agree on the final log. Each writer
//! then resubmits the commands after the point where the logs diverge. The commands keep their
//! operation ids and are therefore applied once. Only then does the member drop its log and join
//! the winner.
//!
//! If the losing side has no leader, its members time out and resubmit their whole logs, because
//! any entry may have been committed. The proposer of an entry that was not committed was told that
//! the outcome is unknown.
//!
//! The winner is chosen only from the hellos of leaders that have committed in their term. The rank
//! that a leader advertises never decreases until it announces that it yields, so two leaders never
//! yield to each other. After an election, however, the new leader may rank lower: it has at least
//! as many commands, but may have fewer voters or a less compacted log. If that happens while a
//! hello is in flight, both sides can be sealed. Each then continues alone, as described below.
//!
//! No member waits forever (see [`Core::give_up_waiting`]). If the winner disappears before the
//! resubmission completes, a member of an unsealed lineage becomes a follower again. A writer of a
//! sealed lineage starts a new lineage from its log, unless another lineage accepts it first.

use crate::consensus::{
    ancestry::Prefix,
    config::{MergePolicy, limits},
    core::{Core, Role},
    entry::{EntryBody, Seal},
    ids::{Index, Lineage, LogIndex, Member, Position, Term},
    input::{Event, Output, Outputs},
    lineage::{
        descent::Kinship, formation::Fresh, guarded::Attempt, leaderless::Stall, resubmit::Retired,
    },
    message::{Body, Hello, Resubmit},
    mutants::mutant,
    replication::{leader::Leader, log::Log},
    state::{History, SnapshotMeta},
};

#[derive(Debug)]
pub(crate) struct Foreign {
    pub(crate) member: Member,
    pub(crate) lineage: Lineage,
}

impl Core {
    /// Returns whether this lineage is losing a merge. Its log must then not be compacted, because
    /// the commands will be resubmitted to the winner.
    pub(crate) fn is_giving_way(&self) -> bool {
        self.seal_in_log().is_some() || matches!(self.role, Role::Retired(_))
    }

    /// If the log has the entry that ends this lineage in a merge (its seal), returns that entry's
    /// index and the winning lineage. A seal inherited from an ancestor is ignored.
    pub(crate) fn seal_in_log(&self) -> Option<(LogIndex, Lineage)> {
        self.log.seal(self.lineage())
    }

    /// Returns whether this member resubmits its commands after losing a merge. Observers never do.
    fn hands_over(&self) -> bool {
        self.config.merge != MergePolicy::Discard
            && (!self.is_observer() || mutant!("reader-resubmits"))
    }

    /// Returns whether this member has compacted commands beyond the `shared` log prefix. It
    /// cannot resubmit compacted commands, so joining the other lineage would lose them.
    fn must_stay(&self, shared: Prefix) -> bool {
        self.hands_over()
            && self.log.base().commands > shared.commands
            && !mutant!("cut-log-gives-way")
    }

    /// Returns whether nothing can be committed in this lineage any more.
    pub(crate) fn is_sealed(&self) -> bool {
        self.seal_in_log()
            .is_some_and(|(index, _)| index <= self.commit)
    }

    pub(crate) fn send_hello_to_non_members(&mut self, out: &mut Outputs) {
        let interval = self.config.election_timeout / 2;
        let now = self.now;
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        if now < leader.hello_at {
            return;
        }
        leader.hello_at = now + interval;
        let membership = self.log.membership();
        let non_members: Vec<_> = self
            .links
            .iter()
            .filter(|peer| membership.member_on(**peer).is_none())
            .copied()
            .collect();
        for peer in non_members {
            self.say_hello(Member::new(peer, 0), true, out);
        }
    }

    /// Handles a hello from another lineage, received directly or relayed by a follower.
    pub(crate) fn on_foreign(
        &mut self,
        member: Member,
        lineage: Lineage,
        hello: &Hello,
        out: &mut Outputs,
    ) {
        if lineage.is_none() || lineage == self.lineage() || hello.group != self.config.group {
            return;
        }
        if member.peer == self.config.peer {
            // Ignore a relayed hello from an earlier incarnation of this node.
            return;
        }
        if self.lineages.foreign.len() < limits::MEMBERS
            || self.lineages.foreign.contains_key(&member.peer)
        {
            self.lineages
                .foreign
                .insert(member.peer, Foreign { member, lineage });
        }
        self.wake();
        if matches!(self.role, Role::Retired(_)) {
            self.on_foreign_while_retired(member, lineage, hello);
            return;
        }
        self.abandon_if_blocked(out);
        let decides = hello.leader == Some(member) && hello.formed;
        if matches!(self.role, Role::Fresh(_) | Role::Stopped) || !decides {
            return;
        }
        self.note_rival(member, lineage, hello);
        self.note_fork(member, lineage, hello);
        if let Some(leader) = self.following.leader
            && matches!(self.role, Role::Follower)
        {
            if self.links.contains(&member.peer) {
                let hello = Box::new(hello.clone());
                self.send(
                    leader,
                    Body::Foreign {
                        member,
                        lineage,
                        hello,
                    },
                    out,
                );
            }
            return;
        }
        self.give_way_if_due(member, lineage, hello, out);
    }

    /// Starts merging into `lineage` if that lineage should win the merge. Called on leaders
    /// and on members that have no leader.
    fn give_way_if_due(
        &mut self,
        member: Member,
        lineage: Lineage,
        hello: &Hello,
        out: &mut Outputs,
    ) {
        let kinship = self.kinship(lineage, hello);
        let Kinship {
            generation,
            descends,
            shared,
            inherited,
            ..
        } = kinship;
        let leads = self.is_leader();
        // Never merge a restored group with its original, because that would undo the restore.
        if hello.sealed || generation.is_ne() || !leads && self.can_follow(hello, &kinship) {
            return;
        }
        if !leads && self.is_stranger() {
            // The host may have kept this log in order to replay commands that were given up.
            let dropped = self.log.end().commands.distance(shared.commands);
            return self.start_over_in(lineage, Some(member), (0, dropped), out);
        }
        let silence = self.now.since(self.following.heard);
        let heavier = self.is_outranked(lineage, hello, inherited);
        // Check whether the other lineage is the successor of this one. An outlived member
        // need not be cut off if the sender itself has continued this lineage.
        let goes_on = descends && self.is_cut_off()
            || hello.continues == self.lineage() && self.is_outlived();
        // A non-voter can leave without affecting elections in this lineage.
        let is_spare = self.is_cut_off()
            && self.is_outsider(self.me().peer)
            && self
                .fellows()
                .all(|report| !report.votes() || self.is_outsider(report.member.peer));
        // A member without a leader joins even a lower-ranked lineage in three cases: that lineage
        // is the successor of this one, this member is not needed for elections, or its leader has
        // been silent for a very long time.
        let hopeless =
            !leads && (goes_on || is_spare || silence >= self.config.death_timeout() * 5);
        if !heavier && !hopeless {
            return;
        }
        let waited_enough = silence >= self.config.death_timeout() * 2;
        let is_fork = !goes_on || !self.is_outlived() && self.log.end().commands > shared.commands;
        if self.has_only_genesis() && !leads {
            // The lineage has no commands, so it can simply be dropped.
            if waited_enough {
                self.forget_lineage(out);
                self.role = Role::Fresh(Box::new(Fresh::joining(self.now, lineage, member)));
            }
        } else if self.config.merge == MergePolicy::Refuse && is_fork
            || leads && self.must_stay(shared)
        {
            out.push(Output::Event(Event::Apart(lineage)));
        } else if leads {
            self.seal(lineage, member, out);
        } else if hopeless || waited_enough && !self.must_stay(shared) {
            // A member that has compacted commands (`must_stay`) cannot resubmit them, so it leaves
            // only if `hopeless` is set. Otherwise it stays, as its vote may help to elect a
            // leader.
            self.retire(lineage, Some(member), out);
        }
    }

    /// Handles a hello from another lineage after this member has lost a merge, and updates the
    /// peer to which it resubmits its commands. If the winner has stopped responding, any
    /// unsealed lineage that has a leader becomes the new winner.
    fn on_foreign_while_retired(&mut self, member: Member, lineage: Lineage, hello: &Hello) {
        let (now, death_timeout) = (self.now, self.config.death_timeout());
        let kinship = self.kinship(lineage, hello);
        let (start, lacking) = (
            self.hand_over_after(kinship.shared),
            self.lacking(kinship.shared),
        );
        let Role::Retired(retired) = &mut self.role else {
            return;
        };
        let other = lineage != retired.winner;
        let lost = now.since(retired.heard) > death_timeout;
        let open = hello.formed && !hello.sealed && hello.leader.is_some();
        if !open || other && !lost || kinship.generation.is_ne() {
            return;
        }
        let leads = hello.leader == Some(member);
        retired.winner = lineage;
        retired.contact = retired.contact.filter(|_| !lost && !leads).or(Some(member));
        if other {
            // The winner has changed. Resubmit from the beginning, because the new winner has not
            // received the earlier batches and needs the commands in order.
            retired.heard = now;
            retired.start_over(start, lacking);
        } else if retired.next <= start.index || retired.lacks_commands() && lacking.is_none() {
            // Skip ahead: the winner already has the entries that would be resubmitted next.
            retired.start_over(start, lacking);
        }
    }

    /// Returns the log prefix that is not resubmitted to the winner of a merge: the `shared` prefix
    /// or the compacted prefix, whichever is longer.
    fn hand_over_after(&self, shared: Prefix) -> Prefix {
        let base = self.log.base();
        shared.max(Prefix {
            index: base.at.index,
            commands: base.commands,
        })
    }

    /// Builds a query that asks whether the winner has the commands that this member has compacted.
    /// Other members must resubmit those commands before this member can send the rest.
    fn lacking(&self, shared: Prefix) -> Option<Resubmit> {
        let base = self.log.base();
        self.must_stay(shared).then(|| Resubmit {
            upto: base.commands,
            runs: self.log.window().latest(base.commands),
            commands: Vec::new(),
        })
    }

    fn seal(&mut self, winner: Lineage, contact: Member, out: &mut Outputs) {
        if mutant!("merge-without-seal") {
            self.retire(winner, Some(contact), out);
            return;
        }
        let Some((leader, mut cx)) = self.leading() else {
            return;
        };
        if !leader.is_ready(cx.commit) || cx.seal().is_some() {
            return;
        }
        let body = EntryBody::Seal(Seal {
            lineage: cx.storing.hard().lineage,
            winner,
        });
        let bytes = body.encode();
        cx.append(&body, bytes);
        leader.wake(cx.now);
    }

    /// Makes the leader of a lineage that lost a merge step down and start resubmitting its
    /// commands. First waits, up to a timeout, until all followers know that the lineage's
    /// final entry (the seal) is committed.
    pub(crate) fn retire_once_seal_announced(&mut self, out: &mut Outputs) {
        let emitted = self.applying.emitted();
        let Some((leader, mut cx)) = self.leading() else {
            return;
        };
        let Some((index, winner)) = cx.seal().filter(|(index, _)| *index <= emitted) else {
            return;
        };
        let untold = |leader: &Leader| {
            leader
                .peers
                .values()
                .any(|progress| progress.knows_commit < index)
        };
        let since = *leader.sealed_since.get_or_insert(cx.now);
        let all_stored = leader
            .peers
            .values()
            .all(|progress| progress.matched >= index);
        if untold(leader) && all_stored && leader.seal_round != Some(leader.round) {
            leader.heartbeat(false, &mut cx, out);
            leader.seal_round = Some(leader.round);
        }
        if !untold(leader) || cx.now.since(since) >= cx.config.election_timeout {
            self.retire_sealed(winner, out);
        }
    }

    /// Makes a follower in a lineage that lost a merge start resubmitting its commands, once
    /// the lineage's final entry (the seal) is committed and has been passed to the driver.
    pub(crate) fn retire_when_sealed(&mut self, out: &mut Outputs) {
        if !matches!(self.role, Role::Follower | Role::Candidate(_)) || self.is_stranger() {
            return;
        }
        if let Some((index, winner)) = self.seal_in_log()
            && index <= self.applying.emitted()
        {
            self.acknowledge(out);
            self.retire_sealed(winner, out);
        }
    }

    fn retire_sealed(&mut self, winner: Lineage, out: &mut Outputs) {
        let mut of_winner = self
            .lineages
            .foreign
            .values()
            .filter(|foreign| foreign.lineage == winner);
        let contact = of_winner.next().map(|foreign| foreign.member);
        let commands = self.committed_commands();
        let lineage = self.lineage();
        out.push(Output::Event(Event::Sealed {
            lineage,
            winner,
            commands,
        }));
        self.retire(winner, contact, out);
    }

    fn retire(&mut self, winner: Lineage, contact: Option<Member>, out: &mut Outputs) {
        let commands = self.committed_commands();
        let sealed = self.is_sealed();
        let (upto, mut limit) = if sealed {
            (self.commit, commands)
        } else {
            (self.log.last_index(), self.log.end().commands)
        };
        if mutant!("merge-loses-last") {
            limit = limit.prev();
        }
        let death_timeout = self.config.death_timeout();
        let grace = death_timeout * 8 + self.rng.upto(death_timeout);
        let of_winner = self.reports().filter(|report| report.lineage == winner);
        let shared = of_winner
            .map(|report| self.kinship(winner, &report.hello).shared)
            .max()
            .unwrap_or_default();
        let start = self.hand_over_after(shared);
        let discard = !self.hands_over();
        // An observer resubmits nothing, so its commands normally count as dropped. If the log is
        // sealed, however, the writers resubmit the same commands, so they are not lost.
        let is_kept = !discard || sealed && self.config.merge != MergePolicy::Discard;
        let retired = Retired {
            winner,
            contact,
            heard: self.now,
            grace,
            upto: if discard { LogIndex::ZERO } else { upto },
            limit,
            batch: self.lacking(shared),
            next: start.index.next(),
            next_command: start.commands.next(),
            resubmitted: 0,
            counted: Index::ZERO,
            dropped: if is_kept {
                0
            } else {
                limit.distance(shared.commands)
            },
            retry_at: self.now,
        };
        if let Role::Leader(leader) = &mut self.role {
            let reads = leader.rounds.drain();
            self.reads.take_back(reads);
        }
        self.following.leader = None;
        self.fetches.give_up(|_| true);
        self.role = Role::Retired(Box::new(retired));
        let term = self.storing.hard().term;
        out.push(Output::Event(Event::Leader { leader: None, term }));
        self.retired_tick(out);
    }

    /// Stops waiting for an unresponsive winner after a timeout. Returns whether it stopped.
    ///
    /// A member of an unsealed lineage still has its log and promised nothing by retiring. It
    /// becomes a follower again, since an election may need its vote. A sealed lineage can commit
    /// nothing more, so after a long wait each writer starts its own lineage from the sealed log.
    /// Those lineages merge as usual, and operation ids deduplicate their common commands.
    /// A guarded member waits for an order instead.
    pub(crate) fn give_up_waiting(&mut self, out: &mut Outputs) -> bool {
        let Role::Retired(retired) = &self.role else {
            return false;
        };
        let waited = self.now.since(retired.heard);
        if !self.is_sealed() && waited > self.config.death_timeout() {
            if retired.lacks_commands() {
                out.push(Output::Event(Event::Apart(retired.winner)));
            }
            self.step_down(out);
            self.following.heard = self.now;
            return true;
        }
        let grace = retired.grace;
        if waited > self.config.stall_timeout() {
            self.set_stall(Some(Stall::default()), out);
        }
        if self.is_sealed() && waited > grace && !self.is_observer() && !self.config.guarded {
            self.continue_alone(true, out);
            return true;
        }
        false
    }

    /// Completes the merge: drops the old lineage and joins the winner as a new member.
    pub(crate) fn rejoin(&mut self, out: &mut Outputs) {
        if let Role::Retired(retired) = &self.role {
            let counts = (retired.resubmitted, retired.dropped);
            self.start_over_in(retired.winner, retired.contact, counts, out);
        }
    }

    /// Erases the lineage and its log, and takes a new incarnation.
    pub(crate) fn leave_lineage(&mut self, out: &mut Outputs) {
        let hard = self.storing.change();
        hard.lineage = Lineage::NONE;
        hard.member.incarnation += 1;
        hard.term = Term::ZERO;
        hard.vote = None;
        hard.commit = LogIndex::ZERO;
        hard.continued = None;
        hard.history = History {
            backup: hard.history.backup,
            ..History::default()
        };
        self.lineages.gathering = None;
        self.lineages.leaderless = None;
        self.lineages.attempt = Attempt::default();
        self.storing.drop_held();
        self.storing.reset(Position::ZERO);
        self.log = Log::after(&SnapshotMeta::default());
        (self.commit, self.applying) = Default::default();
        self.snapshot = None;
        self.installing = None;
        self.fetches.leave();
        self.lineages.foreign.clear();
        self.later.clear();
        self.following
            .reset(None, mosaik_primitives::time::Instant::ZERO);
        self.reads.change_lineage();
        self.proposals.change_lineage(out);
    }
}
