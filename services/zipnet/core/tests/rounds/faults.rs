//! Whole deployments on a virtual clock, in which any role can die between any two steps.
//!
//! The log is a list, since consensus has its own simulator. Each server applies it with a delay,
//! and commands are lost, delayed and repeated on their way to it.

use {
    crate::stage::{datum, key, params},
    bytes::Bytes,
    core::time::Duration,
    std::{collections::BTreeSet, sync::Arc},
    zipnet_core::{
        Action, Audience, Chain, Client, Command, Committee, Entropy, Envelope, Event, Feed, Fold,
        Leader, Outcome, Params, Refusal, Server,
    },
};

const STEP: Duration = Duration::from_millis(4);
const CLIENTS: usize = 6;
const MESSAGES: u64 = 8;
const FAULTY_STEPS: u32 = 1200;

struct Replica {
    server: Option<Server>,
    committee: Committee,
    applied: usize,
}

/// A feed, and the server that it comes from.
#[derive(Default)]
struct Connection(Option<(usize, Feed)>);

struct World {
    params: Arc<Params>,
    rng: Entropy,
    now: Duration,
    is_faulty: bool,
    log: Vec<(u64, Command)>,
    /// The state at the end of the log.
    latest: Committee,
    delayed: Vec<Command>,
    in_transit: Vec<Envelope>,
    replicas: Vec<Replica>,
    aggregators: [(Connection, Option<Fold>); 2],
    clients: Vec<(Connection, Client)>,
    readers: [(Connection, Chain, Vec<Bytes>); 2],
    next_message: u64,
    /// The messages in the queues of running clients.
    unsettled: Vec<BTreeSet<u64>>,
    landed: Vec<u64>,
}

impl World {
    fn new(seed: u8, params: Params) -> Self {
        let params = Arc::new(params);
        let replica = |_| Replica {
            server: None,
            committee: Committee::new(params.clone()),
            applied: 0,
        };
        let mut world = Self {
            rng: Entropy::new([seed; 32]),
            now: Duration::ZERO,
            is_faulty: true,
            log: Vec::new(),
            latest: Committee::new(params.clone()),
            delayed: Vec::new(),
            in_transit: Vec::new(),
            replicas: (0..3).map(replica).collect(),
            aggregators: Default::default(),
            clients: Vec::new(),
            readers: [(); 2].map(|()| (Connection(None), Chain::from_round(0), Vec::new())),
            next_message: 0,
            unsettled: vec![BTreeSet::new(); CLIENTS],
            landed: Vec::new(),
            params,
        };
        world.clients = (0..CLIENTS).map(|at| world.client(at)).collect();
        world
    }

    fn client(&mut self, at: usize) -> (Connection, Client) {
        let entropy = Entropy::new(self.rng.bytes());
        let mut client = Client::new(self.params.clone(), [at as u8; 32], u32::MAX, entropy);
        self.unsettled[at] = (self.next_message..self.next_message + MESSAGES).collect();
        self.next_message += MESSAGES;
        for &number in &self.unsettled[at] {
            client.queue(number, datum(number)).unwrap();
        }
        (Connection(None), client)
    }

    fn fails(&mut self, one_in: u64) -> bool {
        self.is_faulty && self.rng.below(one_in) == 0
    }

    fn running(&self) -> Vec<usize> {
        (0..3)
            .filter(|at| self.replicas[*at].server.is_some())
            .collect()
    }

    fn execute(&mut self, command: Command) -> Result<(), Refusal> {
        if self.fails(20) {
            self.delayed.push(command.clone());
        }
        if self.running().len() < 2 || self.fails(20) {
            return Err(Refusal::Unavailable);
        }
        let now_ms = self.now.as_millis() as u64;
        self.log.push((now_ms, command.clone()));
        let answer = self.latest.apply(now_ms, command);
        if self.fails(20) {
            Err(Refusal::Unavailable)
        } else {
            answer
        }
    }

    fn step_server(&mut self, at: usize) {
        if self.replicas[at].server.is_some() && self.fails(500) {
            let replica = &mut self.replicas[at];
            let mut saved = Vec::new();
            replica.committee.save(&mut saved).unwrap();
            replica.committee = Committee::new(self.params.clone());
            replica.committee.restore(&mut &saved[..]).unwrap();
            replica.server = None;
        } else if self.replicas[at].server.is_none() && self.rng.below(20) == 0 {
            // Without pinned keys, a server may come back with another one.
            let is_pinned = !self.params.servers.is_empty();
            let key = key(if is_pinned {
                at as u8
            } else {
                self.rng.bytes::<1>()[0] / 4 * 4 + at as u8
            });
            let entropy = Entropy::new(self.rng.bytes());
            let server = Server::new(self.params.clone(), key, [at as u8; 32], entropy);
            self.replicas[at].server = Some(server);
        }
        let running = self.running();
        let connected: Vec<_> = running.iter().map(|at| [*at as u8; 32]).collect();
        let is_late = self.fails(3);
        let replica = &mut self.replicas[at];
        let Some(server) = replica.server.as_mut().filter(|_| !is_late) else {
            return;
        };
        for (now_ms, command) in &self.log[replica.applied..] {
            drop(replica.committee.apply(*now_ms, command.clone()));
        }
        replica.applied = self.log.len();
        let leader = Leader {
            connected: &connected,
            is_present: &|_| true,
        };
        let leads = (running[0] == at).then_some(&leader);
        if let Some(command) = server.poll(&replica.committee, self.now, leads).unwrap() {
            drop(self.execute(command));
        }
    }

    fn next(&mut self, from: &mut Connection, who: Audience, round: Option<u64>) -> Option<Event> {
        let running = self.running();
        if from.0.as_ref().is_none_or(|(at, _)| !running.contains(at)) || self.fails(50) {
            from.0 = Some((self.rng.below(3) as usize, Feed::new(who, round)));
            return None;
        }
        let (at, feed) = from.0.as_mut()?;
        if self.rng.below(20) == 0 {
            feed.heartbeat();
        }
        feed.next(&self.replicas[*at].committee, &mut self.rng)
    }

    fn step_aggregator(&mut self, at: usize) {
        let (mut connection, mut fold) = core::mem::take(&mut self.aggregators[at]);
        if self.fails(150) {
            return;
        }
        while let Some(event) = self.next(&mut connection, Audience::Aggregator, None) {
            if let Event::Open(header) = event
                && fold.as_ref().is_none_or(|fold| fold.round() < header.round)
            {
                fold = Some(Fold::new(&self.params, header).unwrap());
            }
        }
        if self.rng.below(3) == 0
            && let Some(fold) = &mut fold
            && let Some(aggregate) = fold.aggregate()
            && let Some(server) = &self.replicas[self.rng.below(3) as usize].server
        {
            let answer = match self.execute(server.command(Action::Fold(aggregate.clone()))) {
                Err(Refusal::UnknownServer) => Err(Refusal::Unavailable),
                answer => answer,
            };
            fold.answered(&aggregate, &answer);
        }
        self.aggregators[at] = (connection, fold);
    }

    fn register(&mut self, at: usize) {
        let mut registering = self.clients[at].1.register();
        for server in self.running() {
            let Replica {
                server, committee, ..
            } = &mut self.replicas[server];
            let (server, peer) = (server.as_mut().unwrap(), [at as u8; 32]);
            if let Ok((grant, admit)) =
                server.register(committee, peer, registering.keys(), self.now)
                && self.execute(admit).is_ok()
            {
                registering.accept(&self.params, &grant).unwrap();
            }
        }
        drop(self.clients[at].1.registered(registering));
    }

    fn step_client(&mut self, at: usize) {
        if self.fails(1500) {
            self.clients[at] = self.client(at);
        }
        let mut connection = core::mem::take(&mut self.clients[at].0);
        let round = self.clients[at].1.chain().next_round();
        let event = self.next(&mut connection, Audience::Client([at as u8; 32]), round);
        self.clients[at].0 = connection;
        let client = &mut self.clients[at].1;
        match event {
            Some(Event::Start(round)) => client.start(round),
            Some(Event::Receipt(receipt)) => drop(client.receipt(&receipt)),
            Some(Event::Record(record)) => client.record(&record).unwrap(),
            Some(Event::Status(status)) if client.should_register(&status) => self.register(at),
            Some(Event::Open(header)) => {
                if let Ok(Some(envelope)) = client.seal(&header) {
                    self.in_transit.push(envelope);
                }
            }
            Some(Event::Status(_)) | None => {}
        }
        while let Some(settled) = self.clients[at].1.settled() {
            assert_eq!(settled.outcome, Outcome::Landed);
            assert_eq!(self.unsettled[at].pop_first(), Some(settled.id));
            self.landed.push(settled.id);
        }
    }

    fn step_reader(&mut self, at: usize) {
        let mut connection = core::mem::take(&mut self.readers[at].0);
        let round = self.readers[at].1.next_round();
        let event = self.next(&mut connection, Audience::Reader, round);
        let (kept, chain, messages) = &mut self.readers[at];
        *kept = connection;
        if let Some(Event::Record(record)) = event {
            assert_eq!(chain.accept(&self.params, &record), Ok(None));
            assert_eq!(record.body.garbled, 0);
            assert!(record.body.participants >= self.params.min_participants);
            messages.extend(record.body.messages.iter().map(|(_, datum)| datum.clone()));
        }
    }

    fn step(&mut self) {
        self.now += STEP;
        if !self.delayed.is_empty() && self.rng.below(10) == 0 {
            let at = self.rng.below(self.delayed.len() as u64) as usize;
            let command = self.delayed.swap_remove(at);
            drop(self.execute(command));
        }
        (0..3).for_each(|at| self.step_server(at));
        (0..2).for_each(|at| self.step_aggregator(at));
        for envelope in core::mem::take(&mut self.in_transit) {
            // An envelope reaches no aggregator, one, or both.
            let first = self.rng.below(2) as usize;
            for (to, is_reached) in [(first, !self.fails(10)), (1 - first, self.fails(4))] {
                if let (true, Some(fold)) = (is_reached, &mut self.aggregators[to].1) {
                    drop(fold.accept(envelope.clone()));
                }
            }
        }
        (0..CLIENTS).for_each(|at| self.step_client(at));
        (0..2).for_each(|at| self.step_reader(at));
    }

    fn is_done(&self) -> bool {
        let head = Some(self.latest.head());
        self.unsettled.iter().all(BTreeSet::is_empty)
            && self
                .readers
                .iter()
                .all(|(_, chain, _)| chain.head() == head)
    }
}

// Guarantees: Z1
#[test]
fn every_acknowledged_message_is_read_once_whichever_role_dies_when() {
    let seeds = std::env::var("ZIPNET_SEEDS").map_or(3, |count| count.parse().unwrap());
    for seed in 0..seeds {
        let mut params = params();
        match seed % 3 {
            0 => {}
            1 => params.min_servers = 2,
            _ => params.servers.clear(),
        }
        let mut world = World::new(seed, params);
        (0..FAULTY_STEPS).for_each(|_| world.step());
        let landed_under_faults = world.landed.len();
        world.is_faulty = false;
        while !world.is_done() {
            assert!(world.now < Duration::from_secs(30), "seed {seed} is stuck");
            world.step();
        }
        println!(
            "seed {seed}: {landed_under_faults} of {} under faults",
            world.landed.len()
        );
        let [(_, _, first), (_, _, second)] = &world.readers;
        assert_eq!(first, second, "seed {seed}");
        let distinct: BTreeSet<_> = first.iter().collect();
        assert_eq!(distinct.len(), first.len(), "seed {seed}");
        for number in &world.landed {
            assert!(distinct.contains(&datum(*number)), "seed {seed}");
        }
    }
}
