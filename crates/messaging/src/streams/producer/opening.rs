//! A producer's startup phase, which retains all items until existing consumers have subscribed.
//!
//! Discovery entries list the consumers to expect. `send` waits only if the buffer fills up while
//! one of them is missing.

use {
    super::shared::Shared, crate::streams::Streams, core::time::Duration,
    mosaik_peers::util::PeerId, parking_lot::Mutex, std::collections::HashMap, tokio::sync::Notify,
};

/// Time allowed for discovering a consumer that was built just before the producer.
const DISCOVERY_DELAY: Duration = Duration::from_millis(200);
/// Maximum wait for consumers once the producer is online.
const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a new producer keeps its first items after it has stopped waiting for the known
/// consumers, in case it discovers another. A full buffer releases the items earlier.
const FIRST_ITEMS_GRACE: Duration = Duration::from_secs(2);

/// Counts subscription attempts per peer. Each consumer on a peer subscribes separately, so
/// the count can be compared with the number of consumers that the peer advertises.
#[derive(Default)]
pub(super) struct Arrivals {
    counts: Mutex<HashMap<PeerId, u32>>,
    changed: Notify,
}

impl Arrivals {
    /// Records that one of the peer's consumers subscribed or was refused.
    pub(super) fn add(&self, peer: PeerId) {
        *self.counts.lock().entry(peer).or_default() += 1;
        self.changed.notify_waiters();
    }

    fn of(&self, peer: &PeerId) -> u32 {
        self.counts.lock().get(peer).copied().unwrap_or(0)
    }
}

/// Ends the startup phase on drop, so that the producer stops retaining its first items.
struct Opening<'s>(&'s Shared);

impl Drop for Opening<'_> {
    fn drop(&mut self) {
        self.0.release_first();
    }
}

/// Makes a new producer keep its items until the consumers known to discovery have subscribed.
pub(super) async fn run(streams: &Streams, shared: &Shared) {
    let _opening = Opening(shared);
    tokio::select! {
        () = all_subscribed(streams, shared) => {}
        () = shared.closed_unused() => {}
        () = async {
            shared.first_online().await;
            tokio::time::sleep(SUBSCRIBE_TIMEOUT).await;
        } => {
            let stream = shared.config.stream_id;
            debug!(%stream, "an expected consumer did not subscribe");
        }
    }
    shared.allow_first_release();
    tokio::select! {
        () = shared.closed() => {}
        () = tokio::time::sleep(FIRST_ITEMS_GRACE) => {}
    }
}

async fn all_subscribed(streams: &Streams, shared: &Shared) {
    let discovery = &streams.0.discovery;
    tokio::join!(discovery.settled(), tokio::time::sleep(DISCOVERY_DELAY));
    let mut catalog = discovery.catalog_watch();
    let mut admissions = shared.policy.updates();
    loop {
        let arrival = shared.arrivals.changed.notified();
        catalog.mark_unchanged();
        admissions.mark_unchanged();
        if !is_anybody_missing(streams, shared) {
            return;
        }
        tokio::select! {
            () = arrival => {}
            Ok(()) = admissions.changed() => {}
            changed = catalog.changed() => {
                if changed.is_err() {
                    return;
                }
            }
        }
    }
}

/// Returns whether an eligible peer advertises more consumers than have subscribed.
fn is_anybody_missing(streams: &Streams, shared: &Shared) -> bool {
    let discovery = &streams.0.discovery;
    let stream = &shared.config.stream_id;
    discovery.infos().iter().any(|peer| {
        // A peer that does not advertise which streams it consumes counts as having no consumers.
        let consumers = peer.consumers_of(stream).unwrap_or(0);
        consumers > shared.arrivals.of(peer.id())
            && discovery.is_eligible(peer)
            // Also wait for a peer whose validation is pending, because it may still be admitted.
            && !matches!(shared.policy.known(peer), Some(Err(_)))
    })
}
