//! One run: validators, an observer and clients, first in a storm and then in calm.
//!
//! The storm has late starts, lost messages, a partition and crashes, also during the key
//! generation. In the calm, every command must be settled and every honest replica catch up.

use {
    super::{
        behaviours::{Behaviour, Overheard, flipped},
        change::Change,
        clients::{Client, FLOODER, flooder},
        deploy::Deploy,
        judge::{Judge, Kind, Kinds, LaterKind, Probe, Violation},
        network::{FIRST_NODE, Links, Memory, Packet, Port, draw},
        secrecy::Finality,
    },
    crate::{
        Charter, Halt, Problem, Status,
        block::Block,
        corrupt,
        envelope::Envelope,
        keys::{self, Rng},
        limits::{MIN_SEALED_WEIGHT, Millis, WAITING_WEIGHT, millis},
        message::{self, Message},
        net::{Class, Inbox, Lane, Out, Peer, Wire},
        node::{self, Parts, Seat},
        status::Audit,
    },
    bytes::Bytes,
    commonware_runtime::{
        Clock, Handle, Runner as _, Spawner, Supervisor,
        deterministic::{self, Context},
    },
    core::{
        marker::PhantomData,
        sync::atomic::{AtomicI64, Ordering::Relaxed},
        time::Duration,
    },
    futures::FutureExt,
    mosaik::{Digest, SecretKey},
    parking_lot::{Mutex, RwLock},
    rand_chacha::rand_core::SeedableRng,
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::Arc,
        time::UNIX_EPOCH,
    },
    tokio::sync::watch,
};

pub(super) const START: Millis = 1_800_000_000_000;
const STEP: Millis = 4;
const STORM: Millis = 5_000;
const DEADLINE: Millis = 45_000;
const CLIENTS: usize = 2;
const DAY: i64 = 86_400_000;
/// 5 Mbit/s, in bytes per millisecond.
const SLOW_UPLINK: u64 = 625;

pub(super) struct Report {
    pub(super) violation: Option<Violation>,
    pub(super) detail: String,
    /// The reasons for which honest nodes rejected input.
    pub(super) rejected: BTreeSet<&'static str>,
    /// The hash of all messages.
    pub(super) trace: Digest,
}

pub(super) struct Node {
    pub(super) peer: Peer,
    pub(super) key: SecretKey,
    pub(super) is_honest: bool,
    pub(super) has_store: bool,
    /// Whether the node stays down.
    pub(super) is_retired: bool,
    /// Whether the node runs the program with [`LaterKind`].
    pub(super) is_upgraded: bool,
    skew: i64,
    /// What the node adds to the true time: its skew, and any jump.
    offset: Arc<AtomicI64>,
    disk: Memory,
    pub(super) secrets: Memory,
    pub(super) life: Option<Life>,
}

pub(super) struct Life {
    task: Handle<Halt>,
    port: Arc<Port>,
    pub(super) inbox: Inbox,
    status: watch::Receiver<Status>,
    state: Arc<Mutex<(u64, Digest)>>,
}

impl Node {
    pub(super) fn status(&self) -> Option<Status> {
        Some(self.life.as_ref()?.status.borrow().clone())
    }

    /// Returns whether the replica itself has got past the change, and not only heard of it.
    pub(super) fn has_entered(&self) -> bool {
        self.life.as_ref().is_some_and(|life| {
            let status = life.status.borrow();
            status.epoch > 0 && !status.problems.contains(&Problem::PastEpoch)
        })
    }
}

#[derive(Clone, Debug)]
pub(super) enum Event {
    Start(usize),
    Crash(usize),
    CutOff(Vec<Peer>),
    /// A node's clock is this far ahead from now on, beside its skew.
    Jump(usize, i64),
    Calm,
}

pub(super) struct World {
    context: Context,
    pub(super) behaviour: Behaviour,
    pub(super) rng: Rng,
    pub(super) charter: Charter,
    pub(super) now: Millis,
    events: Vec<(Millis, Event)>,
    pub(super) links: Arc<Mutex<Links>>,
    pub(super) judge: Arc<Mutex<Judge>>,
    pub(super) overheard: Arc<Mutex<Overheard>>,
    pub(super) nodes: Vec<Node>,
    pub(super) clients: Vec<Client>,
    pub(super) change: Option<Change>,
    pub(super) deploy: Option<Deploy>,
    /// How many more blocks of timed envelopes the flooder sends, and when the next.
    pub(super) bursts_left: u32,
    pub(super) burst_at: Millis,
    /// Those of them that are in certified blocks.
    hogged: BTreeSet<Digest>,
    finality: Finality,
    /// The highest block of a receipt.
    height: u64,
    label_keys: BTreeSet<Bytes>,
    rejected: BTreeSet<&'static str>,
    trace: blake3::Hasher,
}

pub(super) fn run(behaviour: Behaviour, seed: u64) -> Report {
    let config = deterministic::Config::new()
        .with_seed(seed)
        .with_cycle(Duration::from_micros(50))
        .with_start_time(UNIX_EPOCH + Duration::from_millis(START));
    deterministic::Runner::new(config).start(|context| async move {
        let mut world = World::new(context, behaviour, seed);
        while world.judge.lock().violation.is_none() && !world.is_finished() {
            world.step();
            world.context.sleep(Duration::from_millis(STEP)).await;
        }
        world.report()
    })
}

pub(super) fn secret_key(seed: u64, index: usize) -> SecretKey {
    SecretKey::from_bytes(Digest::hash(format!("{seed} {index}").as_bytes()).as_bytes())
}

impl World {
    fn new(context: Context, behaviour: Behaviour, seed: u64) -> Self {
        let mut rng = Rng::seed_from_u64(seed);
        let size = [7, 5]
            .get(seed.wrapping_sub(30) as usize % 32)
            .copied()
            .unwrap_or(4);
        let keys: Vec<_> = (0..size).map(|index| secret_key(seed, index)).collect();
        let charter = Charter::new(
            "simulated",
            keys.iter().map(SecretKey::public),
            "probe".into(),
        );
        let charter = charter
            .unwrap()
            .with_checkpoint_blocks(draw(&mut rng, 6..16));
        let faulty = if behaviour.has_faulty_validators() {
            charter.max_faulty()
        } else {
            0
        };
        let change = Change::draw(behaviour, &keys, seed, &mut rng);
        let mut node = |key: &SecretKey, is_honest, has_store| Node {
            peer: Peer::Validator(key.public()),
            key: key.clone(),
            is_honest,
            has_store,
            is_retired: false,
            is_upgraded: false,
            skew: draw(&mut rng, 0..400).cast_signed() - 200,
            offset: Arc::default(),
            disk: Memory::default(),
            secrets: Memory::default(),
            life: None,
        };
        let twins = (0..faulty).filter(|_| behaviour == Behaviour::Twins);
        let founder = |at: usize| node(&keys[at], at >= faulty, true);
        let mut nodes: Vec<_> = (0..size).chain(twins).map(founder).collect();
        let newcomers = change.iter().flat_map(|it| &it.newcomers);
        nodes.extend(newcomers.map(|key| node(key, true, true)));
        nodes.push(node(&secret_key(seed, 100), true, false));

        for node in &nodes {
            node.offset.store(node.skew, Relaxed);
        }

        let slow = nodes
            .iter()
            .filter(|it| !it.is_honest && behaviour == Behaviour::Slowest);
        let longest = draw(&mut rng, 2..40);
        let links = Arc::new(Mutex::new(Links {
            rng: Rng::from_rng(&mut rng),
            now: START,
            delay: 1..longest,
            loss_percent: draw(&mut rng, 0..4),
            nodes: nodes.iter().map(|node| node.key.public()).collect(),
            cut_off: Vec::new(),
            slowness: slow.map(|node| (node.peer, 380 - longest)).collect(),
            uplink: (behaviour == Behaviour::SlowUplinks).then_some(SLOW_UPLINK),
            busy_until: BTreeMap::new(),
            sent: Vec::new(),
            under_way: BTreeMap::new(),
        }));
        let client =
            |at: usize| Client::new(at as u64, &secret_key(seed, 200 + at), &charter, &links);
        let mut judge = Judge::default();
        judge.honest = keys[faulty..].iter().map(SecretKey::public).collect();
        let mut world = Self {
            context,
            behaviour,
            now: START,
            events: Self::storm(&nodes, &mut rng),
            rng,
            clients: (0..CLIENTS).map(client).collect(),
            charter,
            links,
            judge: Arc::new(Mutex::new(judge)),
            overheard: Arc::default(),
            nodes,
            change,
            deploy: (behaviour == Behaviour::NewVariant).then(Deploy::default),
            bursts_left: if behaviour == Behaviour::HogSeals {
                40
            } else {
                0
            },
            burst_at: 0,
            hogged: BTreeSet::new(),
            finality: Finality::default(),
            height: 0,
            label_keys: BTreeSet::new(),
            rejected: BTreeSet::new(),
            trace: blake3::Hasher::new(),
        };
        if behaviour == Behaviour::ClockJump {
            let (after, length) = (
                draw(&mut world.rng, 500..STORM),
                draw(&mut world.rng, 1_000..4_000),
            );
            for at in 0..=world.charter.max_faulty() {
                world.schedule(after, Event::Jump(at, DAY));
                world.schedule(after + length, Event::Jump(at, 0));
            }
        }
        world
    }

    pub(super) fn schedule(&mut self, after: Millis, event: Event) {
        let at = self.now - START + after;
        let index = self.events.partition_point(|(other, _)| *other > at);
        self.events.insert(index, (at, event));
    }

    /// Returns the events, last first.
    fn storm(nodes: &[Node], rng: &mut Rng) -> Vec<(Millis, Event)> {
        // The last node is the observer.
        let size = nodes.len() - 1;
        let mut events: Vec<_> = (0..nodes.len())
            .map(|at| (draw(rng, 0..500), Event::Start(at)))
            .collect();
        for _ in 0..2 {
            let (at, length) = (draw(rng, 500..STORM - 1_500), draw(rng, 50..1_500));
            let one = draw(rng, 0..size as u64) as usize;
            let (victims, cut_off) = match draw(rng, 0..4) {
                0 => (0..nodes.len(), 0..0),
                1 => (one..one + 1, 0..0),
                2 => (0..0, one..one + 1),
                _ => (0..0, one / 2..one / 2 + size / 2),
            };
            events.extend(
                victims.flat_map(|it| [(at, Event::Crash(it)), (at + length, Event::Start(it))]),
            );
            let cut_off = nodes[cut_off].iter().map(|node| node.peer).collect();
            events.extend([
                (at, Event::CutOff(cut_off)),
                (at + length, Event::CutOff(Vec::new())),
            ]);
        }
        events.push((STORM, Event::Calm));
        events.sort_by_key(|(at, _)| core::cmp::Reverse(*at));
        events
    }

    fn start<K: Kinds>(&mut self, at: usize) {
        // A node that does not know the key cannot follow a change, so its operator updates its charter.
        let guide = &self.clients[0].session.guide;
        let has_checkpoint = self.nodes[at].disk.0.lock().keys().any(|key| key[0] == 4);
        let is_needed = !has_checkpoint && self.change.as_ref().is_some_and(|it| it.is_complete);
        let updated = guide.key.filter(|_| is_needed);
        let updated = updated.map(|key| self.charter.updated(&key, &guide.roster));
        let (node, charter) = (
            &mut self.nodes[at],
            updated.as_ref().unwrap_or(&self.charter),
        );
        let (own, signer) = (node.key.public(), keys::signer(&node.key));
        let port = Port::new(node.peer, &self.links, charter.validators());
        let mut wire: Arc<dyn Wire> = port.clone();
        if !node.is_honest {
            let tamper = self
                .behaviour
                .tamper(charter, &node.key, Arc::clone(&self.overheard));
            wire = corrupt::wrap(wire, charter, &signer, tamper);
        }
        let is_salted = !node.is_honest && self.behaviour == Behaviour::Nondeterministic;
        let state = Arc::new(Mutex::new((0, Digest::zero())));
        let machine = Probe::<K> {
            state: Arc::clone(&state),
            judge: node.is_honest.then(|| Arc::clone(&self.judge)),
            salt: is_salted.into(),
            noise: (self.behaviour == Behaviour::RandomQueries).then_some(at),
            kinds: PhantomData,
        };
        let (audit, (publish, status)) = (
            Audit::new(charter),
            watch::channel(Status::new(charter, false)),
        );
        let (inbox, mail) = Inbox::new::<Probe<K>>(&audit);
        let parts = Parts {
            charter: charter.clone(),
            network: Digest::zero(),
            own,
            live: Arc::new(RwLock::new(machine)),
            audit,
            out: Out::new(wire, own),
            mail,
            status: publish,
            seat: node.has_store.then(|| Seat {
                signer,
                disk: Box::new(node.disk.clone()),
                secrets: Box::new(node.secrets.clone()),
                partition: format!("votes{at}"),
            }),
            skew: Arc::clone(&node.offset),
        };
        let context = self
            .context
            .child("node")
            .with_attribute("life", format!("{at}_{}", self.now));
        let task = context.spawn(|context| node::run(context, parts, || {}).map(|Err(halt)| halt));
        node.life = Some(Life {
            task,
            port,
            inbox,
            status,
            state,
        });
    }

    fn step(&mut self) {
        self.now = millis(self.context.current());
        self.links.lock().now = self.now;
        let honest = self
            .nodes
            .iter()
            .filter(|node| node.is_honest && node.has_store);
        // The nodes run until the next step.
        let skew = honest.map(|node| node.skew).max().unwrap();
        self.judge.lock().fastest_clock = self.now.saturating_add_signed(skew) + STEP + 1;
        if let Some((_, event)) = self.events.pop_if(|(at, _)| START + *at <= self.now) {
            self.happen(event);
        }
        let sent = core::mem::take(&mut self.links.lock().sent);
        for packet in &sent {
            self.overhear(packet);
        }
        while let Some(packet) = { self.links.lock().arrive() } {
            self.deliver(&packet);
        }
        (0..CLIENTS).for_each(|index| self.drive_client(index));
        self.drive_change();
        self.drive_deploy();
        self.hog();
        for at in 0..self.nodes.len() {
            let node = &mut self.nodes[at];
            let Some(life) = &mut node.life else { continue };
            if node.is_honest {
                let status = life.status.borrow();
                self.rejected.extend(status.rejected.keys());
                self.judge.lock().ticked(millis(status.time));
            }
            if let Some(halt) = (&mut life.task).now_or_never() {
                node.life = None;
                let node = &self.nodes[at];
                let is_expected = !node.is_honest && matches!(halt, Ok(Halt::Diverged(_)))
                    || (halt.as_ref()).is_ok_and(|halt| self.may_halt_outdated(node, halt));
                if !is_expected {
                    self.judge
                        .lock()
                        .fail(Violation::Halted, format!("{:?}: {halt:?}", node.peer));
                }
            }
        }
        if self.now > START + DEADLINE {
            let statuses: Vec<_> = self
                .nodes
                .iter()
                .map(|it| (it.peer, it.is_honest, it.status()))
                .collect();
            let unsettled: Vec<_> = self
                .clients
                .iter()
                .map(|it| (it.issued, it.unsettled.keys()))
                .collect();
            self.judge
                .lock()
                .fail(Violation::Stalled, format!("{unsettled:?} {statuses:#?}"));
        }
    }

    pub(super) fn happen(&mut self, event: Event) {
        match event {
            Event::Start(at) if self.nodes[at].life.is_none() && !self.nodes[at].is_retired => {
                if self.nodes[at].is_upgraded {
                    self.start::<LaterKind>(at);
                } else {
                    self.start::<Kind>(at);
                }
            }
            Event::Start(_) => {}
            Event::Crash(at) => {
                self.nodes[at].life.take().inspect(|life| life.task.abort());
                self.judge.lock().excuse(None);
            }
            Event::CutOff(peers) => self.links.lock().cut_off = peers,
            Event::Jump(at, ahead) => {
                let node = &self.nodes[at];
                node.offset.store(node.skew + ahead, Relaxed);
                // A validator whose clock is ahead takes its envelopes for abandoned.
                self.judge.lock().excuse(None);
            }
            Event::Calm => self.links.lock().loss_percent = 0,
        }
    }

    fn is_honest(&self, peer: Peer) -> bool {
        self.nodes.iter().any(|it| it.peer == peer && it.is_honest)
    }

    fn overhear(&mut self, packet: &Packet) {
        self.trace.update(&packet.bytes);
        let from_honest = self.is_honest(packet.from);
        self.finality.overhear_vote(packet);
        if packet.lane == Lane::Data
            && let Some(message) = message::decode(&packet.bytes)
        {
            let quorum = self.charter.founders().quorum();
            if !self.finality.allows(packet.from, &message, quorum) && from_honest {
                let detail = format!("{message:?} from {:?}", packet.from);
                self.judge.lock().fail(Violation::SharedEarly, detail);
            }
            match message {
                Message::Refused(id, _) if from_honest => self.judge.lock().excuse(Some(&id)),
                Message::Records { records, .. } if from_honest => {
                    for record in records {
                        self.count_hogged(record.block);
                        self.label_keys.extend(record.label_keys);
                    }
                }
                _ => {}
            }
        }
        if from_honest && self.behaviour == Behaviour::Garbage && draw(&mut self.rng, 0..20) == 0 {
            let bytes = match draw(&mut self.rng, 0..3) {
                0 => packet.bytes.clone(),
                1 => flipped(&packet.bytes, draw(&mut self.rng, 0..64) as usize),
                _ => packet.bytes.slice(..packet.bytes.len() / 2),
            };
            self.links
                .lock()
                .send(self.nodes[0].peer, packet.to, packet.lane, bytes);
        }
    }

    /// The flooder has no ticket, so it may have half of the anonymous senders' room.
    fn count_hogged(&mut self, block: Bytes) {
        if self.behaviour == Behaviour::HogSeals {
            let (block, flooder) = (Block::parse(block).unwrap(), flooder().public());
            let own = block
                .envelopes
                .iter()
                .filter(|it| it.head.sender == flooder);
            self.hogged.extend(own.map(|it| it.id));
            let room = Class::Anonymous.part_of(self.charter.founders().len() * WAITING_WEIGHT);
            if self.hogged.len() * MIN_SEALED_WEIGHT > room * 3 / 4 {
                let detail = format!("{} envelopes", self.hogged.len());
                self.judge.lock().fail(Violation::Hogged, detail);
            }
        }
    }

    fn deliver(&mut self, packet: &Packet) {
        if let (Peer::Validator(from), Peer::Guest(index)) = (packet.from, packet.to)
            && let Some(client) = self.clients.get_mut(index as usize)
            && let Some((tag, answer)) = client.session.hear(from, &packet.bytes)
        {
            client.unsettled.remove(&tag);
            self.height = self
                .height
                .max(answer.as_ref().map_or(0, crate::Receipt::height));
            self.judge.lock().answered(tag, &answer);
        }
        for node in self.nodes.iter().filter(|node| node.peer == packet.to) {
            let Some(life) = &node.life else { continue };
            let (inbox, bytes) = (&life.inbox, packet.bytes.clone());
            let delivered = match packet.from {
                Peer::Validator(from) if life.port.knows(&from) => {
                    inbox.of_validator(from, packet.lane, bytes).now_or_never()
                }
                Peer::Validator(from) if packet.lane == Lane::Data && node.has_store => {
                    let index = self.nodes.iter().position(|it| it.key.public() == from);
                    let guest = FIRST_NODE + index.unwrap() as u64;
                    inbox
                        .of_guest(guest, Class::Preferred, bytes)
                        .now_or_never()
                }
                Peer::Validator(_) => None,
                Peer::Guest(FLOODER) => inbox
                    .of_guest(FLOODER, Class::Anonymous, bytes)
                    .now_or_never(),
                Peer::Guest(from) => inbox.of_guest(from, Class::Preferred, bytes).now_or_never(),
            };
            if let (Some(()), Peer::Validator(own), Peer::Guest(_)) =
                (delivered, node.peer, packet.from)
                && let Some(Message::Submit(bytes)) = message::decode(&packet.bytes)
                && let Ok(envelope) = Envelope::parse(bytes)
                && node.is_honest
            {
                let admitted_by = self.now.saturating_add_signed(node.skew) + 2 * STEP;
                self.judge.lock().admitted(&envelope.id, own, admitted_by);
            }
        }
    }

    fn is_finished(&self) -> bool {
        let has_caught_up = |node: &Node| match &node.life {
            // A replica that has diverged must halt, by the second checkpoint at the latest.
            Some(life) if self.behaviour == Behaviour::Nondeterministic && !node.is_honest => {
                life.status.borrow().height > self.height + self.charter.checkpoint_blocks()
            }
            Some(life) if node.is_honest => life.status.borrow().height >= self.height,
            _ => !node.is_honest || node.is_retired,
        };
        // A leader needs ten turns to spend its budget.
        let has_had_turns = |node: &Node| {
            node.status()
                .is_some_and(|it| it.height > 12 * self.charter.validators().len() as u64)
        };
        self.events.is_empty()
            && (self.behaviour != Behaviour::BurnBudget || self.nodes.iter().any(has_had_turns))
            && self.clients.iter().all(Client::is_settled)
            && self.change.as_ref().is_none_or(|it| it.is_complete)
            && self.deploy.as_ref().is_none_or(|it| it.is_complete)
            && self.bursts_left == 0
            && self.nodes.iter().all(has_caught_up)
    }

    fn report(self) -> Report {
        self.check_erasure();
        let mut judge = self.judge.lock();
        judge.check_slots(&self.label_keys);
        let canary = self.overheard.lock().canary.clone();
        if canary.is_some_and(|it| self.label_keys.iter().any(|key| it.open(key).is_some())) {
            judge.fail(
                Violation::OpenedEarly,
                "an envelope that was never ordered".to_owned(),
            );
        }
        for (node, life) in self
            .nodes
            .iter()
            .filter_map(|it| Some((it, it.life.as_ref()?)))
        {
            if node.is_honest || self.behaviour == Behaviour::Nondeterministic {
                judge.compare(*life.state.lock());
            }
            let is_false = |problem: &&Problem| match problem {
                Problem::Misbehaved(id) => self.is_honest(Peer::Validator(*id)),
                other => **other == Problem::NoShare,
            };
            if let Some(problem) = life
                .status
                .borrow()
                .problems
                .iter()
                .find(is_false)
                .filter(|_| node.is_honest)
            {
                judge.fail(
                    Violation::FalseAnswer,
                    format!("{:?} reports: {problem}", node.peer),
                );
            }
            // Two checkpoints, the blocks since the older one, and some that did not become final.
            let entries = node.disk.0.lock().len() as u64;
            assert!(
                !node.is_honest || entries < 80 + 5 * self.charter.checkpoint_blocks(),
                "{entries} entries"
            );
        }
        let change = self
            .change
            .as_ref()
            .map(|it| format!(", with {} newcomers", it.newcomers.len()));
        let summary = format!(
            "{} blocks in {} ms{}",
            self.height,
            self.now - START,
            change.unwrap_or_default()
        );
        let (violation, detail) = judge.violation.take().unzip();
        Report {
            violation,
            detail: detail.unwrap_or(summary),
            rejected: self.rejected.clone(),
            trace: Digest::from_hasher(&self.trace),
        }
    }
}
