//! [`Connection`]: finds a keeper of a topic, and repeats requests until one answers.

use {
    super::{
        courier::{self, Courier},
        types::Types,
    },
    crate::{
        credentials::DENIED,
        discovery::Discovery,
        dynamic::Shape,
        functions::CallError,
        network::{
            Network,
            keepers::{Located, Locator},
        },
        topics::{
            Error, Start,
            state::{Operation, Outcome, Place, Settings, Turn, check_name, hash},
            wire::{self, Answer, Call, Fault, POLL, Reply, Request},
        },
        util::{
            Backoff, PeerId,
            inspection::{
                Probe, problem_kind,
                report::{Problem, Report, Subject},
            },
            leases::history_mark,
        },
    },
    core::{
        sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
        time::Duration,
    },
    mosaik_primitives::Digest,
    mosaik_state::cluster::{History, Rank, Timing},
    parking_lot::Mutex,
    std::sync::Arc,
    tokio::time::{Instant, sleep, timeout},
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
/// How long another keeper than the leader is used before the next search.
const LEADER_SEARCH_INTERVAL: Duration = Duration::from_secs(5);
/// How long requests fail before that is a problem.
const PROBLEM_DELAY: Duration = Duration::from_secs(4);
/// How long a refusal that may be out of date is not believed, such as that of a ticket which is on its way.
const REFUSAL_RETRY_PERIOD: Duration = Duration::from_secs(2);
/// How long a problem is reported after it last occurred. An idle handle cannot tell whether it has ended.
const PROBLEM_LIFETIME: Duration = Duration::from_secs(75);

const ABSENT: &str =
    "no server was found. Topics need `mosaik server`; if one runs, see `mosaik doctor`";
pub(super) const SILENT: &str = "no server answers";

/// Everything that identifies a topic and reaches its keepers.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) name: String,
    pub(super) declared: Settings,
    pub(super) timeout: Duration,
    /// The type of dynamic items, if the program has one.
    pub(super) shape: Option<Arc<Shape>>,
    pub(super) discovery: Discovery,
    is_for_guest: bool,
    /// Tells the servers whether the handle is a worker.
    greeting: u64,
    courier: Arc<Courier>,
    locator: Arc<Locator>,
}

impl Target {
    pub(super) fn new(network: &Network, name: &str, declared: Settings) -> Self {
        Self {
            name: name.to_owned(),
            declared,
            timeout: Duration::from_secs(30),
            shape: None,
            discovery: network.discovery().clone(),
            is_for_guest: network.functions().guest().is_some(),
            greeting: wire::GREETING,
            courier: Courier::of(network),
            locator: Arc::clone(&network.locator),
        }
    }

    pub(super) fn connect_worker(&self) -> Arc<Connection> {
        let mut target = self.clone();
        target.greeting = wire::WORKER_GREETING;
        target.connect(true)
    }

    pub(super) fn connect(&self, create: bool) -> Arc<Connection> {
        let connection = Arc::new(Connection {
            target: self.clone(),
            may_create: create,
            has_greeted: false.into(),
            is_brisk: false.into(),
            server: Mutex::default(),
            version: AtomicU64::new(0),
            history: Mutex::default(),
            types: Mutex::default(),
            failing: Mutex::default(),
            unreadable: Mutex::default(),
        });
        // A guest's mistakes are no problem of this node.
        if !self.is_for_guest {
            self.discovery.links().probes().add(&connection);
        }
        connection
    }
}

pub(super) struct Connection {
    pub(super) target: Target,
    /// Applies only at first contact, so that a running program does not bring a deleted topic back.
    may_create: bool,
    has_greeted: AtomicBool,
    /// Whether the latest request was executed by the leader, so that the next is unlikely to hold up a bundle.
    is_brisk: AtomicBool,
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
    pub(super) fn has_greeted(&self) -> bool {
        self.has_greeted.load(Relaxed)
    }

    pub(super) fn note_unreadable(&self, group: &str, offset: u64) {
        let detail = format!(
            "a worker of {group:?} cannot decode item {offset}, which is now a dead letter"
        );
        *self.unreadable.lock() = Some((Instant::now(), detail));
    }

    pub(super) fn types(&self) -> Arc<Types> {
        Arc::clone(&self.types.lock())
    }

    /// Returns how often the topic has been restored or replaced under this handle.
    pub(super) fn resets(&self) -> u64 {
        self.history.lock().resets
    }

    /// Returns the [mark](history_mark) of the topic's data, with the number of [`resets`](Self::resets).
    pub(super) fn history(&self) -> (u64, u64) {
        let history = *self.history.lock();
        (history_mark(history.stamp), history.resets)
    }

    /// With `resets`, the request fails as `Stale` if it refers to data that has been replaced since.
    async fn ask(
        &self,
        server: PeerId,
        request: Request,
        resets: Option<u64>,
        limit: Duration,
    ) -> Result<Reply, Fault> {
        let Target {
            name,
            courier,
            locator,
            ..
        } = &self.target;
        locator
            .check(server)
            .await
            .map_err(|why| Fault::Offline(format!("{SILENT}: {}", why.detail)))?;
        let (is_greeting, known) = (
            matches!(request, Request::Hello { .. } | Request::List),
            *self.history.lock(),
        );
        if resets.is_some_and(|resets| resets != known.resets) {
            return Err(Error::Stale.into());
        }
        let is_bundled = request.fits_a_bundle() && self.is_brisk.load(Relaxed);
        let call = Call {
            topic: name.clone(),
            // Other data may have other types under the same version.
            types: if is_greeting {
                self.target.greeting
            } else {
                self.types().version
            },
            request,
        };
        let expected = locator
            .expectation(&known, is_greeting)
            .map_err(|why| Fault::Offline(why.to_string()))?;
        let reply = async {
            if is_bundled {
                courier.send(server, expected, call).await
            } else {
                courier.send_alone(server, expected, call).await
            }
        };
        let (stamp, mut reply) = timeout(limit, reply)
            .await
            .unwrap_or_else(|_| Err(courier::fault(CallError::Timeout)))?;
        locator
            .accept(stamp)
            .map_err(|why| Fault::Unknown(why.to_string()))?;
        let mut history = self.history.lock();
        if is_greeting {
            history.greeted(stamp);
        } else if !history.answered(stamp) {
            return Err(Fault::Unknown(
                "the topic has been restored or replaced".to_owned(),
            ));
        }
        self.version.store(reply.version, Relaxed);
        if let Some((version, types)) = reply.types.take() {
            *self.types.lock() = Arc::new(Types::new(version, &types));
        }
        Ok(reply)
    }

    /// Asks all keepers, and returns the leader's reply, or else any. `avoided` is the last choice.
    async fn ask_all(
        &self,
        request: &Request,
        avoided: Option<PeerId>,
        limit: Duration,
    ) -> Result<(PeerId, Reply), Fault> {
        let servers = self
            .target
            .courier
            .calls
            .candidates()
            .borrow()
            .keys()
            .copied()
            .collect();
        let located = self
            .target
            .locator
            .find(TIMING, servers, false, |server, _| async move {
                let reply = self.ask(server, request.clone(), None, limit).await;
                let rank = match &reply {
                    Ok(reply) if reply.is_preferred => Rank::Preferred,
                    Ok(_) if Some(server) == avoided => Rank::Impaired,
                    Ok(_) => Rank::Usable(None),
                    Err(Fault::Refused(_)) => Rank::Refused,
                    Err(Fault::Offline(why) | Fault::Unknown(why)) if why.starts_with(SILENT) => {
                        Rank::Silent
                    }
                    Err(_) => Rank::Unavailable,
                };
                (rank, reply)
            });
        let Located { answers, foreign } = located.await;
        match (foreign, answers.into_iter().next()) {
            // A handle that has been served waits for its cluster's return.
            (Some(obstacle), _) if obstacle.is_denial() => {
                Err(Error::NotAllowed(obstacle.to_string()).into())
            }
            (Some(obstacle), _) if obstacle.is_refusal && !self.has_greeted() => {
                Err(Error::Unavailable(obstacle.to_string()).into())
            }
            (Some(obstacle), _) => Err(Fault::Offline(obstacle.to_string())),
            (_, None) => Err(Fault::Offline(ABSENT.to_owned())),
            (_, Some((_, Err(Fault::Unknown(why))))) => Err(Fault::Offline(why)),
            (_, Some((server, reply))) => Ok((server, reply?)),
        }
    }

    async fn server(
        &self,
        avoided: Option<PeerId>,
        limit: Duration,
    ) -> Result<(PeerId, Instant), Fault> {
        if let Some(server) = *self.server.lock() {
            return Ok(server);
        }
        let Target {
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
        // A running program keeps working when an operator changes the topic's rules.
        let is_first = !self.has_greeted();
        let hello = Request::Hello {
            declared: if is_first {
                declared.clone()
            } else {
                Settings::default()
            },
            create: is_first && self.may_create,
        };
        let (server, reply) = self.ask_all(&hello, avoided, limit).await?;
        self.has_greeted.store(true, Relaxed);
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
            tracing::warn!(
                topic = name,
                "the topic keeps its retention, although the program declares another; change it with `mosaik topic configure`"
            );
        }
        Ok(*self.server.lock().insert((server, Instant::now())))
    }

    /// `is_uncertain` is set if the request may take effect without an answer.
    async fn attempt(
        &self,
        request: &Request,
        resets: Option<u64>,
        tried: &mut Option<PeerId>,
        limit: Duration,
        is_uncertain: &mut bool,
    ) -> Result<Answer, Fault> {
        if matches!(request, Request::List) {
            return Ok(self.ask_all(request, None, limit).await?.1.answer);
        }
        let (server, since) = self.server(*tried, limit).await?;
        *tried = Some(server);
        let was_uncertain = core::mem::replace(is_uncertain, true);
        let reply = self.ask(server, request.clone(), resets, limit).await;
        *is_uncertain = was_uncertain || matches!(reply, Err(Fault::Unknown(_)));
        let is_brisk = |it: &Reply| it.is_preferred && matches!(it.answer, Answer::Done(..));
        self.is_brisk
            .store(reply.as_ref().is_ok_and(is_brisk), Relaxed);
        if !reply
            .as_ref()
            .is_ok_and(|reply| reply.is_preferred || since.elapsed() < LEADER_SEARCH_INTERVAL)
        {
            *self.server.lock() = None;
        }
        Ok(reply?.answer)
    }

    pub(super) async fn request(&self, request: Request) -> Result<Answer, Error> {
        self.request_after(None, request).await
    }

    /// Sends a request that has offsets or tokens from after this number of [`resets`](Self::resets).
    #[mosaik_macros::precompiled]
    pub(super) async fn request_after(
        &self,
        resets: Option<u64>,
        request: Request,
    ) -> Result<Answer, Error> {
        let started = Instant::now();
        let mut limit = ATTEMPT_TIMEOUT;
        let mut delay = RETRY_DELAY;
        let mut tried = None;
        let mut is_uncertain = false;
        let mut failure = Error::Unavailable(SILENT.to_owned());
        let attempts = async {
            let mut report_after = PROBLEM_DELAY;
            let mut refused_at = None;
            loop {
                let began = Instant::now();
                failure = match Box::pin(self.attempt(
                    &request,
                    resets,
                    &mut tried,
                    limit.delay(),
                    &mut is_uncertain,
                ))
                .await
                {
                    Ok(answer) => return Ok(answer),
                    Err(Fault::Offline(why) | Fault::Unknown(why)) => Error::Unavailable(why),
                    Err(Fault::Refused(Error::NotAllowed(why))) if why.starts_with(DENIED) => {
                        return Err(Error::NotAllowed(why[DENIED.len()..].to_owned()));
                    }

                    Err(Fault::Refused(
                        error @ (Error::NotAllowed(_) | Error::DiskFull(_) | Error::Damaged { .. }),
                    )) if refused_at.get_or_insert_with(Instant::now).elapsed()
                        < REFUSAL_RETRY_PERIOD =>
                    {
                        error
                    }
                    Err(Fault::Refused(error)) => return Err(error),
                };
                if began.elapsed() >= limit.delay() {
                    limit.double();
                }
                if started.elapsed() > PROBLEM_DELAY {
                    *self.failing.lock() = Some((Instant::now(), failure.to_string()));
                }
                if started.elapsed() > report_after {
                    report_after *= 2;
                    tracing::warn!(topic = self.target.name, "still trying: {failure}");
                }
                sleep(delay.next_jittered()).await;
            }
        };
        let waits = request.waits();
        let outcome = tokio::select! {
            outcome = timeout(self.target.timeout.saturating_add(POLL * u32::from(waits)), attempts) => outcome,
            () = self.target.discovery.tasks().cancelled() => return Err(Error::Closed),
        };
        if outcome.is_ok() {
            *self.failing.lock() = None;
        } else {
            *self.server.lock() = None;
        }
        let is_uncertain =
            is_uncertain && matches!(request, Request::Execute(..) | Request::Repair(..));
        match outcome.unwrap_or(Err(failure)) {
            Ok(Answer::Done(Outcome::Forgotten, _)) if is_uncertain => Err(Error::Unknown(
                "the servers no longer remember the first attempt".to_owned(),
            )),
            Ok(Answer::Done(Outcome::Refused(refusal), _)) => Err(refusal.into()),
            Ok(Answer::Done(Outcome::Moved(next), _)) => Err(Error::Conflict { next }),
            Ok(Answer::Done(Outcome::OtherFilter(theirs), _)) => Err(Error::OtherFilter(
                theirs.map_or_else(|| "all items".to_owned(), |it| it.to_string()),
            )),
            Err(error) if is_uncertain => Err(Error::Unknown(error.to_string())),
            outcome => outcome,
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
            id: hash(Digest::random().as_bytes()),
            number: 0,
            resets: None,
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
            report.problems.extend(recent.map(|(_, detail)| Problem {
                is_error,
                kind: kind.to_owned(),
                subject: Subject {
                    id: Digest::hash(name.as_bytes()),
                    name: name.clone(),
                },
                peers: Vec::new(),
                detail,
                remedy: remedy.to_owned(),
            }));
        }
    }
}

/// A sequence of requests, each of which takes effect at most once, however often it is sent.
pub(super) struct Session {
    pub(super) connection: Arc<Connection>,
    id: u128,
    /// See [`Connection::request_after`].
    pub(super) resets: Option<u64>,
    number: u64,
}

impl Session {
    pub(super) async fn request(
        &mut self,
        request: impl Fn(Turn) -> Request,
    ) -> Result<Answer, Error> {
        loop {
            self.number += 1;
            let turn = Turn {
                session: self.id,
                number: self.number,
                after: self.connection.version.load(Relaxed),
            };
            match self
                .connection
                .request_after(self.resets, request(turn))
                .await?
            {
                // The session has been idle for long. The reply has brought the current version.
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
    pub(super) async fn place(
        &mut self,
        start: Start,
        operation: impl Fn(u64) -> Operation,
    ) -> Result<u64, Error> {
        loop {
            let offset = self.connection.seek(start).await?.0.offset;
            match self.execute(operation(offset)).await {
                // Retention has moved on in between.
                Err(Error::Gap { .. }) if !matches!(start, Start::Offset(_)) => {}
                outcome => return outcome.map(|_| offset),
            }
        }
    }
}
