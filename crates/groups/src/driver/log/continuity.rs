//! Handles a group's loss of its majority: reports it, and resumes from a surviving log or backup.

use {
    crate::{
        driver::{
            inbox::Command,
            io::{Io, peer_key},
            member::Member,
        },
        error::Halted,
        event::Event,
        stall::Stall,
        status::peer_id,
    },
    core::time::Duration,
    mosaik_peers::{
        discovery::Obstacle,
        util::{
            PeerId,
            inspection::{problem_kind, unix_millis},
            texts,
        },
    },
    mosaik_primitives::{Digest, time::Instant},
    mosaik_protocol::consensus::{self, Input, Lineage},
    std::{path::PathBuf, sync::Arc},
};

/// How long the stall of a machine, or of a group under servers, lasts before it is logged. The core
/// also reports one while busy members are only starting, and advice to recover would then do harm.
const STALL_LOG_DELAY: Duration = Duration::from_secs(10);

/// Decides when a stall is logged. The status shows a stall at once.
#[derive(Debug, Default)]
pub(crate) struct StallWarning {
    /// When the current stall has lasted long enough.
    due: Option<Instant>,
    /// Whether the stall has changed since it was last logged.
    has_changed: bool,
}

impl StallWarning {
    /// Notes that a stall has begun, changed or ended. A new stall is logged at `due`.
    fn note(&mut self, is_stalled: bool, due: Instant) {
        self.due = is_stalled.then(|| self.due.unwrap_or(due));
        self.has_changed = is_stalled;
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.due.filter(|_| self.has_changed)
    }

    /// Returns whether to log the stall now.
    fn take_due(&mut self, now: Instant) -> bool {
        let is_due = self.deadline().is_some_and(|deadline| deadline <= now);
        self.has_changed &= !is_due;
        is_due
    }
}

/// Returns why credentials or releases separate running members from this node, with the remedy. A
/// recovery would then fork the group.
fn refusal(stall: &consensus::Stall, io: &Io) -> Option<String> {
    let missing = || stall.missing.iter().filter_map(peer_id);
    let holder = stall
        .silent_holder
        .and_then(|key| PeerId::from_bytes(&key.0).ok());
    match io.discovery.incompatible_among(missing().chain(holder)) {
        Some(other) => Some(format!("{other}.")),
        None => Some(io.discovery.access()?.separation(missing())?.to_string()),
    }
}

impl Member {
    pub(crate) fn on_stall(&mut self, stall: Option<&consensus::Stall>, io: &Io) {
        let group = *self.config.group_id();
        self.log.stall = stall.map(|stall| Stall {
            group,
            network: *io.links.network_id(),
            missing: stall.missing.iter().filter_map(peer_id).collect(),
            voters: stall.voters,
            writers_needed: stall.writers_needed,
            restarted: stall.restarted,
            restore_conflict: stall
                .generations
                .and_then(|sides| peer_id(&sides.restored).zip(peer_id(&sides.earlier)))
                .map(Box::new),
            silent_process: stall
                .silent_holder
                .and_then(|holder| self.membership.process_of(holder)),
            needed_bytes: None,
            lacks_ticket: io.discovery.lacks_ticket()
                || io.discovery.attempts().iter().any(|attempt| {
                    attempt.obstacle == Some(Obstacle::TicketRefusedThere)
                        && stall
                            .missing
                            .iter()
                            .any(|voter| peer_id(voter) == Some(attempt.address.id))
                }),
            refusal: refusal(stall, io).map(Into::into),
            is_guarded: io.warden.is_some(),
            is_kept: self.shared.kept.is_some(),
            role: self.core.status().role.into(),
            is_damaged: self.core.abstains_for().is_some(),
            lacks_keeper: false,
        });
        self.report_stall(io);
    }

    /// Returns the stall to report. Under keepers, no voter is reported as missing while a majority
    /// is connected: those voters are only late, and a recovery would fork the group.
    fn stall_to_report(&self) -> Option<Stall> {
        let mut stall = self.log.stall.clone().filter(|_| !self.is_denied())?;
        let Some(kept) = &self.shared.kept else {
            return Some(stall);
        };
        let status = self.core.status();
        let is_absent = |keeper| keeper != status.me.peer && self.membership.up(&keeper).is_none();
        stall.lacks_keeper = kept.keeping.lock().keepers.iter().copied().any(is_absent);
        let is_gone = |voter: &&PeerId| !self.is_connected_voter(&peer_key(voter));
        let gone = stall.missing.iter().filter(is_gone).count() + stall.restarted;
        // During a replacement, an election also needs a majority of the earlier voters.
        let has_majority =
            gone == 0 || 2 * gone < stall.voters && status.membership.replacement().is_none();
        if has_majority && !stall.is_damaged && stall.restore_conflict.is_none() {
            stall.missing.clear();
        }
        Some(stall)
    }

    /// Reports a stall again if a late server has disconnected, or a missing one has connected.
    pub(crate) fn review_stall(&mut self, io: &Io) {
        let current = self
            .stall_to_report()
            .filter(|stall| stall.is_kept && self.log.low_space.is_none());
        if current.is_some() && current != self.shared.status.lock().stall {
            self.report_stall(io);
        }
        self.log_stall(io);
    }

    fn report_stall(&mut self, io: &Io) {
        // Other groups must say within 10 s of losing their majority that they cannot continue.
        let is_delayed = self.shared.kept.is_some() || self.config.shard.is_some();
        let due = io.now + STALL_LOG_DELAY * u32::from(is_delayed);
        self.log.stall_warning.note(self.log.stall.is_some(), due);
        self.log_stall(io);
        self.publish_stall(io);
    }

    fn log_stall(&mut self, io: &Io) {
        if !self.log.stall_warning.take_due(io.now) {
            return;
        }
        // A guest that has not joined its zone yet has its own log message for the wait.
        let is_joining = io
            .warden
            .as_ref()
            .is_some_and(|warden| !warden.is_unlocked());
        if let Some(stall) = self
            .stall_to_report()
            .filter(|_| self.log.low_space.is_none() && !is_joining)
            && self.shared.should_log(problem_kind::STALLED_GROUP, "")
        {
            let (group, machine) = (self.config.group_id(), self.shared.machine_name());
            tracing::warn!(target: "mosaik::groups::stall", ?group, machine, "{stall}");
        }
    }

    /// Returns whether the servers deny this client access. Their voters then only seem to be
    /// missing, so the client must not advise a recovery.
    fn is_denied(&self) -> bool {
        self.shared
            .blocked
            .borrow()
            .not_kept
            .as_deref()
            .is_some_and(texts::is_denial)
    }

    /// Publishes why the group cannot continue, if that has changed. A full disk takes precedence:
    /// it makes voters appear to be missing, and recovering the group would not help.
    pub(crate) fn publish_stall(&mut self, io: &Io) {
        let group = *self.config.group_id();
        let stall = match self.log.low_space {
            None => self.stall_to_report(),
            Some(low) => Some(Stall {
                group,
                network: *io.links.network_id(),
                missing: Vec::new(),
                voters: self.core.status().membership.voters().len(),
                writers_needed: 0,
                restarted: 0,
                restore_conflict: None,
                silent_process: None,
                needed_bytes: Some(low.needed_bytes),
                lacks_ticket: false,
                refusal: None,
                is_damaged: false,
                lacks_keeper: false,
                is_guarded: io.warden.is_some(),
                is_kept: self.shared.kept.is_some(),
                role: self.core.status().role.into(),
            }),
        };
        if std::mem::replace(&mut self.shared.status.lock().stall, stall.clone()) == stall {
            return;
        }
        if stall.is_none() {
            info!(?group, "the group has resumed");
        }
        self.events
            .push(stall.map_or(Event::Resumed, Event::Stalled));
        self.touched = true;
    }

    /// Switches from the Raft history `from` to its successor `into`, keeping the machine's state.
    /// `complete` is `true` if `into` is known to contain every acknowledged command.
    pub(crate) fn continue_as(&mut self, from: Lineage, into: Lineage, complete: bool) -> Event {
        let group = self.config.group_id();
        if complete {
            info!(?group, %from, %into, "the group continues with all of its commands");
        } else {
            warn!(
                ?group, %from, %into,
                "the group continues from the best remaining copy; commands that only the missing \
                 voters held, if any, are not in it",
            );
        }
        let applied = u64::from(self.shared.progress.borrow().committed);
        if !self.log.applied.is_zero() && applied > self.core.status().last_command.0 {
            // The state machine has applied more commands than the new log contains. Halt, because
            // new commands would reuse those indices and be skipped as already applied.
            let why = "the group continued while this member was catching up";
            self.halt(Halted::until_restart(why));
        }
        let (from, into) = (Digest::from_bytes(from.0), Digest::from_bytes(into.0));
        self.machine.continue_lineage(into);
        if let Some(position) = self.log.compaction.cancel_request() {
            // Fail the pending snapshot request: its position is in the history that was just left.
            self.inputs.push_back(Input::SnapshotFailed(position));
        }
        Event::Continued { from, into }
    }

    /// Backs up the node's store, before a restored backup or a conflicting log replaces this
    /// member's data.
    pub(crate) fn set_aside(&self, io: &Io) {
        let disk = io
            .disk
            .as_ref()
            .expect("only members on disk set data aside");
        let (store, slot, inbox) = (
            disk.reader().inner().clone(),
            self.slot,
            Arc::clone(&io.inbox),
        );
        io.spawn_blocking(move || {
            let name = format!("{}-{slot}", unix_millis());
            let to = store.directory().join("set-aside").join(name);
            let copied = store.back_up_linked(
                &to,
                &[
                    mosaik_peers::util::IDENTITY_FILE,
                    crate::naming::GENERATIONS_FILE,
                    crate::records::FILE,
                ],
            );
            // Drop this handle before reporting completion, so that it cannot keep the store open.
            drop(store);
            let result = copied.map(|_| to).map_err(|error| error.to_string());
            inbox.notify(Command::SetAside { slot, result });
        });
    }

    pub(crate) fn on_set_aside(&mut self, result: Result<PathBuf, String>) {
        match result {
            Ok(path) if self.health.conflict.is_some() => {
                self.report_conflict(Some(&path));
                self.inputs.push_back(Input::SetAside);
            }
            Ok(path) => {
                warn!(
                    group = ?self.config.group_id(), path = %path.display(),
                    "the group was restored from a backup; this node's later data has been set aside",
                );
                self.inputs.push_back(Input::SetAside);
            }
            Err(error) => {
                let why = format!(
                    "the group has gone on without this node's data, which cannot be set aside: {error}"
                );
                self.halt(Halted::Storage(why.into()));
            }
        }
    }
}

#[test]
fn a_stall_is_logged_once_it_has_lasted_ten_seconds_and_then_at_each_change() {
    let mut warning = StallWarning::default();
    // Each row has the second, what the core reports then, and whether the stall is logged.
    for (second, is_stalled, is_logged) in [
        (0, Some(true), false),
        (2, Some(false), false),
        (10, None, false),
        (20, Some(true), false),
        (25, Some(true), false),
        (29, None, false),
        (30, None, true),
        (31, None, false),
        (32, Some(true), true),
    ] {
        let now = Instant::ZERO + Duration::from_secs(second);
        if let Some(is_stalled) = is_stalled {
            warning.note(is_stalled, now + STALL_LOG_DELAY);
        }
        assert_eq!(warning.take_due(now), is_logged, "{second}");
    }
    assert_eq!(warning.deadline(), None);
}
