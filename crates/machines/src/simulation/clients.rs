//! [`Client`]: sends batches of commands with the library's rules for attempts and sessions.

use {
    super::{
        member::Happening,
        phases::Phase,
        release::Command,
        report::Checked,
        service::{Answer, Pending, Request, Response},
        world::{Event, World},
    },
    crate::{Encoded, Error, Order, Shard, Types},
    core::time::Duration,
    mosaik_primitives::backoff::Backoff,
    mosaik_state::request::{self, Input, Refusal, Repeat, Session, Step, Timeouts},
    std::rc::Rc,
};

/// Shorter than the library's, so that requests also fail within a run.
const TIMEOUTS: Timeouts = Timeouts {
    total: Duration::from_secs(3),
    is_strict: true,
    attempt: Backoff::new(Duration::from_millis(400), Duration::from_secs(2)),
    retry_delay: Backoff::new(Duration::from_millis(10), Duration::from_millis(100)),
};
/// Commands arrive in bursts of one up to this many.
const MAX_BURST: u64 = 7;
const MAX_BATCH: usize = 1_024;

#[derive(Clone)]
struct Call {
    /// Identifies the command to the oracle. Calls with an id can share one.
    tag: usize,
    has_id: bool,
    sender: Option<Rc<str>>,
    command: Command,
}

struct Batch {
    calls: Vec<Call>,
    attempts: request::Client<Error>,
    began: Duration,
}

pub(super) enum Notice {
    Ready,
    Handshake,
    Response(Response),
    TimedOut,
}

pub(super) struct Client {
    session: Session,
    waiting: Vec<Call>,
    batch: Option<Batch>,
    step: u64,
    member: Option<usize>,
    active: Option<Types>,
    /// The highest index that a member has reported.
    index: u64,
    /// When the latest batch began that has ended with an answer.
    pub(super) served_from: Duration,
}

impl Client {
    pub(super) const fn new(nth: usize) -> Self {
        Self {
            session: Session::new(nth as u128),
            waiting: Vec::new(),
            batch: None,
            step: 0,
            member: None,
            active: None,
            index: 0,
            served_from: Duration::ZERO,
        }
    }

    pub(super) const fn is_idle(&self) -> bool {
        self.batch.is_none() && self.waiting.is_empty()
    }
}

impl World<'_> {
    /// Gives a client a burst of commands, and schedules the next.
    pub(super) fn send_commands(&mut self) -> Checked {
        if self.settings.rate == 0 || matches!(self.phase, Phase::Draining(_)) {
            return Ok(());
        }
        let (client, count) = (
            self.random.index(self.clients.len()),
            1 + self.random.below(MAX_BURST),
        );
        let pause = Duration::from_secs(count) / self.settings.rate;
        let pause = pause.mul_f64(0.5 + self.random.below(101) as f64 / 100.0);
        self.queue.after(pause, Event::Commands);
        self.send_query()?;
        // Clients are upgraded before, with and after the members.
        let releases = self.releases[..=self.upgrade.target].iter().rev();
        let releases = releases.filter(|it| !it.sources.is_empty()).take(2);
        let releases: Vec<_> = releases.collect();
        if releases.is_empty() {
            return Ok(());
        }
        let sources = &self.random.pick(&releases).sources;
        for _ in 0..count {
            let has_id = self.random.chance(0.2);
            let source = self.random.pick(sources);
            let (key, command) = (source.generate)(&mut self.random);
            if key.is_some_and(|key| Shard::of(&key, self.shard.count) != self.shard) {
                continue;
            }
            let call = Call {
                tag: self.oracle.new_command(),
                has_id,
                sender: source.sender.clone(),
                command,
            };
            self.clients[client].waiting.push(call);
        }
        self.begin_batch(client)
    }

    /// Asks a random member one of its own build's queries.
    fn send_query(&mut self) -> Checked {
        if self
            .releases
            .iter()
            .all(|release| release.queries.is_empty())
        {
            return Ok(());
        }
        let node = self.random.index(self.members.len());
        if let Some(process) = &self.members[node].process
            && let Some(active) = process.online()
            && let queries @ [_, ..] = &self.releases[process.release].queries[..]
        {
            let ask = self.random.pick(queries);
            self.report.queries += u64::from(ask(&mut self.random, &process.replica, active)?);
            if process.replica.loss().is_some() {
                self.tell(node, Duration::ZERO, Happening::Nothing);
            }
        }
        Ok(())
    }

    fn begin_batch(&mut self, nth: usize) -> Checked {
        let client = &mut self.clients[nth];
        if client.batch.is_some() || client.waiting.is_empty() {
            return Ok(());
        }
        let calls = client.waiting.iter().take(MAX_BATCH);
        let sender = &client.waiting[0].sender;
        let count = calls.take_while(|call| call.sender == *sender).count();
        client.batch = Some(Batch {
            calls: client.waiting.drain(..count).collect(),
            attempts: request::Client::new(TIMEOUTS),
            began: self.queue.now(),
        });
        self.step(nth, Input::Ready)
    }

    pub(super) fn notify(&mut self, nth: usize, step: u64, notice: Notice) -> Checked {
        if self.clients[nth].step != step {
            return Ok(());
        }
        match notice {
            Notice::Ready => self.step(nth, Input::Ready),
            Notice::Handshake => self.handshake(nth),
            Notice::Response(response) => self.receive(nth, response),
            Notice::TimedOut => {
                self.clients[nth].member = None;
                self.step(nth, Input::TimedOut)
            }
        }
    }

    fn step(&mut self, nth: usize, input: Input<Error>) -> Checked {
        let (now, client) = (self.queue.now(), &mut self.clients[nth]);
        let batch = client.batch.as_mut().expect("a step belongs to a batch");
        client.step += 1;
        let step = client.step;
        let (delay, notice) = match batch
            .attempts
            .handle(now.saturating_sub(batch.began), input)
        {
            Step::Connect { .. } if client.member.is_some() => {
                return self.step(nth, Input::Connected(Repeat::Idempotently));
            }
            Step::Connect { .. } => (self.latency(), Notice::Handshake),
            Step::Send { timeout, is_repeat } => {
                self.send(nth, is_repeat);
                (timeout, Notice::TimedOut)
            }
            Step::Wait(delay) => (delay, Notice::Ready),
            Step::Fail(refusal) => {
                let outcomes = vec![Err(refusal.into()); batch.calls.len()];
                return self.end_batch(nth, outcomes);
            }
        };
        self.queue.after(delay, Event::Client(nth, step, notice));
        Ok(())
    }

    fn refuse(&mut self, nth: usize, refusal: Refusal<Error>) -> Checked {
        self.clients[nth].member = None;
        let jitter = self.random.bits() as u8;
        self.step(nth, Input::Refused(refusal, jitter))
    }

    /// Connects to a random member, or more often to the one that it takes for the leader.
    fn handshake(&mut self, nth: usize) -> Checked {
        let mut node = self.random.index(self.members.len());
        if !self.settings.has_faults || self.random.chance(0.7) {
            node = self.process(node).and_then(|it| it.leader).unwrap_or(node);
        }
        let process = self.process(node);
        let found = process.and_then(|it| Some((it.online()?.clone(), it.replica.index())));
        let Some((active, index)) = found else {
            return self.refuse(nth, Refusal::unreachable("no member answers"));
        };
        let client = &mut self.clients[nth];
        (client.member, client.active) = (Some(node), Some(active));
        client.index = client.index.max(index);
        self.step(nth, Input::Connected(Repeat::Idempotently))
    }

    fn send(&mut self, nth: usize, is_repeat: bool) {
        let client = &mut self.clients[nth];
        let (Some(batch), Some(node), Some(active)) =
            (&client.batch, client.member, &client.active)
        else {
            unreachable!("a client sends after its handshake");
        };
        let turn = client.session.attempt(client.index, is_repeat);
        let tags = batch.calls.iter().map(|call| call.tag);
        self.oracle.name_batch(&turn, tags.collect());
        let orders = batch.calls.iter().map(|call| {
            Ok(Order {
                id: call.has_id.then_some(call.tag as u128),
                command: (call.command)(active)?,
            })
        });
        let request = Request {
            pending: Pending(nth, client.step),
            types: active.id(),
            turn,
            sender: batch.calls[0].sender.as_deref().map(str::to_owned),
            orders: orders.collect(),
        };
        if let Some(delay) = self.transit() {
            self.tell(node, delay, Happening::Request(request));
        }
    }

    fn receive(&mut self, nth: usize, response: Response) -> Checked {
        let client = &mut self.clients[nth];
        client.index = client.index.max(response.index);
        client.active = response.active.or_else(|| client.active.take());
        let refusal = match response.answer {
            Ok(Answer::Executed(outcomes)) => {
                client.served_from = client.batch.as_ref().expect("it waits").began;
                return self.end_batch(nth, outcomes);
            }
            Ok(Answer::OtherVersion) => Refusal::offline("another version is active"),
            Ok(Answer::Forgotten) => Refusal::rejected("the session is forgotten", ""),
            Err(error) => error.into(),
        };
        self.refuse(nth, refusal)
    }

    fn end_batch(&mut self, nth: usize, outcomes: Vec<Result<Encoded, Error>>) -> Checked {
        let client = &mut self.clients[nth];
        client.step += 1;
        let mut calls = client.batch.take().expect("a batch ends once").calls;
        client.waiting.splice(..0, calls.split_off(outcomes.len()));
        for (call, outcome) in calls.into_iter().zip(outcomes) {
            self.oracle.answer(call.tag, call.has_id, &outcome)?;
            let has_run = outcome.map_or_else(|why| why.has_run(), |_| Some(true));
            self.report.refused_commands += u64::from(has_run == Some(false));
            self.report.unconfirmed_commands += u64::from(has_run.is_none());
            // Another process sends the command again, mostly because it may not have run.
            if call.has_id
                && self
                    .random
                    .chance(if has_run.is_none() { 0.9 } else { 0.1 })
            {
                let other = self.random.index(self.clients.len());
                self.clients[other].waiting.push(call);
            }
        }
        (0..self.clients.len()).try_for_each(|client| self.begin_batch(client))
    }
}
