//! Failure detection: schedules probes and tracks suspicions. The catalog signs and sends the
//! messages.
//!
//! All times here use a clock that stops while this node is stalled, so that a node starved of CPU
//! does not suspect healthy peers. Lifeguard (Dadgar et al., DSN-W 2018) solves the same problem
//! differently.

use {
    super::{
        io::Config,
        rings::Rings,
        rtt::Rtt,
        types::{NodeKey, Suspicion, Version},
    },
    core::time::Duration,
    mosaik_primitives::{prng::Prng, time::Instant},
    std::collections::{BTreeMap, BTreeSet, VecDeque},
};

/// Bounds on the time before an unanswered probe is repeated.
const REPEAT_MIN: Duration = Duration::from_millis(100);
const REPEAT_MAX: Duration = Duration::from_millis(250);
/// A probe without an answer after this long counts as lost.
const LOST_AFTER: Duration = Duration::from_secs(2);
/// After this many unanswered probes, probing slows to the regular interval.
const MAX_FAST_PROBES: u32 = 32;
/// Extra delay before an unresponsive peer is suspected again after refuting a suspicion.
const REFUTATION_GRACE: Duration = Duration::from_secs(5);
/// Maximum number of unanswered probes tracked per peer.
const MAX_OUTSTANDING: usize = 32;
/// Range for how many probes in a row a peer must miss before it is suspected. The latest probe
/// does not count, because its answer may still arrive.
const MISSES: core::ops::RangeInclusive<u32> = 4..=16;
/// Target probability that packet loss alone causes a suspicion. See `misses_needed`.
const FALSE_ALARM: f64 = 1e-6;
const MAX_REPORTERS: usize = 4;
/// In networks with more nodes than this, peers are probed half as often.
const LARGE_NETWORK_NODES: usize = 128;
/// How long a peer that this node does not normally monitor is probed after a sign of failure.
const TEMPORARY_WATCH: Duration = Duration::from_secs(3);
/// Delay before the first probe of an unconnected peer. The peers to monitor change often while a
/// network grows, so waiting avoids short-lived connections. To spread out the dials, a random
/// delay is added: up to `SETTLE_PER_NODE` times the number of nodes, capped at `SETTLE_MAX`.
const SETTLE: Duration = Duration::from_secs(1);
const SETTLE_PER_NODE: Duration = Duration::from_millis(20);
const SETTLE_MAX: Duration = Duration::from_secs(5);
/// Maximum total delay before an unconnected peer is first probed. Each membership change
/// restarts the `SETTLE` delay, so without this limit a network that keeps growing could
/// postpone the probe forever.
const SETTLE_WITHIN: Duration = Duration::from_secs(10);
/// Time between probes of an idle peer. They only keep the connection open.
const IDLE_INTERVAL: Duration = Duration::from_secs(24);
/// Up to this many nodes, probes and broadcasts cost next to nothing.
pub(super) const FEW_NODES: usize = 8;
/// Among more nodes, the time between the first probes of an idle peer. Those need a handshake, which
/// is slow while many nodes start.
const FIRST_IDLE_REPEAT: Duration = Duration::from_secs(2);
/// A new node does not count as idle for this long, because most are about to offer something.
pub(super) const IDLE_AFTER: Duration = Duration::from_secs(8);

#[derive(Debug)]
struct Watch {
    chosen: Instant,
    next_probe: Instant,
    /// When the current run of unanswered probes began.
    silent_since: Option<Instant>,
    misses: u32,
    outstanding: VecDeque<(u64, Instant)>,
    /// Moving average of the fraction of probes that are lost.
    loss: f64,
    heard: Option<Instant>,
    /// Whether this node has already reported the peer as unresponsive.
    reported: bool,
    until: Option<Instant>,
    /// Whether the peer's entry is idle.
    is_idle: bool,
}

#[derive(Debug)]
struct Suspect {
    /// The report that names the peer's highest entry version and incarnation.
    report: Suspicion,
    reporters: Vec<NodeKey>,
    started: Instant,
    /// Whether the suspicion was sent to the suspect, so that it can refute it.
    notified: bool,
}

#[derive(Debug)]
pub(super) struct Detector {
    probe_interval: Duration,
    suspect_after: Duration,
    refute_within: Duration,
    /// Extra time added to the timeouts while this node or the network is lagging.
    pub(super) grace: Duration,
    pub(super) rings: Rings,
    watches: BTreeMap<NodeKey, Watch>,
    suspects: BTreeMap<NodeKey, Suspect>,
    rtts: BTreeMap<NodeKey, Rtt>,
    max_rtts: usize,
    pub(super) members_changed: bool,
}

impl Detector {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            probe_interval: config.probe_interval,
            suspect_after: config.suspect_after,
            refute_within: config.refute_within,
            grace: Duration::ZERO,
            rings: Rings::default(),
            watches: BTreeMap::new(),
            suspects: BTreeMap::new(),
            rtts: BTreeMap::new(),
            max_rtts: config.limits.catalog_entries,
            members_changed: false,
        }
    }

    pub(super) fn rtt(&self, peer: &NodeKey) -> Option<Rtt> {
        self.rtts.get(peer).copied()
    }

    pub(super) fn sample(&mut self, peer: NodeKey, rtt: Duration) {
        if self.rtts.len() < self.max_rtts || self.rtts.contains_key(&peer) {
            self.rtts.entry(peer).or_default().sample(rtt);
        }
    }

    /// Drops the round-trip time, suspicion and probe state of `peer`.
    pub(super) fn forget(&mut self, peer: &NodeKey) {
        self.rtts.remove(peer);
        self.suspects.remove(peer);
        self.watches.remove(peer);
    }

    fn watch(&mut self, now: Instant, peer: NodeKey, first_probe: Instant) -> &mut Watch {
        debug_assert!(first_probe >= now);
        self.watches.entry(peer).or_insert(Watch {
            chosen: now,
            next_probe: first_probe,
            silent_since: None,
            misses: 0,
            outstanding: VecDeque::new(),
            loss: 0.0,
            heard: None,
            reported: false,
            until: None,
            is_idle: false,
        })
    }

    /// Sets the monitored peers to `targets`, each with whether it is idle. A peer that is monitored only
    /// temporarily (see `probe_now`) is kept until that period ends.
    pub(super) fn retarget(
        &mut self,
        now: Instant,
        targets: &BTreeMap<NodeKey, bool>,
        links: &BTreeSet<NodeKey>,
        prng: &mut Prng,
    ) {
        self.members_changed = false;
        self.watches.retain(|peer, watch| {
            targets.contains_key(peer) || watch.until.is_some_and(|until| until > now)
        });
        let nodes = u32::try_from(self.rings.len()).unwrap_or(u32::MAX);
        let spread = SETTLE_PER_NODE.saturating_mul(nodes).min(SETTLE_MAX);
        for (peer, is_idle) in targets {
            let delay = if links.contains(peer) {
                self.probe_interval.mul_f64(prng.unit())
            } else {
                SETTLE + spread.mul_f64(prng.unit())
            };
            let watch = self.watch(now, *peer, now + delay);
            watch.until = None;
            if core::mem::replace(&mut watch.is_idle, *is_idle) && !is_idle {
                watch.next_probe = watch.next_probe.min(now + delay);
            }
            let is_untried = watch.heard.is_none() && watch.silent_since.is_none();
            if is_untried && !links.contains(peer) {
                let latest = watch.chosen + SETTLE_WITHIN;
                watch.next_probe = watch.next_probe.max(latest.min(now + delay));
            }
        }
    }

    /// Schedules an immediate probe. If `peer` is not yet monitored, monitors it for a few seconds.
    pub(super) fn probe_now(&mut self, now: Instant, peer: NodeKey) {
        let is_new = !self.watches.contains_key(&peer);
        let watch = self.watch(now, peer, now);
        watch.next_probe = now;
        if is_new {
            watch.until = Some(now + TEMPORARY_WATCH);
        }
    }

    /// Returns whether all monitored peers are idle, and no peer is suspected.
    pub(super) fn is_idle(&self) -> bool {
        self.suspects.is_empty() && self.watches.values().all(|watch| watch.is_idle)
    }

    /// Probes a monitored peer within the regular interval, because no connection would report its silence.
    pub(super) fn disconnected(&mut self, now: Instant, peer: &NodeKey) {
        let latest = now + self.interval() * 2;
        if let Some(watch) = self.watches.get_mut(peer) {
            watch.next_probe = watch.next_probe.min(latest);
        }
    }

    fn interval(&self) -> Duration {
        let large = self.rings.len() > LARGE_NETWORK_NODES;
        // A node that lags adds less work.
        self.probe_interval * if large { 2 } else { 1 } + self.grace / 2
    }

    /// Returns the peer and nonce of each probe that is due, and records the probes as sent.
    pub(super) fn probe(&mut self, now: Instant, prng: &mut Prng) -> Vec<(NodeKey, u64)> {
        let interval = self.interval();
        let (rtts, grace) = (&self.rtts, self.grace);
        let is_small = self.rings.len() <= FEW_NODES;
        let mut probes = Vec::new();
        self.watches.retain(|peer, watch| {
            if watch.next_probe > now {
                return true;
            }
            if watch.until.is_some_and(|until| until <= now) {
                return false;
            }
            let nonce = prng.next();
            watch.silent_since.get_or_insert(now);
            watch.misses += 1;
            while watch
                .outstanding
                .front()
                .is_some_and(|(_, sent)| *sent + LOST_AFTER <= now)
                || watch.outstanding.len() >= MAX_OUTSTANDING
            {
                watch.outstanding.pop_front();
                watch.loss += (1.0 - watch.loss) / 32.0;
            }
            watch.outstanding.push_back((nonce, now));
            let rtt = rtts.get(peer).copied().unwrap_or_default();
            let retry_after = if watch.is_idle && watch.heard.is_none() && !is_small {
                FIRST_IDLE_REPEAT
            } else if watch.misses > MAX_FAST_PROBES {
                interval
            } else if watch.reported {
                REPEAT_MAX
            } else {
                rtt.timeout(REPEAT_MIN, REPEAT_MAX)
            };
            watch.next_probe = now + retry_after + grace / 8;
            probes.push((*peer, nonce));
            true
        });
        probes
    }

    pub(super) fn ack(&mut self, now: Instant, peer: NodeKey, nonce: u64, prng: &mut Prng) {
        let Some(watch) = self.watches.get_mut(&peer) else {
            return;
        };
        let Some(at) = watch.outstanding.iter().position(|(n, _)| *n == nonce) else {
            return;
        };
        let (_, sent) = watch
            .outstanding
            .remove(at)
            .expect("the position is in bounds");
        watch.loss -= watch.loss / 32.0;
        self.sample(peer, now.since(sent));
        self.heard(now, peer, prng);
    }

    /// Records that `peer` is alive and postpones its next probe.
    pub(super) fn heard(&mut self, now: Instant, peer: NodeKey, prng: &mut Prng) {
        let interval = prng.jittered(self.interval(), 0.1);
        if let Some(watch) = self.watches.get_mut(&peer) {
            let is_new = self.rings.len() <= FEW_NODES && now.since(watch.chosen) < IDLE_AFTER;
            if !watch.is_idle || is_new {
                watch.next_probe = now + interval;
            } else if watch.silent_since.is_some() {
                // Other traffic does not postpone this probe, since it may use another connection.
                watch.next_probe = now + prng.jittered(IDLE_INTERVAL, 0.1);
            }
            watch.heard = Some(now);
            watch.silent_since = None;
            watch.misses = 0;
            watch.reported = false;
        }
    }

    /// Returns whether the monitored `peer` was heard from at most `within` ago.
    pub(super) fn heard_within(&self, now: Instant, peer: &NodeKey, within: Duration) -> bool {
        let heard = self.watches.get(peer).and_then(|watch| watch.heard);
        heard.is_some_and(|heard| now.since(heard) <= within)
    }

    pub(super) fn unanswered_for(&self, now: Instant, peer: &NodeKey) -> Duration {
        let since = self.watches.get(peer).and_then(|watch| watch.silent_since);
        since.map_or(Duration::ZERO, |since| now.since(since))
    }

    pub(super) fn is_watched(&self, peer: &NodeKey) -> bool {
        self.watches.contains_key(peer)
    }

    fn silence_of(&self, peer: &NodeKey) -> Duration {
        let rtt = self.rtts.get(peer).copied().unwrap_or_default();
        self.suspect_after
            .max(rtt.timeout(REPEAT_MIN, REPEAT_MAX.max(self.suspect_after)) * 3 / 2)
            + self.grace
    }

    /// Returns the monitored peers that have newly timed out, and marks them as reported.
    pub(super) fn silent(&mut self, now: Instant) -> Vec<NodeKey> {
        let mut silent = Vec::new();
        for (peer, watch) in &self.watches {
            let Some(since) = watch.silent_since else {
                continue;
            };
            let needed = misses_needed(watch.loss);
            let long = now.since(since) >= self.silence_of(peer);
            if long && watch.misses > needed && !watch.reported {
                silent.push(*peer);
            }
        }
        for peer in &silent {
            self.watches
                .get_mut(peer)
                .expect("the peer is watched")
                .reported = true;
        }
        silent
    }

    /// Records a report that a peer is unresponsive. Returns whether to forward it to other nodes.
    /// Only reports from the first two reporters are forwarded, as more do not speed up the
    /// decision.
    pub(super) fn suspect(&mut self, now: Instant, suspicion: &Suspicion) -> bool {
        let suspect = self.suspects.entry(suspicion.peer).or_insert(Suspect {
            report: *suspicion,
            reporters: Vec::new(),
            started: now,
            notified: false,
        });
        let rank = |report: &Suspicion| (report.version, report.incarnation);
        if rank(suspicion) > rank(&suspect.report) {
            // This report names a newer version or incarnation, so the peer was alive after the
            // earlier reports were made. Discard them and start over.
            suspect.report = *suspicion;
            suspect.reporters.clear();
            suspect.started = now;
            suspect.notified = false;
        }
        let is_new = !suspect.reporters.contains(&suspicion.reporter);
        if is_new && suspect.reporters.len() < MAX_REPORTERS {
            suspect.reporters.push(suspicion.reporter);
        }
        is_new && suspect.reporters.len() <= 2
    }

    /// Returns the suspicion to send to `peer`, unless it has been sent already.
    pub(super) fn take_notification(&mut self, peer: &NodeKey) -> Option<Suspicion> {
        let suspect = self
            .suspects
            .get_mut(peer)
            .filter(|suspect| !suspect.notified)?;
        suspect.notified = true;
        Some(suspect.report)
    }

    /// Returns the number of nodes that have reported `peer`, or zero if it is not suspected.
    pub(super) fn reporters(&self, peer: &NodeKey) -> usize {
        self.suspects
            .get(peer)
            .map_or(0, |suspect| suspect.reporters.len())
    }

    /// Handles an announcement by `peer`. Returns whether it refutes a pending suspicion.
    pub(super) fn announced(
        &mut self,
        now: Instant,
        peer: &NodeKey,
        version: Version,
        incarnation: u64,
    ) -> bool {
        let refuted = self.suspects.get(peer).is_some_and(|suspect| {
            (version, incarnation) > (suspect.report.version, suspect.report.incarnation)
        });
        if refuted {
            self.suspects.remove(peer);
            if let Some(watch) = self.watches.get_mut(peer).filter(|watch| watch.reported) {
                watch.reported = false;
                watch.silent_since = Some(now + REFUTATION_GRACE);
            }
        }
        refuted
    }

    fn decision_at(&self, suspect: &Suspect) -> Instant {
        // With two nodes left there is no second reporter to wait for.
        let others = self.rings.len().saturating_sub(1);
        let enough = suspect.reporters.len() >= 2.min(others);
        let wait = if enough {
            self.refute_within
        } else {
            self.refute_within * 5 / 2
        };
        suspect.started + wait + self.grace
    }

    /// Ends the suspicions whose deadline has passed, and returns the peers that stayed silent.
    pub(super) fn decided(&mut self, now: Instant) -> Vec<NodeKey> {
        let due: Vec<_> = self
            .suspects
            .iter()
            .filter(|(_, suspect)| self.decision_at(suspect) <= now)
            .map(|(peer, suspect)| (*peer, suspect.started))
            .collect();
        let mut down = Vec::new();
        for (peer, started) in due {
            self.suspects.remove(&peer);
            let heard = self.watches.get(&peer).and_then(|watch| watch.heard);
            if heard.is_none_or(|heard| heard < started) {
                down.push(peer);
            }
        }
        down
    }

    pub(super) fn next_deadline(&self) -> Instant {
        let probes = self.watches.values().map(|watch| watch.next_probe);
        let silences = self
            .watches
            .iter()
            .filter(|(_, watch)| !watch.reported)
            .filter_map(|(peer, watch)| {
                let enough = watch.misses > misses_needed(watch.loss);
                watch
                    .silent_since
                    .filter(|_| enough)
                    .map(|since| since + self.silence_of(peer))
            });
        let decisions = self
            .suspects
            .values()
            .map(|suspect| self.decision_at(suspect));
        probes
            .chain(silences)
            .chain(decisions)
            .min()
            .unwrap_or(Instant::FAR_FUTURE)
    }
}

/// Returns how many consecutive probes must be lost to suspect a peer, given the `loss` rate.
fn misses_needed(loss: f64) -> u32 {
    if loss <= 0.0 {
        return *MISSES.start();
    }
    let needed = (FALSE_ALARM.ln() / loss.min(0.99).ln()).ceil();
    (needed as u32).clamp(*MISSES.start(), *MISSES.end())
}
