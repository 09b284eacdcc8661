//! [`Backlog`]: spreads the loss or return of a peer over time, for the groups under keepers
//! (ADR 52).
//!
//! Thousands of groups that wake together miss each other's heartbeats and handshakes, repeat them,
//! and never become quiet. So only a few groups receive a [`PeerEvent`] at a time. A request or a
//! message for a group delivers its pending events at once.

use {
    super::{
        inbox::Slot,
        io::{Io, peer_key},
        member::Member,
        membership::catalog::Listed,
        run::Driver,
        timers::Timer,
    },
    crate::WAKING,
    core::time::Duration,
    mosaik_primitives::time::Instant,
    mosaik_protocol::consensus::PeerKey,
    std::collections::{BTreeMap, BTreeSet},
};

/// How long a group counts as waking. This limits how many groups send heartbeats before they go
/// quiet again.
const MIN_WAKING_TIME: Duration = Duration::from_millis(100);
/// How long a group counts as waking if it cannot reach a leader.
const MAX_WAKING_TIME: Duration = Duration::from_millis(250);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) enum PeerEvent {
    LanesLost(PeerKey),
    LaneOpened(PeerKey),
    Listed(Listed),
}

/// The events that one group has not received yet.
#[derive(Default)]
struct Pending {
    lost: BTreeSet<PeerKey>,
    listed: Option<Listed>,
    opened: BTreeSet<PeerKey>,
}

#[derive(Default)]
pub(super) struct Backlog {
    pending: BTreeMap<Slot, Pending>,
    /// At most [`WAKING`] groups, with the times at which they left `pending`.
    waking: Vec<(Slot, Instant)>,
    timer: Option<Instant>,
}

impl Backlog {
    pub(super) fn contains(&self, slot: Slot) -> bool {
        self.pending.contains_key(&slot)
    }
}

impl Member {
    fn reaches_leader(&self, io: &Io) -> bool {
        let leader = self.shared.leader();
        leader.is_some_and(|leader| {
            leader == io.local() || self.membership.up(&peer_key(&leader)).is_some()
        })
    }

    /// Returns whether events can wait, because no caller depends on this group at the moment.
    fn is_idle(&self) -> bool {
        self.shared.kept.is_some() && !self.config.is_registry() && {
            let status = self.shared.status.lock();
            status.quiet || status.leader.is_none()
        }
    }

    fn is_waking(&self, since: Instant, io: &Io) -> bool {
        let time = io.now.since(since);
        time < MIN_WAKING_TIME
            || time < MAX_WAKING_TIME && !self.reaches_leader(io)
            || self.membership.awaits_hello()
    }
}

impl Driver {
    pub(super) fn deliver_or_defer(&mut self, slot: Slot, event: PeerEvent) {
        let Some(member) = self.members.get(&slot) else {
            return;
        };
        let pending = self.backlog.pending.entry(slot).or_default();
        match event {
            PeerEvent::LanesLost(peer) => drop(pending.lost.insert(peer)),
            PeerEvent::LaneOpened(peer) => drop(pending.opened.insert(peer)),
            PeerEvent::Listed(listed) => pending.listed = Some(listed),
        }
        if self.members.len() <= WAKING || !member.is_idle() {
            self.wake(slot);
        }
    }

    /// Delivers all pending events to a group.
    pub(super) fn wake(&mut self, slot: Slot) {
        let Some(pending) = self.backlog.pending.remove(&slot) else {
            return;
        };
        self.with(slot, |member, io| {
            for peer in pending.lost {
                member.on_lanes_lost(peer, io);
            }
            if let Some(listed) = pending.listed {
                member.set_listed(listed, io);
            }
            for peer in pending.opened {
                member.on_lane_opened(peer, io);
            }
        });
    }

    /// Wakes further groups in place of those that have finished waking.
    pub(super) fn process_backlog(&mut self) {
        if !self.backlog.pending.is_empty() {
            self.backlog.waking.retain(|(slot, since)| {
                let member = self.members.get(slot);
                member.is_some_and(|member| member.is_waking(*since, &self.io))
            });
        }
        while self.backlog.waking.len() < WAKING
            && let Some(&slot) = self.backlog.pending.keys().next()
        {
            self.backlog.waking.push((slot, self.io.now));
            self.wake(slot);
        }
        let next = (!self.backlog.pending.is_empty()).then(|| self.io.now + POLL_INTERVAL);
        let timer = &mut self.backlog.timer;
        self.io.timers.set(Timer::Backlog, timer, next);
    }
}
