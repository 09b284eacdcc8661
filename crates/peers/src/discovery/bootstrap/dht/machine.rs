//! [`Machine`]: schedules DHT lookups and publications, and chooses the peers to contact.
//!
//! The more peers a node knows, the less often it looks up and publishes. A few nodes always stay
//! active, so that partitions find each other. A node that loses all peers starts over.

use {
    super::{
        keys::{Epoch, InfoHash, Keys, Slot, SlotId},
        record::{self, Record},
    },
    crate::util::{Backoff, NetworkId, PeerId},
    core::{
        net::{Ipv4Addr, SocketAddrV4},
        time::Duration,
    },
    iroh::{EndpointAddr, SecretKey},
    mosaik_primitives::{
        prng::Prng,
        time::{Instant, UnixMillis},
    },
    std::collections::{BTreeMap, HashMap, VecDeque},
};

const LOOKUP_MIN: Duration = Duration::from_secs(1);
const LOOKUP_MAX: Duration = Duration::from_mins(5);
/// Number of lookups after startup that keep the faster pace even if many peers are known,
/// so that separate partitions of the network find each other.
const INITIAL_LOOKUPS: u32 = 5;
/// Once a node knows this many peers, it looks up less often the more peers it knows. The
/// whole network then makes about this many lookups per [`LOOKUP_MAX`].
const LOOKUP_NODES: usize = 8;
/// Maximum number of DHT records read per lookup. `MAX_READS` applies while fewer than
/// `LOOKUP_NODES` peers are known, and `MAX_LATER_READS` otherwise.
const MAX_READS: usize = 6;
const MAX_LATER_READS: usize = 3;
/// Mean interval between publications. BitTorrent nodes keep announcements for at least 30 minutes.
const PUBLISH_INTERVAL: Duration = Duration::from_mins(23);
const PUBLISH_JITTER: f64 = 0.2;
const PUBLISH_MAX: Duration = Duration::from_mins(30);
/// Minimum interval between publications, even if the address changes.
const PUBLISH_MIN: Duration = Duration::from_secs(30);
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_mins(5);
/// Roughly how many nodes of a large network publish their address in the DHT.
const PUBLISHERS: usize = 32;
const MAX_CLOCK_SKEW: Duration = Duration::from_mins(1);
/// Maximum number of slots whose read history is kept.
const MAX_SEEN_SLOTS: usize = 1_024;
/// If the wall clock advances this much more than the monotonic clock, the system was suspended.
const SUSPEND_THRESHOLD: Duration = Duration::from_mins(1);
/// The lowest number of a slot: see [`SlotId::number`].
const FIRST_SLOT: u16 = 1_025;

#[derive(Debug)]
pub(super) enum Input {
    Tick,
    Address(EndpointAddr),
    Known(usize),
    /// The answer to [`Request::Lookup`].
    Announced(Epoch, Vec<SocketAddrV4>),
    /// The response to [`Request::Read`]: all values found in the slot.
    Read(SlotId, Vec<Vec<u8>>),
    /// The response to [`Request::Publish`]: whether any DHT node stored the record.
    Published(bool),
    /// The peers from [`Output::Meet`] that are already known or are now being contacted.
    Met(Vec<PeerId>),
    /// The DHT is unreachable, so pending requests will get no response.
    Unreachable,
}

#[derive(Debug)]
pub(super) enum Output {
    /// Contact some of these peers, skipping known ones. The most preferred peers come first.
    Meet(Vec<Record>),
    /// Send a request to the DHT and report the result as an input.
    Ask(Request),
}

#[derive(Debug)]
pub(super) enum Request {
    /// Ask which addresses were announced.
    Lookup(Epoch, InfoHash),
    /// Ask what is in a slot.
    Read(SlotId, Slot),
    /// Store `value` in the DHT at `slot`, then announce the slot's `number` under `info_hash`.
    Publish {
        slot: Slot,
        value: Vec<u8>,
        info_hash: InfoHash,
        number: u16,
    },
}

pub(super) struct Identity {
    pub(super) network: NetworkId,
    pub(super) secret: SecretKey,
    pub(super) keys: Keys,
    /// Whether others may find this node in the DHT.
    pub(super) publishes: bool,
    /// Whether the DHT is private, in which case private addresses are published and dialled.
    pub(super) private: bool,
}

pub(super) struct Machine {
    identity: Identity,
    prng: Prng,
    /// The monotonic and wall clock time of the last input.
    last_input_at: Option<(Instant, UnixMillis)>,
    /// This node's external address, if it has one.
    address: Option<EndpointAddr>,
    known: usize,
    lookups: u32,
    lookup_at: Instant,
    lookup_delay: Backoff,
    lookup: Option<Lookup>,
    /// Whether another lookup is due as soon as the current one ends.
    owes_lookup: bool,
    publish_at: Instant,
    published: Option<Instant>,
    publishing: bool,
    retry: Backoff,
    seen: BTreeMap<SlotId, Seen>,
    announced: usize,
}

#[derive(Debug, Default)]
struct Lookup {
    requests: usize,
    announced: Vec<(SlotId, Ipv4Addr)>,
    has_found: bool,
}

#[derive(Debug, Default)]
struct Seen {
    /// How often this slot has been read. Lookups prefer the slots with the fewest reads, so
    /// that bogus slots cannot keep real ones from being read.
    reads: u32,
    record: Option<Record>,
    contact_attempts: u32,
}

impl Seen {
    fn is_of(&self, peers: &[PeerId]) -> bool {
        let record = self.record.as_ref();
        record.is_some_and(|record| peers.contains(&record.address.id))
    }
}

impl Machine {
    pub(super) fn new(now: Instant, identity: Identity, seed: u64) -> Self {
        Self {
            identity,
            prng: Prng::new(seed),
            last_input_at: None,
            address: None,
            known: 0,
            lookups: 0,
            lookup_at: now,
            lookup_delay: Backoff::new(LOOKUP_MIN, LOOKUP_MAX),
            lookup: None,
            owes_lookup: false,
            publish_at: now,
            published: None,
            publishing: false,
            retry: Backoff::new(RETRY_MIN, RETRY_MAX),
            seen: BTreeMap::new(),
            announced: 0,
        }
    }

    pub(super) const fn has_address(&self) -> bool {
        self.address.is_some()
    }

    pub(super) const fn announced_count(&self) -> usize {
        self.announced
    }

    pub(super) fn next_deadline(&self) -> Instant {
        let lookup = self.lookup.is_none().then_some(self.lookup_at);
        let publish = self.may_publish().then_some(self.publish_at);
        let earliest = lookup.into_iter().chain(publish).min();
        earliest.unwrap_or(Instant::FAR_FUTURE)
    }

    pub(super) fn handle(
        &mut self,
        now: Instant,
        wall: UnixMillis,
        input: Input,
        out: &mut VecDeque<Output>,
    ) {
        self.detect_suspend(now, wall);
        match input {
            Input::Tick => {}
            Input::Address(address) => {
                let address = record::external_address(&address, self.identity.private);
                if address != self.address {
                    self.address = address;
                    self.publish_soon(now);
                }
            }
            Input::Known(known) => {
                if known == 0 && self.known > 0 {
                    self.restart(now);
                }
                self.known = known;
            }
            Input::Announced(epoch, addresses) => self.announced(now, epoch, &addresses, out),
            Input::Read(slot, values) => self.read(now, wall, slot, &values, out),
            Input::Published(worked) => self.was_published(now, worked),
            Input::Met(peers) => {
                for seen in self.seen.values_mut() {
                    if seen.is_of(&peers) {
                        seen.contact_attempts += 1;
                    }
                }
            }
            Input::Unreachable => {
                if self.lookup.take().is_some() {
                    self.schedule_lookup(now);
                }
                if self.publishing {
                    self.was_published(now, false);
                }
            }
        }
        if self.lookup.is_none() && self.lookup_at <= now {
            self.start_lookup(wall, out);
        }
        if self.may_publish() && self.publish_at <= now {
            self.publish(now, wall, out);
        }
    }

    /// Detects that the system was suspended, which can make the state stale without firing timers.
    fn detect_suspend(&mut self, now: Instant, wall: UnixMillis) {
        if let Some((then, wall_then)) = self.last_input_at.replace((now, wall)) {
            let passed = u128::from(wall.0.saturating_sub(wall_then.0));
            if passed > (now.since(then) + SUSPEND_THRESHOLD).as_millis() {
                self.restart(now);
            }
        }
    }

    fn restart(&mut self, now: Instant) {
        self.lookups = 0;
        self.lookup_delay.reset();
        // Add jitter, since other nodes may have lost the same peer at the same moment.
        self.lookup_at = now + self.prng.upto(LOOKUP_MIN);
        self.publish_soon(now);
    }

    const fn may_publish(&self) -> bool {
        self.identity.publishes && self.address.is_some() && !self.publishing
    }

    fn publish_soon(&mut self, now: Instant) {
        let earliest = self.published.map_or(now, |at| at + PUBLISH_MIN);
        self.publish_at = self.publish_at.min(earliest.max(now));
    }

    fn publish(&mut self, now: Instant, wall: UnixMillis, out: &mut VecDeque<Output>) {
        // Skip at random, so that only about `PUBLISHERS` nodes of a large network publish.
        if self.prng.below(self.known.max(1)) >= PUBLISHERS {
            self.publish_at = now + self.prng.jittered(PUBLISH_INTERVAL, PUBLISH_JITTER);
            return;
        }
        let Some(address) = self.address.clone() else {
            return;
        };
        let Identity {
            network,
            secret,
            keys,
            ..
        } = &self.identity;
        let numbers = usize::from(u16::MAX - FIRST_SLOT) + 1;
        let slot = SlotId {
            epoch: Epoch::at(wall),
            number: FIRST_SLOT + self.prng.below(numbers) as u16,
        };
        let issued = wall;
        let value = Record { address, issued }.seal(keys, slot, network, secret);
        out.push_back(Output::Ask(Request::Publish {
            slot: keys.slot(slot),
            value,
            info_hash: keys.info_hash(slot.epoch),
            number: slot.number,
        }));
        self.publishing = true;
    }

    fn was_published(&mut self, now: Instant, worked: bool) {
        self.publishing = false;
        if !worked {
            self.publish_at = now + self.prng.jittered(self.retry.delay(), 0.5);
            self.retry.double();
            return;
        }
        self.retry.reset();
        self.published = Some(now);
        let usual = self.prng.jittered(PUBLISH_INTERVAL, PUBLISH_JITTER);
        // Look up after publishing. If two nodes publish at about the same time, the later one is
        // then sure to find the earlier one.
        self.lookup_at = self.lookup_at.min(now);
        self.owes_lookup = self.lookup.is_some();
        // With no known peers, republish sooner, in case our record was overwritten or lost.
        let alone = (self.lookup_delay.delay() * 8).max(PUBLISH_MIN).min(usual);
        self.publish_at = now + if self.known == 0 { alone } else { usual };
    }

    fn start_lookup(&mut self, wall: UnixMillis, out: &mut VecDeque<Output>) {
        let before = UnixMillis(wall.0.saturating_sub(PUBLISH_MAX.as_millis() as u64));
        let ahead = UnixMillis(wall.0.saturating_add(MAX_CLOCK_SKEW.as_millis() as u64));
        let mut epochs = [before, wall, ahead].map(Epoch::at).to_vec();
        epochs.dedup();
        self.lookup = Some(Lookup {
            requests: epochs.len(),
            ..Lookup::default()
        });
        self.seen.retain(|slot, _| epochs.contains(&slot.epoch));
        for epoch in epochs {
            let lookup = Request::Lookup(epoch, self.identity.keys.info_hash(epoch));
            out.push_back(Output::Ask(lookup));
        }
    }

    fn announced(
        &mut self,
        now: Instant,
        epoch: Epoch,
        addresses: &[SocketAddrV4],
        out: &mut VecDeque<Output>,
    ) {
        let Some(lookup) = &mut self.lookup else {
            return;
        };
        let slots = addresses.iter().map(|address| {
            let number = address.port();
            (SlotId { epoch, number }, *address.ip())
        });
        let slots = slots.filter(|(slot, _)| slot.number >= FIRST_SLOT);
        lookup.announced.extend(slots);
        lookup.requests = lookup.requests.saturating_sub(1);
        if lookup.requests > 0 {
            return;
        }
        let announced = std::mem::take(&mut lookup.announced);
        self.announced = announced.len();
        let mut requests = 0;
        for slot in self.choose(announced) {
            if !self.seen.contains_key(&slot) && self.seen.len() >= MAX_SEEN_SLOTS {
                // Only a flood of fake slots can fill `seen`. Clearing it is safe, because later
                // lookups find the real peers again.
                self.seen.clear();
            }
            self.seen.entry(slot).or_default().reads += 1;
            requests += 1;
            let read = Request::Read(slot, self.identity.keys.slot(slot));
            out.push_back(Output::Ask(read));
        }
        match &mut self.lookup {
            Some(lookup) if requests > 0 => lookup.requests = requests,
            _ => self.end_lookup(now, out),
        }
    }

    /// Chooses slots to read, preferring unread slots and distinct IP addresses. A sender can
    /// announce only its own address, so an attacker needs many addresses to crowd out real peers.
    fn choose(&mut self, mut announced: Vec<(SlotId, Ipv4Addr)>) -> Vec<SlotId> {
        let is_unread = |(slot, _): &(SlotId, _)| {
            let seen = self.seen.get(slot);
            seen.is_none_or(|seen| seen.record.is_none())
        };
        announced.retain(is_unread);
        announced.sort_unstable();
        announced.dedup();
        for at in (1..announced.len()).rev() {
            announced.swap(at, self.prng.below(at + 1));
        }
        let mut of_machine: HashMap<Ipv4Addr, usize> = HashMap::new();
        let ranked = announced.into_iter().map(|(slot, machine)| {
            let rank = of_machine.entry(machine).or_default();
            *rank += 1;
            let reads = self.seen.get(&slot).map_or(0, |seen| seen.reads);
            ((reads, *rank), slot)
        });
        let mut ranked: Vec<_> = ranked.collect();
        ranked.sort_by_key(|(rank, _)| *rank);
        let limit = if self.known < LOOKUP_NODES {
            MAX_READS
        } else {
            MAX_LATER_READS
        };
        // Reduce the number of reads by the number of peers that were found but not yet contacted.
        // Otherwise, a steady supply of fake records could keep those peers waiting forever.
        let is_waiting = |seen: &&Seen| seen.record.is_some() && seen.contact_attempts == 0;
        let waiting = self.seen.values().filter(is_waiting).count();
        let limit = limit.saturating_sub(waiting);
        let mut chosen: Vec<SlotId> = Vec::with_capacity(limit);
        for (_, slot) in ranked {
            if chosen.len() == limit {
                break;
            }
            if !chosen.contains(&slot) {
                chosen.push(slot);
            }
        }
        chosen
    }

    fn read(
        &mut self,
        now: Instant,
        wall: UnixMillis,
        slot: SlotId,
        values: &[Vec<u8>],
        out: &mut VecDeque<Output>,
    ) {
        let Some(lookup) = &mut self.lookup else {
            return;
        };
        lookup.requests = lookup.requests.saturating_sub(1);
        let is_over = lookup.requests == 0;
        let Identity {
            network,
            secret,
            keys,
            private,
            ..
        } = &self.identity;
        for value in values {
            match Record::open(value, keys, slot, network, wall, *private) {
                Ok(record) if record.address.id == secret.public() => {}
                Ok(record) => {
                    if !std::mem::replace(&mut lookup.has_found, true) {
                        // Contact the first peer at once, without waiting for the other reads.
                        out.push_back(Output::Meet(vec![record.clone()]));
                    }
                    if let Some(seen) = self.seen.get_mut(&slot) {
                        seen.record = Some(record);
                    }
                }
                Err(error) => debug!(%error, "rejected a DHT record"),
            }
        }
        if is_over {
            self.end_lookup(now, out);
        }
    }

    /// Finishes a lookup and contacts the peers found so far.
    fn end_lookup(&mut self, now: Instant, out: &mut VecDeque<Output>) {
        let found = self.seen.values();
        let found = found.filter_map(|seen| Some((seen.contact_attempts, seen.record.as_ref()?)));
        let mut found: Vec<_> = found.collect();
        // Prefer the least-tried peers, then the newest records, whose peers are likely alive.
        found.sort_by_key(|(contact_attempts, record)| {
            (*contact_attempts, core::cmp::Reverse(record.issued))
        });
        let records: Vec<Record> = found
            .into_iter()
            .map(|(_, record)| record.clone())
            .collect();
        if !records.is_empty() {
            out.push_back(Output::Meet(records));
        }
        self.schedule_lookup(now);
    }

    fn schedule_lookup(&mut self, now: Instant) {
        self.lookup = None;
        if std::mem::take(&mut self.owes_lookup) {
            self.lookup_at = now;
            return;
        }
        self.lookups = self.lookups.saturating_add(1);
        let delay = if self.known >= LOOKUP_NODES && self.lookups >= INITIAL_LOOKUPS {
            // Scale the delay with the peer count, to keep the network's lookup rate constant.
            let factor = u32::try_from(self.known / LOOKUP_NODES).unwrap_or(u32::MAX);
            LOOKUP_MAX.saturating_mul(factor)
        } else {
            self.lookup_delay.delay()
        };
        self.lookup_delay.double();
        self.lookup_at = now + self.prng.jittered(delay, 0.3);
    }
}
