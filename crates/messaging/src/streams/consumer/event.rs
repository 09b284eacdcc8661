//! The events of a consumer, other than items.

use {
    core::{
        pin::Pin,
        task::{Context, Poll},
    },
    futures::{Stream, StreamExt, stream::BoxStream},
    iroh::endpoint::ApplicationClose,
    mosaik_peers::util::{PeerId, impl_debug},
    tokio::sync::broadcast,
};

/// Something that happened between a consumer and one producer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConsumerEvent {
    /// The producer accepted the subscription, and items flow.
    Connected {
        /// The producer.
        producer: PeerId,
    },
    /// The producer refused the subscription. The consumer tries again after its backoff. The
    /// reason `DifferentType` means that the consumer's type cannot read the producer's items; its
    /// text says what differs, and it is reported only once.
    ///
    /// Also reported, as `NotAllowed`, if the producer lacks a ticket or a grant that the consumer
    /// requires. The text describes the problem, and the event repeats if the problem changes.
    Refused {
        /// The producer.
        producer: PeerId,
        /// The reason for the refusal.
        reason: ApplicationClose,
    },
    /// The subscription ended and is no longer listed. The consumer tries again after its backoff,
    /// as long as it wants the producer.
    Disconnected {
        /// The producer.
        producer: PeerId,
        /// Why it ended:
        ///
        /// - `Success`: the producer has ended, and everything it had for this consumer has
        ///   arrived.
        /// - `UnexpectedClose`: the producer's process died, or the connection to it broke.
        /// - `GracefulShutdown`: the producer's network closed before everything was delivered.
        /// - `TooSlow`: this consumer did not keep up.
        /// - `NotAllowed`: one side no longer admits the other. If this consumer rejected the
        ///   producer, the text says why.
        reason: ApplicationClose,
    },
    /// Items were lost, because the consumer was disconnected or a closing producer dropped it.
    /// If the producer is lossless, the consumer also [stops](super::Consumer::take_gap) there.
    Missed {
        /// The producer.
        producer: PeerId,
        /// The number of lost items, or 0 if it is unknown. It is unknown if the producer has gone
        /// without reporting it, or if a filtered subscription ended more than two minutes ago.
        count: u64,
    },
    /// Events were lost because the program did not take them in time.
    Lagged {
        /// The number of lost events.
        count: u64,
    },
}

/// The stream returned by [`Consumer::events`](super::Consumer::events).
///
/// # Cancel safety
/// `next` is cancel safe: a cancelled call has taken nothing from the stream.
pub struct Events(BoxStream<'static, ConsumerEvent>);

impl Events {
    pub(super) fn new(events: broadcast::Receiver<ConsumerEvent>) -> Self {
        let next = |mut events: broadcast::Receiver<ConsumerEvent>| async {
            match events.recv().await {
                Ok(event) => Some((event, events)),
                Err(broadcast::error::RecvError::Lagged(count)) => {
                    Some((ConsumerEvent::Lagged { count }, events))
                }
                Err(broadcast::error::RecvError::Closed) => None,
            }
        };
        Self(futures::stream::unfold(events, next).boxed())
    }
}

impl_debug! { Events { .. } }

impl Stream for Events {
    type Item = ConsumerEvent;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<ConsumerEvent>> {
        self.0.poll_next_unpin(cx)
    }
}
