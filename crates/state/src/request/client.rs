//! [`Client`]: the attempts at one request, as a state machine.

use {
    super::{ObjectError, Refusal},
    crate::collections::planted::planted,
    core::time::Duration,
    mosaik_primitives::backoff::Backoff,
};

/// How long an error that [may be outdated](ObjectError::may_be_outdated) is retried.
const OUTDATED_PERIOD: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// No further attempt begins after this time.
    pub total: Duration,
    /// Whether `total` also ends the attempt in progress.
    pub is_strict: bool,
    /// How long a server has to answer. This doubles after each attempt that takes as long, for slow links.
    pub attempt: Backoff,
    pub retry_delay: Backoff,
}

/// Whether a request that may have run is sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repeat {
    /// The request changes nothing that the caller must know of.
    Freely,
    /// The request is a write that takes effect at most once, however often it is sent.
    Idempotently,
    Never,
}

/// The result of the previous [`Step`]. After an answer, the client is dropped instead.
#[derive(Debug)]
pub enum Input<E> {
    /// The request is new, or a wait has ended.
    Ready,
    /// A server has completed the handshake. Whether a write can be repeated depends on that server's sessions.
    Connected(Repeat),
    /// The handshake or the request has failed. The number is random, and spreads the clients' retries.
    Refused(Refusal<E>, u8),
    /// The step's timeout has passed.
    TimedOut,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Step<E> {
    /// Choose a server within `timeout`, and give each one `per_server` for its handshake.
    Connect {
        timeout: Duration,
        per_server: Duration,
    },
    /// Send the request to that server. It `is_repeat` if it is a write that may have run.
    Send {
        timeout: Duration,
        is_repeat: bool,
    },
    Wait(Duration),
    Fail(Refusal<E>),
}

#[derive(Debug)]
pub struct Client<E> {
    timeouts: Timeouts,
    attempt_began: Duration,
    /// Set while the request is with a server.
    sending: Option<Repeat>,
    may_have_run: bool,
    latest: Option<Refusal<E>>,
    outdated_since: Option<Duration>,
}

impl<E: ObjectError> Client<E> {
    pub const fn new(timeouts: Timeouts) -> Self {
        Self {
            timeouts,
            attempt_began: Duration::ZERO,
            sending: None,
            may_have_run: false,
            latest: None,
            outdated_since: None,
        }
    }

    /// Returns why the latest attempt has failed.
    pub const fn latest(&self) -> Option<&Refusal<E>> {
        self.latest.as_ref()
    }

    /// Returns the next step. `now` is the time since the request was made.
    pub fn handle(&mut self, now: Duration, input: Input<E>) -> Step<E> {
        let left = self.timeouts.total.saturating_sub(now);
        let timeout = if self.timeouts.is_strict {
            left
        } else {
            Duration::MAX
        };
        let per_server = self.timeouts.attempt.delay();
        match input {
            Input::Ready if left.is_zero() && self.latest.is_some() => self.fail(),
            Input::Ready => {
                self.attempt_began = now;
                Step::Connect {
                    timeout,
                    per_server,
                }
            }
            Input::Connected(Repeat::Never)
                if self.may_have_run && !planted("repeats-on-any-server") =>
            {
                self.fail()
            }
            Input::Connected(repeat) => {
                self.sending = Some(repeat);
                Step::Send {
                    timeout: timeout.min(per_server),
                    is_repeat: self.may_have_run,
                }
            }
            Input::Refused(refusal, jitter) => self.refused(now, refusal, jitter),
            Input::TimedOut => {
                // An attempt that the deadline has cut short says less than the one before it.
                let cause = self.latest.take().filter(|_| left.is_zero());
                let cause = cause.unwrap_or_else(|| Refusal::unreachable("no server answers"));
                self.refused(now, cause.uncertain(!planted("trusts-silence")), 0)
            }
        }
    }

    fn refused(&mut self, now: Duration, refusal: Refusal<E>, jitter: u8) -> Step<E> {
        let sent = self.sending.take().filter(|_| refusal.may_have_run);
        self.may_have_run |= sent.is_some_and(|repeat| repeat != Repeat::Freely);
        let may_be_outdated = refusal.error().is_some_and(E::may_be_outdated)
            && now < *self.outdated_since.get_or_insert(now) + OUTDATED_PERIOD;
        let is_final = refusal.is_final() && !may_be_outdated
            || sent == Some(Repeat::Never) && !planted("repeats-any-write")
            || sent.is_some() && planted("never-repeats");
        self.latest = Some(refusal);
        let Timeouts {
            total,
            attempt,
            retry_delay,
            ..
        } = &mut self.timeouts;
        let left = total.saturating_sub(now);
        if is_final || left.is_zero() {
            return self.fail();
        }
        if now.saturating_sub(self.attempt_began) >= attempt.delay() {
            attempt.double();
        }
        let delay = retry_delay.delay();
        retry_delay.double();
        Step::Wait((delay + delay * u32::from(jitter) / 256).min(left))
    }

    /// The latest refusal speaks only for its own attempt, so it is corrected for the earlier ones.
    fn fail(&mut self) -> Step<E> {
        let latest = self.latest.take().expect("an attempt has failed");
        let may_have_run =
            self.may_have_run && (latest.may_have_run || !planted("forgets-earlier-attempts"));
        Step::Fail(latest.uncertain(may_have_run))
    }
}
