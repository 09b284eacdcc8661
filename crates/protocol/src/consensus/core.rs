//! [`Core`]: a member's state, input dispatch and timers.

use {
    super::{
        client::{clock::Clock, proposals::Proposals, reads::Reads},
        config::{Config, ConfigError},
        damage::{Damage, reuse::first_sequence},
        election::{Candidate, Following},
        entry::{Entry, EntryBody},
        ids::{Index, LogIndex, Member, PeerKey, Position},
        input::{Event, Input, NotDone, Outcome, Output, Outputs},
        lineage::{Lineages, formation::Fresh, resubmit::Retired},
        membership::{
            Preference,
            keepers::Keeping,
            lives::record_location,
            stopping::{Intent, Stopping},
        },
        message::Body,
        mutants::mutant,
        replication::{
            apply::Applying,
            fetches::Fetches,
            leader::{Cx, Leader},
            log::{Log, Mark},
            storing::Storing,
        },
        state::{HardState, SnapshotMeta},
    },
    core::time::Duration,
    mosaik_primitives::{
        prng::Prng,
        time::{Instant, UnixMillis},
    },
    std::collections::{BTreeMap, BTreeSet},
};

/// A member's current role, with the state specific to that role.
#[derive(Debug)]
pub(super) enum Role {
    /// Belongs to no lineage.
    Fresh(Box<Fresh>),
    Follower,
    Candidate(Candidate),
    Leader(Box<Leader>),
    /// The lineage lost a merge, and the member is resubmitting its commands to the winner.
    Retired(Box<Retired>),
    /// Has left, or its store has failed.
    Stopped,
}

/// The persisted state that a member starts from.
#[derive(Clone, Debug, Default)]
pub struct Restored {
    /// The latest hard state; `None` for a member that never ran.
    pub hard_state: Option<HardState>,
    /// The metadata of the latest snapshot, from which the state machine was restored.
    pub snapshot: Option<SnapshotMeta>,
    /// The log entries, in order and without gaps. They follow or overlap the snapshot. Entries
    /// that conflict with the snapshot are left over from a crash, and are dropped.
    pub entries: Vec<Entry>,
    /// A fingerprint of the store's location, used to detect a copied or restored store, which may
    /// lack acknowledged entries. If 0 (unknown), the store is assumed to be complete.
    pub place: u64,
    /// Identifies the backup or restore that created the store, or 0 if none did.
    pub backup: u64,
}

/// A member of a group.
///
/// See [`Input`] for the contract with its driver.
#[derive(Debug)]
pub struct Core {
    pub(super) config: Config,
    pub(super) now: Instant,
    pub(super) started: Instant,
    pub(super) rng: Prng,
    pub(super) clock: Clock,
    pub(super) storing: Storing,
    pub(super) log: Log,
    pub(super) commit: LogIndex,
    pub(super) applying: Applying,
    pub(super) role: Role,
    pub(super) following: Following,
    pub(super) proposals: Proposals,
    pub(super) reads: Reads,
    pub(super) links: BTreeSet<PeerKey>,
    pub(super) fetches: Fetches,
    pub(super) snapshot: Option<Box<SnapshotMeta>>,
    /// The snapshot being fetched.
    pub(super) installing: Option<Box<SnapshotMeta>>,
    pub(super) stopping: Option<Stopping>,
    /// When to repeat a join or leave request.
    pub(super) ask_at: Instant,
    /// For each peer that has come back with a newer incarnation than the membership lists,
    /// that newer incarnation.
    pub(super) later: BTreeMap<PeerKey, u64>,
    pub(super) lineages: Lineages,
    pub(super) damage: Damage,
    /// Set if the group is under keepers.
    pub(super) keeping: Option<Box<Keeping>>,
}

/// Returns the stored or a new hard state, with its start counter incremented.
fn start_again(config: &Config, found: Option<HardState>) -> Result<HardState, StartError> {
    let mut hard = found.unwrap_or(HardState {
        member: Member::new(config.peer, config.incarnation),
        ..HardState::default()
    });
    if hard.member.peer != config.peer && !config.guarded {
        return Err(StartError::OtherPeer(hard.member.peer));
    }
    hard.starts += 1;
    if mutant!("vote-forgotten-on-restart") {
        hard.vote = None;
    }
    Ok(hard)
}

impl Core {
    /// Creates a member from its persisted state and appends its first outputs to `out`.
    ///
    /// Fails if an entry cannot be decoded, because voting with a damaged log could rewrite
    /// committed history.
    pub fn new(
        config: Config,
        restored: Restored,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<Self, StartError> {
        let mut core = Self::restore(config, restored, now, out)?;
        core.settle(out);
        Ok(core)
    }

    /// Like [`Core::new`], for a store that has dropped damaged writes which may have been
    /// acknowledged. Use this at every start until the core reports [`Event::Repaired`].
    pub fn after_damage(
        config: Config,
        restored: Restored,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<Self, StartError> {
        let stored = restored.hard_state.as_ref().map(|hard| hard.member);
        let mut core = Self::restore(config, restored, now, out)?;
        core.abstain();
        if stored != Some(core.me()) && !core.lineage().is_none() {
            // The store is a copy or another node's, so nobody relies on this member anyway.
            core.end_abstention();
        }
        core.settle(out);
        Ok(core)
    }

    fn restore(
        config: Config,
        restored: Restored,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<Self, StartError> {
        config.validate()?;
        let mut rng = Prng::new(config.seed);
        let mut hard = start_again(&config, restored.hard_state)?;
        // Incarnations are the times at which members began to look for their group.
        let age = Duration::from_millis(config.incarnation.saturating_sub(hard.member.incarnation));
        let sequence = first_sequence(hard.starts, config.seed);
        let was = record_location(
            &mut hard,
            (restored.place, restored.backup),
            &config,
            &mut rng,
        );
        let (log, wipe) = if hard.lineage.is_none() {
            hard.commit = LogIndex::ZERO;
            (
                Log::default(),
                !restored.entries.is_empty() || restored.snapshot.is_some(),
            )
        } else {
            restore_log(restored.snapshot.as_ref(), restored.entries, hard.commit)?
        };
        let snapshot = restored.snapshot.filter(|_| !hard.lineage.is_none());
        let applied = snapshot
            .as_ref()
            .map_or(LogIndex::ZERO, |meta| meta.last.index);
        let commit = hard.commit.max(applied).min(log.last_index());
        hard.commit = commit;
        hard.term = hard.term.max(log.last().term);
        let fresh = hard.lineage.is_none();
        let mut core = Self {
            now,
            started: now,
            rng,
            clock: Clock::default(),
            commit,
            applying: snapshot.as_ref().map_or_default(Applying::after),
            role: Role::Follower,
            following: Following::default(),
            proposals: Proposals::new(sequence),
            reads: Reads::new(sequence),
            links: BTreeSet::new(),
            fetches: Fetches::default(),
            snapshot: snapshot.map(Box::new),
            installing: None,
            stopping: None,
            ask_at: now,
            later: BTreeMap::new(),
            lineages: Lineages::new(age.saturating_sub(config.bootstrap_delay), now),
            damage: Damage::new(!fresh),
            storing: Storing::new(hard, log.last_index()),
            keeping: None,
            log,
            config,
        };
        // Persist the incremented start counter before sending anything. Operation ids contain it,
        // so losing it in a crash would lead to reused ids.
        core.storing.change();
        core.following.heard = now;
        if wipe {
            core.storing.reset(core.log.base().at);
        }
        core.append_recovery();
        if core.me().peer != core.config.peer {
            core.inherit(out);
        }
        core.reset_election_timer();
        core.forget_lost_genesis(out);
        if fresh {
            core.role = Role::Fresh(Box::new(Fresh::new(now)));
        }
        if let Some(was) = was {
            core.start_as_another(was, out);
        }
        Ok(core)
    }

    /// Handles one input and appends the resulting outputs to `out`.
    ///
    /// `now` should be monotonic. If it decreases, the previous value is used.
    pub fn handle(&mut self, now: Instant, input: Input, out: &mut Outputs) {
        self.discount_pause(now);
        self.now = self.now.max(now);
        if matches!(self.role, Role::Stopped) {
            refuse(input, out);
            return;
        }
        self.take(input, out);
        self.review_attempt();
        self.take_seat(out);
        self.follow_record(out);
        self.tick(out);
        self.settle(out);
    }

    fn take(&mut self, input: Input, out: &mut Outputs) {
        match input {
            Input::Tick => {}
            Input::Clock(time) => self.set_clock(time),
            Input::Receive(message) => self.receive(message, out),
            Input::Persisted(token) => {
                if self.storing.confirm(token, out) {
                    self.tally(out);
                }
            }
            Input::StorageFailed => {
                self.send_farewell(out);
                self.stop("the store has failed", out);
            }
            Input::Propose(proposals) => {
                self.skip_used_sequences();
                self.propose(proposals, out);
            }
            Input::Read(id) => self.read(id, out),
            Input::Applied(index) => self.on_applied(index),
            Input::Fetched { from, entries } => self.on_fetched(from, &entries, out),
            Input::SnapshotTaken { meta, upto } => self.on_snapshot_taken(meta, upto),
            Input::SnapshotInstalled(position) => self.on_snapshot_installed(position, out),
            Input::SnapshotFailed(position) => self.on_snapshot_failed(position),
            Input::LinkUp(peer) => self.on_link_up(peer, out),
            Input::LinkDown(peer) => self.on_link_down(peer),
            Input::Delayed(peer) => self.on_delayed(peer),
            Input::Discovered(peers) => self.lineages.set_discovered(peers),
            Input::Transfer(to) => self.on_transfer(to),
            Input::Vote(preference) => self.take_part(preference),
            Input::Leave => self.begin_to_stop(Intent::Leave),
            Input::Connecting(connecting) => self.lineages.set_connecting(connecting),
            Input::LocalHolders(peers) => self.lineages.set_local_holders(peers),
            Input::Stop => self.on_stop(),
            Input::Process { member, running } => self.on_process(member, running, out),
            Input::SetAside if self.damage.has_conflict() => self.leave_conflict(out),
            Input::SetAside => self.on_set_aside(),
            Input::Horizon(horizon) => self.lineages.set_horizon(horizon),
            Input::Keeping(keeping) => self.on_keeping(keeping),
            Input::Recover => self.recover(out),
            Input::Forget => self.forget(out),
            Input::Permitted(token) => self.on_permitted(token),
            Input::Remove(member) => self.on_leave_request(member, member, out),
            Input::Barred(bar) => self.on_barred(bar),
        }
    }

    fn tick(&mut self, out: &mut Outputs) {
        match &self.role {
            Role::Fresh(_) => self.fresh_tick(out),
            Role::Follower => self.follower_tick(out),
            Role::Candidate(_) => self.candidate_tick(out),
            Role::Leader(_) => self.leader_tick(out),
            Role::Retired(_) => self.retired_tick(out),
            Role::Stopped => return,
        }
        self.leaderless_tick(out);
        self.survey_tick(out);
        self.rival_tick(out);
        self.fork_tick();
        self.fetches.again_at.take_if(|at| *at <= self.now);

        self.ask_to_vote(out);
        self.ask_to_read(out);
        self.proposals.expire(self.now, out);
        self.reads.expire(self.now, out);
    }

    /// Runs after each input: does the work that has become possible, then emits pending writes.
    pub(super) fn settle(&mut self, out: &mut Outputs) {
        self.review_abstention(out);
        self.lead(out);
        self.emit_committed(out);
        self.forward(out);
        self.acknowledge(out);
        self.stopping_tick(out);
        if !matches!(self.role, Role::Stopped) {
            self.update_survey(out);
        }
        self.track_leader();
        if let Some(leader) = self.following.leader
            && !self.lineages.is_gathering()
        {
            self.report_rival(leader, out);
        }
        self.storing.flush(out);
        self.storing.time_writes(self.now);
    }

    /// Returns when the next [`Input::Tick`] is due, or `None` if no timer is pending.
    pub fn next_deadline(&self) -> Option<Instant> {
        let role = match &self.role {
            Role::Fresh(fresh) => Some(fresh.deadline(self)),
            Role::Follower => self.follower_deadline(),
            Role::Candidate(candidate) => Some(candidate.retry_at),
            Role::Leader(leader) => leader.deadline(),
            Role::Retired(retired) => Some(retired.retry_at),
            Role::Stopped => return None,
        };
        let can_ask = self.leader_to_read_from().is_some();
        let is_leaving = self.is_leaving() && !matches!(self.role, Role::Leader(_));
        let asking = (is_leaving || self.could_ask_to_vote()).then_some(self.ask_at);
        [
            role,
            asking,
            self.lineages.deadline(self.now),
            self.fetches.again_at,
            self.proposals.deadline(),
            self.reads.deadline(can_ask),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Returns this member's identity.
    pub fn me(&self) -> Member {
        self.storing.hard().member
    }

    pub(super) fn is_observer(&self) -> bool {
        self.config.preference == Preference::Observer
    }

    /// Returns whether this member's log is too doubtful to lead or continue the group with.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.damage.abstains() || self.damage.has_conflict()
    }

    pub(super) fn is_voter(&self) -> bool {
        let me = self.me();
        let membership = self.log.membership();
        membership.is_voter(&me)
            || (mutant!("count-learners") && membership.learners().contains(&me))
    }

    pub(super) fn send(&mut self, to: Member, body: Body, out: &mut Outputs) {
        self.storing.send(to, body, out);
    }

    /// If this member leads, returns the leader's state and a `Cx` that borrows the other fields.
    pub(super) fn leading(&mut self) -> Option<(&mut Leader, Cx<'_>)> {
        let Role::Leader(leader) = &mut self.role else {
            return None;
        };
        let cx = Cx {
            config: &self.config,
            storing: &mut self.storing,
            log: &mut self.log,
            fetches: &mut self.fetches,
            snapshot: self.snapshot.as_deref(),
            links: &self.links,
            keeping: self.keeping.as_deref(),
            commit: self.commit,
            now: self.now,
        };
        Some((leader, cx))
    }

    pub(super) fn jittered_heartbeat(&mut self) -> Instant {
        let jitter = self.rng.upto(self.config.heartbeat_jitter);
        self.now + self.config.heartbeat_interval + jitter
    }

    /// Returns how long to wait for a response before repeating a request.
    pub(super) fn retry_interval(&self) -> Duration {
        self.config.heartbeat_interval / 2
    }

    pub(super) fn stop(&mut self, why: &'static str, out: &mut Outputs) {
        self.role = Role::Stopped;
        self.proposals.fail(out);
        self.reads.fail(out);
        out.push(Output::Event(Event::Stopped(why)));
    }
}

pub(super) fn violation(peer: PeerKey, what: &'static str, out: &mut Outputs) {
    out.push(Output::Event(Event::Violation { peer, what }));
}

fn refuse(input: Input, out: &mut Outputs) {
    match input {
        Input::Propose(proposals) => {
            let outcome = Outcome::NotDone(NotDone::Stopped);
            out.extend(
                proposals
                    .into_iter()
                    .map(|p| Output::Proposal(p.id, outcome)),
            );
        }
        Input::Read(id) => out.push(Output::Read(id, super::input::ReadOutcome::Offline)),
        _ => {}
    }
}

fn restore_log(
    snapshot: Option<&SnapshotMeta>,
    entries: Vec<Entry>,
    commit: LogIndex,
) -> Result<(Log, bool), StartError> {
    let mut log = snapshot.map_or_else(Log::default, Log::after);
    let cache = 1 << 20;
    // Reset the stored log if it ends before the snapshot or conflicts with it. Reset an empty log
    // too, or the store would append at its old end instead of after the snapshot.
    let covered = log.last();
    let falls_short = entries
        .last()
        .map_or(snapshot.is_some(), |last| last.index < covered.index);
    let diverges = falls_short
        || entries
            .iter()
            .any(|entry| entry.index == covered.index && entry.term != covered.term);
    if !diverges && let Some(base) = base_below(&log, &entries)? {
        log.reach_back(base);
    }
    for entry in entries {
        if diverges || entry.index <= covered.index {
            continue;
        }
        let index = entry.index;
        if index != log.last_index().next() || entry.term < log.last().term {
            return Err(StartError::Gap { index });
        }
        let body = entry
            .decode()
            .map_err(|error| StartError::Entry { index, error })?;
        log.append(entry, &body);
        log.evict(index.min(commit), cache);
        if index <= commit {
            // Prune the deduplication window right away. Its history is kept for pending proposals
            // to look up their outcomes, and no proposal survives a restart.
            log.forget_operations(log.end().commands);
        }
    }
    Ok((log, diverges))
}

/// Returns where the log begins if the stored entries that the snapshot covers are kept, or
/// `None` if `entries` do not lead up to the snapshot without gaps. The result marks the
/// position before the first usable entry. In a compacted log it marks the first stored
/// entry, because the term of the entry before that one is unknown.
fn base_below(log: &Log, entries: &[Entry]) -> Result<Option<Mark>, StartError> {
    let end = log.base();
    let count = entries.partition_point(|entry| entry.index <= end.at.index);
    let below = &entries[..count];
    let gapless = below
        .windows(2)
        .all(|pair| pair[1].index == pair[0].index.next());
    let Some(first) = below.first() else {
        return Ok(None);
    };
    if !gapless || below.last().map(Entry::position) != Some(end.at) {
        return Ok(None);
    }
    let whole = first.index == LogIndex(1);
    let mut commands = 0;
    for entry in &below[usize::from(!whole)..] {
        let body = entry.decode().map_err(|error| StartError::Entry {
            index: entry.index,
            error,
        })?;
        if let EntryBody::Commands(held) = body {
            commands += u64::from(held.count);
        }
    }
    Ok(Some(Mark {
        at: if whole {
            Position::ZERO
        } else {
            first.position()
        },
        commands: Index(end.commands.0.saturating_sub(commands)),
        time: UnixMillis::default(),
    }))
}

/// Why a member cannot start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The configuration is invalid.
    #[error("configuration: {0}")]
    Config(#[from] ConfigError),
    /// The store belongs to another node.
    #[error("the store belongs to {0}; start with that identity, or with an empty data directory")]
    OtherPeer(PeerKey),
    /// A stored entry cannot be read. The store is damaged; nothing was changed.
    #[error("stored entry {index}: {error}")]
    Entry {
        /// The index of the entry.
        index: LogIndex,
        /// The decoding error.
        error: super::wire::WireError,
    },
    /// An entry does not follow its predecessor. The store is damaged; nothing was changed.
    #[error("the stored log does not continue at entry {index}")]
    Gap {
        /// The index of the entry.
        index: LogIndex,
    },
}
