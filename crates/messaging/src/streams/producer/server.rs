//! The producer's side of the subscription handshake.

use {
    super::{
        admission, eviction,
        fanout::SubscriptionId,
        place,
        shared::{Registered, Shared, Subscription},
        writer::{self, Ended},
    },
    crate::streams::{
        Streams,
        greeting::{Reply, Share, Since, Subscribe, Subscribed},
        status::{ChannelInfo, State, Stats},
        types::Offered,
    },
    core::{convert::Infallible, future::pending},
    mosaik_peers::{
        credentials::Gate,
        peer::PeerInfo,
        tickets::Expiration,
        transport::{
            close::{
                DifferentType, NoCapacity, NotAllowed, ProtocolViolation, Reason, StreamNotFound,
                TooManyConnections, TooSlow, UnknownPeer,
            },
            links::Incoming,
        },
        util::inspection::Cause,
    },
    mosaik_primitives::{
        Digest,
        codec::Versioned,
        shape::{Mismatch, Shape},
    },
    mosaik_protocol::subscription::Criteria,
    std::sync::Arc,
    tokio::sync::watch,
};

struct Admitted {
    shared: Arc<Shared>,
    offered: Arc<Offered>,
    /// The form with nested unions in which the consumer needs the items.
    nested: Option<Arc<Shape>>,
    peer: PeerInfo,
    criteria: Criteria,
    greeting: Subscribe,
    share: Option<Digest>,
    expiration: Expiration,
}

/// Admits or refuses a consumer, and serves it until the subscription ends.
pub(in crate::streams) async fn subscribe(streams: Streams, incoming: Incoming) {
    let Some(_permit) = streams.0.subscriptions.try_acquire(incoming.peer, [1]) else {
        return incoming.refuse(TooManyConnections).await;
    };
    match admit(&streams, &incoming).await {
        Ok(admitted) => match admitted
            .offered
            .differs(&admitted.greeting.shape)
            .filter(|_| admitted.nested.is_none())
        {
            None => serve(&streams, incoming, admitted).await,
            Some(mismatch) => reject_mismatch(&streams, incoming, &admitted, &mismatch).await,
        },
        Err((shared, reason)) => {
            if let Some(shared) = shared {
                shared.meter.rejected.increment(1);
                shared.arrivals.add(incoming.peer);
            }
            incoming.refuse(reason).await;
        }
    }
}

async fn admit(
    streams: &Streams,
    incoming: &Incoming,
) -> Result<Admitted, (Option<Arc<Shared>>, Reason)> {
    let limits = streams.0.links.limits();
    if !streams.0.producers.lock().contains_key(&incoming.resource) {
        return Err((None, StreamNotFound::REASON));
    }
    let (greeting, share) = Subscribe::from_versioned(&incoming.greeting, limits.greeting_bytes)
        .map(|greeting| (greeting, None))
        .or_else(|_| {
            Share::from_versioned(&incoming.greeting, limits.greeting_bytes)
                .map(|share| (share.subscribe, Some(share.name)))
        })
        .map_err(|_| (None, ProtocolViolation::REASON))?;
    let serving: Vec<Registered> = {
        let producers = streams.0.producers.lock();
        let of_stream = producers.get(&incoming.resource).into_iter().flatten();
        // Keep the producers in order of creation, so that the oldest is preferred: one that has
        // already closed may still hold items for this consumer.
        let serves = |one: &&Registered| {
            one.shared.serves(greeting.resume.as_ref())
                || one.shared.has_work(|name| share == Some(name))
        };
        let serving = of_stream.map(|(_, one)| one).filter(serves);
        serving.cloned().collect()
    };
    // Producers of one stream may differ in item type, so prefer one that the consumer can read.
    let readable = |one: &&Registered| one.offered.differs(&greeting.shape).is_none();
    let one = serving.iter().find(readable).or(serving.first());
    let one = one.ok_or((None, StreamNotFound::REASON))?;
    let (shared, offered) = (Arc::clone(&one.shared), Arc::clone(&one.offered));
    let refuse = |reason: Reason| (Some(Arc::clone(&shared)), reason);
    let criteria = Criteria::from_wire(&greeting.criteria, limits)
        .map_err(|_| refuse(ProtocolViolation::REASON))?;
    let peer = streams
        .0
        .discovery
        .resolve(incoming.peer)
        .await
        .ok_or_else(|| refuse(UnknownPeer::REASON))?;
    if !streams.0.discovery.is_eligible(&peer) {
        streams.refused(
            &shared.subject,
            peer.id(),
            Cause::Other,
            "the peer is too far away",
        );
        return Err(refuse(NotAllowed::REASON));
    }
    let admitted = shared.policy.admit_when_decided(&peer, limits).await;
    let expiration = admitted.map_err(|why| {
        streams.refused(&shared.subject, peer.id(), why.cause(), &why.to_string());
        refuse(Gate::code(&why).unwrap_or(NotAllowed::REASON))
    })?;
    let expected = || {
        let peers = streams.0.discovery.infos();
        let counts = peers
            .iter()
            .filter_map(|peer| peer.consumers_of(&incoming.resource));
        counts.fold(0, u32::saturating_add)
    };
    offered.learn(&greeting.shape, expected).await;
    // A validator that checks connections sees only the peer's open ones. If this connection
    // closed during validation, it may have escaped that check, so refuse the subscription.
    if !incoming.is_connected() {
        return Err(refuse(NotAllowed::REASON));
    }
    // Criteria are evaluated on flat values, so a path through a nested union would silently select
    // nothing. Offer the nested form only if the flat one has every field of the criteria.
    let nested = offered.nested_for(&greeting.shape).filter(|_| {
        offered
            .shape()
            .is_some_and(|flat| criteria.unknown_field(flat).is_none())
    });
    Ok(Admitted {
        shared,
        offered,
        nested,
        peer,
        criteria,
        greeting,
        share,
        expiration,
    })
}

/// Rejects a consumer whose item type is incompatible. The reply describes the producer's
/// item type, so that the consumer can report what differs.
async fn reject_mismatch(
    streams: &Streams,
    incoming: Incoming,
    admitted: &Admitted,
    mismatch: &Mismatch,
) {
    let shared = &admitted.shared;
    shared.meter.rejected.increment(1);
    shared.arrivals.add(incoming.peer);
    streams.refused(
        &shared.subject,
        &incoming.peer,
        Cause::TheirType,
        &mismatch.to_string(),
    );
    if admitted.offered.should_log(incoming.peer) {
        let consumer = incoming.peer.fmt_short();
        let stream = shared.subject.label();
        warn!(%consumer, %stream, "the consumer's type cannot read this producer's: {mismatch}");
    }
    let reply = Reply {
        subscribed: Subscribed {
            session: shared.session,
            subscription: 0,
            start: 0,
        },
        age: None,
        is_lossless: !shared.config.disconnect_lagging,
        shape: admitted.offered.to_wire(),
    };
    let Ok(reply) = reply.to_versioned() else {
        return incoming.refuse(DifferentType).await;
    };
    let Some((mut send, _recv, _link)) = incoming.accept(reply).await else {
        return;
    };
    if send.finish().is_ok() {
        // Give the reply time to arrive.
        let max_wait = streams.0.links.limits().handshake_timeout;
        drop(tokio::time::timeout(max_wait, send.stopped()).await);
    }
}

async fn serve(streams: &Streams, incoming: Incoming, admitted: Admitted) {
    let shared = Arc::clone(&admitted.shared);
    // Hold this token until the subscription has ended, so that network shutdown waits for it.
    let served = streams.0.served.token();
    let resume = admitted.greeting.resume;
    let is_worker = admitted.share.is_some();
    let subscription = match admitted.share {
        Some(name) => shared.add_worker(incoming.peer, name, &admitted.criteria, resume),
        None => shared.subscribe(incoming.peer, &admitted.criteria, resume),
    };
    let mut subscription = match subscription {
        Ok(subscription) => subscription,
        Err(reason) => {
            drop(served);
            if reason == NoCapacity::REASON {
                shared.meter.rejected.increment(1);
                shared.arrivals.add(incoming.peer);
                let why = "the producer accepts no more consumers";
                streams.refused(&shared.subject, &incoming.peer, Cause::Other, why);
            }
            return incoming.refuse(reason).await;
        }
    };
    let mut channel = None;
    let ended =
        run_subscription(streams, incoming, admitted, &mut subscription, &mut channel).await;
    debug!(peer = %subscription.peer.fmt_short(), ?ended, "subscription ended");
    subscription.ended = ended;
    if ended == Ended::Disconnect(TooSlow::REASON) {
        let why = "disconnected because it did not keep up";
        streams.refused(&shared.subject, &subscription.peer, Cause::TooSlow, why);
    }
    let awaits_return = if is_worker {
        shared.detach_worker(subscription.id, ended)
    } else {
        ended == Ended::Lost && shared.detach(subscription.id)
    };
    // Go offline only now, so that a successor gets this worker's items before any later ones.
    drop(channel);
    if awaits_return {
        tokio::select! {
            () = shared.resumed(subscription.id) => subscription.ended = Ended::Replaced,
            () = place::expired(&streams.0.discovery, &subscription) => place::warn_lost(&subscription),
        }
    }
}

async fn run_subscription(
    streams: &Streams,
    incoming: Incoming,
    admitted: Admitted,
    subscription: &mut Subscription,
    opened: &mut Option<Channel>,
) -> Ended {
    let Admitted {
        shared,
        offered,
        nested,
        peer,
        criteria,
        share,
        expiration,
        ..
    } = admitted;
    // A failed handshake counts as a lost subscription only if the consumer was resuming one. A
    // first-time consumer simply subscribes again.
    let if_interrupted = if subscription.continues {
        Ended::Lost
    } else {
        Ended::Replaced
    };
    let subscribed = Subscribed {
        session: shared.session,
        subscription: subscription.id,
        start: subscription.start,
    };
    let reply = Reply {
        subscribed,
        age: subscription.before.map(|_| shared.since.elapsed()),
        is_lossless: !shared.config.disconnect_lagging,
        shape: nested
            .as_ref()
            .map_or_else(|| offered.to_wire(), |form| form.to_exact_wire()),
    };
    let Ok(reply) = reply.to_versioned() else {
        return if_interrupted;
    };
    let Some((send, mut recv, link)) = incoming.accept(reply).await else {
        return if_interrupted;
    };
    let mut since = [Since::Now.to_byte()];
    if subscription.before.is_some() {
        let max_wait = streams.0.links.limits().handshake_timeout;
        let read = tokio::time::timeout(max_wait, recv.read_exact(&mut since));
        if !matches!(read.await, Ok(Ok(()))) {
            return if_interrupted;
        }
    }
    match share {
        Some(_) => shared.start_worker(subscription, Since::from_byte(since[0])),
        None => shared.rewind_if_first(subscription, Since::from_byte(since[0])),
    }
    shared.arrivals.add(subscription.peer);
    let admitted_by = peer.update_version();
    let admission = shared
        .admissions
        .open(subscription.id, admitted_by, expiration);
    let consumer = peer.clone();
    let (state, watcher) = watch::channel(State::Connected);
    let channel = ChannelInfo {
        stream_id: shared.config.stream_id,
        criteria: Arc::new(criteria),
        producer_id: streams.local_id(),
        consumer_id: subscription.peer,
        peer,
        state: watcher,
        stats: Arc::new(Stats::new(streams.labels(&shared.config.stream_id))),
    };
    let channel = opened.insert(Channel::open(subscription, channel, state));
    // The background task rechecks a subscriber on entry changes only once its channel is
    // listed. So if the peer's discovery entry has changed since admission, recheck it here.
    let known = streams.0.discovery.entry(&subscription.peer);
    if known.is_some_and(|known| known.update_version() != admitted_by) {
        eviction::recheck(streams, &shared, subscription.id, &consumer);
    }
    let far = async {
        admission::too_far(&streams.0.discovery, &consumer).await;
        shared.disconnect(subscription.id, NotAllowed::REASON);
        pending::<Infallible>().await
    };
    tokio::select! {
        ended = writer::run(subscription, &channel.stats, admission, send, recv, link, nested.as_deref()) => ended,
        never = far => match never {},
    }
}

struct Channel {
    shared: Arc<Shared>,
    key: Digest,
    stats: Arc<Stats>,
    state: watch::Sender<State>,
}

impl Channel {
    fn open(
        subscription: &Subscription,
        channel: ChannelInfo,
        state: watch::Sender<State>,
    ) -> Self {
        let shared = Arc::clone(&subscription.shared);
        let key = key_of(subscription.id);
        let stats = Arc::clone(&channel.stats);
        stats.set_connected(true);
        let missed = subscription.missed.at_least();
        stats.add_missed(missed as usize);
        shared.meter.dropped.increment(missed);
        shared.meter.accepted.increment(1);
        shared.meter.consumers.increment(1.0);
        shared.channels.insert(key, channel);
        shared.update_online();
        Self {
            shared,
            key,
            stats,
            state,
        }
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        self.stats.set_connected(false);
        self.state.send_replace(State::Terminated);
        self.shared.channels.remove(&self.key, &self.stats);
        self.shared.meter.consumers.decrement(1.0);
        self.shared.update_online();
    }
}

fn key_of(id: SubscriptionId) -> Digest {
    Digest::from_u64(id)
}

pub(super) fn subscription_of(key: &Digest) -> SubscriptionId {
    let mut id = [0; 8];
    id.copy_from_slice(&key.as_bytes()[Digest::LEN - 8..]);
    SubscriptionId::from_le_bytes(id)
}
