//! [`Node`]: the loop of a validator or an observer, on any of commonware's runtimes.

use {
    crate::{
        charter::Charter,
        keys::Rng,
        limits::{Millis, TICK, has_passed, millis, system_time},
        machine::Machine,
        message::Message,
        net::{Input, Mail, Out, Peer},
        replica::{Replica, follower::Follower},
        status::{Audit, Halt, Problem, Status},
        validator::{
            Validator,
            disk::Disk,
            engine::{self, Engine, Runtime},
            store::Store,
        },
    },
    commonware_cryptography::ed25519::PrivateKey,
    core::{convert::Infallible, future::pending, pin::pin, time::Duration},
    mosaik::NetworkId,
    parking_lot::RwLock,
    rand_chacha::rand_core::{Rng as _, SeedableRng},
    std::sync::Arc,
    tokio::sync::watch,
};

/// How many waiting messages of each queue are taken between two turns of voting, and for how long.
const BATCH: usize = 256;
const BATCH_TIME: Millis = 5;

/// What a node is made of.
pub(crate) struct Parts<M> {
    pub(crate) charter: Charter,
    pub(crate) network: NetworkId,
    pub(crate) live: Arc<RwLock<M>>,
    pub(crate) audit: Audit,
    pub(crate) out: Out,
    pub(crate) mail: Mail,
    pub(crate) status: watch::Sender<Status>,
    /// `None` for an observer.
    pub(crate) seat: Option<Seat>,
    /// Added to the runtime's clock. Only the simulation has wrong clocks.
    pub(crate) skew: i64,
}

/// What only a validator has.
pub(crate) struct Seat {
    pub(crate) index: usize,
    pub(crate) signer: PrivateKey,
    pub(crate) disk: Box<dyn Disk>,
    /// Where the runtime keeps the engine's journal.
    pub(crate) partition: String,
}

struct Node<M> {
    replica: Replica<M>,
    follower: Follower,
    validator: Option<Validator>,
    out: Out,
}

/// Runs a node until it halts. `on_open` is called once the stored state has been read.
pub(crate) async fn run<M: Machine>(
    mut context: impl Runtime,
    parts: Parts<M>,
    on_open: impl FnOnce(),
) -> Result<Infallible, Halt> {
    let Parts {
        charter,
        audit,
        out,
        mail,
        ..
    } = parts;
    let mut rng = Rng::from_rng(&mut context);
    let own = parts.seat.as_ref().map(|seat| seat.index);
    let follower = Follower::new(&charter, own, rng.next_u32() as usize);
    let mut replica = Replica::new(&charter, parts.network, parts.live, audit.clone(), rng);
    let (mut validator, mut engine) = (None, None);
    if let Some(Seat {
        index,
        signer,
        disk,
        partition,
    }) = parts.seat
    {
        let store = Store::open(disk)?;
        validator = Some(Validator::open(
            (index, &signer),
            store,
            (out.clone(), mail.verified),
            &mut replica,
        )?);
        let (context, lanes) = (context.child("engine"), (&out, mail.engine));
        engine = Some(engine::start(
            context,
            (&charter, &signer),
            partition,
            lanes,
            &audit,
        ));
    }
    let mut node = Node {
        replica,
        follower,
        validator,
        out,
    };
    let clock = || millis(context.current()).saturating_add_signed(parts.skew);
    parts.status.send_replace(node.status());
    on_open();

    let (mut validators, [mut preferred, mut anonymous]) = (mail.validators, mail.guests);
    let next_tick = || context.sleep(Duration::from_millis(TICK));
    let mut tick = pin!(next_tick());
    loop {
        // The order is fixed, so that a simulation repeats. Every queue gets its turn below.
        tokio::select! {
            biased;
            () = &mut tick => {
                tick.set(next_tick());
                node.tick(clock())?;
                engine.as_ref().inspect(|engine| engine.penalties.tick(clock()));
                parts.status.send_replace(node.status());
            }
            heard = hear(engine.as_mut(), node.validator.as_mut(), &clock) => heard?,
            Some((from, input)) = validators.recv() => node.handle(from, input, clock())?,
            Some((from, input)) = preferred.recv() => node.handle(from, input, clock())?,
            Some((from, input)) = anonymous.recv() => node.handle(from, input, clock())?,
        }
        for queue in [&mut validators, &mut preferred, &mut anonymous] {
            let started = clock();
            for (from, input) in core::iter::from_fn(|| queue.try_recv().ok()).take(BATCH) {
                let now = clock();
                node.handle(from, input, now)?;
                if has_passed(BATCH_TIME, started, now) {
                    break;
                }
            }
        }
        match &mut node.validator {
            Some(validator) => validator.advance(&mut node.replica, clock())?,
            None => node.replica.news.clear(),
        }
    }
}

/// Passes the engine's next request or finalization to the validator.
async fn hear(
    engine: Option<&mut Engine>,
    validator: Option<&mut Validator>,
    clock: &impl Fn() -> Millis,
) -> Result<(), Halt> {
    let (Some(engine), Some(validator)) = (engine, validator) else {
        return pending().await;
    };
    tokio::select! {
        biased;
        Ok(()) = engine.finalized.changed() => validator.finalized(engine.finalized.borrow_and_update().1),
        Some(request) = engine.requests.recv() => validator.request(request, clock()),
        end = &mut engine.task => {
            let reason = end.err().map(|error| error.to_string());
            return Err(Halt::Engine(reason.unwrap_or_else(|| "see the log".to_owned())));
        }
    }
    // Otherwise a busy node would answer one request for each turn of its loop.
    while let Ok(request) = engine.requests.try_recv() {
        validator.request(request, clock());
    }
    Ok(())
}

impl<M: Machine> Node<M> {
    fn handle(&mut self, from: Peer, input: Input, now: Millis) -> Result<(), Halt> {
        use Message::{Checkpoint, Chunk, Key, Records};
        let Self { replica, out, .. } = self;
        match (from, input, &mut self.validator) {
            (
                Peer::Validator(from),
                Input::Message(answer @ (Key(_) | Records { .. } | Checkpoint(_) | Chunk(..))),
                validator,
            ) => {
                self.follower.handle(from, answer, replica, out, now)?;
                // The validator must store what the replica has reached before it serves it.
                if let Some(validator) = validator {
                    validator.advance(replica, now)?;
                }
            }
            (Peer::Validator(from), Input::Block(block), Some(validator)) => {
                validator.offer(from, block);
            }
            (_, _, None) | (Peer::Guest(_), Input::Block(_), _) => {}
            (_, Input::Message(message), Some(validator)) => {
                validator.handle(from, message, replica)?;
            }
            (_, Input::Envelope(envelope, class), Some(validator)) => {
                validator.submit((from, class), envelope, replica, now);
            }
            (_, Input::Answer(answer), Some(_)) => out.send(from, &answer),
        }
        Ok(())
    }

    fn tick(&mut self, now: Millis) -> Result<(), Halt> {
        self.follower.tick(&self.replica, &self.out, now);
        let validator = self.validator.as_mut();
        validator.map_or(Ok(()), |validator| validator.tick(&self.replica, now))
    }

    fn status(&self) -> Status {
        let Replica {
            charter,
            audit,
            certified: (height, time),
            ..
        } = &self.replica;
        let mut problems = Vec::new();
        if *height == 0 {
            problems.push(Problem::Starting {
                quorum: charter.quorum(),
            });
        }
        if self.validator.as_ref().is_some_and(Validator::lacks_share) {
            problems.push(Problem::NoShare);
        }
        for index in self.out.others() {
            let (peer, absence) = (charter.validators()[index], self.out.wire.absence(index));
            problems.extend(absence.map(|absence| Problem::Unreachable(peer, absence.0)));
            problems.extend(
                audit
                    .has_misbehaved(index)
                    .then_some(Problem::Misbehaved(peer)),
            );
        }
        let is_absence = |problem: &&Problem| matches!(problem, Problem::Unreachable(..));
        if self.validator.is_some()
            && problems.iter().filter(is_absence).count() > charter.max_faulty()
        {
            problems.push(Problem::NoQuorum {
                quorum: charter.quorum(),
            });
        }
        Status {
            is_validator: self.validator.is_some(),
            height: *height,
            time: system_time(*time),
            key: self.follower.key().or_else(|| self.replica.founding.key()),
            problems,
            rejected: audit.counts(),
        }
    }
}
