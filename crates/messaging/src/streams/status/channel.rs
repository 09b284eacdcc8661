//! [`ChannelInfo`]: the connection between one producer and one consumer.

use {
    super::stats::Stats,
    crate::streams::Criteria,
    core::future::Future,
    mosaik_peers::{
        peer::{PeerEntry, PeerInfo},
        util::{PeerId, StreamId},
    },
    mosaik_primitives::Digest,
    std::{collections::HashMap, sync::Arc},
    tokio::sync::watch,
};

/// The state of a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The consumer has asked the producer for a subscription.
    Connecting,
    /// The subscription is active.
    Connected,
    /// The channel has ended; another may take its place.
    Terminated,
}

/// The channel between one producer and one consumer, as one of them sees it.
#[derive(Clone, Debug)]
pub struct ChannelInfo {
    pub(crate) stream_id: StreamId,
    pub(crate) criteria: Arc<Criteria>,
    pub(crate) producer_id: PeerId,
    pub(crate) consumer_id: PeerId,
    /// The remote peer's catalog entry. It is shared with the catalog, not copied, to save memory.
    pub(crate) peer: PeerInfo,
    pub(crate) state: watch::Receiver<State>,
    pub(crate) stats: Arc<Stats>,
}

/// The active channels, keyed by channel id.
pub type ActiveChannelsMap = HashMap<Digest, ChannelInfo>;

impl ChannelInfo {
    /// Returns the id of the stream.
    pub const fn stream_id(&self) -> &StreamId {
        &self.stream_id
    }

    /// Returns the consumer's criteria.
    pub fn criteria(&self) -> &Criteria {
        &self.criteria
    }

    /// Returns the peer id of the producer's node.
    pub const fn producer_id(&self) -> &PeerId {
        &self.producer_id
    }

    /// Returns the peer id of the consumer's node.
    pub const fn consumer_id(&self) -> &PeerId {
        &self.consumer_id
    }

    /// The discovery entry of the other side, as it was when the channel was created.
    pub fn peer(&self) -> &PeerEntry {
        &self.peer
    }

    /// The channel's state.
    pub fn state(&self) -> State {
        *self.state.borrow()
    }

    /// A watcher that reports changes of the channel's state.
    pub const fn state_watcher(&self) -> &watch::Receiver<State> {
        &self.state
    }

    /// Returns the channel's item and byte counters.
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// Returns whether the subscription is active.
    pub fn is_connected(&self) -> bool {
        self.state() == State::Connected
    }

    /// Resolves when the channel has ended.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub fn disconnected(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        let mut state = self.state.clone();
        async move {
            // A dropped sender also means that the channel has ended.
            let _ = state.wait_for(|state| *state == State::Terminated).await;
        }
    }
}

/// Owns the channel map and notifies watchers of changes.
#[derive(Debug, Default)]
pub(crate) struct ChannelsSender(watch::Sender<Arc<ActiveChannelsMap>>);

impl ChannelsSender {
    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<ActiveChannelsMap>> {
        self.0.subscribe()
    }

    pub(crate) fn snapshot(&self) -> Arc<ActiveChannelsMap> {
        Arc::clone(&self.0.borrow())
    }

    pub(crate) fn insert(&self, key: Digest, channel: ChannelInfo) {
        self.0.send_modify(|channels| {
            Arc::make_mut(channels).insert(key, channel);
        });
    }

    /// Removes the channel at `key`, unless a newer channel (with other `stats`) has replaced it.
    pub(crate) fn remove(&self, key: &Digest, stats: &Arc<Stats>) {
        self.0.send_if_modified(|channels| {
            let same = channels
                .get(key)
                .is_some_and(|channel| Arc::ptr_eq(&channel.stats, stats));
            if same {
                Arc::make_mut(channels).remove(key);
            }
            same
        });
    }

    /// Notifies watchers that a channel's state has changed.
    pub(crate) fn touch(&self) {
        self.0.send_modify(|_| {});
    }
}

#[cfg(test)]
mod tests {
    use {super::*, mosaik_peers::peer::PeerEntry};

    fn channel(peer: PeerInfo) -> ChannelInfo {
        let labels = ["network", "stream"].map(|key| (key, String::new()));
        ChannelInfo {
            stream_id: StreamId::from_u8(1),
            criteria: Arc::default(),
            producer_id: *peer.id(),
            consumer_id: *peer.id(),
            peer,
            state: watch::channel(State::Connected).1,
            stats: Arc::new(Stats::new(labels)),
        }
    }

    #[tokio::test]
    async fn removing_an_ended_channel_keeps_its_successor() {
        let address = iroh::SecretKey::generate().public().into();
        let entry = PeerEntry::starting_now(Digest::from_u8(1), address);
        let peer = PeerInfo::unsigned(Arc::new(entry), None);
        let (channels, key) = (ChannelsSender::default(), Digest::from_u8(2));
        let (ended, successor) = (channel(peer.clone()), channel(peer));
        channels.insert(key, ended.clone());
        channels.insert(key, successor.clone());
        channels.remove(&key, &ended.stats);
        assert!(channels.snapshot()[&key].is_connected());
        channels.remove(&key, &successor.stats);
        assert!(channels.snapshot().is_empty());
    }
}
