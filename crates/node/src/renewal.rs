//! [`Renewal`]: keeps a node's ticket valid.

use {
    crate::Network,
    core::{fmt, panic::AssertUnwindSafe, time::Duration},
    futures::FutureExt,
    mosaik_peers::{
        discovery::Discovery,
        peer::Ticket,
        tickets::Expiration,
        util::{Backoff, impl_debug},
    },
    mosaik_primitives::{Digest, UniqueId},
    tokio_util::task::AbortOnDropHandle,
};

/// Longest sleep between checks of the wall clock, since timers stop while the system is suspended.
const MAX_SLEEP: Duration = Duration::from_secs(10);
const TIMEOUT_MIN: Duration = Duration::from_secs(1);
const TIMEOUT_MAX: Duration = Duration::from_secs(30);
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_mins(1);

/// Renews a node's ticket before it expires, until dropped.
///
/// ```no_run
/// use mosaik::tickets::{ChronoDuration, EdDsaSigningKey, Expiration, JwtTicketBuilder, Renewal};
///
/// # fn example(network: &mosaik::Network, key: EdDsaSigningKey) {
/// let (peer, tickets) = (network.local().id(), JwtTicketBuilder::new(key));
/// // A real application would contact its ticket issuer.
/// let renewal = Renewal::start(network, move || {
///     let until = Expiration::after(ChronoDuration::hours(1));
///     let ticket = tickets.clone().expires_at(until).build(&peer);
///     async move { Ok::<_, std::io::Error>((ticket, until)) }
/// });
/// # }
/// ```
///
/// A ticket is renewed after about two thirds of its lifetime, with jitter. The new ticket replaces
/// the old one in a single entry update, so access is not interrupted. An attempt that fails,
/// panics or times out logs a warning and is retried with a backoff of up to a minute.
#[must_use = "dropping this value stops ticket renewal"]
pub struct Renewal {
    _task: AbortOnDropHandle<()>,
}

impl_debug! { Renewal { .. } }

impl Renewal {
    /// Starts renewal and requests the first ticket. `issue` returns a ticket and its expiry. It
    /// must not block the thread.
    ///
    /// An attempt is dropped after 30 s. To leave time for another one, it is dropped earlier, but
    /// not within a second, if it takes half of the current ticket's remaining lifetime.
    pub fn start<F, T, E>(network: &Network, issue: F) -> Self
    where
        F: FnMut() -> T + Send + 'static,
        T: Future<Output = Result<(Ticket, Expiration), E>> + Send + 'static,
        E: fmt::Display + Send + 'static,
    {
        Self::spawn(network, None, issue)
    }

    /// Like [`start`](Self::start), but gives each attempt `timeout`. Use this for a slow issuer,
    /// such as one that waits for a person to sign in.
    pub fn start_with_timeout<F, T, E>(network: &Network, timeout: Duration, issue: F) -> Self
    where
        F: FnMut() -> T + Send + 'static,
        T: Future<Output = Result<(Ticket, Expiration), E>> + Send + 'static,
        E: fmt::Display + Send + 'static,
    {
        Self::spawn(network, Some(timeout), issue)
    }

    fn spawn<F, T, E>(network: &Network, timeout: Option<Duration>, issue: F) -> Self
    where
        F: FnMut() -> T + Send + 'static,
        T: Future<Output = Result<(Ticket, Expiration), E>> + Send + 'static,
        E: fmt::Display + Send + 'static,
    {
        let renewing = renew(network.discovery().clone(), timeout, issue);
        let task = network.discovery().tasks().spawn_owned(renewing);
        Self { _task: task }
    }
}

async fn renew<F, T, E>(discovery: Discovery, timeout: Option<Duration>, mut issue: F)
where
    F: FnMut() -> T + Send,
    T: Future<Output = Result<(Ticket, Expiration), E>> + Send,
    E: fmt::Display + Send,
{
    let mut published: Option<(UniqueId, Expiration)> = None;
    let mut failures = 0;
    loop {
        let left = published.and_then(|(_, until)| until.remaining()?.to_std().ok());
        let timeout = timeout.unwrap_or_else(|| default_timeout(left.unwrap_or_default()));
        // After a panic, the consistency of the callback's own state is up to the program.
        let attempt = AssertUnwindSafe(async { issue().await }).catch_unwind();
        let issued = match tokio::time::timeout(timeout, attempt).await {
            Ok(Ok(issued)) => issued.map_err(|why| why.to_string()),
            Ok(Err(_)) => Err("the callback panicked".to_owned()),
            Err(_) => Err(format!("the callback timed out after {timeout:.1?}")),
        };
        let next = match issued {
            Ok((ticket, until)) => {
                let (id, last) = (ticket.id(), published.map(|(id, _)| id));
                discovery.update_local(|entry| {
                    let entry = entry.add_ticket(ticket);
                    let last = last.filter(|last| *last != id);
                    last.into_iter()
                        .fold(entry, mosaik_peers::peer::PeerEntry::remove_ticket)
                });
                published = Some((id, until));
                failures = 0;
                match until.remaining() {
                    Some(left) => renewal_delay(left.to_std().unwrap_or_default(), jitter()),
                    None => return,
                }
            }
            Err(why) => {
                let left = published.and_then(|(_, until)| until.remaining());
                let left = left.map_or(0, |left| left.num_seconds());
                warn!(%why, left_s = left, "this node's ticket could not be renewed");
                failures += 1;
                retry_delay(failures, jitter())
            }
        };
        let at =
            Expiration::after(chrono::Duration::from_std(next).unwrap_or(chrono::Duration::MAX));
        while let Some(left) = at.remaining().filter(|left| !left.is_zero()) {
            tokio::time::sleep(left.to_std().unwrap_or_default().min(MAX_SLEEP)).await;
        }
    }
}

/// Returns the time limit of an attempt, if the current ticket expires in `left`.
fn default_timeout(left: Duration) -> Duration {
    if left.is_zero() {
        TIMEOUT_MAX
    } else {
        (left / 2).clamp(TIMEOUT_MIN, TIMEOUT_MAX)
    }
}

/// Returns the delay before renewing a ticket that expires in `left`. `jitter` is from 0 to 1.
fn renewal_delay(left: Duration, jitter: f64) -> Duration {
    // The lower bound prevents a busy loop with very short-lived tickets.
    left.mul_f64(0.6 + 0.1 * jitter).max(RETRY_MIN / 4)
}

fn retry_delay(failures: u32, jitter: f64) -> Duration {
    let wait = Backoff::new(RETRY_MIN, RETRY_MAX).after(failures - 1);
    wait.mul_f64(0.75 + 0.5 * jitter)
}

fn jitter() -> f64 {
    f64::from(Digest::random().as_bytes()[0]) / 255.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tickets_renew_early_and_retries_back_off() {
        let hour = Duration::from_hours(1);
        assert_eq!(renewal_delay(hour, 0.0), Duration::from_mins(36));
        assert_eq!(renewal_delay(hour, 1.0), Duration::from_mins(42));
        assert!(renewal_delay(Duration::ZERO, 0.0) > Duration::ZERO);
        let timeouts = [0, 1, 10, 1200].map(|left| default_timeout(Duration::from_secs(left)));
        assert_eq!(timeouts, [30, 1, 5, 30].map(Duration::from_secs));
        let waits: Vec<_> = (1..100)
            .map(|failures| retry_delay(failures, 0.5))
            .collect();
        assert!(waits.is_sorted() && waits[0] == RETRY_MIN && waits[98] == RETRY_MAX);
    }
}
