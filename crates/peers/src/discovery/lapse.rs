//! Notices when the other side of a running call or channel is no longer admitted.

use {
    super::Discovery,
    crate::{peer::PeerInfo, tickets::Policy, util::PeerId},
    core::time::Duration,
    tokio::time::{sleep, timeout},
};

/// The minimum pause between checks, however often verdicts change.
const CHECK_PAUSE: Duration = Duration::from_millis(50);
/// How long a peer that is not in the catalog has to show a renewed ticket.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(1);

#[doc(hidden)]
impl Discovery {
    /// Like [`any_entry`](Self::any_entry), with a round trip of zero to this node itself.
    pub fn measured_entry(&self, peer: &PeerId) -> Option<PeerInfo> {
        if *peer == self.links().local_id() {
            return Some(self.my_info().with_rtt(Duration::ZERO));
        }
        self.entry(peer)
    }

    /// Resolves when `admits` rejects the peer whose last known entry is `entry`. `admits` consults
    /// `policy`, and returns `None` while the verdict is pending.
    ///
    /// A peer can leave the catalog while its calls keep running. Its last known tickets then decide.
    pub async fn admission_lost(
        &self,
        policy: &Policy,
        mut entry: PeerInfo,
        admits: impl Fn(&PeerInfo) -> Option<bool>,
    ) {
        let peer = *entry.id();
        let mut rechecks = policy.rechecks();
        let mut may_ask = true;
        loop {
            rechecks.due().await;
            let listed = self.measured_entry(&peer);
            let is_listed = listed.is_some();
            entry = listed.unwrap_or(entry);
            match admits(&entry) {
                None => {}
                Some(true) => may_ask = true,
                Some(false) if is_listed || !may_ask => return,
                Some(false) => {
                    let asked = Box::pin(self.resolve(peer));
                    let Ok(Some(newer)) = timeout(RENEWAL_TIMEOUT, asked).await else {
                        return;
                    };
                    (entry, may_ask) = (newer, false);
                }
            }
            sleep(CHECK_PAUSE).await;
        }
    }
}
