//! [`Connection`]: a topic handle's handshake, and the route of its requests.

use {
    super::{multiplexer::Multiplexer, types::Types},
    crate::{
        Error, Start,
        state::{Operation, Outcome, Place, Settings, Turn, check_name},
        wire::{self, Answer, Call, POLL, Refusal, Reply, Request},
    },
    core::{
        sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
        time::Duration,
    },
    mosaik_node::{
        Network,
        cluster::{
            Located, Locator,
            client::{self, Route, handshakes},
        },
    },
    mosaik_peers::{
        discovery::Discovery,
        dynamic::Shape,
        util::{
            Backoff, PeerId,
            inspection::{
                Probe, problem_kind,
                report::{Problem, Report, Subject},
            },
            leases::history_mark,
            report,
        },
    },
    mosaik_primitives::Digest,
    mosaik_state::{
        cluster::{History, Rank, Timing},
        request::{self, Class, Repeat, Timeouts},
    },
    parking_lot::Mutex,
    std::sync::Arc,
    tokio::time::{Instant, timeout},
};

/// How long the first attempt at a request may take. Later ones get longer, for slow links.
pub(super) const ATTEMPT_TIMEOUT: Backoff = Backoff::new(
    POLL.saturating_add(Duration::from_secs(1)),
    Duration::from_mins(1),
);
const RETRY_DELAY: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(400));
const TIMING: Timing = Timing {
    stagger: Duration::ZERO,
    head_start: Duration::from_millis(200),
};
/// How long a new handle waits for the leader that the node's other handles use, before it also
/// asks the other keepers.
const LEADER_STAGGER: Duration = Duration::from_millis(50);
/// How long a handle uses a keeper that is not the leader before it searches again.
const LEADER_SEARCH_INTERVAL: Duration = Duration::from_secs(5);
/// How long requests must keep failing before a problem is reported.
const PROBLEM_DELAY: Duration = Duration::from_secs(4);
/// How long a problem is reported after it last occurred. An idle handle cannot tell whether it has
/// ended.
const PROBLEM_LIFETIME: Duration = Duration::from_secs(75);

const NO_SERVER_FOUND: &str =
    "no server was found. Topics need `mosaik server`; if one runs, see `mosaik doctor`";
const SILENT: &str = "no server answers";

/// Everything that identifies a topic and reaches its keepers.
#[derive(Clone)]
pub(super) struct TopicRef {
    pub(super) name: String,
    pub(super) declared: Settings,
    pub(super) timeout: Duration,
    /// The type of dynamic items, if the program has one.
    pub(super) shape: Option<Arc<Shape>>,
    pub(super) discovery: Discovery,
    is_for_guest: bool,
    is_worker: bool,
    multiplexer: Arc<Multiplexer>,
    locator: Arc<Locator>,
}

impl TopicRef {
    pub(super) fn new(network: &Network, name: &str, declared: Settings) -> Self {
        Self {
            name: name.to_owned(),
            declared,
            timeout: Duration::from_secs(30),
            shape: None,
            discovery: network.discovery().clone(),
            is_for_guest: network.functions().guest().is_some(),
            is_worker: false,
            multiplexer: Multiplexer::of(network),
            locator: Arc::clone(&network.locator),
        }
    }

    pub(super) fn connect_worker(&self) -> Arc<Connection> {
        let mut target = self.clone();
        target.is_worker = true;
        target.connect(true)
    }

    pub(super) fn connect(&self, create: bool) -> Arc<Connection> {
        let connection = Arc::new(Connection {
            target: self.clone(),
            may_create: create,
            has_connected: false.into(),
            may_bundle: false.into(),
            server: Mutex::default(),
            version: AtomicU64::new(0),
            history: Mutex::default(),
            types: Mutex::default(),
            failing: Mutex::default(),
            unreadable: Mutex::default(),
        });
        // Leave a guest's problems out of this node's report.
        if !self.is_for_guest {
            self.discovery.links().probes().add(&connection);
        }
        connection
    }
}

pub(super) struct Connection {
    pub(super) target: TopicRef,
    /// Whether the first handshake may create the topic. Later ones never do, so that a running
    /// program does not bring a deleted topic back.
    may_create: bool,
    has_connected: AtomicBool,
    /// Whether the next request may join a bundle. Set if the leader executed the latest request,
    /// because the next one is then unlikely to delay the others in its bundle.
    may_bundle: AtomicBool,
    /// The keeper in use, and when it was chosen.
    server: Mutex<Option<(PeerId, Instant)>>,
    version: AtomicU64,
    history: Mutex<History>,
    types: Mutex<Arc<Types>>,
    /// Why the latest request has been failing for a while.
    failing: Mutex<Option<(Instant, String)>>,
    /// The latest item that a worker could not decode.
    unreadable: Mutex<Option<(Instant, String)>>,
}

pub(super) fn unexpected() -> Error {
    Error::Unknown("a server has sent a malformed answer".to_owned())
}

impl Connection {
    pub(super) fn has_connected(&self) -> bool {
        self.has_connected.load(Relaxed)
    }

    pub(super) fn note_unreadable(&self, group: &str, offset: u64) {
        let detail = format!(
            "a worker of {group:?} cannot decode item {offset}, which is now a dead letter"
        );
        *self.unreadable.lock() = Some((Instant::now(), detail));
    }

    /// Makes the next two requests share one call, and therefore one commit, if they may be
    /// bundled.
    pub(super) fn expect_pair(&self) {
        let server = *self.server.lock();
        if let Some((server, _)) = server.filter(|_| self.may_bundle.load(Relaxed)) {
            self.target.multiplexer.expect_pair(server);
        }
    }

    pub(super) fn types(&self) -> Arc<Types> {
        Arc::clone(&self.types.lock())
    }

    /// Returns how often the topic has been restored or replaced under this handle.
    pub(super) fn resets(&self) -> u64 {
        self.history.lock().resets
    }

    /// Returns the [mark](history_mark) of the topic's data, with the number of
    /// [`resets`](Self::resets).
    pub(super) fn history(&self) -> (u64, u64) {
        let history = *self.history.lock();
        (history_mark(history.stamp), history.resets)
    }

    /// Sends a request once. With `resets`, it fails as `Stale` if the topic has been restored or
    /// replaced since.
    async fn ask(
        &self,
        server: PeerId,
        request: Request,
        resets: Option<u64>,
    ) -> Result<Reply, Refusal> {
        let TopicRef {
            name,
            multiplexer,
            locator,
            ..
        } = &self.target;
        locator
            .check(server)
            .await
            .map_err(|why| Refusal::unreachable(format!("{SILENT}: {}", why.detail)))?;
        let is_handshake = request.class() == Class::Handshake;
        let known = *self.history.lock();
        if resets.is_some_and(|resets| resets != known.resets) {
            return Err(Error::Stale.into());
        }
        let is_bundled = request.fits_a_bundle() && self.may_bundle.load(Relaxed);
        let call = Call {
            topic: name.clone(),
            stamp: locator
                .expectation(&known, is_handshake)
                .map_err(|why| Refusal::offline(why.to_string()))?,
            // A handshake always asks for the types, because a restored topic may have others under
            // the same version.
            types: (!is_handshake).then(|| self.types().version),
            request,
        };
        let mut reply = if is_bundled {
            multiplexer.send(server, call).await?
        } else {
            multiplexer.send_alone(server, call).await?
        };
        let stamp = reply.stamp;
        locator
            .accept(stamp)
            .map_err(|why| Refusal::unconfirmed(why.to_string()))?;
        let mut history = self.history.lock();
        let replaced = "the topic has been restored or replaced";
        handshakes::note_stamp(&mut history, stamp, is_handshake, replaced)?;
        self.version.store(reply.version, Relaxed);
        if let Some((version, types)) = reply.types.take() {
            *self.types.lock() = Arc::new(Types::new(version, &types));
        }
        Ok(reply)
    }

    /// Asks the keepers, and returns the leader's reply, or else another keeper's. The keeper
    /// `avoided` is ranked last.
    async fn ask_all(
        &self,
        request: &Request,
        avoided: Option<PeerId>,
        limit: Duration,
    ) -> Result<(PeerId, Reply), Refusal> {
        let multiplexer = &self.target.multiplexer;
        let candidates = multiplexer.calls.candidates();
        let mut servers: Vec<_> = candidates.borrow().keys().copied().collect();
        let mut timing = TIMING;
        let leader = *multiplexer.leader.lock();
        if let Some(at) = servers.iter().position(|server| Some(*server) == leader)
            && avoided.is_none()
            && !self.has_connected()
        {
            servers.swap(0, at);
            timing.stagger = LEADER_STAGGER;
        }
        let located = self
            .target
            .locator
            .find(timing, servers, false, |server, _| async move {
                let reply = timeout(limit, self.ask(server, request.clone(), None)).await;
                let reply = reply.unwrap_or_else(|_| Err(Refusal::unreachable(SILENT)));
                let rank = match &reply {
                    Ok(reply) if reply.is_preferred => Rank::Preferred,
                    Ok(_) if Some(server) == avoided => Rank::Impaired,
                    Ok(_) => Rank::Usable(None),
                    Err(refusal) => handshakes::rank_refusal(refusal),
                };
                (rank, reply)
            });
        let Located { answers, foreign } = located.await;
        match (foreign, answers.into_iter().next()) {
            (Some(refusal), _) if refusal.is_denial() => Err(refusal.into()),
            (Some(refusal), _) if refusal.is_final() && !self.has_connected() => {
                Err(Error::Unavailable(refusal.to_string()).into())
            }
            // If the handle has connected before, keep retrying until its cluster returns.
            (Some(refusal), _) => Err(refusal.final_if(false).into()),
            (_, None) => Err(Refusal::unreachable(
                self.target.locator.with_reach(NO_SERVER_FOUND),
            )),
            (_, Some((server, reply))) => Ok((server, reply?)),
        }
    }

    /// Chooses a server. The first handshake also creates the topic, if the handle may do so.
    async fn handshake(&self, avoided: Option<PeerId>, limit: Duration) -> Result<PeerId, Refusal> {
        let TopicRef {
            name,
            declared,
            locator,
            ..
        } = &self.target;
        check_name(name)?;
        declared.validate()?;
        if declared.is_protected() && !locator.has_rule() {
            return Err(wire::unguarded("this client").into());
        }
        // Declare the settings only at first contact, so that a running program keeps working when
        // an operator changes the rules.
        let is_first = !self.has_connected();
        let hello = Request::Hello {
            declared: if is_first {
                declared.clone()
            } else {
                Settings::default()
            },
            create: is_first && self.may_create,
            is_worker: self.target.is_worker,
        };
        let (server, reply) = self.ask_all(&hello, avoided, limit).await?;
        self.has_connected.store(true, Relaxed);
        if let Answer::Settings(actual) = reply.answer
            && is_first
            && self.may_create
            && (Settings {
                rules: None,
                ..declared.clone()
            })
            .or(&actual)
                != actual
        {
            warn!(
                topic = name,
                "the topic keeps its retention, although the program declares another; change it with `mosaik topic configure`"
            );
        }
        *self.target.multiplexer.leader.lock() = reply.is_preferred.then_some(server);
        *self.server.lock() = Some((server, Instant::now()));
        Ok(server)
    }

    /// Makes the handshake, with retries, so that [`types`](Self::types) are known.
    pub(super) async fn load_types(&self) -> Result<(), Error> {
        let greeted = self.run(None, Request::Status, Some(Answer::Count(0)));
        greeted.await.map(drop)
    }

    pub(super) async fn request(&self, request: Request) -> Result<Answer, Error> {
        self.request_unless_reset(None, request).await
    }

    /// Sends a request, with retries. It fails as `Stale` if [`resets`](Self::resets) differs from
    /// the given count, because its offsets and tokens are then invalid.
    pub(super) fn request_unless_reset(
        &self,
        resets: Option<u64>,
        request: Request,
    ) -> impl Future<Output = Result<Answer, Error>> {
        self.run(resets, request, None)
    }

    /// Connects, and sends `request` unless it is already `answered`.
    #[mosaik_macros::precompiled]
    async fn run(
        &self,
        resets: Option<u64>,
        request: Request,
        answered: Option<Answer>,
    ) -> Result<Answer, Error> {
        let timeouts = Timeouts {
            total: self
                .target
                .timeout
                .saturating_add(POLL * u32::from(request.waits())),
            is_strict: true,
            attempt: ATTEMPT_TIMEOUT,
            retry_delay: RETRY_DELAY,
        };
        let mut route = TopicRoute {
            connection: self,
            request,
            resets,
            tried: None,
            answered,
            log_after: PROBLEM_DELAY,
        };
        let outcome = tokio::select! {
            outcome = client::request(&mut route, timeouts) => outcome,
            () = self.target.discovery.tasks().cancelled() => return Err(Error::Closed),
        };
        if outcome.as_ref().err().is_none_or(Refusal::is_final) {
            *self.failing.lock() = None;
        }
        match outcome {
            Ok(Answer::Done(Outcome::Refused(refusal), _)) => Err(refusal.into()),
            Ok(Answer::Done(Outcome::Moved(next), _)) => Err(Error::Conflict { next }),
            Ok(Answer::Done(Outcome::OtherFilter(theirs), _)) => Err(Error::OtherFilter(
                theirs.map_or_else(|| "all items".to_owned(), |filter| filter.to_string()),
            )),
            outcome => Ok(outcome?),
        }
    }

    pub(super) async fn seek(&self, start: Start) -> Result<(Place, u64), Error> {
        match self.request(Request::Seek(start.into())).await? {
            Answer::Found { at, end } => Ok((at, end)),
            _ => Err(unexpected()),
        }
    }

    pub(super) fn session(self: &Arc<Self>) -> Session {
        Session {
            connection: Arc::clone(self),
            sequence: client::new_session(),
            resets: None,
        }
    }
}

struct TopicRoute<'a> {
    connection: &'a Connection,
    request: Request,
    resets: Option<u64>,
    /// The server of the previous attempt.
    tried: Option<PeerId>,
    /// An answer to return without sending the request. Set if only the handshake is needed, and
    /// for a listing, which names no topic and so serves as its own handshake.
    answered: Option<Answer>,
    log_after: Duration,
}

impl Route for TopicRoute<'_> {
    type Answer = Answer;
    type Error = Error;

    async fn connect(&mut self, per_server: Duration) -> Result<(PeerId, Repeat), Refusal> {
        let connection = self.connection;
        let chosen = *connection.server.lock();
        let server = match chosen {
            Some((server, _)) => server,
            None if matches!(self.request, Request::List) => {
                let (server, reply) =
                    Box::pin(connection.ask_all(&self.request, None, per_server)).await?;
                self.answered = Some(reply.answer);
                server
            }
            None => Box::pin(connection.handshake(self.tried, per_server)).await?,
        };
        self.tried = Some(server);
        Ok((server, self.request.repeat()))
    }

    async fn send(&mut self, server: PeerId, is_repeat: bool) -> Result<Answer, Refusal> {
        if let Some(answer) = self.answered.take() {
            return Ok(answer);
        }
        let connection = self.connection;
        let reply = connection
            .ask(server, self.request.clone(), self.resets)
            .await;
        let from_leader = reply.as_ref().ok().filter(|reply| reply.is_preferred);
        connection.may_bundle.store(
            from_leader.is_some_and(|reply| matches!(reply.answer, Answer::Done(..))),
            Relaxed,
        );
        if from_leader.is_none() {
            connection
                .server
                .lock()
                .take_if(|(_, since)| reply.is_err() || since.elapsed() >= LEADER_SEARCH_INTERVAL);
        }
        match reply?.answer {
            Answer::Done(Outcome::Forgotten, _) if is_repeat => Err(Refusal::rejected(
                "the servers no longer remember the first attempt",
                "",
            )),
            answer => Ok(answer),
        }
    }

    fn disconnect(&mut self, _: PeerId) {
        self.connection.may_bundle.store(false, Relaxed);
        *self.connection.server.lock() = None;
    }

    fn report(&mut self, latest: &Refusal, elapsed: Duration) {
        if elapsed <= PROBLEM_DELAY {
            return;
        }
        let failure = Error::from(latest.clone().uncertain(false));
        *self.connection.failing.lock() = Some((Instant::now(), failure.to_string()));
        if elapsed > self.log_after {
            self.log_after *= 2;
            warn!(
                topic = self.connection.target.name,
                "still trying: {failure}"
            );
        }
    }
}

impl Probe for Connection {
    fn report(&self, report: &mut Report) {
        let name = &self.target.name;
        for (latest, is_error, kind, remedy) in [
            (
                &self.failing,
                true,
                problem_kind::NO_SERVER,
                "Start or reconnect a majority of the servers.",
            ),
            (
                &self.unreadable,
                false,
                problem_kind::UNREADABLE_JOB,
                "Upgrade the workers, and run `mosaik topic retry --all`.",
            ),
        ] {
            let recent = latest
                .lock()
                .clone()
                .filter(|(at, _)| at.elapsed() < PROBLEM_LIFETIME);
            report.problems.extend(recent.map(|(_, detail)| {
                report!(Problem {
                    is_error,
                    kind: kind.to_owned(),
                    subject: report!(Subject {
                        id: Digest::hash(name.as_bytes()),
                        name: name.clone(),
                    }),
                    detail,
                    remedy: remedy.to_owned(),
                })
            }));
        }
    }
}

/// A sequence of requests, each of which takes effect at most once, however often it is sent.
pub(super) struct Session {
    pub(super) connection: Arc<Connection>,
    sequence: request::Session,
    /// See [`Connection::request_unless_reset`].
    pub(super) resets: Option<u64>,
}

impl Session {
    pub(super) async fn request(
        &mut self,
        request: impl Fn(Turn) -> Request,
    ) -> Result<Answer, Error> {
        loop {
            let turn = self
                .sequence
                .attempt(self.connection.version.load(Relaxed), false);
            match self
                .connection
                .request_unless_reset(self.resets, request(turn))
                .await?
            {
                // The servers forgot the session while it was idle. Retry with the current version,
                // which came with this reply.
                Answer::Done(Outcome::Forgotten, _) => {}
                answer => return Ok(answer),
            }
        }
    }

    #[mosaik_macros::precompiled]
    pub(super) async fn execute(&mut self, operation: Operation) -> Result<Outcome, Error> {
        match self
            .request(|turn| Request::Execute(turn, operation.clone()))
            .await?
        {
            Answer::Done(outcome, _) => Ok(outcome),
            _ => Err(unexpected()),
        }
    }

    /// Executes an operation that puts a consumer group at `start`, and returns that offset.
    pub(super) async fn position_group(
        &mut self,
        start: Start,
        operation: impl Fn(u64) -> Operation,
    ) -> Result<u64, Error> {
        loop {
            let offset = self.connection.seek(start).await?.0.offset;
            match self.execute(operation(offset)).await {
                // Retention removed that offset after the seek, so seek again.
                Err(Error::Gap { .. }) if !matches!(start, Start::Offset(_)) => {}
                outcome => return outcome.map(|_| offset),
            }
        }
    }
}
