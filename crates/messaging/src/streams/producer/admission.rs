//! Enforces admission expiry and round-trip time limits on subscribers.

use {
    super::fanout::SubscriptionId,
    core::{future::pending, time::Duration},
    mosaik_peers::{
        discovery::{Discovery, eligibility::RTT_CHECK_INTERVAL},
        peer::{PeerEntryVersion, PeerInfo},
        tickets::{Expiration, RECHECK_INTERVAL},
        util::sleep_until_some,
    },
    parking_lot::Mutex,
    std::{collections::HashMap, sync::Arc},
    tokio::{sync::watch, time::Instant},
};

/// Resolves when a consumer's round-trip time exceeds this node's limit. Measures it if unknown.
pub(super) async fn too_far(discovery: &Discovery, consumer: &PeerInfo) {
    let id = consumer.id();
    let near = |rtt| discovery.is_eligible(&consumer.with_rtt(rtt));
    if near(Duration::MAX) {
        return pending().await;
    }
    let mut rtts = discovery.rtts_watch();
    if discovery.rtt(id).is_none() {
        discovery.measure(*id).await;
    }
    loop {
        rtts.mark_unchanged();
        if discovery.rtt(id).is_some_and(|rtt| !near(rtt)) {
            return;
        }
        tokio::time::sleep(RTT_CHECK_INTERVAL).await;
        if rtts.changed().await.is_err() {
            // The network is closing, which will end the subscription anyway.
            return pending().await;
        }
    }
}

/// The version of the discovery entry that admitted a subscriber, and when that admission
/// expires.
type Validity = (PeerEntryVersion, Expiration);

/// The current admission of each of a producer's subscriptions.
#[derive(Default)]
pub(super) struct Admissions(Mutex<HashMap<SubscriptionId, watch::Sender<Validity>>>);

impl Admissions {
    /// Registers a subscription's admission until the guard is dropped.
    pub(super) fn open(
        self: &Arc<Self>,
        id: SubscriptionId,
        by: PeerEntryVersion,
        until: Expiration,
    ) -> Admission {
        let (sender, validity) = watch::channel((by, until));
        self.0.lock().insert(id, sender);
        Admission {
            admissions: Arc::clone(self),
            id,
            validity,
        }
    }

    /// Sets a subscription's expiry to `until`, which comes from version `by` of the
    /// subscriber's discovery entry. Does nothing if the expiry came from a newer version.
    pub(super) fn renew(&self, id: SubscriptionId, by: PeerEntryVersion, until: Expiration) {
        if let Some(known) = self.0.lock().get(&id) {
            known.send_if_modified(|known| {
                let newer = known.0 <= by;
                if newer {
                    *known = (by, until);
                }
                newer
            });
        }
    }
}

pub(super) struct Admission {
    admissions: Arc<Admissions>,
    id: SubscriptionId,
    validity: watch::Receiver<Validity>,
}

impl Admission {
    pub(super) async fn expired(&mut self) {
        expired(&mut self.validity, |(_, until)| *until).await;
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        self.admissions.0.lock().remove(&self.id);
    }
}

/// Resolves when `admission` expires. `until` extracts the expiry time from the watched
/// value, and is called again after each change, so that a renewal extends the wait.
pub(in crate::streams) async fn expired<T>(
    admission: &mut watch::Receiver<T>,
    until: impl Fn(&T) -> Expiration,
) {
    loop {
        let left = until(&admission.borrow_and_update()).remaining();
        // Cap the wait, since the wall clock may jump or the machine may sleep.
        let left = left.map(|left| left.to_std().unwrap_or_default().min(RECHECK_INTERVAL));
        if left.is_some_and(|left| left.is_zero()) {
            return;
        }
        tokio::select! {
            () = sleep_until_some(left.map(|left| Instant::now() + left)) => {}
            // Start over after a renewal. If the sender is gone, just keep waiting for the expiry.
            Ok(()) = admission.changed() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        futures::FutureExt,
        mosaik_peers::{discovery::PeerEntry, primitives::Digest},
    };

    #[tokio::test(start_paused = true)]
    async fn renewal_replaces_the_admission_expiration() {
        let (renew, mut until) = watch::channel(Expiration::in_1h());
        let mut expired = Box::pin(expired(&mut until, |until| *until));
        assert!(expired.as_mut().now_or_never().is_none());
        renew.send_replace(Expiration::Never);
        assert!(expired.as_mut().now_or_never().is_none());
        renew.send_replace(Expiration::already_expired());
        let ended = tokio::time::timeout(Duration::from_secs(5), expired.as_mut());
        ended.await.expect("noticed at once");
    }

    #[test]
    fn admission_tracks_the_newest_entry_and_is_removed_on_drop() {
        let entry = |secret: &iroh::SecretKey| {
            let address = iroh::EndpointAddr::new(secret.public());
            PeerEntry::starting_now(Digest::from_u8(1), address)
        };
        let old = entry(&iroh::SecretKey::generate());
        let new = old.clone().add_tags("new");
        let (old, new) = (old.update_version(), new.update_version());
        let admissions = Arc::new(Admissions::default());
        let admission = admissions.open(7, old, Expiration::already_expired());
        admissions.renew(7, new, Expiration::Never);
        admissions.renew(7, old, Expiration::already_expired());
        assert_eq!(admission.validity.borrow().1, Expiration::Never);
        drop(admission);
        assert!(admissions.0.lock().is_empty());
        // Renewing a subscription that has ended has no effect.
        admissions.renew(7, new, Expiration::in_1h());
    }
}
