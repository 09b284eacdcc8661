//! Counts the items that a consumer misses while disconnected.
//!
//! For a consumer without a filter, the count follows from the offset at which it resumes. A filter
//! cannot be applied to past items, so a filtered subscription keeps counting matches for a while
//! after it ends. A consumer that returns after that only learns that it may have missed items.

use {
    super::fanout::SubscriptionId,
    crate::streams::greeting::Resume,
    mosaik_peers::{
        primitives::Datum,
        util::{PeerId, push_bounded},
    },
    mosaik_protocol::subscription::Selector,
    std::{
        collections::VecDeque,
        time::{Duration, Instant},
    },
};

/// How long an ended subscription keeps counting missed items.
const MAX_ABSENCE: Duration = Duration::from_mins(2);
/// Maximum number of ended subscriptions tracked. The oldest is evicted first.
const ABSENT_MAX: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Missed {
    Counted(u64),
    /// The number of missed items is unknown, and may be zero.
    Uncounted,
}

impl Missed {
    /// Returns a lower bound on the number of missed items.
    pub(super) const fn at_least(self) -> u64 {
        match self {
            Self::Counted(count) => count,
            Self::Uncounted => 0,
        }
    }

    /// Returns the missed items that remain to be reported after a subscription ends. `self` is
    /// the items missed before the subscription began, and `offered` is the number of items
    /// that matched its filter. `received` is the consumer's count of the items that were
    /// delivered to it or reported to it as missed.
    pub(super) const fn and(self, offered: u64, received: u64) -> Self {
        match self {
            Self::Counted(missed) => Self::Counted((missed + offered).saturating_sub(received)),
            // The consumer received nothing, so it may not have been told yet that an unknown
            // number of items was lost.
            Self::Uncounted if received == 0 => Self::Uncounted,
            Self::Uncounted => Self::Counted(offered.saturating_sub(received)),
        }
    }
}

pub(super) struct FilteredSubscription {
    pub(super) id: SubscriptionId,
    pub(super) peer: PeerId,
    pub(super) selector: Selector,
    /// The items missed before this subscription, which are reported ahead of its first item.
    pub(super) missed: Missed,
}

/// A filtered subscription that has ended and may be resumed.
struct Absent {
    of: FilteredSubscription,
    /// The number of items that matched the filter, during the subscription and since it ended.
    offered: u64,
    since: Instant,
}

/// The subscriptions that ended and may be resumed, oldest first.
#[derive(Default)]
pub(super) struct Absences(VecDeque<Absent>);

impl Absences {
    pub(super) fn remember(&mut self, of: FilteredSubscription, offered: u64, since: Instant) {
        self.forget(since);
        push_bounded(&mut self.0, Absent { of, offered, since }, ABSENT_MAX);
    }

    fn forget(&mut self, now: Instant) {
        let is_over = |one: &mut Absent| now.duration_since(one.since) > MAX_ABSENCE;
        while self.0.pop_front_if(is_over).is_some() {}
    }

    /// Counts an item for each absent consumer whose filter matches it.
    pub(super) fn push<D: Datum>(&mut self, item: &D) {
        if self.0.is_empty() {
            return;
        }
        self.forget(Instant::now());
        for absent in &mut self.0 {
            absent.offered += u64::from(absent.of.selector.wants(item));
        }
    }

    /// Returns how many items a reconnecting consumer missed, or `None` if it is no longer tracked.
    pub(super) fn take(&mut self, peer: PeerId, resume: Resume, now: Instant) -> Option<Missed> {
        self.forget(now);
        let id = resume.subscribed.subscription;
        let at = self
            .0
            .iter()
            .position(|one| one.of.id == id && one.of.peer == peer)?;
        let absent = self.0.remove(at)?;
        Some(absent.of.missed.and(absent.offered, resume.received))
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::streams::{
            Criteria, frame,
            greeting::{Since, Subscribed},
            producer::{
                ProducerConfig,
                fanout::FrameSource,
                shared::{Meter, Next, Shared, Subscription},
                writer::Ended,
            },
        },
        bytes::BytesMut,
        core::task::{Context, Poll, Waker},
        mosaik_peers::{primitives::Digest, tickets::Policy, transport::close::StreamNotFound},
        std::sync::Arc,
    };

    const SESSION: u64 = 7;

    fn producer() -> Arc<Shared> {
        producer_with(true)
    }

    fn producer_with(disconnect_lagging: bool) -> Arc<Shared> {
        let config = ProducerConfig {
            stream_id: Digest::from_u8(1),
            buffer_size: 1024,
            disconnect_lagging,
            require: Box::new(|_| true),
            online_when: Box::new(|conditions| conditions),
            network_id: Digest::from_u8(2),
            max_consumers: usize::MAX,
            ticket_validators: Vec::new(),
            history: 0,
            resume_window: Duration::ZERO,
        };
        let meter = Meter::new(&["network", "stream"].map(|key| (key, String::new())));
        let policy = Policy::new(&config.network_id, "a test", |_| true, &[]);
        let matches: super::super::shared::Matches = Box::new(|_, _| true);
        let shared = Shared::new(config, policy, SESSION, matches, meter, 1 << 20);
        Arc::new(shared)
    }

    fn push(producer: &Shared, items: core::ops::Range<u64>) {
        for item in items {
            let mut buffer = BytesMut::new();
            frame::begin_item(&mut buffer);
            item.encode_into(&mut buffer).unwrap();
            let start = frame::finish_item(&mut buffer);
            let mut frame = FrameSource::new(&mut buffer, start);
            let mut state = producer.state.lock();
            producer.push(&mut state, &item, &mut frame, &mut Vec::new());
        }
    }

    fn peer() -> PeerId {
        iroh::SecretKey::generate().public()
    }

    fn even() -> Criteria {
        Criteria::default().sample(1, 2)
    }

    /// Builds the resume request that the subscription's consumer would send.
    fn left(subscription: &Subscription, received: u64) -> Resume {
        let subscribed = Subscribed {
            session: SESSION,
            subscription: subscription.id,
            start: subscription.start,
        };
        Resume {
            subscribed,
            received,
        }
    }

    fn churn(producer: &Arc<Shared>, criteria: &Criteria) {
        for _ in 0..=ABSENT_MAX {
            drop(producer.subscribe(peer(), criteria, None));
        }
    }

    #[test]
    fn unfiltered_consumer_gets_an_exact_missed_count() {
        let (producer, peer, all) = (producer(), peer(), Criteria::default());
        push(&producer, 0..10);
        let first = producer.subscribe(peer, &all, None).unwrap();
        push(&producer, 0..5);
        let resume = Some(left(&first, 3));
        drop(first);
        push(&producer, 0..4);
        churn(&producer, &all);
        churn(&producer, &even());
        let second = producer.subscribe(peer, &all, resume).unwrap();
        assert_eq!(second.missed, Missed::Counted(2 + 4));
        // The connection breaks again before the consumer is told how many items it missed.
        let resume = Some(left(&second, 0));
        push(&producer, 0..1);
        let third = producer.subscribe(peer, &all, resume).unwrap();
        assert_eq!(third.missed, Missed::Counted(2 + 4 + 1));
        let resume = Some(left(&third, 7));
        drop((second, third));
        let fourth = producer.subscribe(peer, &all, resume).unwrap();
        assert_eq!(fourth.missed, Missed::Counted(0));
    }

    #[test]
    fn forgotten_filtered_consumer_gets_an_uncounted_gap() {
        let (producer, peer) = (producer(), peer());
        let first = producer.subscribe(peer, &even(), None).unwrap();
        push(&producer, 0..10);
        let resume = Some(left(&first, 2));
        drop(first);
        churn(&producer, &even());
        let second = producer.subscribe(peer, &even(), resume).unwrap();
        assert_eq!(second.missed, Missed::Uncounted);
        // The connection breaks again before the consumer is told how many items it missed.
        let resume = Some(left(&second, 0));
        drop(second);
        let third = producer.subscribe(peer, &even(), resume).unwrap();
        assert_eq!(third.missed, Missed::Uncounted);
        push(&producer, 0..10);
        let resume = Some(left(&third, 4));
        drop(third);
        let fourth = producer.subscribe(peer, &even(), resume).unwrap();
        assert_eq!(fourth.missed, Missed::Counted(1));
    }

    #[test]
    fn filtered_consumer_gets_a_missed_count_from_its_live_subscription() {
        let (producer, consumer) = (producer(), peer());
        let first = producer.subscribe(consumer, &even(), None).unwrap();
        push(&producer, 0..10);
        let resume = Some(left(&first, 2));
        let second = producer.subscribe(consumer, &even(), resume).unwrap();
        assert_eq!(second.missed, Missed::Counted(3));
        let other = producer.subscribe(peer(), &even(), resume).unwrap();
        assert_eq!(
            other.missed,
            Missed::Uncounted,
            "the subscription is another peer's"
        );
    }

    /// Sends and confirms all items of a closed producer, and returns their number.
    fn drain(subscription: &Subscription) -> u64 {
        let (Subscription { shared, id, .. }, mut items) = (subscription, 0);
        let cx = Context::from_waker(Waker::noop());
        while let Poll::Ready(Next::Batch(batch)) =
            shared.poll_next(*id, 1, usize::MAX, &mut Vec::new(), &cx)
        {
            items += batch.items();
            shared.taken(*id, &batch);
            shared.confirm(*id, items);
        }
        items
    }

    // Guarantees: S1
    #[test]
    fn a_consumer_whose_subscription_ends_while_it_asks_again_has_missed_nothing() {
        for case in 0..16 {
            let [is_lossless, is_filtered, is_worker, holds_first] =
                [1, 2, 4, 8].map(|bit| case & bit != 0);
            let (producer, peer) = (producer_with(!is_lossless), peer());
            let criteria = if is_filtered {
                even()
            } else {
                Criteria::default()
            };
            let subscribe = |resume| {
                if is_worker {
                    producer.add_worker(peer, Digest::from_u8(3), &criteria, resume)
                } else {
                    producer.subscribe(peer, &criteria, resume)
                }
            };
            let mut first = subscribe(None).unwrap();
            if is_worker {
                producer.start_worker(&mut first, Since::Now);
            }
            push(&producer, 0..10);
            producer.close();
            if !holds_first {
                producer.release_first();
            }
            let resume = Some(left(&first, drain(&first)));
            assert!(producer.serves(resume.as_ref()), "case {case}");
            first.ended = Ended::Drained;
            drop(first);

            let refusal = subscribe(resume).err();
            assert_eq!(refusal, Some(StreamNotFound::REASON), "case {case}");
            let delivered = producer
                .outcome()
                .map(|delivered| (delivered.consumers, delivered.left));
            assert_eq!(delivered, Ok((1, 0)), "case {case}");
        }
    }

    #[test]
    fn absence_records_expire() {
        let (mut absences, peer, now) = (Absences::default(), peer(), Instant::now());
        let of = |id| FilteredSubscription {
            id,
            peer,
            selector: Selector::new(even()),
            missed: Missed::Counted(0),
        };
        let resume = |subscription| Resume {
            subscribed: Subscribed {
                session: SESSION,
                subscription,
                start: 0,
            },
            received: 1,
        };
        absences.remember(of(1), 3, now);
        absences.remember(of(2), 3, now);
        let told = absences.take(peer, resume(1), now + MAX_ABSENCE);
        assert_eq!(told, Some(Missed::Counted(2)));
        let later = now + MAX_ABSENCE + Duration::from_secs(1);
        assert_eq!(absences.take(peer, resume(2), later), None);
    }
}
