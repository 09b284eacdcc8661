//! What callers can make a gateway hold or do. Each service has a share, and all of them a total.

use {
    crate::problem::{Kind, Problem},
    bytes::Bytes,
    core::time::Duration,
    parking_lot::Mutex,
    std::sync::Arc,
    tokio::{
        sync::{Semaphore, SemaphorePermit},
        time::Instant,
    },
};

/// Also bounds the open requests of all HTTP/2 connections.
pub(crate) const MAX_CONNECTIONS: usize = 16_000;
pub(crate) const MAX_HEAD_BYTES: usize = 32 << 10;
pub(crate) const MAX_BODY_BYTES: usize = 4 << 20;
/// How long a client may take for a request's head or body, or leave a response unread.
pub(crate) const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an operation looks for a server.
pub(crate) const SERVER_TIMEOUT: Duration = Duration::from_secs(10);
/// The memory that one element of a body takes while it is parsed, converted and encoded.
pub(crate) const ELEMENT_BYTES: usize = 128;
/// Enough for an array with the bytes of a topic's largest item.
pub(crate) const MAX_ELEMENTS: usize = (1 << 20) + 1_024;
/// Smaller responses are bounded by the number of connections.
const UNCOUNTED_BYTES: usize = 8 << 10;
/// A service's lookups of tokens and objects that are not cached, per second.
const LOOKUP_RATE: f64 = 1_000.0;
const LOOKUP_BURST: f64 = 4_000.0;
/// How many of a service's streams ask the servers for their start at a time. The others wait.
const MAX_STARTS: usize = 512;

#[derive(Clone, Copy)]
pub(crate) enum Resource {
    Requests,
    /// Requests that may wait for long, and so must not keep others from settling their jobs.
    Waits,
    /// Streams and waiting requests, which each hold a connection.
    Connections,
    Feeds,
    Memory,
}

const NAMES: [&str; 5] = [
    "concurrent requests",
    "waiting requests",
    "streams and waiting requests",
    "followed objects",
    "bytes of requests and responses",
];

type Amounts = [usize; NAMES.len()];

/// The size of a share, and what all services hold.
pub(crate) struct Totals {
    share: Amounts,
    held: Mutex<Amounts>,
}

impl Totals {
    /// A server allows a node 2,048 calls at a time, and the totals of waits and feeds must leave some of them.
    pub(crate) fn new(connections: usize) -> Arc<Self> {
        Arc::new(Self {
            share: [1_024, 512, connections, 1_024, 384 << 20],
            held: Mutex::default(),
        })
    }
}

/// The allowance of one service, for all its tokens.
pub(crate) struct Share {
    held: Mutex<Amounts>,
    all: Arc<Totals>,
    starts: Semaphore,
    pub(crate) lookups: Lookups,
}

pub(crate) struct Permit {
    share: Arc<Share>,
    at: usize,
    amount: usize,
}

impl Permit {
    pub(crate) fn grow(&mut self, amount: usize) -> Result<(), Problem> {
        let (at, all) = (self.at, &self.share.all);
        let (what, share) = (NAMES[at], all.share[at]);
        // However much the others hold, a service gets its reserve. Only the root's holder can add services.
        let (total, reserve) = (share + share / 8, share.div_ceil(32));
        let (mut ours, mut everyones) = (self.share.held.lock(), all.held.lock());
        let wanted = ours[at].saturating_add(amount);
        if wanted > share {
            return Err(Kind::TooMany.because(format_args!("a service can have {share} {what}")));
        }
        if wanted > reserve && everyones[at] + amount > total {
            return Err(Kind::Unavailable.because(format_args!(
                "the gateway has reached its limit of {total} {what}"
            )));
        }
        ours[at] = wanted;
        everyones[at] += amount;
        self.amount += amount;
        Ok(())
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.share.held.lock()[self.at] -= self.amount;
        self.share.all.held.lock()[self.at] -= self.amount;
    }
}

struct Counted {
    text: String,
    _permit: Permit,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

impl Share {
    pub(crate) fn new(all: &Arc<Totals>) -> Self {
        Self {
            held: Mutex::default(),
            all: Arc::clone(all),
            starts: Semaphore::new(MAX_STARTS),
            lookups: Lookups::new(),
        }
    }

    pub(crate) fn take(
        self: &Arc<Self>,
        resource: Resource,
        amount: usize,
    ) -> Result<Permit, Problem> {
        let mut permit = Permit {
            share: Arc::clone(self),
            at: resource as usize,
            amount: 0,
        };
        permit.grow(amount).map(|()| permit)
    }

    /// Waits for a stream's turn to start. All readers of a failed gateway arrive at once.
    pub(crate) async fn turn_to_start(&self) -> SemaphorePermit<'_> {
        self.starts
            .acquire()
            .await
            .expect("the semaphore is never closed")
    }

    /// Counts a response until it has been written.
    pub(crate) fn hold(self: &Arc<Self>, text: String) -> Result<Bytes, Problem> {
        if text.len() <= UNCOUNTED_BYTES {
            return Ok(text.into());
        }
        Ok(Bytes::from_owner(Counted {
            _permit: self.take(Resource::Memory, text.capacity())?,
            text,
        }))
    }
}

/// A token bucket for lookups, which cost signature checks or requests to the servers' registry.
pub(crate) struct Lookups(Mutex<(f64, Instant)>);

impl Lookups {
    fn new() -> Self {
        Self(Mutex::new((LOOKUP_BURST, Instant::now())))
    }

    pub(crate) fn take(&self, what: &str) -> Result<(), Problem> {
        let (left, at) = &mut *self.0.lock();
        let elapsed = core::mem::replace(at, Instant::now()).elapsed();
        *left = LOOKUP_BURST.min(*left + elapsed.as_secs_f64() * LOOKUP_RATE);
        if *left < 1.0 {
            return Err(Kind::TooMany.because(format_args!(
                "more than {LOOKUP_RATE} of the service's requests a second have {what}"
            )));
        }
        *left -= 1.0;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_resource_has_a_share_a_total_and_a_reserve_and_returns_with_its_permit() {
        use Resource::{Connections, Feeds, Memory, Requests, Waits};
        for resource in [Requests, Waits, Connections, Feeds, Memory] {
            let totals = Totals::new(12_000);
            let own = totals.share[resource as usize];
            let shares = [(); 3].map(|()| Arc::new(Share::new(&totals)));
            let refusal = |nth: usize| shares[nth].take(resource, 1).err().map(|it| it.kind);
            let first = shares[0].take(resource, own).unwrap();
            assert_eq!(refusal(0), Some(Kind::TooMany));
            let second = shares[1].take(resource, own / 8).unwrap();
            assert_eq!(refusal(1), Some(Kind::Unavailable));
            let reserve = shares[2].take(resource, own / 32).unwrap();
            assert_eq!(refusal(2), Some(Kind::Unavailable));
            drop((first, second, reserve));
            assert!(shares[2].take(resource, own).is_ok());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn lookups_have_a_rate_and_idle_time_saves_up_only_one_burst() {
        let lookups = Lookups::new();
        for (idle, allowed) in [(0, 4_000), (1, 1_000), (3_600, 4_000)] {
            tokio::time::advance(Duration::from_secs(idle)).await;
            let taken = (0..10_000).filter(|_| lookups.take("").is_ok());
            assert_eq!(taken.count(), allowed);
        }
    }
}
