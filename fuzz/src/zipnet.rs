//! Checks of zipnet's decoders, shared by the fuzz target and by a test on stable Rust.
//!
//! Each decoded value goes to the role that receives it, in an open round, and must cause no panic.

use {
    core::time::Duration,
    serde::{Serialize, de::DeserializeOwned},
    std::sync::Arc,
    zipnet_core::{
        Action, Audience, Client, Committee, Entropy, Event, Feed, Fold, Header, Leader, Params,
        Server, SigningKey,
    },
};

/// The number of kinds of input.
pub const KINDS: u8 = 11;
const NOW: Duration = Duration::ZERO;

/// Returns whether the input decoded. Its first byte selects the kind. Below 128, the rest is
/// combined by XOR with a valid encoding, which a fuzzer could not guess. Otherwise it is decoded.
pub fn check(bytes: &[u8]) -> bool {
    let Some((first, rest)) = bytes.split_first() else {
        return false;
    };
    let mut round = Round::new();
    let input = if *first < 128 {
        Input::Change(rest)
    } else {
        Input::Whole(rest)
    };
    let is_decoded = round.receive(first % KINDS, input).is_some();
    round.serve(NOW);
    round.serve(Duration::from_secs(5));
    round.follow();
    is_decoded
}

#[derive(Clone, Copy)]
enum Input<'a> {
    Change(&'a [u8]),
    Whole(&'a [u8]),
}

impl Input<'_> {
    fn bytes(self, mut valid: Vec<u8>) -> Vec<u8> {
        match self {
            Self::Whole(bytes) => bytes.to_vec(),
            Self::Change(change) => {
                let length = valid.len();
                for (at, byte) in change.iter().enumerate() {
                    valid[at % length] ^= byte;
                }
                valid
            }
        }
    }

    fn decode<T: Serialize + DeserializeOwned>(self, valid: &T) -> Option<T> {
        let encode = |value: &T| postcard::to_stdvec(value).unwrap();
        let value = postcard::from_bytes(&self.bytes(encode(valid))).ok()?;
        let again = postcard::from_bytes(&encode(&value)).expect("what was encoded is decoded");
        assert_eq!(encode(&value), encode(&again));
        Some(value)
    }
}

struct Round {
    committee: Committee,
    server: Server,
    clients: [Client; 2],
}

impl Round {
    fn new() -> Self {
        let key = SigningKey::from_bytes(&[1; 32]);
        let params = Arc::new(Params {
            deployment: [7; 32],
            datum_bytes: 4,
            min_participants: 2,
            max_participants: 2,
            round_period: Duration::from_secs(1),
            fold_deadline: Duration::from_millis(400),
            round_deadline: Duration::from_secs(3),
            servers: vec![key.public()],
            committee_size: 1,
            min_servers: 1,
            retention: 2,
            operator: None,
        });
        let mut committee = Committee::new(params.clone());
        let mut server = Server::new(params.clone(), key, [9; 32], Entropy::new([9; 32]));
        committee
            .apply(0, server.command(Action::Announce([9; 32])))
            .unwrap();
        let clients = [[0; 32], [1; 32]].map(|peer| {
            let mut client = Client::new(params.clone(), peer, 1, Entropy::new(peer));
            let mut registering = client.register();
            let (grant, admit) = server
                .register(&committee, peer, registering.keys(), NOW)
                .unwrap();
            committee.apply(0, admit).unwrap();
            registering.accept(&params, &grant).unwrap();
            client.registered(registering).unwrap();
            client.queue(0, vec![1; 4].into()).unwrap();
            client.start(1);
            client
        });
        committee.apply(0, server.command(Action::Open(1))).unwrap();
        Self {
            committee,
            server,
            clients,
        }
    }

    /// Refusals are expected, so results are dropped.
    fn receive(&mut self, kind: u8, input: Input<'_>) -> Option<()> {
        let params = self.committee.params().clone();
        let Event::Open(header) = self.events().remove(0) else {
            panic!("a round is open");
        };
        if kind == 0 {
            let header: Header = input.decode(&*header)?;
            drop(self.server.release(&header, &[0, 1]));
            self.deliver(&Event::Open(header.into()));
            return Some(());
        }
        let mut fold = Fold::new(&params, header.clone()).unwrap();
        for client in &mut self.clients {
            let envelope = client.seal(&header).unwrap().unwrap();
            if kind == 1 {
                drop(fold.accept(input.decode(&envelope)?));
            }
            drop(fold.accept(envelope));
        }
        let action = Action::Fold(fold.aggregate().unwrap());
        self.execute(if kind == 2 {
            input.decode(&action)?
        } else {
            action
        });
        match kind {
            3 => {
                let partial = self.server.release(&header, &[0, 1]).unwrap();
                self.execute(input.decode(&Action::Unblind(partial))?);
            }
            4 => {
                let command = input.decode(&self.server.command(Action::Abort(1)))?;
                drop(self.committee.apply(0, command));
            }
            5 => {
                let keys = input.decode(&self.clients[0].register().keys())?;
                if let Ok((_, admit)) = self.server.register(&self.committee, [0; 32], keys, NOW) {
                    drop(self.committee.apply(0, admit));
                }
            }
            6 => {
                let mut registering = self.clients[0].register();
                let answer =
                    self.server
                        .register(&self.committee, [0; 32], registering.keys(), NOW);
                drop(registering.accept(&params, &input.decode(&answer.unwrap().0)?));
            }
            7..=9 => {
                self.serve(NOW);
                // A receipt, a record and a status.
                self.deliver(&input.decode(&self.events()[usize::from(kind - 7)])?);
            }
            10 => {
                self.serve(NOW);
                self.execute(Action::Open(2));
                let mut saved = Vec::new();
                self.committee.save(&mut saved).unwrap();
                self.committee.restore(&mut &input.bytes(saved)[..]).ok()?;
                self.follow();
            }
            _ => {}
        }
        Some(())
    }

    /// Signs the action, as a server that lies would.
    fn execute(&mut self, action: Action) {
        drop(self.committee.apply(0, self.server.command(action)));
    }

    fn serve(&mut self, now: Duration) {
        let leader = Leader {
            connected: &[],
            is_present: &|_| true,
        };
        for _ in 0..3 {
            if let Ok(Some(command)) = self.server.poll(&self.committee, now, Some(&leader)) {
                drop(self.committee.apply(0, command));
            }
        }
    }

    fn events(&self) -> Vec<Event> {
        let mut feed = Feed::new(Audience::Client([0; 32]), Some(1));
        let mut entropy = Entropy::new([2; 32]);
        core::iter::from_fn(|| feed.next(&self.committee, &mut entropy)).collect()
    }

    fn follow(&mut self) {
        for event in self.events() {
            self.deliver(&event);
        }
    }

    fn deliver(&mut self, event: &Event) {
        let client = &mut self.clients[0];
        match event {
            Event::Start(round) => client.start(*round),
            Event::Receipt(receipt) => drop(client.receipt(receipt)),
            Event::Record(record) => drop(client.record(record)),
            Event::Status(status) => drop(client.should_register(status)),
            Event::Open(header) => {
                if let Ok(mut fold) = Fold::new(self.committee.params(), header.clone())
                    && let Ok(Some(envelope)) = client.seal(header)
                    && fold.accept(envelope).is_ok()
                {
                    self.execute(Action::Fold(fold.aggregate().unwrap()));
                }
            }
        }
    }
}
