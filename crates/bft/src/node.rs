//! [`Node`]: the loop of a validator or an observer, on any of commonware's runtimes.

use {
    crate::{
        charter::Charter,
        keys::Rng,
        limits::{Millis, TICK, has_passed, millis, system_time},
        machine::Machine,
        message::Message,
        net::{Input, Mail, Out, Peer, Route},
        replica::{Replica, follower::Follower},
        status::{Audit, Halt, Problem, Status},
        validator::{
            Validator,
            ballot::VoteError,
            disk::Disk,
            engine::{self, Engine, Runtime},
            secrets::Secrets,
            store::Store,
        },
    },
    commonware_cryptography::ed25519::PrivateKey,
    core::{
        convert::Infallible,
        future::pending,
        pin::pin,
        sync::atomic::{AtomicI64, Ordering::Relaxed},
        time::Duration,
    },
    mosaik::{NetworkId, PeerId},
    parking_lot::RwLock,
    rand_chacha::rand_core::{Rng as _, SeedableRng},
    std::sync::Arc,
    tokio::sync::watch,
};

/// How many waiting messages of each queue are taken between two turns of voting, and for how long.
const BATCH: usize = 256;
const BATCH_TIME: Millis = 5;
/// How long differing answers to a query are reported.
const QUERY_WARNING: Millis = 60_000;

/// What a node is made of.
pub(crate) struct Parts<M> {
    pub(crate) charter: Charter,
    pub(crate) network: NetworkId,
    pub(crate) own: PeerId,
    pub(crate) live: Arc<RwLock<M>>,
    pub(crate) audit: Audit,
    pub(crate) out: Out,
    pub(crate) mail: Mail,
    pub(crate) status: watch::Sender<Status>,
    /// `None` without a data directory.
    pub(crate) seat: Option<Seat>,
    /// Added to the runtime's clock. Only the simulation has wrong clocks.
    pub(crate) skew: Arc<AtomicI64>,
}

/// What a node needs to be a validator.
pub(crate) struct Seat {
    pub(crate) signer: PrivateKey,
    pub(crate) disk: Box<dyn Disk>,
    pub(crate) secrets: Box<dyn Disk>,
    /// The start of the names under which the runtime keeps the engines' journals.
    pub(crate) partition: String,
}

struct Node<M> {
    own: PeerId,
    replica: Replica<M>,
    follower: Follower,
    validator: Option<Validator>,
    out: Out,
    engine: Option<Engine>,
    route: Route,
    partition: String,
}

/// Runs a node until it halts. `on_open` is called once the stored state has been read.
pub(crate) async fn run<M: Machine>(
    mut context: impl Runtime,
    parts: Parts<M>,
    on_open: impl FnOnce(),
) -> Result<Infallible, Halt> {
    let Parts {
        charter,
        own,
        audit,
        out,
        mail,
        ..
    } = parts;
    let mut rng = Rng::from_rng(&mut context);
    let turn = rng.next_u32() as usize;
    let mut follower = Follower::new(&charter, own, parts.seat.is_some(), turn);
    let mut replica = Replica::new(&charter, parts.network, parts.live, audit, rng);
    let (mut validator, mut partition) = (None, String::new());
    if let Some(seat) = parts.seat {
        partition = seat.partition;
        validator = Some(Validator::open(
            (own, seat.signer),
            (Store::open(seat.disk)?, Secrets(seat.secrets)),
            (out.clone(), mail.verified),
            &mut replica,
        )?);
    }
    if (charter.key().zip(replica.key())).is_some_and(|(given, stored)| given != stored) {
        return Err(Halt::KeyChanged);
    }
    follower.connect(&replica, &out);
    let mut node = Node {
        own,
        replica,
        follower,
        validator,
        out,
        engine: None,
        route: mail.engine,
        partition,
    };
    // A crash may have come between the end of that epoch and the removal.
    if let Some(previous) = node.replica.serving.roster.epoch.checked_sub(1) {
        node.remove_journal(&context, previous).await?;
    }
    let clock = || millis(context.current()).saturating_add_signed(parts.skew.load(Relaxed));
    parts.status.send_replace(node.status());
    on_open();

    let (mut validators, [mut preferred, mut anonymous]) = (mail.validators, mail.guests);
    let next_tick = || context.sleep(Duration::from_millis(TICK));
    let mut tick = pin!(next_tick());
    loop {
        node.switch_engine(&context).await?;
        // The order is fixed, so that a simulation repeats. Every queue gets its turn below.
        tokio::select! {
            biased;
            () = &mut tick => {
                tick.set(next_tick());
                node.tick(clock())?;
                parts.status.send_replace(node.status());
            }
            heard = hear(node.engine.as_mut(), node.validator.as_mut(), &clock) => heard?,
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
    /// Runs the serving epoch's engine, and no other, if this node is one of its validators.
    async fn switch_engine(&mut self, context: &impl Runtime) -> Result<(), Halt> {
        let epoch = self.replica.serving.roster.epoch;
        if let Some(old) = self.engine.take_if(|engine| engine.epoch != epoch) {
            old.task.abort();
            // The error only says that the task was aborted.
            let _ = old.task.await;
            self.replica.audit.forget_votes();
            self.remove_journal(context, old.epoch).await?;
        }
        // The charter may show that the replica's epoch is over.
        if let (None, Some(validator)) = (&self.engine, &self.validator)
            && self.follower.is_validator(&self.replica)
            && self.replica.charter.roster().epoch <= epoch
        {
            let Replica {
                charter,
                serving,
                audit,
                ..
            } = &self.replica;
            self.engine = Some(engine::start(
                context.child("engine").with_attribute("epoch", epoch),
                (charter.id(), serving, &validator.signer),
                format!("{}-{epoch}", self.partition),
                (&self.out, &self.route),
                audit,
            ));
        }
        Ok(())
    }

    fn remove_journal(
        &self,
        context: &impl Runtime,
        epoch: u64,
    ) -> impl Future<Output = Result<(), Halt>> {
        let partition = format!("{}-{epoch}", self.partition);
        async move {
            match context.remove(&partition, None).await {
                Ok(()) | Err(commonware_runtime::Error::PartitionMissing(_)) => Ok(()),
                Err(error) => Err(Halt::Storage(format!("cannot remove {partition}: {error}"))),
            }
        }
    }

    fn handle(&mut self, from: Peer, input: Input, now: Millis) -> Result<(), Halt> {
        use Message::{Checkpoint, Chunk, Introduction, Records};
        let Self { replica, out, .. } = self;
        match (from, input, &mut self.validator) {
            (
                Peer::Validator(from),
                Input::Message(
                    answer @ (Introduction(_) | Records { .. } | Checkpoint(_) | Chunk(..)),
                ),
                validator,
            ) => {
                self.follower.handle(from, answer, replica, out, now)?;
                // The validator must store what the replica has reached before it serves it.
                if let Some(validator) = validator {
                    validator.advance(replica, now)?;
                }
            }
            (Peer::Guest(_), Input::Message(Introduction(introduction)), _) => {
                self.follower.hear_guest(&introduction, &replica.audit);
            }
            (Peer::Validator(from), Input::Block(block), Some(validator)) => {
                validator.offer(from, block);
            }
            (_, Input::Ballot(ballot), Some(validator)) => validator.cast(ballot),
            (_, Input::Ballot(ballot), None) => ballot.end(Err(VoteError::NotValidator)),
            (_, _, None) | (Peer::Guest(_), Input::Block(_), _) => {}
            (_, Input::Message(message), Some(validator)) => {
                validator.handle(from, message, replica, now)?;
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
        (self.engine.as_ref()).inspect(|engine| engine.penalties.tick(now));
        let validator = self.validator.as_mut();
        validator.map_or(Ok(()), |validator| validator.tick(&self.replica, now))
    }

    fn status(&self) -> Status {
        let (
            Replica {
                audit, membership, ..
            },
            guide,
        ) = (&self.replica, &self.follower.guide);
        let (height, time) = self.replica.certified;
        // The guide may know of a later epoch than the replica.
        let validators = &guide.roster.validators;
        let (quorum, is_listed) = (validators.quorum(), validators.contains(&self.own));
        let is_validator = is_listed && self.validator.is_some();
        let mut problems = Vec::new();
        if height == 0 {
            problems.push(Problem::Starting { quorum });
        }
        if guide.roster.epoch > self.replica.serving.roster.epoch {
            problems.push(Problem::PastEpoch);
        }
        let elected = membership.elected();
        match &self.validator {
            None if is_listed || elected.is_some_and(|it| it.contains(&self.own)) => {
                problems.push(Problem::NoDataDir);
            }
            Some(it) if self.follower.is_validator(&self.replica) && it.lacks_share() => {
                problems.push(Problem::NoShare);
            }
            _ => {}
        }
        problems.extend(elected.map(|it| Problem::Changing(it.to_vec())));
        problems.extend(self.validator.iter().flat_map(Validator::problems));
        let differed = self.replica.queries_differed;
        let recent = differed.filter(|(_, at)| !has_passed(QUERY_WARNING, *at, time));
        problems.extend(recent.map(|(height, _)| Problem::QueryDiverged(height)));
        let awaited = self.replica.rules.awaited(self.replica.validators());
        if is_validator && height > 0 && !awaited.is_empty() {
            problems.push(Problem::Upgrading(awaited));
        }
        let mut absent = 0;
        for peer in self.out.others(validators.iter()) {
            if let Some(absence) = self.out.wire.absence(&peer) {
                absent += 1;
                problems.push(Problem::Unreachable(peer, absence.0));
            }
            problems.extend(
                audit
                    .has_misbehaved(&peer)
                    .then_some(Problem::Misbehaved(peer)),
            );
        }
        if absent > validators.max_faulty() {
            problems.push(Problem::NoQuorum { quorum });
        }
        let votes = membership.votes.iter();
        Status {
            is_validator,
            height,
            time: system_time(time),
            key: guide.key,
            validators: validators.to_vec(),
            epoch: guide.roster.epoch,
            leader: self.replica.proposer,
            votes: votes.map(|(voter, list)| (*voter, list.to_vec())).collect(),
            problems,
            rejected: audit.counts(),
        }
    }
}
