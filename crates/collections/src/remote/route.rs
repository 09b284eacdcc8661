//! The route of a collection's requests. A batch of writes may be repeated if its server offers
//! sessions.

use {
    super::connection::{Connection, RETRY_DELAY, SLOW_CALL_THRESHOLD},
    crate::wire::{Answer, Fault, HEARTBEAT, Read, Refusal, Request, Sequence},
    core::time::Duration,
    mosaik_node::cluster::client::{self, Route},
    mosaik_peers::util::{Backoff, PeerId},
    mosaik_state::request::{Repeat, Session, Timeouts},
    tokio::time::{Instant, sleep, timeout_at},
};

const NO_SESSIONS: &str = "a write with an id needs servers that have adopted the collection, and no writer's replica on this client";

type Answers = Vec<Result<Answer, Fault>>;

/// Returns a request's timeouts. An attempt has none: it ends with its call, or when another server
/// has been chosen.
pub(super) fn timeouts(deadline: Instant, is_strict: bool) -> Timeouts {
    Timeouts {
        total: deadline.saturating_duration_since(Instant::now()),
        is_strict,
        attempt: Backoff::new(Duration::MAX, Duration::MAX),
        retry_delay: Backoff::new(RETRY_DELAY / 2, RETRY_DELAY / 2),
    }
}

struct CollectionRoute<'a> {
    connection: &'a Connection,
    request: &'a Request,
    deadline: Instant,
    /// Until when a write with an id waits for the server to offer sessions.
    sessions_deadline: Instant,
    /// The collection's version, if this attempt is in a session.
    version: Option<u64>,
    session: Option<Session>,
    /// How often the data had been replaced at the previous attempt.
    resets: Option<u64>,
}

impl Connection {
    /// Sends a request, with retries, and returns at least one answer. If the deadline `is_strict`,
    /// it also ends a call that a server is working on.
    #[mosaik_macros::precompiled]
    pub(super) async fn exchange(
        &self,
        request: &Request,
        deadline: Instant,
        is_strict: bool,
    ) -> Result<Answers, Fault> {
        let mut route = CollectionRoute {
            connection: self,
            request,
            deadline,
            sessions_deadline: deadline - deadline.saturating_duration_since(Instant::now()) / 2,
            version: None,
            session: None,
            resets: None,
        };
        let answers = client::request(&mut route, timeouts(deadline, is_strict)).await;
        if let Some(session) = route.session {
            self.idle_sessions.lock().push(session);
        }
        Ok(answers?)
    }

    fn take_session(&self) -> Session {
        let idle = self.idle_sessions.lock().pop();
        idle.unwrap_or_else(client::new_session)
    }
}

impl Route for CollectionRoute<'_> {
    type Answer = Answers;
    type Error = Fault;

    /// Waits for the server that the handle's task has chosen. That task makes the handshakes, so
    /// that an idle handle has a server too.
    async fn connect(&mut self, _: Duration) -> Result<(PeerId, Repeat), Refusal> {
        let connection = self.connection;
        let server = connection.chosen(self.deadline).await?;
        if !matches!(self.request, Request::Write(_)) && !self.request.has_id() {
            return Ok((
                server,
                if self.request.is_write() {
                    Repeat::Never
                } else {
                    Repeat::Freely
                },
            ));
        }
        // The servers may have adopted the collection since the last reply, and a write with this
        // id may have run through another node. Read first to learn of its sessions.
        if self.request.has_id() && connection.session_version.lock().is_none() {
            let read = connection.ask(server, None, Request::Read(vec![Read::Len]));
            let answered = timeout_at(self.deadline, read).await;
            let answered = answered.unwrap_or_else(|_| Err(Fault::Offline.into()));
            answered.map_err(|refusal| refusal.uncertain(false))?;
        }
        self.version = *connection.session_version.lock();
        match self.version {
            Some(_) => Ok((server, Repeat::Idempotently)),
            // A server offers no sessions for a moment while its copy starts, or the collection
            // moves.
            None if self.request.has_id()
                && connection.history.lock().stamp.is_some()
                && Instant::now() < self.sessions_deadline =>
            {
                Err(Refusal::offline(NO_SESSIONS))
            }
            None if self.request.has_id() => Err(Fault::Invalid(NO_SESSIONS.to_owned()).into()),
            None => Ok((server, Repeat::Never)),
        }
    }

    async fn send(&mut self, server: PeerId, is_repeat: bool) -> Result<Answers, Refusal> {
        let Self {
            connection,
            request,
            ..
        } = *self;
        let sequence = self.version.map(|version| Sequence {
            turn: self
                .session
                .get_or_insert_with(|| connection.take_session())
                .attempt(version, is_repeat),
            is_repeat,
        });
        if sequence.is_some() {
            let resets = connection.history.lock().resets;
            // Versions from before a restore or drop cannot show whether the session has been
            // evicted since.
            if self.resets.replace(resets) != Some(resets) && is_repeat {
                return Err(Refusal::object(Fault::Unknown));
            }
        }
        let abandoned = async {
            sleep(if matches!(request, Request::Wait(_)) {
                HEARTBEAT
            } else {
                SLOW_CALL_THRESHOLD
            })
            .await;
            connection.recheck.notify_one();
            connection.replaced(server).await;
        };
        let mut answers = tokio::select! {
            biased;
            reply = connection.ask(server, sequence, request.clone()) => reply?.answers,
            () = abandoned => return Err(Fault::Unknown.into()),
        };
        if sequence.is_some() {
            check_session_answers(&mut answers, is_repeat)?;
        }
        Ok(answers)
    }

    fn disconnect(&mut self, server: PeerId) {
        // One caller's short timeout must not hold up the handle's other operations.
        if Instant::now() < self.deadline {
            self.connection.suspect(server);
        } else {
            self.connection.recheck.notify_one();
        }
    }
}

/// Checks the answers to a session's batch. Fails if a write has an unknown outcome that repeating
/// the batch could reveal.
fn check_session_answers(answers: &mut Answers, is_repeat: bool) -> Result<(), Fault> {
    for fault in answers
        .iter_mut()
        .filter_map(|answer| answer.as_mut().err())
    {
        if *fault == Fault::Unknown || is_repeat && *fault == Fault::Offline {
            return Err(Fault::Unknown);
        }
        // This attempt was refused, but an earlier one may still be committed.
        if is_repeat {
            *fault = Fault::Unknown;
        }
    }
    Ok(())
}

#[test]
fn no_repeated_write_is_reported_as_not_run() {
    for (fault, first, repeat) in [
        (Fault::Unknown, None, None),
        (Fault::Offline, Some(Fault::Offline), None),
        (Fault::Full, Some(Fault::Full), Some(Fault::Unknown)),
    ] {
        for (is_repeat, expected) in [(false, first), (true, repeat)] {
            let mut answers = vec![Ok(Answer::default()), Err(fault.clone())];
            let settled = check_session_answers(&mut answers, is_repeat).ok();
            assert_eq!(settled.and_then(|()| answers.pop()?.err()), expected);
        }
    }
}
