//! What callers can make a gateway hold or do. Each caller has a share, and all of them a total.

use {
    crate::problem::{Kind, Problem},
    bytes::Bytes,
    core::time::Duration,
    parking_lot::Mutex,
    std::sync::Arc,
    tokio::{
        sync::{OwnedSemaphorePermit, Semaphore},
        time::Instant,
    },
};

pub(crate) const MAX_CONNECTIONS: usize = 10_000;
pub(crate) const MAX_HEAD_BYTES: usize = 32 << 10;
pub(crate) const MAX_BODY_BYTES: usize = 4 << 20;
/// How long a client may take for a request's head or body, or leave a response unread.
pub(crate) const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(90);
/// How long an operation looks for a server.
pub(crate) const SERVER_TIMEOUT: Duration = Duration::from_secs(10);
/// The memory that one element of a body takes while it is parsed, converted and encoded.
pub(crate) const ELEMENT_BYTES: usize = 128;
/// Enough for an array with the bytes of a topic's largest item.
pub(crate) const MAX_ELEMENTS: usize = (1 << 20) + 1_024;
/// Smaller responses are bounded by the number of connections.
const UNCOUNTED_BYTES: usize = 8 << 10;
/// Lookups of tokens and objects that are not cached, per second.
const LOOKUP_RATE: f64 = 500.0;
const LOOKUP_BURST: f64 = 2_000.0;

#[derive(Clone, Copy)]
pub(crate) enum Resource {
    Requests,
    /// Requests that may wait for long, and so must not keep others from settling their jobs.
    Waits,
    Feeds,
    Memory,
}

/// Each resource's name, a caller's share and the total. Servers allow a node 2,048 calls at a time.
const RESOURCES: [(&str, usize, usize); 4] = [
    ("concurrent requests", 512, 1_024),
    ("waiting requests", 256, 512),
    ("followed objects", 512, 1_024),
    ("bytes of requests and responses", 192 << 20, 384 << 20),
];

#[derive(Clone)]
pub(crate) struct Totals([Arc<Semaphore>; 4]);

impl Totals {
    pub(crate) fn new() -> Self {
        Self(RESOURCES.map(|(.., total)| Arc::new(Semaphore::new(total))))
    }
}

pub(crate) struct Share {
    own: [Arc<Semaphore>; 4],
    all: Totals,
}

pub(crate) struct Permit([OwnedSemaphorePermit; 2]);

impl Permit {
    pub(crate) fn merge(&mut self, other: Self) {
        for (ours, theirs) in self.0.iter_mut().zip(other.0) {
            ours.merge(theirs);
        }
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
    pub(crate) fn new(all: &Totals) -> Self {
        Self {
            own: RESOURCES.map(|(_, own, _)| Arc::new(Semaphore::new(own))),
            all: all.clone(),
        }
    }

    pub(crate) fn take(&self, resource: Resource, amount: usize) -> Result<Permit, Problem> {
        let (at, amount) = (resource as usize, u32::try_from(amount).unwrap_or(u32::MAX));
        let (what, own, total) = RESOURCES[at];
        let take = |from: &Arc<Semaphore>| Arc::clone(from).try_acquire_many_owned(amount).ok();
        let ours = take(&self.own[at])
            .ok_or_else(|| Kind::TooMany.because(format_args!("a caller can have {own} {what}")))?;
        let all = take(&self.all.0[at]).ok_or_else(|| {
            Kind::Unavailable.because(format_args!(
                "the gateway has reached its limit of {total} {what}"
            ))
        })?;
        Ok(Permit([ours, all]))
    }

    /// Counts a response until it has been written.
    pub(crate) fn hold(&self, text: String) -> Result<Bytes, Problem> {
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
    pub(crate) fn new() -> Self {
        Self(Mutex::new((LOOKUP_BURST, Instant::now())))
    }

    pub(crate) fn take(&self, what: &str) -> Result<(), Problem> {
        let (left, at) = &mut *self.0.lock();
        let elapsed = core::mem::replace(at, Instant::now()).elapsed();
        *left = LOOKUP_BURST.min(*left + elapsed.as_secs_f64() * LOOKUP_RATE);
        if *left < 1.0 {
            return Err(Kind::TooMany.because(format_args!(
                "more than {LOOKUP_RATE} requests a second have {what}"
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
    fn every_resource_has_a_share_and_a_total_and_returns_with_its_permit() {
        use Resource::{Feeds, Memory, Requests, Waits};
        for resource in [Requests, Waits, Feeds, Memory] {
            let (totals, own) = (Totals::new(), RESOURCES[resource as usize].1);
            let shares = [(); 3].map(|()| Share::new(&totals));
            let refusal = |share: &Share| share.take(resource, 1).err().map(|it| it.kind);
            let first = shares[0].take(resource, own).ok().unwrap();
            assert!(refusal(&shares[0]) == Some(Kind::TooMany));
            let _second = shares[1].take(resource, own).ok().unwrap();
            assert!(refusal(&shares[2]) == Some(Kind::Unavailable));
            drop(first);
            assert!(shares[2].take(resource, own).is_ok());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn lookups_have_a_rate_and_idle_time_saves_up_only_one_burst() {
        let lookups = Lookups::new();
        for (idle, allowed) in [(0, 2_000), (1, 500), (3_600, 2_000)] {
            tokio::time::advance(Duration::from_secs(idle)).await;
            let taken = (0..10_000).filter(|_| lookups.take("").is_ok());
            assert_eq!(taken.count(), allowed);
        }
    }
}
