//! A deployment without delays, whose rounds a test drives one step at a time.

use {
    bytes::Bytes,
    core::time::Duration,
    std::sync::Arc,
    zipnet_core::{
        Action, Audience, Client, Committee, Entropy, Envelope, Event, Feed, Fold, Header, Params,
        Refusal, Server, SigningKey,
    },
};

pub(crate) const NOW: Duration = Duration::ZERO;
pub(crate) const OPERATOR: u8 = 99;

pub(crate) fn key(number: u8) -> SigningKey {
    SigningKey::from_bytes(&[number; 32])
}

pub(crate) fn params() -> Params {
    Params {
        deployment: [7; 32],
        datum_bytes: 8,
        min_participants: 3,
        max_participants: 16,
        round_period: Duration::from_millis(100),
        fold_deadline: Duration::from_millis(40),
        round_deadline: Duration::from_millis(300),
        servers: (0..3).map(|number| key(number).public()).collect(),
        committee_size: 3,
        min_servers: 3,
        retention: 1000,
        operator: Some(key(OPERATOR).public()),
    }
}

pub(crate) fn datum(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_le_bytes())
}

pub(crate) struct Stage {
    pub(crate) params: Arc<Params>,
    pub(crate) committee: Committee,
    pub(crate) servers: Vec<Server>,
    pub(crate) clients: Vec<Client>,
    feeds: Vec<Feed>,
    round: u64,
}

impl Stage {
    pub(crate) fn new(params: Params, clients: u8) -> Self {
        params.validate().unwrap();
        let params = Arc::new(params);
        let mut stage = Self {
            committee: Committee::new(params.clone()),
            servers: (0..3)
                .map(|at| Server::new(params.clone(), key(at), [at; 32], Entropy::new([at; 32])))
                .collect(),
            clients: (100..100 + clients)
                .map(|at| Client::new(params.clone(), [at; 32], 3, Entropy::new([at; 32])))
                .collect(),
            feeds: (100..100 + clients)
                .map(|at| Feed::new(Audience::Client([at; 32]), None))
                .collect(),
            params,
            round: 0,
        };
        stage.serve();
        for at in 0..clients {
            stage.register(at.into(), [100 + at; 32]).unwrap();
        }
        stage
    }

    pub(crate) fn register(&mut self, client: usize, peer: [u8; 32]) -> Result<(), Refusal> {
        let mut registering = self.clients[client].register();
        for server in &mut self.servers {
            let (grant, admit) = server.register(&self.committee, peer, registering.keys(), NOW)?;
            self.committee.apply(0, admit)?;
            registering.accept(&self.params, &grant)?;
        }
        self.clients[client].registered(registering)
    }

    pub(crate) fn execute(&mut self, action: Action) -> Result<(), Refusal> {
        self.committee.apply(0, self.servers[0].command(action))
    }

    /// Lets the servers do all their duties, except the leader's.
    pub(crate) fn serve(&mut self) {
        for at in [0, 1, 2, 0, 1] {
            while let Some(command) = self.servers[at].poll(&self.committee, NOW, None).unwrap() {
                self.committee.apply(0, command).unwrap();
            }
        }
    }

    /// Delivers a client's receipts and records, and returns all its events.
    pub(crate) fn follow(&mut self, at: usize) -> Vec<Event> {
        let mut entropy = Entropy::new([1; 32]);
        let events = core::iter::from_fn(|| self.feeds[at].next(&self.committee, &mut entropy));
        let events: Vec<_> = events.collect();
        for event in &events {
            match event {
                Event::Start(round) => self.clients[at].start(*round),
                Event::Receipt(receipt) => drop(self.clients[at].receipt(receipt)),
                Event::Record(record) => self.clients[at].record(record).unwrap(),
                Event::Open(_) | Event::Status(_) => {}
            }
        }
        events
    }

    /// Opens the next round, and returns its header.
    pub(crate) fn open(&mut self) -> Arc<Header> {
        self.round += 1;
        self.execute(Action::Open(self.round)).unwrap();
        let events: Vec<_> = (0..self.clients.len())
            .flat_map(|at| self.follow(at))
            .collect();
        let header = events.into_iter().find_map(|event| match event {
            Event::Open(header) => Some(header),
            _ => None,
        });
        header.unwrap()
    }

    pub(crate) fn seal(&mut self, header: &Header) -> Vec<Envelope> {
        let clients = self.clients.iter_mut();
        clients
            .filter_map(|client| client.seal(header).unwrap())
            .collect()
    }

    pub(crate) fn fold(&self, header: &Arc<Header>, envelopes: &[Envelope]) -> Fold {
        let mut fold = Fold::new(&self.params, header.clone()).unwrap();
        for envelope in envelopes {
            fold.accept(envelope.clone()).unwrap();
        }
        fold
    }

    /// Runs a whole round, and returns its envelopes.
    pub(crate) fn round(&mut self) -> Vec<Envelope> {
        let header = self.open();
        let envelopes = self.seal(&header);
        let aggregate = self.fold(&header, &envelopes).aggregate().unwrap();
        self.execute(Action::Fold(aggregate)).unwrap();
        self.serve();
        assert_eq!(self.committee.head().round, header.round);
        envelopes
    }

    pub(crate) fn published(&self) -> Vec<Bytes> {
        let records = self.committee.records().iter();
        let messages = records.flat_map(|record| &record.body.messages);
        messages.map(|(_, datum)| datum.clone()).collect()
    }
}
