//! One run: validators, an observer and clients, first in a storm and then in calm.
//!
//! The storm has late starts, lost messages, a partition and crashes, also during the key
//! generation. In the calm, every command must be settled and every honest replica catch up.

use {
    super::{
        behaviours::{Behaviour, Overheard, body, flipped},
        judge::{Judge, Kind, Probe, Violation},
        network::{Links, Memory, Packet, Port, draw},
    },
    crate::{
        Charter, GroupKey, Halt, Problem, Status,
        client::{
            LIFETIME,
            session::{Author, Session},
        },
        corrupt,
        envelope::{Envelope, Sealing},
        keys::{self, Rng},
        limits::{ENVELOPE_BYTES, MAX_LIFETIME, Millis, SLOT, millis},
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
    core::time::Duration,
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

const START: Millis = 1_800_000_000_000;
const STEP: Millis = 4;
const STORM: Millis = 5_000;
const DEADLINE: Millis = 45_000;
const CLIENTS: usize = 2;
/// Each client's commands, beside one burst.
const COMMANDS: u64 = 6;
const FLOODER: u64 = 300;
const OBSERVER: Peer = Peer::Guest(100);

pub(super) struct Report {
    pub(super) violation: Option<Violation>,
    pub(super) detail: String,
    /// The reasons for which honest nodes rejected input.
    pub(super) rejected: BTreeSet<&'static str>,
    /// The hash of all messages.
    pub(super) trace: Digest,
}

struct Node {
    peer: Peer,
    key: SecretKey,
    is_honest: bool,
    skew: i64,
    disk: Memory,
    life: Option<Life>,
}

struct Life {
    task: Handle<Halt>,
    inbox: Inbox,
    status: watch::Receiver<Status>,
    machine: Arc<RwLock<Probe>>,
}

struct Client {
    author: Author,
    session: Session<u64>,
    /// When each envelope was last sent, by tag.
    unsettled: BTreeMap<u64, (Digest, Millis)>,
    issued: u64,
    next_at: Millis,
}

#[derive(Clone, Debug)]
enum Event {
    Start(usize),
    Crash(usize),
    CutOff(Vec<Peer>),
    Calm,
}

struct World {
    context: Context,
    behaviour: Behaviour,
    rng: Rng,
    charter: Charter,
    now: Millis,
    events: Vec<(Millis, Event)>,
    links: Arc<Mutex<Links>>,
    judge: Arc<Mutex<Judge>>,
    overheard: Arc<Mutex<Overheard>>,
    nodes: Vec<Node>,
    clients: Vec<Client>,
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

fn secret_key(seed: u64, index: usize) -> SecretKey {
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
        let mut node = |peer, key, is_honest| Node {
            peer,
            key,
            is_honest,
            skew: draw(&mut rng, 0..400).cast_signed() - 200,
            disk: Memory::default(),
            life: None,
        };
        let twins = (0..faulty).filter(|_| behaviour == Behaviour::Twins);
        let validator = |at: usize| {
            let index = charter.index_of(&keys[at].public()).unwrap();
            node(Peer::Validator(index), keys[at].clone(), at >= faulty)
        };
        let mut nodes: Vec<_> = (0..size).chain(twins).map(validator).collect();
        nodes.push(node(OBSERVER, secret_key(seed, 100), true));

        let slow = nodes
            .iter()
            .filter(|it| !it.is_honest && behaviour == Behaviour::Slowest);
        let longest = draw(&mut rng, 2..40);
        let links = Arc::new(Mutex::new(Links {
            rng: Rng::from_rng(&mut rng),
            now: START,
            delay: 1..longest,
            loss_percent: draw(&mut rng, 0..4),
            cut_off: Vec::new(),
            slowness: slow.map(|node| (node.peer, 380 - longest)).collect(),
            sent: Vec::new(),
            under_way: BTreeMap::new(),
        }));
        let client = |index: usize| {
            let port = Port(Peer::Guest(index as u64), Arc::clone(&links));
            Client {
                author: Author::new(&secret_key(seed, 200 + index)),
                session: Session::new(&charter, Out::new(Arc::new(port), &charter, None)),
                unsettled: BTreeMap::new(),
                issued: 0,
                next_at: 0,
            }
        };
        let mut judge = Judge::default();
        judge.honest_count = size - faulty;
        Self {
            context,
            behaviour,
            now: START,
            events: Self::storm(&nodes, size, &mut rng),
            rng,
            clients: (0..CLIENTS).map(client).collect(),
            charter,
            links,
            judge: Arc::new(Mutex::new(judge)),
            overheard: Arc::default(),
            nodes,
            height: 0,
            label_keys: BTreeSet::new(),
            rejected: BTreeSet::new(),
            trace: blake3::Hasher::new(),
        }
    }

    /// Returns the events, last first.
    fn storm(nodes: &[Node], size: usize, rng: &mut Rng) -> Vec<(Millis, Event)> {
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

    fn start(&mut self, at: usize) {
        let (node, charter) = (&mut self.nodes[at], &self.charter);
        let (own, signer) = (
            charter.index_of(&node.key.public()),
            keys::signer(&node.key),
        );
        let mut wire: Arc<dyn Wire> = Arc::new(Port(node.peer, Arc::clone(&self.links)));
        if !node.is_honest {
            let tamper = self
                .behaviour
                .tamper(charter, &node.key, Arc::clone(&self.overheard));
            wire = corrupt::wrap(wire, charter, &signer, tamper);
        }
        let is_salted = !node.is_honest && self.behaviour == Behaviour::Nondeterministic;
        let machine = Arc::new(RwLock::new(Probe {
            state: (0, Digest::zero()),
            judge: node.is_honest.then(|| Arc::clone(&self.judge)),
            salt: is_salted.into(),
        }));
        let (audit, (publish, status)) = (
            Audit::new(charter),
            watch::channel(Status::new(charter, own.is_some())),
        );
        let (inbox, mail) = Inbox::new::<Probe>(charter, &audit);
        let parts = Parts {
            charter: charter.clone(),
            network: Digest::zero(),
            live: Arc::clone(&machine),
            audit,
            out: Out::new(wire, charter, own),
            mail,
            status: publish,
            seat: own.map(|index| Seat {
                index,
                signer,
                disk: Box::new(node.disk.clone()),
                partition: format!("votes{at}"),
            }),
            skew: node.skew,
        };
        let context = self
            .context
            .child("node")
            .with_attribute("life", format!("{at}_{}", self.now));
        let task = context.spawn(|context| node::run(context, parts, || {}).map(|Err(halt)| halt));
        node.life = Some(Life {
            task,
            inbox,
            status,
            machine,
        });
    }

    fn step(&mut self) {
        self.now = millis(self.context.current());
        self.links.lock().now = self.now;
        let honest = self
            .nodes
            .iter()
            .filter(|node| node.is_honest && node.peer != OBSERVER);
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
        for node in &mut self.nodes {
            let Some(life) = &mut node.life else { continue };
            if node.is_honest {
                let status = life.status.borrow();
                self.rejected.extend(status.rejected.keys());
                self.judge.lock().ticked(millis(status.time));
            }
            if let Some(halt) = (&mut life.task).now_or_never() {
                node.life = None;
                let is_expected = !node.is_honest && matches!(halt, Ok(Halt::Diverged(_)));
                if !is_expected {
                    self.judge
                        .lock()
                        .fail(Violation::Halted, format!("{:?}: {halt:?}", node.peer));
                }
            }
        }
        if self.now > START + DEADLINE {
            let status = |node: &Node| Some(node.life.as_ref()?.status.borrow().clone());
            let statuses: Vec<_> = self
                .nodes
                .iter()
                .map(|it| (it.peer, it.is_honest, status(it)))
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

    fn happen(&mut self, event: Event) {
        match event {
            Event::Start(at) if self.nodes[at].life.is_none() => self.start(at),
            Event::Start(_) => {}
            Event::Crash(at) => {
                self.nodes[at].life.take().inspect(|life| life.task.abort());
                self.judge.lock().excuse(None);
            }
            Event::CutOff(peers) => self.links.lock().cut_off = peers,
            Event::Calm => self.links.lock().loss_percent = 0,
        }
    }

    fn is_honest(&self, peer: Peer) -> bool {
        self.nodes.iter().any(|it| it.peer == peer && it.is_honest)
    }

    fn overhear(&mut self, packet: &Packet) {
        self.trace.update(&packet.bytes);
        let from_honest = self.is_honest(packet.from);
        if from_honest && packet.lane == Lane::Data {
            match message::decode(&packet.bytes) {
                Some(Message::Refused(id, _)) => self.judge.lock().excuse(Some(&id)),
                Some(Message::Records { records, .. }) => {
                    self.label_keys
                        .extend(records.into_iter().flat_map(|it| it.label_keys));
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
                Peer::Validator(from) => {
                    inbox.of_validator(from, packet.lane, bytes).now_or_never()
                }
                Peer::Guest(FLOODER) => inbox
                    .of_guest(FLOODER, Class::Anonymous, bytes)
                    .now_or_never(),
                Peer::Guest(from) => inbox.of_guest(from, Class::Preferred, bytes).now_or_never(),
            };
            if let (Some(()), Peer::Validator(index), Peer::Guest(_)) =
                (delivered, node.peer, packet.from)
                && let Some(Message::Submit(bytes)) = message::decode(&packet.bytes)
                && let Ok(envelope) = Envelope::parse(bytes)
                && node.is_honest
            {
                let admitted_by = self.now.saturating_add_signed(node.skew) + 2 * STEP;
                self.judge.lock().admitted(&envelope.id, index, admitted_by);
            }
        }
    }

    fn drive_client(&mut self, index: usize) {
        let (client, now) = (&mut self.clients[index], self.now);
        for (id, sent_at) in client.unsettled.values_mut() {
            if now >= *sent_at + 1_000 {
                *sent_at = now;
                client.session.resend(id);
            }
        }
        if now < client.next_at || client.issued == COMMANDS {
            return;
        }
        client.next_at = now + draw(&mut self.rng, 100..1_200);
        let Some(key) = client.session.key() else {
            return;
        };
        client.issued += 1;
        let (turn, lasting) = (client.issued, now + LIFETIME);
        if self.overheard.lock().canary.is_none() {
            let (secret, terms) = (
                body(u64::MAX, Kind::Normal, 0),
                (Sealing::UntilOrdered, now - 20_000),
            );
            let canary = client.author.envelope(&secret, terms, &key, &mut self.rng);
            self.overheard.lock().canary = canary.ok();
        }
        let soon = (now + draw(&mut self.rng, 0..1_500)).next_multiple_of(SLOT);
        let (count, padding, terms) = match turn {
            1 => (1, 0, (Sealing::Plain, lasting)),
            2 | 5 => (2, 0, (Sealing::UntilExpiry, soon)),
            3 => (1, 0, (Sealing::UntilOrdered, lasting)),
            4 => (1, 0, (Sealing::Plain, soon)),
            // Several blocks' worth.
            _ => (30, 60 << 10, (Sealing::Plain, lasting)),
        };
        for number in 0..count {
            let tag = (index as u64 * 100 + turn) * 100 + number;
            let body = body(tag, Kind::Normal, padding);
            let envelope = client
                .author
                .envelope(&body, terms, &key, &mut self.rng)
                .unwrap();
            self.judge.lock().issue(tag, &envelope);
            self.overheard.lock().envelopes.push(envelope.clone());
            client.unsettled.insert(tag, (envelope.id, now));
            client.session.submit(envelope, tag);
        }
        if self.behaviour == Behaviour::Flood && turn % 2 == 0 && index == 0 {
            self.flood(&key);
        }
    }

    /// Sends envelopes that are wrong in every way, and more than the pool takes of one sender.
    fn flood(&mut self, key: &GroupKey) {
        let (author, now) = (Author::new(&secret_key(0, 300)), self.now);
        let mut make = |kind, padding, expiry| {
            let envelope = author.envelope(
                &body(0, kind, padding),
                (Sealing::Plain, expiry),
                key,
                &mut self.rng,
            );
            envelope.unwrap().bytes
        };
        let valid = make(Kind::Normal, 0, now + LIFETIME);
        let mut envelopes = vec![
            flipped(&valid, valid.len() - 70),
            valid.slice(..40),
            [valid.to_vec(), vec![0; ENVELOPE_BYTES]].concat().into(),
            make(Kind::Normal, 0, now - 20_000),
            make(Kind::Normal, 0, now + 2 * MAX_LIFETIME),
            make(Kind::FailsCheck, 0, now + LIFETIME),
        ];
        envelopes.extend((0..45).map(|_| make(Kind::Panics, 60 << 10, now + LIFETIME)));
        let port = Port(Peer::Guest(FLOODER), Arc::clone(&self.links));
        let out = Out::new(Arc::new(port), &self.charter, None);
        for it in envelopes {
            out.broadcast(&Message::Submit(it));
        }
    }

    fn is_finished(&self) -> bool {
        let is_settled = |client: &Client| client.issued == COMMANDS && client.unsettled.is_empty();
        let has_caught_up = |node: &Node| match &node.life {
            // A replica that has diverged must halt, by the second checkpoint at the latest.
            Some(life) if self.behaviour == Behaviour::Nondeterministic && !node.is_honest => {
                life.status.borrow().height > self.height + self.charter.checkpoint_blocks()
            }
            Some(life) if node.is_honest => life.status.borrow().height >= self.height,
            _ => !node.is_honest,
        };
        self.events.is_empty()
            && self.clients.iter().all(is_settled)
            && self.nodes.iter().all(has_caught_up)
    }

    fn report(self) -> Report {
        let mut judge = self.judge.lock();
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
                judge.compare(life.machine.read().state);
            }
            let is_false = |problem: &&Problem| match problem {
                Problem::Misbehaved(id) => {
                    self.is_honest(Peer::Validator(self.charter.index_of(id).unwrap()))
                }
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
        let summary = format!("{} blocks in {} ms", self.height, self.now - START);
        let (violation, detail) = judge.violation.take().unzip();
        Report {
            violation,
            detail: detail.unwrap_or(summary),
            rejected: self.rejected.clone(),
            trace: Digest::from_hasher(&self.trace),
        }
    }
}
