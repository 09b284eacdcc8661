//! [`Io`]: resources shared by all groups of a driver.

use {
    super::{
        inbox::{Inbox, Slot},
        log::throttle::Throttle,
        membership::{holders::Holders, peers::Peers},
        timers::{Timer, Timers},
    },
    crate::{
        Config, Warden,
        founding::{directories::OwnNotes, settings::Unopened},
        store::{Disk, NodeStore},
    },
    core::time::Duration,
    mosaik_peers::{
        discovery::{Discovery, Presence},
        transport::links::Links,
        util::{Backoff, PeerId, inspection::unix_millis, random_u64},
    },
    mosaik_primitives::{
        Digest,
        time::{Instant, UnixMillis},
    },
    mosaik_protocol::consensus::{Outputs, PeerKey, ProcessId},
    mosaik_storage::Shortage,
    std::{collections::HashSet, sync::Arc},
};

const MAX_ROUND: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(crate) struct Io {
    /// The time at which the current iteration of the driver's loop began.
    pub(super) now: Instant,
    origin: tokio::time::Instant,
    pub(super) inbox: Arc<Inbox>,
    pub(super) links: Links,
    pub(super) discovery: Discovery,
    pub(super) config: Config,
    pub(super) departure_window: Duration,
    pub(super) timers: Timers,
    /// The times at which tickets are checked again, by [`Io::real_now`].
    pub(super) expiries: Timers,
    /// How far `now` is behind real time. See [`Io::discount_overload`].
    pub(super) discounted: Duration,
    pub(super) peers: Peers,
    pub(super) throttle: Throttle,
    /// The node's store. `None` without a data directory.
    pub(super) disk: Option<Disk>,
    /// The disk space that the store lacked at the start of this iteration.
    pub(super) shortage: Option<Shortage>,
    pub(super) space_timer: Option<Instant>,
    flush_timer: Option<Instant>,
    /// The groups that expect more calls as soon as other tasks have run.
    pub(super) gathering: Vec<Slot>,
    /// Scratch space for a core's outputs.
    pub(super) outputs: Outputs,
    /// This process's id, and the record by which other nodes on this machine can tell that the
    /// process is alive. Created on first use.
    presence: Option<(ProcessId, Presence)>,
    pub(super) holders: Holders,
    pub(super) records: Arc<crate::records::Records>,
    pub(crate) unopened: Option<Arc<Unopened>>,
    pub(crate) notes: Option<Arc<OwnNotes>>,
    /// If set, all groups are guarded.
    pub(crate) warden: Option<Arc<dyn Warden>>,
    /// The incarnation with which the last guarded member started.
    pub(super) incarnation: u64,
    /// The groups whose request for a permit the warden has yet to answer.
    pub(super) pending_permits: HashSet<Digest>,
    /// Whether the network has begun to close.
    pub(super) is_closing: bool,
}

impl Io {
    pub(crate) fn new(
        inbox: Arc<Inbox>,
        links: Links,
        discovery: Discovery,
        config: Config,
        departure_window: Duration,
        store: Option<NodeStore>,
    ) -> Self {
        let peers = Peers::new(Arc::clone(&inbox), links.clone(), discovery.clone());
        Self {
            now: Instant::ZERO,
            origin: tokio::time::Instant::now(),
            inbox,
            links,
            discovery,
            config,
            departure_window,
            timers: Timers::default(),
            expiries: Timers::default(),
            discounted: Duration::ZERO,
            peers,
            throttle: Throttle::default(),
            disk: store.map(Disk::new),
            shortage: None,
            space_timer: None,
            flush_timer: None,
            gathering: Vec::new(),
            outputs: Outputs::new(),
            presence: None,
            holders: Holders::default(),
            records: Arc::default(),
            unopened: None,
            notes: None,
            warden: None,
            incarnation: 0,
            pending_permits: HashSet::new(),
            is_closing: false,
        }
    }

    /// Returns the id that peers on this machine use to check whether this node is running.
    pub(super) fn process(&mut self) -> ProcessId {
        /// With a probability of 1 in `SWEEP_EVERY`, a node also deletes the presence records that
        /// dead processes have left behind.
        const SWEEP_EVERY: u64 = 32;
        if let Some((process, _)) = &self.presence {
            return *process;
        }
        let process = ProcessId::MIN | random_u64();
        self.presence = Some((process, Presence::announce(process)));
        if random_u64().is_multiple_of(SWEEP_EVERY) {
            self.spawn_blocking(Presence::sweep);
        }
        process
    }

    pub(super) fn update_now(&mut self) {
        self.now = Instant::ZERO + self.origin.elapsed();
    }

    /// Returns the wall-clock time that corresponds to `now`. The current time would put a group's
    /// clock ahead by the round's duration so far, and end leases and delays that much early.
    pub(super) fn wall_time(&self) -> UnixMillis {
        wall_clock_at(self.origin + self.now.since(Instant::ZERO))
    }

    pub(super) fn clock(&self) -> impl Fn() -> Instant + use<> {
        let origin = self.origin;
        move || Instant::ZERO + origin.elapsed()
    }

    pub(super) fn wake_at(&self) -> Option<tokio::time::Instant> {
        let timer = self.timers.wake_at(self.now).map(|at| at.since(self.now));
        let real = self.real_now();
        let expiry = self.expiries.wake_at(real).map(|at| at.since(real));
        let wait = timer.into_iter().chain(expiry).min()?;
        Some(self.origin + self.now.since(Instant::ZERO) + wait)
    }

    pub(super) fn real_now(&self) -> Instant {
        self.now + self.discounted
    }

    /// Counts the time since a round `began` as at most [`MAX_ROUND`] (ADR 52).
    ///
    /// In real time, an overloaded node would miss its timeouts, and the retries and elections
    /// would keep it overloaded. Consensus has no leases, so a slow clock only delays it.
    pub(super) fn discount_overload(&mut self, began: Instant) {
        let excess = self.clock()().since(began).saturating_sub(MAX_ROUND);
        self.origin += excess;
        self.discounted += excess;
    }

    pub(super) fn list(&self, group: Digest, observes: bool) {
        self.discovery
            .update_local(|entry| entry.add_groups(group).observing(&group, observes));
    }

    pub(super) fn unlist(&self, group: Digest) {
        self.discovery
            .update_local(|entry| entry.remove_groups(group).observing(&group, false));
    }

    /// Spawns blocking disk work. Network shutdown waits for it.
    pub(super) fn spawn_blocking(&self, work: impl FnOnce() + Send + 'static) {
        let running = mosaik_peers::util::spawn_blocking(work);
        self.links.tasks().spawn_to_end(async move {
            // Ignore a panic in `work`: the panic hook reports it, and callers waiting on the work
            // time out.
            drop(running.await);
        });
    }

    /// Starts the round's writes. The lanes come before the disk, because a follower must both
    /// receive and store an entry.
    pub(super) fn flush(&mut self) {
        let due = self.peers.flush(self.now);
        self.timers.set(Timer::Flush, &mut self.flush_timer, due);
        if let Some(disk) = &mut self.disk {
            disk.flush();
        }
    }

    pub(super) fn local(&self) -> PeerId {
        self.links.local_id()
    }
}

fn wall_clock_at(past: tokio::time::Instant) -> UnixMillis {
    UnixMillis(unix_millis().saturating_sub(past.elapsed().as_millis() as u64))
}

pub(crate) fn peer_key(peer: &PeerId) -> PeerKey {
    PeerKey(*peer.as_bytes())
}

/// Returns the retry delay, which doubles from 100 ms to 15 s, with 25% jitter.
pub(super) fn backoff(failures: u32) -> Duration {
    const INITIAL_DELAY: Duration = Duration::from_millis(100);
    const MAX_DELAY: Duration = Duration::from_secs(15);
    let wait = Backoff::new(INITIAL_DELAY, MAX_DELAY).after(failures.saturating_sub(1));
    let random = (random_u64() % 256) as u32;
    wait.saturating_sub(wait * random / 1_024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_wall_time_of_a_round_leaves_out_how_long_the_round_has_taken() {
        let began = tokio::time::Instant::now();
        tokio::time::advance(Duration::from_mins(1)).await;
        let (before, at, after) = (unix_millis(), wall_clock_at(began), unix_millis());
        assert!((before..=after).contains(&(at.0 + 60_000)));
    }

    #[test]
    fn retry_delay_grows_up_to_a_limit() {
        let mut before = Duration::ZERO;
        for failures in 1..6 {
            let wait = backoff(failures);
            assert!(wait > before, "{failures}: {wait:?}");
            before = wait;
        }
        assert!(backoff(u32::MAX) <= Duration::from_secs(15));
        assert!(backoff(0) >= Duration::from_millis(75));
    }
}
