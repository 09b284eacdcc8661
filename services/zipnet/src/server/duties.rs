//! The task that executes a server's commands, and reports the committee's state.

use {
    super::Shared,
    crate::{
        follower::why_paused,
        problem::{self, Board, Problem, WARNING_INTERVAL},
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik::{PeerId, deployments::Successor},
    std::{sync::Arc, time::Instant},
    tokio::time::{sleep, timeout},
    zipnet_core::{Action, Command, Leader, Params, Peer, RecordBody, Refusal},
};

/// The longest time between two checks of the deadlines.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Keeps two servers with one key from filling the log as they displace each other.
const TWIN_DELAY: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(20);

struct Reported {
    /// The latest record that was counted.
    round: Option<u64>,
    successor: Option<Bytes>,
    outage: Problem,
    pause: Problem,
    fork: Problem,
    next_garbled_warning: Option<Instant>,
}

impl Reported {
    fn new(board: &Board) -> Self {
        Self {
            round: None,
            successor: None,
            outage: board.problem(problem::NO_COMMITTEE),
            pause: board.problem(problem::PAUSED_ROUNDS),
            fork: board.problem(problem::FORKED_HISTORY),
            next_garbled_warning: None,
        }
    }

    fn warn_of_jamming(&mut self, params: &Params, body: &RecordBody) {
        let now = Instant::now();
        if body.garbled == params.max_participants
            && self.next_garbled_warning.is_none_or(|at| now >= at)
        {
            self.next_garbled_warning = Some(now + WARNING_INTERVAL);
            tracing::warn!(
                round = body.round,
                "all slots are garbled: somebody jams them"
            );
        }
    }
}

impl Shared {
    pub(super) async fn do_duties(self: Arc<Self>) {
        tokio::select! {
            () = self.group.ended() => {}
            () = self.serve_committee() => {}
        }
    }

    async fn serve_committee(self: &Arc<Self>) {
        let mut changed = self.replica.changed.subscribe();
        let (mut reported, mut announced) = (Reported::new(&self.board), None);
        loop {
            changed.mark_unchanged();
            self.report(&mut reported);
            let shared = Arc::clone(self);
            // A large partial takes tens of milliseconds.
            let (command, pause) = match tokio::task::spawn_blocking(move || shared.poll()).await {
                Ok(polled) => polled,
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                Err(_) => return,
            };
            if command.is_ok() {
                reported.fork.clear();
            }
            let command = command.unwrap_or_else(|refusal| {
                self.meter.refused(&refusal);
                if refusal == Refusal::Fork {
                    reported.fork.note(
                        "refusing to sign a record that contradicts one that this server signed; \
                         restart this server only if the log was rolled back on purpose",
                    );
                } else {
                    tracing::warn!(%refusal, "refused to unblind a round; all clients must register again");
                }
                None
            });
            let Some(command) = command else {
                // The timeout is the usual way to notice a deadline.
                drop(timeout(pause, changed.changed()).await);
                continue;
            };
            let is_announcement = matches!(command.action, Action::Announce(_));
            if is_announcement && announced == Some(command.author) && self.has_twin() {
                tracing::error!("another server is using this server's key");
                sleep(TWIN_DELAY).await;
            }
            let author = command.author;
            match self.execute(command).await {
                Ok(()) => announced = Some(author),
                Err(Refusal::Full) => {
                    reported
                        .outage
                        .note("cannot join: the committee has all its servers");
                    sleep(10 * POLL_INTERVAL).await;
                }
                Err(_) => sleep(RETRY_DELAY).await,
            }
        }
    }

    fn has_twin(&self) -> bool {
        let (id, roster) = (*self.id.lock(), self.replica.state.read().roster());
        roster.iter().any(|one| one.key == id.key && *one != id)
    }

    /// Returns the next command, and how long to wait if there is none.
    fn poll(&self) -> (Result<Option<Command>, Refusal>, Duration) {
        let connected = self.group.is_leader().then(|| {
            let bonds = self.group.bonds().iter();
            bonds
                .map(|bond| *bond.peer().id().as_bytes())
                .collect::<Vec<Peer>>()
        });
        let is_present = |peer: &Peer| {
            let (peer, catalog) = (PeerId::from_bytes(peer), self.discovery.catalog());
            peer.is_ok_and(|peer| peer == catalog.local_id() || catalog.get(&peer).is_some())
        };
        let leader = connected.as_deref().map(|connected| Leader {
            connected,
            is_present: &is_present,
        });
        let mut secrets = self.secrets.lock();
        let (started, now) = (Instant::now(), self.started.elapsed());
        let polled = secrets.poll(&self.replica.state.read(), now, leader.as_ref());
        *self.id.lock() = secrets.id();
        if matches!(&polled, Ok(Some(one)) if matches!(one.action, Action::Unblind(_))) {
            self.meter
                .histogram("zipnet.unblind_seconds")
                .record(started.elapsed());
        }
        let until_opening = secrets.next_deadline().checked_sub(now);
        (
            polled,
            until_opening.map_or(POLL_INTERVAL, |time| time.min(POLL_INTERVAL)),
        )
    }

    fn report(&self, reported: &mut Reported) {
        let is_ready = self.is_ready();
        let committee = self.replica.state.read();
        if committee.successors().back() != reported.successor.as_ref() {
            reported.successor = committee.successors().back().cloned();
            for bytes in committee.successors() {
                let record = Successor::from_bytes(bytes);
                if let Err(error) = record.and_then(|one| self.advert.advertise_successor(one)) {
                    tracing::warn!(%error, "cannot advertise a stored successor record");
                }
            }
        }
        self.meter.gauge("zipnet.ready").set(u8::from(is_ready));
        if !is_ready {
            if self.group.leader().is_none() {
                reported.outage.note(format_args!(
                    "the committee has no leader: {} of its {} servers must run, with the same \
                     committee secret and with the data that they had",
                    committee.params().majority(),
                    committee.params().committee_size,
                ));
            }
            return;
        }
        reported.outage.clear();
        let (servers, clients) = (committee.roster().len(), committee.clients());
        // A deployment without clients is idle, not broken.
        match why_paused(committee.params(), servers, usize::MAX) {
            Some(why) if !committee.is_frozen() => reported.pause.note(why),
            _ => reported.pause.clear(),
        }
        let head = committee.head().round;
        for (name, value) in [
            ("zipnet.servers", servers as u64),
            ("zipnet.clients", clients as u64),
            ("zipnet.opened_round", committee.round()),
            ("zipnet.published_round", head),
        ] {
            self.meter.gauge(name).set(value as f64);
        }
        let counted = reported.round.replace(head).unwrap_or(head);
        let records = committee.records().iter().rev().map(|record| &record.body);
        for body in records.take_while(|body| body.round > counted) {
            reported.warn_of_jamming(committee.params(), body);
            for (name, count) in [
                ("zipnet.records", 1),
                ("zipnet.messages", body.messages.len() as u64),
                ("zipnet.garbled_slots", body.garbled.into()),
                ("zipnet.envelopes", body.participants.into()),
            ] {
                self.meter.counter(name).increment(count);
            }
        }
    }
}
