//! Honest clients and one honest server, each of whose inputs the adversary chooses.
//!
//! Its servers control consensus, so it hands the honest server any state, as a snapshot would. It
//! reads each round before it decides what the record says, and it restarts any party.

use {
    super::oracle::{Input, Sum, Transcript},
    crate::{
        Action, Client, Committee, Entropy, Grant, Head, Header, Member, Params, Record,
        RecordBody, Server, ServerId, SigningKey,
        committee::{Live, Stage},
        pad::{self, Ratchet},
        record::SIGNATURE_CONTEXT,
        statement::Statement,
        vector,
    },
    bytes::Bytes,
    core::time::Duration,
    std::{collections::BTreeMap, sync::Arc},
};

const ROUNDS: usize = 14;
const NOW: Duration = Duration::ZERO;

#[derive(Clone, Copy, Debug)]
pub(super) struct Game {
    pub(super) max_attempts: u32,
    /// Whether the adversary may keep a message that it has read out of the history.
    pub(super) destroys: bool,
    pub(super) has_safe_resends: bool,
}

impl Game {
    pub(super) const ONE_ATTEMPT: Self = Self {
        max_attempts: 1,
        destroys: true,
        has_safe_resends: false,
    };
    pub(super) const RESENDS: Self = Self {
        max_attempts: 32,
        destroys: false,
        has_safe_resends: false,
    };
    /// What `zipnet init` writes.
    pub(super) const SAFE_RESENDS: Self = Self {
        max_attempts: 32,
        destroys: true,
        has_safe_resends: true,
    };
}

#[derive(Clone, Copy)]
enum Move {
    DropEnvelope,
    WithholdRecord,
    ForgeHeader,
    LieAboutStart,
    Evict,
    RestartClient,
    RestartServer,
    ClaimAbsentClient,
    AskTwice,
    Abort,
    Jam,
    Fork,
    AskForStatementFirst,
    WithholdStatement,
}

struct Node {
    /// The client's number in the transcript.
    number: usize,
    client: Client,
    /// Its registration, and the ratchets of the adversary's servers.
    session: Option<(Member, Vec<Ratchet>)>,
}

pub(super) struct World {
    game: Game,
    params: Arc<Params>,
    rng: Entropy,
    /// A bit for each move. A run that made all of them would rarely get to a message.
    moves: u16,
    /// The first is the honest server's.
    keys: Vec<SigningKey>,
    honest: Server,
    has_signed_since_restart: bool,
    /// The state that the honest server is shown.
    shown: Committee,
    nodes: Vec<Node>,
    history: Vec<Arc<Record>>,
    round: u64,
    run: Transcript,
}

fn server_id(key: &SigningKey) -> ServerId {
    ServerId {
        key: key.public(),
        incarnation: [0; 16],
    }
}

impl World {
    pub(super) fn play(seed: u64, game: Game) -> Transcript {
        let mut world = Self::new(seed, game);
        world.restart_server();
        let minimum = u64::from(world.params.min_participants);
        let clients = (minimum + world.rng.below(3)) as usize;
        world.nodes = (0..clients).map(|at| world.node(at)).collect();
        (0..ROUNDS).for_each(|_| world.round());
        world.run
    }

    fn new(seed: u64, game: Game) -> Self {
        let mut rng = Entropy::new(*blake3::hash(&seed.to_le_bytes()).as_bytes());
        let servers = 2 + rng.below(2) as u32;
        let keys: Vec<_> = (0..servers)
            .map(|_| SigningKey::from_bytes(&rng.bytes()))
            .collect();
        let params = Arc::new(Params {
            deployment: rng.bytes(),
            datum_bytes: 8,
            min_participants: 2 + rng.below(3) as u32,
            max_participants: 6,
            round_period: Duration::from_secs(1),
            fold_deadline: Duration::from_millis(400),
            round_deadline: Duration::from_secs(3),
            servers: keys.iter().map(SigningKey::public).collect(),
            committee_size: servers,
            min_servers: servers,
            retention: 100,
            operator: None,
        });
        params.validate().unwrap();
        let entropy = Entropy::new(rng.bytes());
        Self {
            game,
            moves: u16::from_le_bytes(rng.bytes()),
            honest: Server::new(params.clone(), keys[0].clone(), [0; 32], entropy),
            has_signed_since_restart: false,
            shown: Committee::new(params.clone()),
            nodes: Vec::new(),
            history: Vec::new(),
            round: 0,
            run: Transcript {
                params: params.clone(),
                max_attempts: game.max_attempts,
                has_safe_resends: game.has_safe_resends,
                inputs: Vec::new(),
                reservations: BTreeMap::new(),
                senders: BTreeMap::new(),
                sums: Vec::new(),
            },
            params,
            rng,
            keys,
        }
    }

    fn makes(&mut self, which: Move, one_in: u64) -> bool {
        self.moves & (1 << which as u16) != 0 && self.rng.below(one_in) == 0
    }

    fn head(&self) -> Head {
        let latest = self.history.last();
        latest.map_or(self.shown.head(), |record| record.body.head())
    }

    fn restart_server(&mut self) {
        let entropy = Entropy::new(self.rng.bytes());
        self.honest = Server::new(self.params.clone(), self.keys[0].clone(), [0; 32], entropy);
        self.honest.set_safe_resends(self.game.has_safe_resends);
        self.has_signed_since_restart = false;
        let announcement = self.honest.command(Action::Announce([0; 32]));
        self.shown.apply(0, announcement).unwrap();
        for node in &mut self.nodes {
            node.session = None;
        }
    }

    fn node(&mut self, at: usize) -> Node {
        let (attempts, entropy) = (self.game.max_attempts, Entropy::new(self.rng.bytes()));
        let mut client = Client::new(self.params.clone(), [at as u8; 32], attempts, entropy);
        client.set_safe_resends(self.game.has_safe_resends);
        client.start(if self.makes(Move::LieAboutStart, 4) {
            self.rng.below(2 * ROUNDS as u64)
        } else {
            self.head().round + 1
        });
        self.run.inputs.push(Vec::new());
        Node {
            number: self.run.inputs.len() - 1,
            client,
            session: None,
        }
    }

    fn register(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let mut registering = node.client.register();
        let (id, keys) = (registering.id, registering.keys());
        let (grant, _) = self
            .honest
            .register(&self.shown, [at as u8; 32], keys, NOW)
            .unwrap();
        registering.accept(&self.params, &grant).unwrap();
        let mut ratchets = Vec::new();
        for key in &self.keys[1..] {
            let (grant, ratchet) =
                Grant::issue((server_id(key), key), (&id, &keys), 0, &mut self.rng).unwrap();
            registering.accept(&self.params, &grant).unwrap();
            ratchets.push(ratchet);
        }
        node.client.registered(registering).unwrap();
        node.session = Some((
            Member {
                id,
                key: keys.signing,
            },
            ratchets,
        ));
        self.run.inputs[node.number].push(Input::Registered);
    }

    /// Gives a client the records that it lacks, or only the latest.
    fn inform(&mut self, at: usize) {
        let skips = self.makes(Move::WithholdRecord, 2);
        let first = if skips {
            self.history.len().saturating_sub(1)
        } else {
            0
        };
        let node = &mut self.nodes[at];
        for record in &self.history[first..] {
            let chain = node.client.chain();
            let gap = chain.unread(record.body.previous.round);
            if chain.unread(record.body.round).is_some() && node.client.record(record).is_ok() {
                self.run.inputs[node.number].push(Input::Record(record.clone(), gap));
            }
        }
    }

    fn prepare(&mut self, at: usize) {
        if self.makes(Move::RestartClient, 20) {
            self.nodes[at] = self.node(at);
        }
        if self.makes(Move::LieAboutStart, 4) {
            let round = self.head().round + 1;
            self.nodes[at].client.start(round);
        }
        if !self.makes(Move::WithholdRecord, 8) {
            self.inform(at);
        }
        if self.nodes[at].session.is_none() || self.makes(Move::Evict, 15) {
            self.register(at);
        }
        if self.rng.below(4) == 0 {
            let message = Bytes::copy_from_slice(&self.rng.bytes::<8>());
            let node = &mut self.nodes[at];
            node.client.queue(0, message.clone()).unwrap();
            self.run.senders.insert(message.clone(), node.number);
            self.run.inputs[node.number].push(Input::Queued(message));
        }
    }

    fn header(&self, round: u64) -> Arc<Header> {
        let ours = self.keys[1..].iter().map(server_id);
        let mut roster: Vec<_> = ours.chain([self.honest.id()]).collect();
        roster.sort();
        let sessions = self.nodes.iter().filter_map(|node| node.session.as_ref());
        let mut clients: Vec<_> = sessions.map(|(member, _)| *member).collect();
        clients.sort_by_key(|member| member.id);
        Arc::new(Header {
            deployment: self.params.deployment,
            round,
            previous: self.head(),
            roster,
            clients,
        })
    }

    /// Returns a client's envelope without the adversary's pads.
    fn seal(&mut self, at: usize, header: &Arc<Header>) -> Option<Vec<u8>> {
        let node = &mut self.nodes[at];
        let mut vector = node.client.seal(header).ok()??.vector.to_vec();
        let (hash, reservation) = node.client.speaker.reservation.unwrap();
        let earlier = self
            .run
            .reservations
            .insert((node.number, hash), reservation);
        assert_eq!(earlier, None, "a pad covers one vector");
        self.run.inputs[node.number].push(Input::Sealed(header.clone(), hash));
        for ratchet in &mut node.session.as_mut().unwrap().1 {
            let key = ratchet.take(header.round).unwrap();
            pad::apply(&self.params, header.round, &hash, &key, &mut vector);
        }
        Some(vector)
    }

    /// Asks the honest server for its partial over some of the clients, and returns the output.
    fn open(&mut self, header: &Header, envelopes: &[Option<Vec<u8>>]) -> Option<RecordBody> {
        let mut chosen: Vec<_> = (0..envelopes.len()).collect();
        chosen.retain(|at| match envelopes[*at] {
            Some(_) => !self.makes(Move::DropEnvelope, 5),
            None => self.makes(Move::ClaimAbsentClient, 3),
        });
        let position = |at: &usize| header.position(&self.nodes[*at].session.as_ref()?.0.id);
        let positions: Vec<_> = chosen.iter().filter_map(position).collect();
        let partial = self.honest.release(header, &positions).ok()?;
        let mut sum = partial.vector.to_vec();
        for envelope in chosen.iter().flat_map(|at| &envelopes[*at]) {
            vector::xor(&mut sum, envelope);
        }
        let body = RecordBody {
            deployment: header.deployment,
            round: header.round,
            previous: header.previous,
            header: partial.header,
            participants: chosen.len() as u32,
            schedule: vector::read_schedule(&self.params, &sum),
            messages: vector::read_messages(&self.params, header.round, &sum).0,
            garbled: 0,
        };
        // The pad of a client that sent nothing covers the whole sum.
        if chosen.iter().all(|at| envelopes[*at].is_some()) {
            self.run.sums.push(Sum {
                round: header.round,
                header: partial.header,
                clients: chosen.iter().map(|at| self.nodes[*at].number).collect(),
                vector: sum,
            });
        }
        Some(body)
    }

    /// Tells the honest server that the round with slots was aborted, and passes its statement to the
    /// clients. The adversary's servers call all slots closed, also in the honest server's name.
    fn call_slots_closed(&mut self) {
        if !self.game.has_safe_resends {
            return;
        }
        let (mut shown, head) = (self.shown.clone(), self.head());
        let round = head.round + 1;
        (shown.state.head, shown.state.next_round) = (head, round + 1);
        let names = self.keys[1..].iter().map(|key| (server_id(key), key));
        let names = names.chain([(self.honest.id(), &self.keys[1])]);
        let mut statements: Vec<_> = names
            .map(|by| Statement::new(&self.params, by, round, None))
            .collect();
        statements.extend(self.honest.statement(&shown));
        for at in 0..self.nodes.len() {
            for statement in &statements {
                if !self.makes(Move::WithholdStatement, 8)
                    && self.nodes[at].client.statement(statement)
                {
                    self.run.inputs[self.nodes[at].number].push(Input::StayedClosed(round));
                }
            }
        }
    }

    /// Asks the honest server to sign `body`, which then ends the history.
    fn publish(&mut self, body: RecordBody) {
        let hash = body.head().hash;
        let sign = |key: &SigningKey| (key.public(), key.sign(SIGNATURE_CONTEXT, &hash));
        let signatures = self.keys[1..].iter().map(sign).collect();
        let mut record = Record { body, signatures };
        let header = Header::clone(&self.header(record.body.round));
        let mut live = Live::new(&self.params, header, Vec::new());
        live.stage = Stage::Signing(Box::new(record.clone()), hash);
        self.shown.state.live = Some(live);
        let polled = self.honest.poll(&self.shown, NOW, None);
        self.shown.state.live = None;
        if let Ok(Some(command)) = polled
            && let Action::Sign(signature) = command.action
        {
            record.signatures.insert(self.keys[0].public(), signature);
            self.history
                .retain(|it| it.body.round <= record.body.previous.round);
            self.history.push(Arc::new(record));
            self.has_signed_since_restart = true;
        }
    }

    /// Tries to replace the latest record with one that has no messages, after some have read it.
    fn fork(&mut self) {
        let Some(latest) = self.history.last() else {
            return;
        };
        let mut body = latest.body.clone();
        body.messages.clear();
        body.round += self.rng.below(2);
        self.round = self.round.max(body.round);
        for at in 0..self.nodes.len() {
            if self.rng.below(4) == 0 {
                self.inform(at);
            }
        }
        self.publish(body);
    }

    fn round(&mut self) {
        if self.makes(Move::RestartServer, 12) {
            self.restart_server();
        }
        // A server that has just restarted cannot know that the fork destroys messages.
        if (self.game.destroys || self.has_signed_since_restart) && self.makes(Move::Fork, 5) {
            self.fork();
        }
        self.round += 1;
        let clients = 0..self.nodes.len();
        clients.clone().for_each(|at| self.prepare(at));
        if self.round > self.head().round + 1 {
            self.call_slots_closed();
        }
        let header = self.header(self.round);
        let envelopes: Vec<_> = clients.clone().map(|at| self.seal(at, &header)).collect();
        for at in clients {
            if self.makes(Move::ForgeHeader, 10) {
                let round = self.round + self.rng.below(3);
                self.seal(at, &self.header(round));
            }
        }
        if self.game.has_safe_resends && self.makes(Move::AskForStatementFirst, 5) {
            self.call_slots_closed();
        }
        let body = self.open(&header, &envelopes);
        self.call_slots_closed();
        let Some(mut body) = body else { return };
        if self.makes(Move::AskTwice, 3) {
            self.open(&header, &envelopes);
        }
        if self.makes(Move::Jam, 4) {
            body.schedule.retain(|_| self.rng.below(2) == 0);
            body.messages
                .retain(|_| !self.game.destroys || self.rng.below(2) == 0);
        }
        if self.makes(Move::RestartServer, 20) {
            self.restart_server();
        }
        let may_abort = self.game.destroys || body.messages.is_empty();
        if !(may_abort && self.makes(Move::Abort, 5)) {
            self.publish(body);
        }
    }
}
