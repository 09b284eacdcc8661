//! Checks an incoming message's recipient, lineage and term, and dispatches it.

use super::{
    core::{Core, Role},
    ids::{Lineage, Member},
    input::Outputs,
    message::{Body, Hello, Message},
    mutants::mutant,
};

impl Core {
    pub(super) fn receive(&mut self, message: Message, out: &mut Outputs) {
        let me = self.me();
        let to_me = message.to == me
            || message.to.peer == me.peer
                && (is_for_any_incarnation(&message.body) || mutant!("incarnation-ignored"));
        if !to_me || message.from.peer == me.peer {
            return;
        }
        if self.damage.has_conflict() || self.abstains_from(&message) {
            return;
        }
        match message.body {
            Body::Hello(hello) => {
                self.on_hello(message.from, (message.lineage, message.term), &hello, out);
            }
            Body::Genesis(entry) => self.on_genesis(message.from, message.lineage, entry, out),
            Body::Resubmit(resubmit) => {
                self.on_resubmit(message.from, message.lineage, &resubmit, out);
            }
            Body::ResubmitAnswer { lineage, .. } if lineage == self.lineage() => {
                self.on_resubmit_answer(message.from, message.lineage, &message.body, out);
            }
            Body::ResubmitAnswer { .. } => {}
            Body::Farewell { last } => self.on_ended(message.from, last, out),
            Body::Outlived {
                incarnation,
                surely,
            } => {
                // The sender says that this member's incarnation is outdated. Treat that as certain
                // only if the sender's term is at least the term of our last log entry. Do not
                // compare with our current term, because failed elections may have raised it above
                // the real leader's.
                let known = if mutant!("futile-term-shuts-out") {
                    self.storing.hard().term
                } else {
                    self.log.last().term
                };
                let now = message.term >= known;
                let surely = surely && now && message.lineage == self.lineage();
                self.on_outlived(incarnation, surely, out);
            }
            _ => self.receive_in_lineage(message, out),
        }
    }

    pub(super) fn lineage(&self) -> Lineage {
        self.storing.hard().lineage
    }

    fn receive_in_lineage(&mut self, message: Message, out: &mut Outputs) {
        if message.lineage.is_none() {
            return;
        }
        if self.lineage().is_none() {
            if !is_from_leader(&message.body) {
                return;
            }
            self.adopt_lineage(message.lineage, out);
        }
        if message.lineage != self.lineage() || matches!(self.role, Role::Retired(_)) {
            return;
        }
        let current = self.storing.hard().term;
        let deposes = matches!(
            message.body,
            Body::AppendAck { .. }
                | Body::AppendReject { .. }
                | Body::HeartbeatAck { .. }
                | Body::VoteAnswer { .. }
                | Body::GenesisAnswer { .. }
        );
        if deposes && message.term > current {
            self.become_follower(message.term, None, out);
        }
        if deposes && message.term != self.storing.hard().term {
            return;
        }
        if is_from_leader(&message.body) {
            if self.follow(message.from, message.term, out) {
                self.receive_from_leader(message, out);
            }
            return;
        }
        self.receive_from_member(message, out);
    }

    fn receive_from_leader(&mut self, message: Message, out: &mut Outputs) {
        let from = message.from;
        match message.body {
            Body::Append {
                prev,
                commit,
                entries,
            } => {
                self.on_append(from, prev, commit, entries, out);
            }
            Body::Heartbeat {
                commit,
                round,
                quiesce,
                strength,
            } => {
                self.following.hear_strength(strength);
                self.on_heartbeat(from, (commit, round), quiesce, out);
            }
            Body::Forgot { had } => self.on_forgot(from, had, out),
            Body::Snapshot(meta) => self.on_snapshot(from, meta, out),
            _ => {}
        }
    }

    fn receive_from_member(&mut self, message: Message, out: &mut Outputs) {
        let from = message.from;
        match message.body {
            Body::GenesisAnswer { granted } => self.on_genesis_answer(from, granted, out),
            Body::Join { member, preference } => self.on_join(from, member, preference, out),
            Body::Leave { member } => self.on_leave_request(from, member, out),
            Body::Removed if message.term >= self.storing.hard().term => {
                self.on_removed(from, out);
            }
            Body::PreVote { last } => self.on_pre_vote(&message, last, out),
            Body::PreVoteAnswer { term, granted } => {
                self.on_pre_vote_answer(&message, term, granted, out);
            }
            Body::Vote { last, transfer } => self.on_vote(&message, last, transfer, out),
            Body::VoteAnswer { granted } => self.on_vote_answer(from, granted, out),
            Body::AppendAck { matched } => self.on_append_ack(from, matched, out),
            Body::AppendReject { prev, hint } => self.on_append_reject(from, prev, hint, out),
            Body::HeartbeatAck {
                round,
                matched,
                stored,
                end,
                quiesced,
            } => {
                self.on_heartbeat_ack(from, (round, matched, stored, end), quiesced, out);
            }
            Body::Forward(forward) => self.on_forward(from, &forward, out),
            Body::ForwardAnswer(answer) => self.on_forward_answer(from, &answer, out),
            Body::ReadIndex { seq } => self.on_read_index(from, message.term, seq, out),
            Body::ReadIndexAnswer { seq, index } => self.on_read_answer(from, seq, index),
            Body::TimeoutNow if message.term == self.storing.hard().term => {
                self.on_timeout_now(from, out);
            }
            Body::Ping => self.on_ping(from, out),
            Body::CopyRequest { after } => self.on_copy_request(from, after, out),
            Body::Copy {
                prev,
                commit,
                entries,
            } => self.on_copy(from, (prev, commit), entries, out),
            Body::CopySnapshot(meta) => self.on_copy_snapshot(from, meta, out),
            Body::Pong if self.following.leader == Some(from) => self.heard_leader(),
            Body::Foreign {
                member,
                lineage,
                hello,
            } => {
                self.on_foreign(member, lineage, &hello, out);
            }
            _ => {}
        }
    }

    pub(super) fn hello(&self, answer: bool) -> Box<Hello> {
        let leader = match &self.role {
            Role::Leader(leader) => leader.is_ready(self.commit).then(|| self.me()),
            Role::Follower => self.following.leader,
            _ => None,
        };
        let voters = match &self.role {
            Role::Leader(leader) => leader.most_voters,
            _ => self.log.membership().voters().len() as u32,
        };
        let sees = match &self.role {
            // A founder leaves out the members that do not see it.
            Role::Fresh(fresh) if !self.stands_aside() => fresh.sees(),
            _ => Vec::new(),
        };
        Box::new(Hello {
            group: self.config.group,
            age_ms: if self.lineage().is_none() {
                self.now.since(self.started).as_millis() as u64
            } else {
                self.lineages.age().advertised(self.now)
            },
            preference: self.config.preference,
            formed: !self.commit.is_zero(),
            leader,
            committed: self.committed_commands(),
            voters,
            last: self.log.last(),
            continues: self.storing.hard().continued.unwrap_or_default().1,
            sealed: self.seal_in_log().is_some() || matches!(self.role, Role::Retired(_)),
            sees,
            answer,
            profile: self.profile(),
        })
    }

    pub(super) fn say_hello(&mut self, to: Member, answer: bool, out: &mut Outputs) {
        let hello = self.hello(answer);
        self.send(to, Body::Hello(hello), out);
    }
}

/// Returns whether the message may be sent without knowing the recipient's incarnation.
fn is_for_any_incarnation(body: &Body) -> bool {
    matches!(body, Body::Hello(_) | Body::Farewell { .. })
}

fn is_from_leader(body: &Body) -> bool {
    matches!(
        body,
        Body::Append { .. } | Body::Heartbeat { .. } | Body::Snapshot(_) | Body::Forgot { .. }
    )
}
