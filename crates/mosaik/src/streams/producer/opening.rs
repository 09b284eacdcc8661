//! A producer's opening: it holds everything from its first item on until those who were there
//! before it have subscribed.
//!
//! Whom to wait for is known from the peers' entries, which say what they consume. That costs a
//! producer no time unless its buffer is full while somebody is still missing: `send` waits then.

use {
    super::shared::Shared,
    crate::{streams::Streams, util::PeerId},
    core::time::Duration,
    parking_lot::Mutex,
    std::collections::HashMap,
    tokio::sync::Notify,
};

/// A consumer that was built just before the producer is heard of by then.
const NEWS: Duration = Duration::from_millis(200);
/// Nobody is waited for any longer, once the producer accepts items.
const WITHIN: Duration = Duration::from_secs(5);
/// When nobody is missing, the first items are held this much longer as long as there is room for
/// others: for who comes though nobody had heard of it.
const LINGER: Duration = Duration::from_secs(2);

/// Who has come, and how often: each of a peer's consumers subscribes on its own.
#[derive(Default)]
pub(super) struct Arrivals {
    come: Mutex<HashMap<PeerId, u32>>,
    news: Notify,
}

impl Arrivals {
    /// A consumer of this peer has subscribed, or was refused.
    pub(super) fn add(&self, peer: PeerId) {
        *self.come.lock().entry(peer).or_default() += 1;
        self.news.notify_waiters();
    }

    fn of(&self, peer: &PeerId) -> u32 {
        self.come.lock().get(peer).copied().unwrap_or(0)
    }
}

/// Lets the first items go, however the opening ends.
struct Opening<'s>(&'s Shared);

impl Drop for Opening<'_> {
    fn drop(&mut self) {
        self.0.release_first();
    }
}

/// Holds the first items as long as somebody may come for them.
pub(super) async fn run(streams: &Streams, shared: &Shared) {
    let _opening = Opening(shared);
    tokio::select! {
        () = everybody(streams, shared) => {}
        () = shared.closed_unused() => {}
        () = async {
            shared.first_online().await;
            tokio::time::sleep(WITHIN).await;
        } => {
            let stream = shared.config.stream_id;
            tracing::debug!(%stream, "a consumer that was expected has not come");
        }
    }
    shared.let_first_give_way();
    tokio::select! {
        () = shared.closed() => {}
        () = tokio::time::sleep(LINGER) => {}
    }
}

/// Resolves when everybody who was there has come.
async fn everybody(streams: &Streams, shared: &Shared) {
    let discovery = &streams.0.discovery;
    tokio::join!(discovery.settled(), tokio::time::sleep(NEWS));
    let mut catalog = discovery.catalog_watch();
    let mut admissions = shared.policy.news();
    loop {
        let arrival = shared.arrivals.news.notified();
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

/// Whether a peer that consumes the stream, and may, has not subscribed as often as it will.
fn is_anybody_missing(streams: &Streams, shared: &Shared) -> bool {
    let discovery = &streams.0.discovery;
    let stream = &shared.config.stream_id;
    discovery.infos().iter().any(|peer| {
        // One that does not list its streams is not waited for.
        let consumers = peer.consumers_of(stream).unwrap_or(0);
        consumers > shared.arrivals.of(peer.id())
            && discovery.is_eligible(peer)
            // Who has not been judged yet may be admitted.
            && !matches!(shared.policy.known(peer), Some(Err(_)))
    })
}
