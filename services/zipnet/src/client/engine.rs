//! The task that registers a node with the committee and sends its envelope in every round.
//!
//! Queueing a message never wakes the task. It looks at the queue only when it seals, so the
//! node's traffic is the same whether it talks or not.

use {
    super::{Receipt, SubmissionId},
    crate::{
        Error, Outcome, Role, Untyped,
        follower::{Follower, describe, why_paused},
        meter::Meter,
        problem::{self, Problem},
        service::{Service, TIMEOUT},
        version::Version,
    },
    bytes::Bytes,
    core::{sync::atomic::AtomicU64, time::Duration},
    futures::FutureExt,
    mosaik::{
        Digest, Network, NetworkId, PeerId,
        deployments::Binding,
        functions::{CallError, Preference},
    },
    parking_lot::Mutex,
    std::sync::Arc,
    tokio::{
        sync::{broadcast, mpsc},
        time::{Instant, sleep_until, timeout},
    },
    tokio_util::task::AbortOnDropHandle,
    zipnet_core::{Client, Entropy, Envelope, Event, Header, Refusal, Status},
};

const QUEUE_CAPACITY: usize = 1024;
const RECEIPTS_CAPACITY: usize = 4096;
/// A status that arrives sooner after a registration may predate it.
const SETTLING_TIME: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The running clients of this process. The committee keeps one registration per node, so two
/// clients of one node would keep evicting each other.
static RUNNING: Mutex<Vec<Arc<Outbox>>> = Mutex::new(Vec::new());

/// The state that a client shares with its handles.
pub(super) struct Outbox {
    pub(super) datum_bytes: usize,
    pub(super) next_id: AtomicU64,
    pub(super) queue: mpsc::Sender<(u64, Bytes)>,
    /// Never read, only used to subscribe. Holding a sender would keep streams from ending.
    pub(super) receipts: broadcast::Receiver<Receipt>,
    pub(super) first_receiver: Mutex<Option<broadcast::Receiver<Receipt>>>,
    node: (NetworkId, PeerId),
    binding: Mutex<Binding<Service>>,
}

impl Outbox {
    fn leads_to(&self, node: (NetworkId, PeerId), deployment: Digest) -> bool {
        let binding = self.binding.lock();
        let next = binding.successor().map(|successor| successor.to());
        self.node == node
            && (binding.fingerprint().id() == deployment || next == Some(deployment))
            && binding.closed().now_or_never().is_none()
    }
}

/// Returns the node's client of this deployment, and starts it if necessary.
pub(super) async fn join(network: &Network, deployment: &Untyped) -> Result<Arc<Outbox>, Error> {
    // Binding checks this too, but a running client is not bound again.
    deployment.config.check_servers_are_pinned()?;
    let node = (*network.network_id(), network.local().id());
    let find = |running: &[Arc<Outbox>], id| {
        let found = running.iter().find(|outbox| outbox.leads_to(node, id));
        found.cloned()
    };
    if let Some(outbox) = find(&RUNNING.lock(), deployment.deployment_id()) {
        return Ok(outbox);
    }
    let (mut version, _) = Version::bind(network, deployment, false).await?;
    let mut follower = Follower::new(version.handles.rounds(), &version.board);
    version.connect(&mut follower, None).await?;

    let mut running = RUNNING.lock();
    if let Some(outbox) = find(&running, version.deployment.deployment_id()) {
        return Ok(outbox);
    }
    let (queue, queued) = mpsc::channel(QUEUE_CAPACITY);
    let (receipts, first_receiver) = broadcast::channel(RECEIPTS_CAPACITY);
    let outbox = Arc::new(Outbox {
        datum_bytes: version.params.datum_bytes as usize,
        next_id: AtomicU64::new(0),
        queue,
        receipts: receipts.subscribe(),
        first_receiver: Mutex::new(Some(first_receiver)),
        node,
        binding: Mutex::new(version.handles.binding().clone()),
    });
    running.push(Arc::clone(&outbox));
    drop(running);
    let (params, attempts) = (Arc::clone(&version.params), deployment.config.attempts());
    let mut engine = Engine {
        problem: version.board.problem(problem::PAUSED_ROUNDS),
        exclusion: version.board.problem(problem::MISSED_ROUNDS),
        send_problem: Arc::new(Mutex::new(version.board.problem(problem::UNSENT_ENVELOPES))),
        meter: Meter::new(&params, Role::Client),
        client: Client::new(params, *node.1.as_bytes(), attempts, crate::entropy()),
        entropy: crate::entropy(),
        outbox: Arc::clone(&outbox),
        version,
        follower,
        queued,
        receipts,
        next_registration: Instant::now(),
        sending: None,
        superseded: None,
    };
    engine.configure();
    tokio::spawn(engine.run());
    Ok(outbox)
}

struct Engine {
    client: Client,
    entropy: Entropy,
    outbox: Arc<Outbox>,
    version: Version,
    follower: Follower,
    meter: Meter,
    queued: mpsc::Receiver<(u64, Bytes)>,
    receipts: broadcast::Sender<Receipt>,
    next_registration: Instant,
    sending: Option<AbortOnDropHandle<()>>,
    /// When this client first held back its move to a successor.
    superseded: Option<Instant>,
    problem: Problem,
    exclusion: Problem,
    send_problem: Arc<Mutex<Problem>>,
}

impl Drop for Engine {
    fn drop(&mut self) {
        RUNNING.lock().retain(|one| !Arc::ptr_eq(one, &self.outbox));
    }
}

impl Engine {
    async fn run(mut self) {
        // Opened now, so that the nodes that serve them are known by the first round.
        drop((
            self.version.handles.register(),
            self.version.handles.submit(),
        ));
        let closed = self.version.handles.binding().closed();
        tokio::select! {
            () = closed => {}
            ended = self.take_part() => if let Err(error) = ended {
                tracing::error!(%error, "the client has stopped");
            }
        }
    }

    fn configure(&mut self) {
        let config = &self.version.deployment.config;
        self.client.set_max_attempts(config.attempts());
        self.client.set_safe_resends(config.has_safe_resends());
    }

    /// The statements about the last round can arrive after the successor record.
    fn awaits_statements(&mut self) -> bool {
        self.client.awaits_statements()
            && self.version.handles.binding().successor().is_some()
            && self.superseded.get_or_insert_with(Instant::now).elapsed() < TIMEOUT
    }

    async fn take_part(&mut self) -> Result<(), Error> {
        while !self.retire() {
            if !self.awaits_statements()
                && let Some(ending) = self.version.advance(self.client.chain())?
            {
                let params = Arc::clone(&self.version.params);
                self.meter = Meter::new(&params, Role::Client);
                self.client.succeed(params, ending.last_round);
                self.report(ending.epoch);
                self.configure();
                self.superseded = None;
                self.follower = Follower::new(self.version.handles.rounds(), &self.version.board);
                self.next_registration = Instant::now();
                *self.outbox.binding.lock() = self.version.handles.binding().clone();
                continue;
            }
            match self
                .version
                .next(&mut self.follower, self.client.chain())
                .await
            {
                Some(Event::Start(round)) => self.client.start(round),
                Some(Event::Receipt(receipt)) => match self.client.receipt(&receipt) {
                    Some(false) => {
                        self.meter.counter("zipnet.envelopes_missed").increment(1);
                        self.exclusion.note(
                            "rounds keep ending without this client's envelope: they are being \
                             aborted, or its link is too slow for the round deadline",
                        );
                    }
                    Some(true) => self.exclusion.clear(),
                    None => {}
                },
                Some(Event::Record(record)) => {
                    if let Err(refusal) = self.client.record(&record) {
                        let follower = &mut self.follower;
                        self.version.refused(follower, Role::Client, &refusal).await;
                    }
                }
                Some(Event::Open(header)) => self.seal(&header),
                Some(Event::Status(status)) => self.check(&status).await,
                None => {}
            }
            self.report(self.version.deployment.config.instance.epoch());
        }
        Ok(())
    }

    /// Unlists the client if it has no handles and no messages. The lock keeps new handles out.
    fn retire(&self) -> bool {
        let mut running = RUNNING.lock();
        // The list and this engine hold one reference each.
        let is_unused = Arc::strong_count(&self.outbox) == 2
            && self.queued.is_empty()
            && self.client.queued() == 0;
        running.retain(|one| !is_unused || !Arc::ptr_eq(one, &self.outbox));
        is_unused
    }

    fn report(&mut self, epoch: u32) {
        while let Some(settled) = self.client.settled() {
            let label = match settled.outcome {
                Outcome::Landed => "landed",
                Outcome::Collided => "collided",
                Outcome::Dropped => "dropped",
                Outcome::Lost => "lost",
                _ => "unknown",
            };
            self.meter.count("zipnet.submissions", "outcome", label);
            let receipt = Receipt {
                submission_id: SubmissionId(settled.id),
                epoch,
                round: settled.round,
                slot: settled.slot,
                outcome: settled.outcome,
            };
            let sent = self.receipts.send(receipt);
            sent.expect("the outbox holds a receiver");
        }
    }

    async fn check(&mut self, status: &Status) {
        let (servers, clients) = (status.roster.len(), status.clients as usize);
        let chain = self.client.chain();
        if chain.head().is_none() && chain.is_missing_from(status.head) {
            // Only one server's word stands behind the start, and that must not end the client.
            self.client.start(status.head.round.saturating_add(1));
            self.follower.leave().await;
        } else if status.is_frozen {
            self.problem
                .note("the deployment is frozen, and its successor is not known yet");
        } else if self.client.should_register(status) {
            let is_full = status.clients >= self.version.params.max_participants;
            if is_full && status.registered.is_none() {
                self.problem
                    .note(format_args!("cannot register: {}", Refusal::Full));
            } else if Instant::now() >= self.next_registration {
                let registered = self.register(servers).await;
                // After a failure, a status that the attempt itself caused must not start the next.
                let delay = if registered.is_ok() {
                    SETTLING_TIME
                } else {
                    RETRY_DELAY
                };
                self.next_registration = Instant::now() + delay;
                if let Err(why) = registered {
                    self.problem.note(format_args!("cannot register: {why}"));
                }
            }
        } else if let Some(why) = why_paused(&self.version.params, servers, clients) {
            self.problem.note(why);
        } else {
            self.problem.clear();
        }
    }

    async fn register(&mut self, servers: usize) -> Result<(), String> {
        let caller = self.version.handles.register();
        let known = caller.when().available().minimum_of(servers);
        if timeout(SETTLING_TIME, known).await.is_err() {
            return Err(format!(
                "this node has not found all {servers} running servers"
            ));
        }
        let mut registering = self.client.register();
        let answers = caller
            .call_all(registering.keys())
            .await
            .map_err(describe)?;
        let mut failure = None;
        for (server, answer) in answers {
            let accepted = answer.map_err(describe).and_then(|grant| {
                let accepted = registering.accept(&self.version.params, &grant);
                let accepted = accepted.inspect_err(|refusal| self.meter.refused(refusal));
                accepted.map_err(|refusal| format!("its key was refused: {refusal}"))
            });
            if let Err(why) = accepted {
                failure = Some(format!("server {}: {why}", server.fmt_short()));
            }
        }
        let registered = self.client.registered(registering);
        let failure = failure.or(registered.err().map(|refusal| refusal.to_string()));
        failure.map_or(Ok(()), Err)
    }

    fn seal(&mut self, header: &Header) {
        if !self.version.handles.submit().when().is_online() {
            // Sealing would use up the attempts of a message that cannot leave the node.
            return (self.send_problem.lock()).note("cannot send: no aggregator was found");
        }
        if self.client.queued() == 0
            && let Ok((id, datum)) = self.queued.try_recv()
        {
            let queued = self.client.queue(id, datum);
            queued.expect("the handle has checked the size");
        }
        // Drawn before sealing, so that the time of sending does not depend on the work done.
        let spread = self.version.params.fold_deadline / 2;
        let delay = Duration::from_nanos(self.entropy.below(spread.as_nanos() as u64));
        let at = Instant::now() + delay;
        match self.client.seal(header) {
            Ok(Some(envelope)) => self.send(envelope, at),
            Ok(None) => {}
            Err(refusal) => self.meter.refused(&refusal),
        }
    }

    fn send(&mut self, envelope: Envelope, at: Instant) {
        let (caller, deadline) = (
            self.version.handles.submit(),
            self.version.params.round_deadline,
        );
        let (meter, problem) = (self.meter.clone(), Arc::clone(&self.send_problem));
        // Another aggregator in each round, so that a bad one cannot silence the client.
        let route = Preference::Sticky(Digest::from_bytes(envelope.client).derive(envelope.header));
        let sending = tokio::spawn(async move {
            sleep_until(at).await;
            meter.counter("zipnet.envelopes").increment(1);
            (meter.counter("zipnet.envelope_bytes")).increment(envelope.vector.len() as u64);
            match caller
                .request(envelope)
                .prefer(route)
                .timeout(deadline)
                .await
            {
                Ok(()) | Err(CallError::Application(Refusal::Replay)) => problem.lock().clear(),
                Err(error) => {
                    (problem.lock()).note(format_args!("cannot send: {}", describe(error)));
                }
            }
        });
        self.sending = Some(AbortOnDropHandle::new(sending));
    }
}
