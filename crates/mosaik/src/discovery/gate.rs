//! [`Gate`]: who takes part in discovery, where that takes a ticket.
//!
//! A node shows its own entry to whoever asks, since two strangers have to begin somewhere. Everything else is
//! told to, and taken from, admitted peers only: the catalog's messages, broadcasts, and others' entries,
//! whoever hands them on. A peer whose ticket is good no more leaves the catalog, and hears nothing of it from
//! then on.

use {
    super::{io::gossip::Gossip, state::State},
    crate::{
        peer::{PeerInfo, SignedPeerEntry},
        tickets::{Denial, LOOK_AGAIN, Policy, TicketValidator},
        util::{NetworkId, PeerId},
    },
    core::time::Duration,
    parking_lot::Mutex,
    std::{collections::HashMap, sync::Arc, time::Instant},
    tokio::{sync::mpsc, time::MissedTickBehavior},
};

/// Entries that wait to be judged. Others come again, with the next comparison.
const WAITING: usize = 1_024;
/// Peers that are not known and are asked for their entries at one time.
const STRANGERS: usize = 4_096;
/// Between two questions to the same one, whatever it sends. Its ticket may be on its way.
pub(super) const PAUSE: Duration = Duration::from_millis(200);

/// Entries that the catalog did not take, for nobody had judged them yet.
pub(super) type Waiting = mpsc::Receiver<Arc<SignedPeerEntry>>;

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Gate(Option<Arc<Inner>>);

struct Inner {
    policy: Policy,
    me: PeerId,
    waiting: mpsc::Sender<Arc<SignedPeerEntry>>,
    /// When strangers were asked for their entries.
    asked: Mutex<HashMap<PeerId, Instant>>,
}

impl core::fmt::Debug for Gate {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Gate")
            .field("is_open", &self.is_open())
            .finish()
    }
}

impl Gate {
    /// Without validators, it is open.
    pub(super) fn new(
        network: &NetworkId,
        me: PeerId,
        validators: &[Arc<dyn TicketValidator>],
    ) -> (Self, Waiting) {
        let (waiting, entries) = mpsc::channel(WAITING);
        let inner = (!validators.is_empty()).then(|| {
            Arc::new(Inner {
                policy: Policy::new(network, "discovery", |_| true, validators),
                me,
                waiting,
                asked: Mutex::default(),
            })
        });
        (Self(inner), entries)
    }

    #[cfg(test)]
    pub(super) const fn open() -> Self {
        Self(None)
    }

    /// Whether everybody takes part.
    pub(super) const fn is_open(&self) -> bool {
        self.0.is_none()
    }

    /// Whether the catalog may have an entry. One that nobody has judged yet may not, and is judged.
    pub(super) fn lets_in(&self, entry: &Arc<SignedPeerEntry>) -> bool {
        let Some(inner) = &self.0 else {
            return true;
        };
        if *entry.id() == inner.me {
            return true;
        }
        let known = inner
            .policy
            .known(&PeerInfo::signed(Arc::clone(entry), None));
        let is_in = matches!(known, Some(Ok(_)));
        if !is_in {
            // Also if it is refused: the catalog may have an older one of the same peer. Where there is no
            // room, it comes again.
            let _ = inner.waiting.try_send(Arc::clone(entry));
        }
        is_in
    }

    /// Whether a peer with this entry takes part, once the program's code has said so.
    pub(super) async fn admit(&self, peer: &PeerInfo) -> Result<(), Denial> {
        match &self.0 {
            None => Ok(()),
            Some(inner) => inner.policy.admit(peer).await.map(drop),
        }
    }

    /// Whether a peer that is not known may be asked for its entry: now, or else in [`PAUSE`].
    pub(super) fn may_ask(&self, peer: PeerId) -> bool {
        let Some(inner) = &self.0 else { return true };
        let mut asked = inner.asked.lock();
        if asked.get(&peer).is_some_and(|at| at.elapsed() < PAUSE) {
            return false;
        }
        if asked.len() >= STRANGERS {
            asked.retain(|_, at| at.elapsed() < PAUSE);
        }
        let is_room = asked.len() < STRANGERS;
        if is_room {
            asked.insert(peer, Instant::now());
        }
        is_room
    }

    /// Judges what waits, and looks again and again at who is in the catalog. Ends with the network.
    pub(super) async fn keep(self, mut waiting: Waiting, state: Arc<State>, gossip: Gossip) {
        let Some(inner) = &self.0 else { return };
        let mut news = inner.policy.news();
        let mut look_again = tokio::time::interval(LOOK_AGAIN);
        look_again.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let expel = |peer: &PeerId| {
            tracing::debug!(peer = %peer.fmt_short(), "takes no part in discovery any more");
            state.remove(peer);
            gossip.part();
        };
        loop {
            tokio::select! {
                Some(entry) = waiting.recv() => {
                    let peer = PeerInfo::signed(Arc::clone(&entry), None);
                    let is_in = self.admit(&peer).await.is_ok();
                    let known = state.info(entry.id());
                    let is_news = known.is_some_and(|known| known.update_version() < entry.update_version());
                    if is_in {
                        state.feed(SignedPeerEntry::clone(&entry));
                    } else if is_news {
                        expel(entry.id());
                    }
                    continue;
                }
                Ok(()) = news.changed() => {}
                _ = look_again.tick() => {}
            }
            for peer in state.infos() {
                if peer.as_signed().is_some() && matches!(inner.policy.known(&peer), Some(Err(_))) {
                    expel(peer.id());
                }
            }
        }
    }
}
