//! The servers, which pass every call through the real [`admit`], and the network that leads to them.

use {
    super::{
        CLUSTER, FOREIGN, World,
        data::{Entry, Replica},
        faults::service,
        tasks::Sim,
    },
    core::time::Duration,
    mosaik_state::{
        cluster::{
            Stamp,
            grants::{Need, Target},
        },
        collections::sessions::{Effect, Recall, Tag},
        request::{self, Class, Kind, ObjectError, admit},
        topics::{Outcome, Turn},
    },
    std::sync::{Arc, OnceLock},
};

/// In thousandths, how many requests, proposals and replies are lost.
const LOSS: u32 = 30;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NoTicket;

impl ObjectError for NoTicket {
    fn may_be_outdated(&self) -> bool {
        true
    }
}

pub(super) type Refusal = request::Refusal<NoTicket>;
pub(super) type Reply = Result<(Option<Stamp>, Answer), Refusal>;

#[derive(Default)]
pub(super) struct Server {
    pub(super) replica: Replica,
    pub(super) is_down: bool,
    /// Whether the server reaches its clients, but no majority.
    pub(super) is_cut_off: bool,
    pub(super) restarts: u32,
}

#[derive(Clone, Debug)]
pub(super) enum Body {
    Hello,
    Read,
    Poll,
    Add { writes: Vec<u32>, has_ids: bool },
    Publish(u32),
}

#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) client: usize,
    pub(super) expected: Option<Stamp>,
    pub(super) turn: Option<Turn>,
    pub(super) is_repeat: bool,
    pub(super) body: Body,
    /// For the checks only: the data of the client's latest handshake.
    pub(super) data: usize,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Answer {
    /// `None` while the map has no sessions.
    pub(super) map_version: Option<u64>,
    pub(super) topic_version: u64,
    /// For the checks only: the data that the answer is from, and when it was read.
    pub(super) data: usize,
    read_at: Duration,
}

struct Incoming {
    sim: Sim,
    server: usize,
    call: Call,
    arrived_at: Duration,
    data_on_arrival: usize,
}

/// Sends a call, and returns the place for its reply, which may never come.
pub(super) fn call(sim: &Sim, server: usize, call: Call) -> Arc<OnceLock<Reply>> {
    let slot = Arc::new(OnceLock::new());
    sim.spawn(deliver(
        sim.clone(),
        server,
        call,
        sim.with(|world| world.clock.task),
        Arc::clone(&slot),
    ));
    slot
}

async fn deliver(sim: Sim, server: usize, call: Call, caller: usize, slot: Arc<OnceLock<Reply>>) {
    let reaches = |world: &mut World| !world.servers[server].is_down && !world.rng.chance(LOSS);
    let restarts = || sim.with(|world| world.servers[server].restarts);
    sim.delay().await;
    if !sim.with(reaches) {
        return;
    }
    let incarnation = restarts();
    let mut incoming = Incoming {
        sim: sim.clone(),
        server,
        call: call.clone(),
        arrived_at: sim.now(),
        data_on_arrival: sim.with(|world| world.current()),
    };
    let mut reply = admit(&mut incoming, call.expected).await;
    sim.with(|world| {
        world.note(|| format!("server {server}: {call:?} gives {reply:?}"));
        if let (Body::Poll, Ok((_, answer))) = (&call.body, &reply) {
            world.require(
                world.had_rights_since(call.client, answer.read_at),
                "a poll returns nothing to a client that has lost its rights",
            );
        }
    });
    if restarts() != incarnation {
        reply = Err(Refusal::unreachable("the connection was reset").uncertain(true));
    }
    if sim.with(reaches) {
        sim.delay().await;
        slot.get_or_init(|| reply);
        sim.with(|world| world.clock.wake(caller));
    }
}

impl Incoming {
    fn entries(&self) -> Vec<Entry> {
        let turn = self.call.turn;
        match &self.call.body {
            Body::Hello | Body::Read | Body::Poll => Vec::new(),
            Body::Publish(write) => vec![Entry::Publish(
                *write,
                turn.expect("topics always have sessions"),
            )],
            Body::Add { writes, has_ids } => writes
                .iter()
                .zip(0..)
                .map(|(write, position)| {
                    Entry::Add(
                        *write,
                        turn.map(
                            |Turn {
                                 session,
                                 number,
                                 after,
                             }| Tag {
                                session: (session as u64).to_le_bytes(),
                                number,
                                after,
                                position,
                                id: has_ids.then(|| u128::from(*write).to_le_bytes()),
                                wants_sum: number.is_multiple_of(2),
                                is_repeat: self.call.is_repeat,
                            },
                        ),
                    )
                })
                .collect(),
        }
    }

    /// Proposes the entries together. The server may give up on a proposal that is committed later, wholly or in part.
    async fn propose(&self, mut entries: Vec<Entry>) -> Result<(), Refusal> {
        let sim = self.sim.clone();
        let data = sim.with(|world| world.current());
        let gives_up = sim.with(|world| world.rng.chance(2 * LOSS));
        let mut delay = sim.with(World::delay);
        if gives_up {
            entries.truncate(sim.with(|world| world.rng.below(4)) as usize);
            delay = Duration::from_millis(sim.with(|world| world.rng.below(1_000)));
        }
        let server = self.server;
        let committed = async move {
            sim.sleep(delay).await;
            sim.with(|world| {
                if world.current() != data {
                    return Err(Refusal::unconfirmed("the group has ended"));
                }
                let answers: Vec<_> = entries
                    .iter()
                    .map(|entry| world.commit_and_recall(server, *entry))
                    .collect();
                answers.into_iter().collect()
            })
        };
        if gives_up {
            self.sim.spawn(async { drop(committed.await) });
            return Err(Refusal::unconfirmed("the leader has changed"));
        }
        committed.await
    }
}

impl World {
    /// Commits an entry, and answers from the records of the server's own replica.
    fn commit_and_recall(&mut self, server: usize, entry: Entry) -> Result<(), Refusal> {
        let has_effect = self.commit(entry);
        self.note(|| format!("committed {entry:?}, with effect: {has_effect}"));
        self.catch_up(server);
        let replica = &self.servers[server].replica.states;
        let is_known = match entry {
            Entry::Add(_, Some(tag)) => match replica.map.recall(&tag) {
                Recall::Known(_, effect) => {
                    let is_right = effect == Effect::Sum(0, [1].into())
                        || effect == Effect::Applied && (!tag.wants_sum || tag.id.is_some());
                    self.require(is_right, "a repeat returns the first result");
                    true
                }
                Recall::New | Recall::Forgotten => false,
            },
            Entry::Publish(_, turn) => matches!(
                replica.topic.sessions.recall(&turn),
                Some(Outcome::Published(..))
            ),
            Entry::Add(_, None) | Entry::EndSessions => true,
        };
        is_known.ok_or_else(|| Refusal::offline("the session is forgotten"))
    }

    fn offers_sessions(&self) -> bool {
        self.clock.now >= self.sessions_resume
    }
}

impl request::Request for Incoming {
    type Answer = Answer;
    type Error = NoTicket;

    fn class(&self) -> Class {
        match self.call.body {
            Body::Hello => Class::Handshake,
            Body::Read => Class::Read,
            Body::Poll => Class::Poll,
            Body::Add { .. } | Body::Publish(_) => Class::Write,
        }
    }

    fn stamp(&self, expected: Option<Stamp>, is_handshake: bool) -> Result<Option<Stamp>, Refusal> {
        let own = Stamp {
            cluster: CLUSTER + u64::from(self.server == FOREIGN),
            ..self.sim.with(|world| world.data[world.current()].stamp)
        };
        expected.map_or(Ok(()), |expected| own.meets(&expected, is_handshake))?;
        Ok(Some(own))
    }

    async fn check_grants(&mut self) -> Result<(), Refusal> {
        self.sim.sleep(Duration::from_millis(2)).await;
        let need = if self.class() == Class::Write {
            Need::Write
        } else {
            Need::Read
        };
        let is_granted = self.sim.with(|world| {
            world
                .registry
                .grants
                .allows(&service(self.call.client), need, &Target::topic("orders"))
        });
        is_granted.ok_or_else(|| Refusal::new(Kind::Denied, "no grant", ""))
    }

    async fn check_tickets(&mut self) -> Result<(), Refusal> {
        self.sim.sleep(Duration::from_millis(2)).await;
        let lapse = self.sim.with(|world| world.lapses[self.call.client].ticket);
        lapse.map_or(Ok(()), |_| Err(Refusal::object(NoTicket)))
    }

    async fn execute(&mut self, _: Option<Stamp>) -> Result<Answer, Refusal> {
        let class = self.class();
        let is_available = self.sim.with(|world| {
            world.require(self.server != FOREIGN, "no other cluster runs a request");
            world.require(
                class == Class::Handshake || self.call.data == self.data_on_arrival,
                "a request with a stale stamp does not run",
            );
            world.require(
                world.had_rights_since(self.call.client, self.arrived_at),
                "a request runs only with a grant and a ticket",
            );
            let needs_sessions =
                self.call.turn.is_some() && matches!(self.call.body, Body::Add { .. });
            !world.servers[self.server].is_cut_off && (world.offers_sessions() || !needs_sessions)
        });
        match class {
            _ if !is_available => return Err(Refusal::offline("no majority, or no sessions")),
            Class::Write => self.propose(self.entries()).await?,
            Class::Poll => self.sim.sleep(Duration::from_millis(500)).await,
            Class::Handshake | Class::Read => self.sim.delay().await,
        }
        Ok(self.sim.with(|world| {
            world.catch_up(self.server);
            let replica = &world.servers[self.server].replica.states;
            Answer {
                map_version: world.offers_sessions().then_some(replica.map.version),
                topic_version: replica.topic.version,
                data: world.current(),
                read_at: world.clock.now,
            }
        }))
    }
}
