//! The clients, which drive the real [`Client`] and [`Search`], and check each result.

use {
    super::{
        CLUSTER, FOREIGN, World,
        servers::{self, Answer, Body, Call, NoTicket, Refusal, Reply},
        tasks::Sim,
    },
    core::time::Duration,
    mosaik_primitives::{backoff::Backoff, time::Instant},
    mosaik_state::{
        cluster::{self, History, Output, Rank, Search, Timing, Trust},
        request::{Client, Input, Repeat, Session, Step, Timeouts},
        topics::Turn,
    },
};

const REQUESTS: usize = 40;
const TIMING: Timing = Timing {
    stagger: Duration::from_millis(100),
    head_start: Duration::from_millis(200),
};

struct Handle {
    sim: Sim,
    client: usize,
    trust: Trust,
    history: History,
    server: Option<usize>,
    latest: Answer,
    session: Session,
    /// How often the data had been replaced at the previous attempt.
    resets: u64,
}

pub(super) async fn run(sim: Sim, client: usize) {
    let session = || Session::new(sim.with(|world| world.rng.bits()).into());
    let mut handle = Handle {
        sim: sim.clone(),
        client,
        trust: Trust::new(Some(CLUSTER)),
        history: History::default(),
        server: None,
        latest: Answer::default(),
        session: session(),
        resets: 0,
    };
    for _ in 0..REQUESTS {
        let body = sim.with(World::draw_request);
        let mut outcome = handle.request(&body).await;
        // Another process repeats the write by its id.
        if matches!(body, Body::Add { has_ids: true, .. }) {
            handle.session = session();
            outcome = outcome.and(handle.request(&body).await);
        }
        sim.with(|world| world.check(client, &body, &outcome));
        sim.delay().await;
    }
    sim.with(|world| world.running_clients -= 1);
}

impl World {
    pub(super) const fn next_write(&mut self) -> u32 {
        self.writes += 1;
        self.writes
    }

    fn draw_request(&mut self) -> Body {
        match self.rng.below(8) {
            0 => Body::Read,
            1 => Body::Poll,
            2 | 3 => Body::Publish(self.next_write()),
            kind => Body::Add {
                writes: (0..self.rng.between(1, 3))
                    .map(|_| self.next_write())
                    .collect(),
                // With an id, the sessions could not end.
                has_ids: kind == 4 && self.is_mild,
            },
        }
    }

    fn check(&mut self, client: usize, body: &Body, outcome: &Result<Answer, Refusal>) {
        self.note(|| format!("client {client}: {body:?} ends with {outcome:?}"));
        self.require(
            outcome.is_ok() || !self.is_mild,
            "every request gets its result while a majority runs",
        );
        let writes = match body {
            Body::Add { writes, .. } => writes,
            Body::Publish(write) => core::slice::from_ref(write),
            _ => &[],
        };
        for write in writes {
            match outcome {
                Ok(answer) => {
                    self.acknowledged += 1;
                    self.require(
                        self.data[answer.data].written.contains(write),
                        "an acknowledged write has taken effect",
                    );
                }
                Err(refusal) if refusal.may_have_run => {}
                Err(_) => {
                    self.disowned.insert(*write);
                    self.require(
                        self.data.iter().all(|data| !data.written.contains(write)),
                        "a refused write has had no effect",
                    );
                }
            }
        }
    }

    fn draw_timeouts(&mut self) -> Timeouts {
        let millis = Duration::from_millis;
        Timeouts {
            total: millis(if self.is_mild {
                120_000
            } else {
                self.rng.between(50, 10_000)
            }),
            is_strict: self.rng.chance(500),
            attempt: Backoff::new(millis(1_000), millis(2_000)),
            retry_delay: Backoff::new(millis(10), millis(400)),
        }
    }
}

impl Handle {
    fn call(&self, body: Body, turn: Option<Turn>) -> Call {
        let expected = self
            .trust
            .expectation(&self.history, matches!(body, Body::Hello));
        Call {
            client: self.client,
            expected: expected.expect("the node has no other handle"),
            turn,
            is_repeat: false,
            body,
            data: self.latest.data,
        }
    }

    fn refused(&mut self, refusal: Refusal) -> Input<NoTicket> {
        self.server = None;
        Input::Refused(refusal, self.sim.with(|world| world.rng.bits()) as u8)
    }

    async fn request(&mut self, body: &Body) -> Result<Answer, Refusal> {
        let sim = self.sim.clone();
        let timeouts = sim.with(World::draw_timeouts);
        let started = sim.now();
        let mut client = Client::new(timeouts);
        let mut input = Input::Ready;
        loop {
            let elapsed = sim.now().saturating_sub(started);
            sim.with(|world| {
                world.require(
                    !timeouts.is_strict || elapsed <= timeouts.total,
                    "a request ends by its strict deadline",
                );
            });
            input = match client.handle(elapsed, input) {
                Step::Connect {
                    timeout,
                    per_server,
                } => match self.connect(timeout.min(per_server)).await {
                    Some(Ok(())) => Input::Connected(match body {
                        Body::Hello | Body::Read | Body::Poll => Repeat::Freely,
                        _ => self
                            .version_for(body)
                            .map_or(Repeat::Never, |_| Repeat::Idempotently),
                    }),
                    Some(Err(refusal)) => self.refused(refusal),
                    None => Input::TimedOut,
                },
                Step::Send { timeout, is_repeat } => {
                    match self.send(body, is_repeat, timeout).await {
                        Some(Ok(answer)) => return Ok(answer),
                        Some(Err(refusal)) => self.refused(refusal),
                        None => Input::TimedOut,
                    }
                }
                Step::Wait(delay) => {
                    sim.sleep(delay).await;
                    Input::Ready
                }
                Step::Fail(refusal) => return Err(refusal),
            };
        }
    }

    /// Returns the object's version if the request is a write in a session.
    const fn version_for(&self, body: &Body) -> Option<u64> {
        match body {
            Body::Add { .. } => self.latest.map_version,
            Body::Publish(_) => Some(self.latest.topic_version),
            Body::Hello | Body::Read | Body::Poll => None,
        }
    }

    async fn send(
        &mut self,
        body: &Body,
        is_repeat: bool,
        timeout: Duration,
    ) -> Option<Result<Answer, Refusal>> {
        let is_reset = core::mem::replace(&mut self.resets, self.history.resets) != self.resets;
        if is_reset && is_repeat && matches!(body, Body::Add { .. }) {
            return Some(Err(Refusal::rejected("the data has been replaced", "")));
        }
        let turn = self
            .version_for(body)
            .map(|version| self.session.attempt(version, is_repeat));
        let server = self
            .server
            .take()
            .expect("the client connects before it sends");
        let slot = servers::call(
            &self.sim,
            server,
            Call {
                is_repeat,
                ..self.call(body.clone(), turn)
            },
        );
        let reply = self
            .sim
            .wait(self.sim.now() + timeout, || slot.get().cloned())
            .await?;
        Some(reply.and_then(|(stamp, answer)| {
            if !self.history.answered(stamp) {
                return Err(Refusal::unconfirmed("the data has been replaced"));
            }
            self.sim.with(|world| {
                world.require(
                    answer.data == self.latest.data,
                    "an answer is from the data that its stamp names",
                );
            });
            self.server = Some(server);
            self.latest = answer;
            Ok(answer)
        }))
    }

    async fn connect(&mut self, timeout: Duration) -> Option<Result<(), Refusal>> {
        if self.server.is_some() {
            return Some(Ok(()));
        }
        let (server, reply) = self.search(self.sim.now() + timeout).await?;
        Some(reply.and_then(|(stamp, answer)| {
            self.trust.accept(stamp)?;
            self.history.greeted(stamp);
            self.server = Some(server);
            self.latest = answer;
            Ok(())
        }))
    }

    async fn search(&self, deadline: Duration) -> Option<(usize, Reply)> {
        let mut order: Vec<_> = (0..=FOREIGN).collect();
        self.sim.with(|world| world.rng.shuffle(&mut order));
        let mut search = Search::new(TIMING, order.len(), order.len());
        let mut pending = Vec::new();
        let mut replies = vec![None; order.len()];
        let mut input = cluster::Input::Tick;
        while self.sim.now() < deadline {
            let mut outputs = Vec::new();
            search.handle(Instant::ZERO + self.sim.now(), input, &mut outputs);
            for output in outputs {
                match output {
                    Output::Ask(at) => pending.push((
                        at,
                        servers::call(&self.sim, order[at], self.call(Body::Hello, None)),
                    )),
                    Output::Chosen(at) => return Some((order[at?], replies.swap_remove(at?)?)),
                }
            }
            let due = search
                .deadline()
                .map_or(deadline, |due| due.since(Instant::ZERO).min(deadline));
            let answered = self
                .sim
                .wait(due, || {
                    pending
                        .iter()
                        .find_map(|(at, slot)| Some((*at, slot.get()?.clone())))
                })
                .await;
            input = answered.map_or(cluster::Input::Tick, |(at, reply)| {
                pending.retain(|(other, _)| *other != at);
                cluster::Input::Answered(
                    at,
                    match replies[at].insert(reply) {
                        Ok(_) => Rank::Preferred,
                        Err(refusal) if refusal.is_final() => Rank::Refused,
                        Err(_) => Rank::Unavailable,
                    },
                )
            });
        }
        None
    }
}
