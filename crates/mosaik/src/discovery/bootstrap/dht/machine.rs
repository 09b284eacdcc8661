//! [`Machine`]: schedules DHT lookups and publications, and chooses the peers to contact.
//!
//! A node looks up and publishes less often the more peers it knows. In an established network a
//! few nodes keep doing so, which merges partitions. A node that loses all peers starts over.

use {
    super::{
        keys::{Epoch, Keys, Place, Slot, SlotId},
        record::{self, Record},
    },
    crate::util::{Backoff, NetworkId, PeerId},
    core::{
        net::{Ipv4Addr, SocketAddrV4},
        time::Duration,
    },
    iroh::{EndpointAddr, SecretKey},
    mosaik_primitives::{
        Digest,
        prng::Prng,
        time::{Instant, UnixMillis},
    },
    std::collections::{BTreeMap, HashMap, VecDeque},
};

/// Bounds of the lookup interval.
const LOOK_MIN: Duration = Duration::from_secs(1);
const LOOK_MAX: Duration = Duration::from_mins(5);
/// Initial lookups that run even if peers are known, since those may be only one partition.
const FIRST_LOOKS: u32 = 5;
/// In a network of so many nodes each looks every [`LOOK_MAX`], in a larger one accordingly less often.
const LOOKERS: usize = 8;
/// Slots read per lookup when few peers are known, and (below) when many are.
const READS: usize = 6;
const READS_LATER: usize = 3;
/// Between two publications, on average. Nodes of BitTorrent's DHT forget announced addresses after 30 min
/// and more.
const PUBLISH: Duration = Duration::from_mins(23);
const PUBLISH_JITTER: f64 = 0.2;
/// Maximum interval between publications.
const PUBLISH_MAX: Duration = Duration::from_mins(30);
/// The shortest time between two publications, whatever changes meanwhile.
const PUBLISH_MIN: Duration = Duration::from_secs(30);
/// Backoff bounds after a failure.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_mins(5);
/// Of a larger network, only about so many nodes publish.
const PUBLISHERS: usize = 32;
/// Tolerated clock skew between nodes.
const CLOCKS: Duration = Duration::from_mins(1);
/// Slots that are remembered.
const SEEN: usize = 1_024;
/// A wall clock gain of this much over the monotonic clock indicates a suspend.
const SLEPT: Duration = Duration::from_mins(1);
/// The lowest number of a slot: see [`SlotId::number`].
const FIRST_SLOT: u16 = 1_025;

#[derive(Debug)]
pub(super) enum Input {
    /// Time has passed.
    Tick,
    /// Where this node can be reached now.
    Address(EndpointAddr),
    /// How many peers are known now.
    Known(usize),
    /// The answer to [`Question::Look`].
    Announced(Epoch, Vec<SocketAddrV4>),
    /// The answer to [`Question::Read`]: all that was found in the slot.
    Read(SlotId, Vec<Vec<u8>>),
    /// The answer to [`Question::Publish`]: whether any node of the DHT took it.
    Published(bool),
    /// Of the peers that [`Output::Meet`] named, these are known, or an attempt to meet them has begun.
    Met(Vec<PeerId>),
    /// The DHT is unreachable, so pending requests will get no response.
    Unreachable,
}

#[derive(Debug)]
pub(super) enum Output {
    /// Contact some of these peers that are still unknown, in order of preference.
    Meet(Vec<Record>),
    /// Send a request to the DHT and report the result as an input.
    Ask(Question),
}

/// What is asked of the DHT.
#[derive(Debug)]
pub(super) enum Question {
    /// Ask which addresses were announced.
    Look(Epoch, Place),
    /// Ask what is in a slot.
    Read(SlotId, Slot),
    /// Write to a slot, then announce its number.
    Publish {
        slot: Slot,
        value: Vec<u8>,
        place: Place,
        number: u16,
    },
}

/// Who this node is, and what it may say and believe.
pub(super) struct Identity {
    pub(super) network: NetworkId,
    pub(super) secret: SecretKey,
    pub(super) keys: Keys,
    /// Whether others may find this node in the DHT.
    pub(super) publishes: bool,
    /// Whether the DHT is one's own, and its users share a private network.
    pub(super) private: bool,
}

pub(super) struct Machine {
    identity: Identity,
    prng: Prng,
    /// When it was told the time last, by both clocks.
    told: Option<(Instant, UnixMillis)>,
    /// This node as others outside see it, if they can.
    address: Option<EndpointAddr>,
    known: usize,
    looks: u32,
    look_at: Instant,
    look_delay: Backoff,
    look: Option<Look>,
    /// Whether another look is due as soon as the current one ends.
    owes_look: bool,
    publish_at: Instant,
    published: Option<Instant>,
    publishing: bool,
    retry: Backoff,
    seen: BTreeMap<SlotId, Seen>,
    /// Addresses that the last look found.
    announced: usize,
}

/// A look that is under way.
#[derive(Debug, Default)]
struct Look {
    /// Questions that were not answered yet.
    questions: usize,
    announced: Vec<(SlotId, Ipv4Addr)>,
    has_found: bool,
}

/// The read history of a slot.
#[derive(Debug, Default)]
struct Seen {
    /// The least-read slots are read first, so that a flood cannot hide others for long.
    reads: u32,
    record: Option<Record>,
    /// Number of attempts to contact the record's peer.
    meetings: u32,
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
            told: None,
            address: None,
            known: 0,
            looks: 0,
            look_at: now,
            look_delay: Backoff::new(LOOK_MIN, LOOK_MAX),
            look: None,
            owes_look: false,
            publish_at: now,
            published: None,
            publishing: false,
            retry: Backoff::new(RETRY_MIN, RETRY_MAX),
            seen: BTreeMap::new(),
            announced: 0,
        }
    }

    /// Whether this node can be reached from outside, as far as it knows.
    pub(super) const fn has_address(&self) -> bool {
        self.address.is_some()
    }

    /// How many addresses were announced for this network, as of the last look.
    pub(super) const fn announced_count(&self) -> usize {
        self.announced
    }

    /// Returns when the next tick is due.
    pub(super) fn next_deadline(&self) -> Instant {
        let look = if self.look.is_none() {
            self.look_at
        } else {
            Instant::FAR_FUTURE
        };
        let publish = if self.may_publish() {
            self.publish_at
        } else {
            Instant::FAR_FUTURE
        };
        look.min(publish)
    }

    pub(super) fn handle(
        &mut self,
        now: Instant,
        wall: UnixMillis,
        input: Input,
        out: &mut VecDeque<Output>,
    ) {
        self.look_at_clocks(now, wall);
        match input {
            Input::Tick => {}
            Input::Address(address) => {
                let address = record::outside(&address, self.identity.private);
                if address != self.address {
                    self.address = address;
                    self.publish_soon(now);
                }
            }
            Input::Known(known) => {
                if known == 0 && self.known > 0 {
                    self.start_anew(now);
                }
                self.known = known;
            }
            Input::Announced(epoch, addresses) => self.announced(now, epoch, &addresses, out),
            Input::Read(slot, values) => self.read(now, wall, slot, &values, out),
            Input::Published(worked) => self.was_published(now, worked),
            Input::Met(peers) => {
                for seen in self.seen.values_mut() {
                    if seen.is_of(&peers) {
                        seen.meetings += 1;
                    }
                }
            }
            Input::Unreachable => {
                if self.look.take().is_some() {
                    self.look_again(now);
                }
                if self.publishing {
                    self.was_published(now, false);
                }
            }
        }
        if self.look.is_none() && self.look_at <= now {
            self.start_look(wall, out);
        }
        if self.may_publish() && self.publish_at <= now {
            self.publish(now, wall, out);
        }
    }

    /// Detects a suspend, after which the state may be stale although no timer has fired.
    fn look_at_clocks(&mut self, now: Instant, wall: UnixMillis) {
        if let Some((then, wall_then)) = self.told.replace((now, wall)) {
            let passed = u128::from(wall.0.saturating_sub(wall_then.0));
            if passed > (now.since(then) + SLEPT).as_millis() {
                self.start_anew(now);
            }
        }
    }

    fn start_anew(&mut self, now: Instant) {
        self.looks = 0;
        self.look_delay.reset();
        // Others may have lost the same peer at the same moment.
        self.look_at = now + self.prng.upto(LOOK_MIN);
        self.publish_soon(now);
    }

    // Publishing.

    const fn may_publish(&self) -> bool {
        self.identity.publishes && self.address.is_some() && !self.publishing
    }

    fn publish_soon(&mut self, now: Instant) {
        let earliest = self.published.map_or(now, |at| at + PUBLISH_MIN);
        self.publish_at = self.publish_at.min(earliest.max(now));
    }

    fn publish(&mut self, now: Instant, wall: UnixMillis, out: &mut VecDeque<Output>) {
        // Where this node knows many others, some of them publish.
        if self.prng.below(self.known.max(1)) >= PUBLISHERS {
            self.publish_at = now + self.prng.jittered(PUBLISH, PUBLISH_JITTER);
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
        out.push_back(Output::Ask(Question::Publish {
            slot: keys.slot(slot),
            value,
            place: keys.place(slot.epoch),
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
        let usual = self.prng.jittered(PUBLISH, PUBLISH_JITTER);
        // Look up after publishing, so that the later of any two publishers finds the other.
        self.look_at = self.look_at.min(now);
        self.owes_look = self.look.is_some();
        // Republish sooner while alone: the slot may have been hijacked or lost.
        let alone = (self.look_delay.delay() * 8).max(PUBLISH_MIN).min(usual);
        self.publish_at = now + if self.known == 0 { alone } else { usual };
    }

    // Looking.

    fn start_look(&mut self, wall: UnixMillis, out: &mut VecDeque<Output>) {
        let before = UnixMillis(wall.0.saturating_sub(PUBLISH_MAX.as_millis() as u64));
        let ahead = UnixMillis(wall.0.saturating_add(CLOCKS.as_millis() as u64));
        let mut epochs = [before, wall, ahead].map(Epoch::at).to_vec();
        epochs.dedup();
        self.look = Some(Look {
            questions: epochs.len(),
            ..Look::default()
        });
        self.seen.retain(|slot, _| epochs.contains(&slot.epoch));
        for epoch in epochs {
            let look = Question::Look(epoch, self.identity.keys.place(epoch));
            out.push_back(Output::Ask(look));
        }
    }

    fn announced(
        &mut self,
        now: Instant,
        epoch: Epoch,
        addresses: &[SocketAddrV4],
        out: &mut VecDeque<Output>,
    ) {
        let Some(look) = &mut self.look else { return };
        let slots = addresses.iter().map(|address| {
            let number = address.port();
            (SlotId { epoch, number }, *address.ip())
        });
        let slots = slots.filter(|(slot, _)| slot.number >= FIRST_SLOT);
        look.announced.extend(slots);
        look.questions = look.questions.saturating_sub(1);
        if look.questions > 0 {
            return;
        }
        let announced = std::mem::take(&mut look.announced);
        self.announced = announced.len();
        let mut questions = 0;
        for slot in self.choose(announced) {
            if !self.seen.contains_key(&slot) && self.seen.len() >= SEEN {
                // Only a flood fills the table. Live peers are found again after clearing it.
                self.seen.clear();
            }
            self.seen.entry(slot).or_default().reads += 1;
            questions += 1;
            let read = Question::Read(slot, self.identity.keys.slot(slot));
            out.push_back(Output::Ask(read));
        }
        match &mut self.look {
            Some(look) if questions > 0 => look.questions = questions,
            _ => self.end_look(now, out),
        }
    }

    /// Chooses slots to read, preferring unread ones and distinct IP addresses. DHT nodes accept
    /// announcements only for the sender's address, so a flood then needs many addresses.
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
        let most = if self.known < LOOKERS {
            READS
        } else {
            READS_LATER
        };
        // Contact peers already found first, since an attacker can invent any number of new ones.
        let is_waiting = |seen: &&Seen| seen.record.is_some() && seen.meetings == 0;
        let waiting = self.seen.values().filter(is_waiting).count();
        let most = most.saturating_sub(waiting);
        let mut chosen: Vec<SlotId> = Vec::with_capacity(most);
        for (_, slot) in ranked {
            if chosen.len() == most {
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
        let Some(look) = &mut self.look else { return };
        look.questions = look.questions.saturating_sub(1);
        let is_over = look.questions == 0;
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
                    if !std::mem::replace(&mut look.has_found, true) {
                        // Do not wait for the remaining reads.
                        out.push_back(Output::Meet(vec![record.clone()]));
                    }
                    if let Some(seen) = self.seen.get_mut(&slot) {
                        seen.record = Some(record);
                    }
                }
                Err(error) => tracing::debug!(%error, "record in the DHT refused"),
            }
        }
        if is_over {
            self.end_look(now, out);
        }
    }

    /// Finishes a lookup and contacts the peers found so far.
    fn end_look(&mut self, now: Instant, out: &mut VecDeque<Output>) {
        let found = self.seen.values();
        let found = found.filter_map(|seen| Some((seen.meetings, seen.record.as_ref()?)));
        let mut found: Vec<_> = found.collect();
        // Recent publishers are the most likely to be alive.
        found.sort_by_key(|(meetings, record)| (*meetings, core::cmp::Reverse(record.issued)));
        let records: Vec<Record> = found
            .into_iter()
            .map(|(_, record)| record.clone())
            .collect();
        if !records.is_empty() {
            out.push_back(Output::Meet(records));
        }
        self.look_again(now);
    }

    fn look_again(&mut self, now: Instant) {
        if std::mem::take(&mut self.owes_look) {
            self.look = None;
            self.look_at = now;
            return;
        }
        self.look = None;
        self.looks = self.looks.saturating_add(1);
        let delay = if self.known >= LOOKERS && self.looks >= FIRST_LOOKS {
            // Assume that the known peers share the lookups equally.
            let share = u32::try_from(self.known / LOOKERS).unwrap_or(u32::MAX);
            LOOK_MAX.saturating_mul(share)
        } else {
            self.look_delay.delay()
        };
        self.look_delay.double();
        self.look_at = now + self.prng.jittered(delay, 0.3);
    }
}

/// Entropy for the machine's jitter and choices.
pub(super) fn seed() -> u64 {
    let random = Digest::random();
    let (seed, _) = random
        .as_bytes()
        .split_first_chunk()
        .expect("a digest is longer than a seed");
    u64::from_le_bytes(*seed)
}
